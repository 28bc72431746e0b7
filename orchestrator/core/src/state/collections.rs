//! Accessors, name indexes and writes, generated from the table in [`crate::kinds`].

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use model::spec::Labels;
use model::{Id, id, object};

use super::digest::differing;
use super::index::Index;
use super::read::{Lookup, find};
use super::transaction::{Transaction, kind};
use super::{Map, State};
use crate::command::ChangeKind;
use crate::kinds::{ObjectKind, ObjectRef, object_kinds};

macro_rules! plain_kinds {
    ($(
        $kind:ident $id:ident $all:ident
        ($named:ident, $find:ident, $put:ident, $drop:ident $(, also $also:ident)?)
    )+) => {
        /// The ids of the plain objects, by name.
        #[derive(Clone, Debug, Default, PartialEq)]
        pub(super) struct NameIndex {
            $($all: Map<String, id::$id>,)+
        }

        impl Index {
            pub(super) fn add_plain_objects(&mut self, state: &State) {
                $(state.$all.values().for_each(|object| self.$put(object));)+
            }

            $(
                fn $put(&mut self, object: &object::$kind) {
                    self.names.$all.insert(object.spec.name.clone(), object.id);
                    $(self.$also(object, true);)?
                }

                fn $drop(&mut self, object: &object::$kind) {
                    self.names.$all.remove(&object.spec.name);
                    $(self.$also(object, false);)?
                }
            )+
        }

        impl State {
            /// The part of [`State::differences`] that concerns plain objects.
            pub(super) fn plain_differences(&self, other: &State) -> BTreeSet<String> {
                let mut names = BTreeSet::new();
                $(names.extend(differing(&self.$all, &other.$all, |it| {
                    (format!("{} {}", ObjectKind::$kind, it.spec.name), it.spec.clone())
                }));)+
                names
            }

            /// The name and labels of an object, if it exists and is of a plain kind.
            #[must_use]
            pub fn name_and_labels(&self, object: ObjectRef) -> Option<(&String, &Labels)> {
                match object {
                    $(ObjectRef::$kind(id) => {
                        self.$all.get(&id).map(|found| (&found.spec.name, &found.spec.labels))
                    })+
                    _ => None,
                }
            }

            $(
                /// The object of this name.
                #[must_use]
                pub fn $named(&self, name: &str) -> Option<&Arc<object::$kind>> {
                    self.$all.get(self.index.names.$all.get(name)?)
                }

                /// Finds the object by full id, else name, else id prefix.
                #[must_use]
                pub fn $find(&self, text: &str) -> Lookup<'_, object::$kind> {
                    let named = || self.$named(text).map_or(Lookup::None, Lookup::One);
                    find(&self.$all, text, named, |_| true)
                }
            )+
        }

        impl Transaction<'_> {$(
            pub(super) fn $put(&mut self, new: object::$kind) {
                let new = Arc::new(new);
                let old = self.state.$all.insert(new.id, new.clone());
                if let Some(old) = &old {
                    self.state.index.$drop(old);
                }
                self.state.index.$put(&new);
                let object = ObjectRef::$kind(new.id);
                self.changes.note(object, kind(old.is_some()), &new.spec.name);
            }

            pub(super) fn $drop(&mut self, old: &object::$kind) {
                let object = ObjectRef::$kind(old.id);
                self.changes.note(object, ChangeKind::Removed, &old.spec.name);
                self.state.index.$drop(old);
                self.state.$all.remove(&old.id);
            }
        )+}
    };
}

macro_rules! collections {
    ($(
        $(#[$stored:meta])*
        $kind:ident($id:ident): $one:ident, $all:ident, $from:ident $(, plain $plain:tt)?;
    )+) => {
        impl State {
            /// Every object of a kind, by id.
            #[must_use]
            pub fn objects(&self, kind: ObjectKind) -> Vec<ObjectRef> {
                match kind {
                    ObjectKind::Cluster => vec![ObjectRef::Cluster],
                    $(ObjectKind::$kind => self.$all.keys().copied().map(ObjectRef::$kind).collect(),)+
                }
            }

            $(
                /// The object with this id, also while it is being removed.
                #[must_use]
                pub fn $one(&self, id: id::$id) -> Option<&Arc<object::$kind>> {
                    self.$all.get(&id)
                }

                /// All of them by id, also those being removed.
                pub fn $all(&self) -> impl ExactSizeIterator<Item = &Arc<object::$kind>> {
                    self.$all.values()
                }

                /// Those whose id is within this lower bound, by id.
                pub fn $from(&self, start: Bound<Id>) -> impl Iterator<Item = &Arc<object::$kind>> {
                    let range = (start.map(id::$id), Bound::Unbounded);
                    self.$all.range::<_, id::$id>(range).map(|(_, object)| object)
                }
            )+
        }

        plain_kinds! { $($($kind $id $all $plain)?)+ }
    };
}
object_kinds!(collections);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::test_kit::TestCluster;

    #[test]
    fn plain_kinds_with_one_name_stay_apart() {
        let mut cluster = TestCluster::with_workers(0);
        let text = r#"{"Name":"site","Data":"YQ=="}"#;
        for command in [
            Command::CreateSecret { spec: serde_json::from_str(text).expect("a spec") },
            Command::CreateConfig { spec: serde_json::from_str(text).expect("a spec") },
        ] {
            cluster.client(command).expect("created");
        }
        let id = cluster.state.secret_named("site").expect("a secret").id;
        cluster.client(Command::RemoveSecret { id }).expect("removed");
        let loaded = State::from_bytes(&cluster.state.to_bytes()).expect("a snapshot");
        for state in [&cluster.state, &loaded] {
            assert!(state.find_secret("site").one().is_none());
            let config = ObjectRef::Config(state.find_config("site").one().expect("a config").id);
            assert_eq!(state.objects(ObjectKind::Config), [config]);
            assert_eq!(state.name_and_labels(config).expect("plain").0, "site");
        }
    }
}
