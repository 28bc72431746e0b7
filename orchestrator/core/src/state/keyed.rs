//! The keys, changes and digests of keyed kinds, generated from their table in [`crate::kinds`].
//!
//! Changes are found by comparing maps, which share what has not changed. So the comparison costs
//! only the changes, and no write can forget to note one.

use super::digest::changes;
use super::{Digester, Map, State};
use crate::command::{ChangeKind, KeyedChange};
use crate::kinds::{KeyedKind, ObjectKey, keyed_kinds};

macro_rules! keyed {
    ($($kind:ident($type:ty): $one:ident, $($map:ident).+, $key:expr;)+) => {
        impl State {
            /// The keys of all objects of a kind, each once.
            #[must_use]
            pub fn keys(&self, kind: KeyedKind) -> Vec<ObjectKey> {
                let mut all = match kind {
                    $(KeyedKind::$kind => keys(&self.$($map).+, $key, ObjectKey::$kind),)+
                    KeyedKind::Channel => {
                        self.channels().map(|it| ObjectKey::Channel(it.spec.name.clone())).collect()
                    }
                };
                all.sort();
                all.dedup();
                all
            }

            /// Returns a function that lists the changes from this state to a later one. It holds
            /// only the maps of keyed kinds, so that writes to the others copy nothing.
            pub(super) fn track_keyed(&self) -> impl FnOnce(&State) -> Vec<KeyedChange> + use<> {
                $(let $one = self.$($map).+.clone();)+
                let cluster = self.cluster.clone();
                move |after: &State| {
                    let mut found = Vec::new();
                    $(found.extend(changed(&$one, &after.$($map).+, $key, ObjectKey::$kind));)+
                    if let (Some(old), Some(new)) = (&cluster, &after.cluster)
                        && !std::sync::Arc::ptr_eq(old, new)
                    {
                        let [old, new] = [old, new].map(|it| &it.notifications.channels);
                        let added = new.keys().filter(|name| !old.contains_key(*name));
                        for name in old.keys().chain(added) {
                            let key = ObjectKey::Channel(name.clone());
                            found.extend(change(key, old.get(name), new.get(name)));
                        }
                    }
                    found
                }
            }
        }

        impl Digester {
            /// Channels count as a part of the cluster.
            pub(super) fn keyed(&mut self, old: &State, new: &State) {
                $(self.map(stringify!($one), &old.$($map).+, &new.$($map).+);)+
            }
        }
    };
}
keyed_kinds!(keyed);

fn keys<K: Ord, V, T>(
    map: &Map<K, V>,
    key: fn(&K, &V) -> T,
    variant: fn(T) -> ObjectKey,
) -> Vec<ObjectKey> {
    map.iter().map(|(at, value)| variant(key(at, value))).collect()
}

fn changed<K: Ord, V: PartialEq, T>(
    old: &Map<K, V>,
    new: &Map<K, V>,
    key: fn(&K, &V) -> T,
    variant: fn(T) -> ObjectKey,
) -> Vec<KeyedChange> {
    if old.ptr_eq(new) {
        return Vec::new();
    }
    changes(old, new)
        .filter_map(|(at, old, new)| change(variant(key(at, new.or(old)?)), old, new))
        .collect()
}

fn change<V: PartialEq>(key: ObjectKey, old: Option<&V>, new: Option<&V>) -> Option<KeyedChange> {
    let kind =
        if new.is_some() { super::transaction::kind(old.is_some()) } else { ChangeKind::Removed };
    (old != new).then_some(KeyedChange { key, kind })
}
