//! Digests of the state, which managers compare, and the objects in which two states differ.
//!
//! A digest is the sum of the hashes of all objects as they are serialised. The maps share what has
//! not changed, so the next digest costs only the changes, and `apply` has no part in it.

use std::collections::BTreeSet;

use imbl::{OrdSet, ordmap, ordset};
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64;

use model::object::{Cluster, Service};

use super::access::AccessState;
use super::{AddressPool, Map, State};
use crate::kinds::object_kinds;

/// Computes digests, each from the one before.
#[derive(Debug, Default)]
pub struct Digester {
    last: State,
    /// Of the maps of `last`.
    sum: u64,
}

macro_rules! digest {
    ($(
        $(#[$stored:meta])*
        $kind:ident($id:ident): $one:ident, $all:ident, $from:ident $(, plain $plain:tt)?;
    )+) => {
        /// The digest of `state`, which may be any state. It detects accidents, not forgery.
        pub fn digest(&mut self, state: &State) -> u64 {
            // Every field is named, so that a new one cannot be forgotten.
            let State {
                revision, clock, level, cluster, $($all,)+ pools, stacks: _, leases: _, volumes: _,
                operations: _, repositories: _, access, audit, cursors, index: _, stack_data: _,
                incidents: _,
            } = state;
            let last = std::mem::replace(&mut self.last, state.clone());
            $(self.map(stringify!($one), &last.$all, $all);)+
            self.keyed(&last, state);
            let AccessState { tokens: _, providers: _, grants: _, removed_nodes } = access;
            self.map("removed node", &last.access.removed_nodes, removed_nodes);
            self.map("audit", &last.audit.records, &audit.records);
            for (id, old, new) in changes(&last.pools, pools) {
                self.pool(&id.to_string(), old.map(AsRef::as_ref), new.map(AsRef::as_ref));
            }
            hash(&(self.sum, revision, clock, level, cluster, cursors))
        }
    };
}

impl Digester {
    object_kinds!(digest);

    pub(super) fn map<K: Ord + Serialize, V: PartialEq + Serialize>(
        &mut self,
        scope: &str,
        old: &Map<K, V>,
        new: &Map<K, V>,
    ) {
        for (key, old, new) in changes(old, new) {
            self.replace(scope, old.map(|value| (key, value)), new.map(|value| (key, value)));
        }
    }

    /// Address by address, because a pool can hold as many as there are tasks.
    fn pool(&mut self, scope: &str, old: Option<&AddressPool>, new: Option<&AddressPool>) {
        let split = |pool: Option<&AddressPool>| match pool.cloned() {
            Some(mut pool) => {
                (std::mem::take(&mut pool.used), std::mem::take(&mut pool.resting), Some(pool))
            }
            None => (OrdSet::new(), Map::new(), None),
        };
        let (old_used, old_resting, old) = split(old);
        let (new_used, new_resting, new) = split(new);
        self.replace(scope, old, new);
        self.map(scope, &old_resting, &new_resting);
        for change in old_used.diff(&new_used) {
            match change {
                ordset::DiffItem::Add(address) => self.replace(scope, None, Some(address)),
                ordset::DiffItem::Remove(address) => self.replace(scope, Some(address), None),
            }
        }
    }

    fn replace<T: Serialize>(&mut self, scope: &str, old: Option<T>, new: Option<T>) {
        let [old, new] = [old, new].map(|item| item.map_or(0, |item| hash(&(scope, item))));
        self.sum = self.sum.wrapping_sub(old).wrapping_add(new);
    }
}

impl State {
    /// Names the objects that users wrote and that `other` lacks, adds or has differently. What
    /// agents report is left out: they report it again.
    #[must_use]
    pub fn differences(&self, other: &State) -> BTreeSet<String> {
        let mut names = self.plain_differences(other);
        let specs = |it: &Service| (it.spec.clone(), it.previous_spec.clone(), it.removed);
        names.extend(differing(&self.services, &other.services, |it| {
            (format!("service {}", it.spec.name), specs(it))
        }));
        names.extend(differing(&self.nodes, &other.nodes, |it| {
            (format!("node {}", it.description.hostname), it.spec.clone())
        }));
        names.extend(differing(&self.networks, &other.networks, |it| {
            (format!("network {}", it.spec.name), (it.spec.clone(), it.removed))
        }));
        names.extend(differing(&self.stacks, &other.stacks, |it| {
            (format!("stack {}", it.name), it.newest().map(|newest| newest.request.clone()))
        }));
        names.extend(differing(&self.stack_data, &other.stack_data, |it| {
            (format!("stack {}", it.stack), it.clone())
        }));
        names.extend(differing(&self.repositories, &other.repositories, |it| {
            (format!("repository {}", it.spec.name), it.spec.clone())
        }));
        if self.access != other.access {
            names.insert("tokens, identity providers or grants".to_owned());
        }
        let settings = |it: &Cluster| (it.spec.clone(), it.meta.version);
        if self.cluster.as_deref().map(settings) != other.cluster.as_deref().map(settings) {
            names.insert("the cluster's settings".to_owned());
        }
        names
    }
}

/// `view` gives an object's name and what counts of it.
pub(super) fn differing<K: Ord, V: PartialEq, T: PartialEq>(
    one: &Map<K, V>,
    other: &Map<K, V>,
    view: impl Fn(&V) -> (String, T),
) -> Vec<String> {
    let views = changes(one, other).map(|(_, one, other)| (one.map(&view), other.map(&view)));
    views
        .filter(|(one, other)| one != other)
        .filter_map(|(one, other)| Some(one.or(other)?.0))
        .collect()
}

/// Each key whose value differs, with the old and the new one.
pub(super) fn changes<'a, K: Ord, V: PartialEq>(
    old: &'a Map<K, V>,
    new: &'a Map<K, V>,
) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
    old.diff(new).map(|change| match change {
        ordmap::DiffItem::Add(key, new) => (key, None, Some(new)),
        ordmap::DiffItem::Update { old: (key, old), new: (_, new) } => (key, Some(old), Some(new)),
        ordmap::DiffItem::Remove(key, old) => (key, Some(old), None),
    })
}

fn hash(value: &impl Serialize) -> u64 {
    xxh3_64(&serde_json::to_vec(value).expect("the state is serialisable"))
}
