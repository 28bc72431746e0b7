//! Rebuilds the touched parts of a node's orders; shared parts are built once for all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::wire::orders::{
    ClusterOrder, Fence, MapDelta, MembersDelta, Orders, OrdersDelta, ServiceOrder,
};
use model::{ConfigId, NetworkId, NodeId, SecretId, ServiceId, TaskId};

use super::backends::RenewedService;
use super::mesh::MeshChange;
use super::parts::{self, NamesNodes, ServiceScope};
use super::sent::SentOrders;
use super::table::{MemberChanges, MemberTable};
use super::task::{SharedSpecs, TaskSource};
use super::touched::TouchedParts;
use crate::State;
use crate::command::ObjectRef;

/// The parts that are the same for every node, each built once for all of them.
#[derive(Default)]
pub(super) struct SharedParts {
    cluster: Option<ClusterOrder>,
    pub(super) services: BTreeMap<ServiceId, Option<Arc<ServiceOrder>>>,
    scopes: BTreeMap<ServiceId, ServiceScope>,
    /// The touched services by network; under `None`, those that every node needs.
    touched_on: BTreeMap<Option<NetworkId>, Vec<ServiceId>>,
    specs: SharedSpecs,
    /// Changes to services that were sent before.
    pub(super) changed: BTreeMap<ServiceId, RenewedService>,
    /// Changes to networks.
    pub(super) member_changes: BTreeMap<NetworkId, MemberChanges>,
    pub(super) mesh: Option<MeshChange>,
}

impl SharedParts {
    pub(super) fn service(&mut self, state: &State, id: ServiceId) -> Option<&Arc<ServiceOrder>> {
        self.services.entry(id).or_insert_with(|| parts::service(state, id)).as_ref()
    }

    pub(super) fn scope(&mut self, state: &State, id: ServiceId) -> &ServiceScope {
        self.scopes.entry(id).or_insert_with(|| ServiceScope::of(state, id))
    }

    /// Spares each node a look at the touched services that cannot concern it.
    pub(super) fn index_services(&mut self, state: &State, touched: &TouchedParts) {
        for id in &touched.services {
            let scope = self.scope(state, *id);
            let networks = scope.networks.iter().copied().map(Some);
            for network in if scope.everywhere { vec![None] } else { networks.collect() } {
                self.touched_on.entry(network).or_default().push(*id);
            }
        }
    }

    pub(super) fn cluster(&mut self, state: &State) -> &ClusterOrder {
        self.cluster.get_or_insert_with(|| parts::cluster(state))
    }
}

/// Makes the touched parts of one node's orders again, in place; returns what changed.
pub(super) fn renew(
    state: &State,
    node: NodeId,
    sent: &mut SentOrders,
    touched: &TouchedParts,
    parts: &mut SharedParts,
    tables: &mut BTreeMap<NetworkId, MemberTable>,
    term: u64,
) -> OrdersDelta {
    let to = Fence { term, revision: state.revision() };
    let mut delta = OrdersDelta { from: sent.orders.fence, to, ..OrdersDelta::default() };
    let Some(known) = state.node(node) else {
        let orders = Orders { fence: to, ..Orders::default() };
        let delta = sent.to_orders().delta_to(&orders);
        *sent = SentOrders { orders, capabilities: sent.capabilities, ..SentOrders::default() };
        return delta;
    };
    let tasks = touched.tasks.get(&node).into_iter().flatten();
    let needs_changed = renew_tasks(state, node, sent, tasks, &mut parts.specs, &mut delta);
    let SentOrders { orders: old, named, capabilities, .. } = sent;
    if let Some(change) = &parts.mesh {
        delta.mesh = change.renew(&mut old.mesh);
    }
    if touched.cluster && *parts.cluster(state) != old.cluster {
        old.cluster = parts.cluster(state).clone();
        delta.cluster = Some(old.cluster.clone());
    }
    if touched.nodes.contains(&node) || touched.copies.contains(&node) {
        let new = parts::node(state, known);
        if new != old.node {
            delta.node = Some(new.clone());
            old.node = new;
        }
    }
    // A node's own tasks and labels determine what it needs.
    let own =
        needs_changed || touched.nodes.contains(&node) || attachments_changed(state, old, touched);
    let needed = own.then(|| parts::networks_on(state, node));
    let is_needed = |id: &NetworkId| needed.as_ref().is_none_or(|needed| needed.contains(id));
    let known = old.networks.keys().map(|id| (*id, is_needed(id)));
    let known = known.filter(|(id, needs)| !needs || touched.networks.contains_key(id));
    let new = needed.iter().flatten().filter(|id| !old.networks.contains_key(id));
    let looked_at: Vec<(NetworkId, bool)> = known.chain(new.map(|id| (*id, true))).collect();
    let moved = looked_at.iter().filter(|(id, needs)| old.networks.contains_key(id) != *needs);
    let mut services: BTreeSet<ServiceId> =
        moved.flat_map(|(id, _)| state.users_of(ObjectRef::Network(*id))).collect();
    // Nodes that more, or fewer, parts of the orders name than before.
    let mut counts = Named { own: node, named, changed: BTreeSet::new() };
    for (id, needs) in &looked_at {
        let has = old.networks.contains_key(id);
        let mut new = None;
        if *needs {
            let table = tables.entry(*id).or_insert_with(|| MemberTable::of(state, *id));
            new = parts::network(state, *id, node, &table.members);
            if new.is_some() && !has {
                table.subscribers.insert(node);
            }
        }
        match (old.networks.get_mut(id), new) {
            (Some(had), Some(new)) if had.is_but_for_members(&new) => {
                let change = match parts.member_changes.get(id) {
                    Some(member_changes) if Arc::ptr_eq(&member_changes.before, &had.members) => {
                        counts.came(&member_changes.nodes.joined);
                        counts.went(&member_changes.nodes.left);
                        member_changes.change.clone()
                    }
                    // This node received a different revision than the others.
                    Some(_) | None => {
                        counts.note(Some(&*had), Some(&new));
                        Arc::new(MembersDelta::between(&had.members, &new.members))
                    }
                };
                had.members = new.members;
                if !change.is_empty() {
                    delta.members.insert(*id, change);
                }
            }
            (had, new) => {
                counts.note(had.as_deref(), new.as_ref());
                put(&mut old.networks, &mut delta.networks, *id, new);
            }
        }
    }
    if !touched.services.is_empty() {
        let networks = old.networks.keys().copied().map(Some).chain([None]);
        services.extend(networks.filter_map(|id| parts.touched_on.get(&id)).flatten());
        services.extend(common_keys(&old.services, &touched.services));
    }
    for id in &services {
        let is_on =
            |id| needed.as_ref().map_or(old.networks.contains_key(id), |on| on.contains(id));
        let scope = parts.scope(state, *id);
        let needs = scope.everywhere || scope.networks.iter().any(is_on);
        let has = old.services.contains_key(id);
        if has != needs || (has && touched.services.contains(id)) {
            put_service(state, *id, needs, old, parts, &mut counts, &mut delta);
        }
    }
    if capabilities.backend_deltas {
        delta.services.set.retain(|id, _| !delta.backends.contains_key(id));
    } else {
        delta.backends.clear();
    }
    counts.changed.extend(common_keys(counts.named, &touched.nodes));
    for id in &counts.changed {
        let new = counts.named.contains_key(id).then(|| state.node(*id)).flatten();
        put(&mut old.peers, &mut delta.peers, *id, new.map(|n| parts::peer(n)));
    }
    let secrets_changed = touched.ingress_secrets || !touched.secrets.is_empty();
    if !own && !secrets_changed && touched.configs.is_empty() {
        return delta;
    }
    let (secrets, configs) = parts::files_on(state, node);
    let known: BTreeSet<SecretId> = old.secrets.keys().copied().collect();
    for id in known.union(&secrets) {
        if !secrets_changed && known.contains(id) == secrets.contains(id) {
            continue;
        }
        let new = secrets.contains(id).then(|| parts::secret(state, *id)).flatten();
        put(&mut old.secrets, &mut delta.secrets, *id, new);
    }
    let known: BTreeSet<ConfigId> = old.configs.keys().copied().collect();
    for id in known.union(&configs) {
        let new = configs.contains(id).then(|| parts::config(state, *id)).flatten();
        put(&mut old.configs, &mut delta.configs, *id, new);
    }
    delta
}

/// Whether the node has gained its first standalone container on a network, or lost its last.
fn attachments_changed(state: &State, old: &Orders, touched: &TouchedParts) -> bool {
    let node = old.node.id;
    touched.networks.iter().filter(|(_, on)| on.itself).any(|(id, _)| {
        let mut sent =
            old.networks.get(id).into_iter().flat_map(|it| it.members.containers.values());
        sent.any(|it| it.node == node) != state.attached_networks(node).any(|it| it == *id)
    })
}

/// Returns whether the node may need other networks, secrets or configs now.
fn renew_tasks<'a>(
    state: &State,
    node: NodeId,
    sent: &mut SentOrders,
    tasks: impl Iterator<Item = &'a TaskId>,
    specs: &mut SharedSpecs,
    delta: &mut OrdersDelta,
) -> bool {
    let mut needs_changed = false;
    for id in tasks {
        let task = state.task(*id).filter(|task| task.node == Some(node));
        let (old, new) = (sent.tasks.get(id), task.and_then(|task| TaskSource::of(state, task)));
        needs_changed |= match new.as_ref().filter(|new| new.is_active()) {
            Some(new) => new.is_lacking_in(&sent.orders),
            None => old.is_some_and(TaskSource::has_needs),
        };
        match new {
            Some(new) => {
                delta.tasks.set.extend(new.order_unless(old, specs).map(|order| (*id, order)));
                sent.tasks.insert(*id, new);
            }
            None => delta.tasks.gone.extend(sent.tasks.remove(id).map(|_| *id)),
        }
    }
    needs_changed
}

/// Counts the parts of a node's orders that name another node.
struct Named<'n> {
    own: NodeId,
    named: &'n mut BTreeMap<NodeId, u32>,
    /// Those whose entry among the peers may have changed.
    changed: BTreeSet<NodeId>,
}

impl Named<'_> {
    /// A part is replaced by another.
    fn note<P: NamesNodes>(&mut self, old: Option<&P>, new: Option<&P>) {
        let names = |part: Option<&P>| part.map(NamesNodes::names).unwrap_or_default();
        let (old, new) = (names(old), names(new));
        self.came(new.difference(&old));
        self.went(old.difference(&new));
    }

    /// A part names these as well.
    fn came<'i>(&mut self, ids: impl IntoIterator<Item = &'i NodeId>) {
        for id in ids.into_iter().filter(|id| **id != self.own) {
            *self.named.entry(*id).or_default() += 1;
            self.changed.insert(*id);
        }
    }

    /// No longer referenced by some part.
    fn went<'i>(&mut self, ids: impl IntoIterator<Item = &'i NodeId>) {
        for id in ids.into_iter().filter(|id| **id != self.own) {
            if let Some(count) = self.named.get_mut(id) {
                *count -= 1;
                if *count == 0 {
                    self.named.remove(id);
                }
            }
            self.changed.insert(*id);
        }
    }
}

/// The keys that both have. Iterates over the smaller of the two.
pub(super) fn common_keys<'a, K: Ord, V>(
    map: &'a BTreeMap<K, V>,
    keys: &'a BTreeSet<K>,
) -> impl Iterator<Item = &'a K> {
    let is_smaller = map.len() < keys.len();
    let of_map = is_smaller.then(|| map.keys().filter(|key| keys.contains(key)));
    let of_keys = (!is_smaller).then(|| keys.iter().filter(|key| map.contains_key(key)));
    of_map.into_iter().flatten().chain(of_keys.into_iter().flatten())
}

/// Replaces one entry, and notes it if it differs.
fn put<K: Ord + Copy, V: Clone + PartialEq>(
    map: &mut BTreeMap<K, V>,
    change: &mut MapDelta<K, V>,
    key: K,
    new: Option<V>,
) {
    match new {
        Some(new) if map.get(&key) != Some(&new) => {
            change.set.insert(key, new.clone());
            map.insert(key, new);
        }
        Some(_) => {}
        None => {
            if map.remove(&key).is_some() {
                change.gone.insert(key);
            }
        }
    }
}

/// Like [`put`], for a service entry that nodes share. A change of backends is noted in both forms.
fn put_service(
    state: &State,
    id: ServiceId,
    needed: bool,
    old: &mut Orders,
    parts: &mut SharedParts,
    counts: &mut Named<'_>,
    delta: &mut OrdersDelta,
) {
    let new = needed.then(|| parts.service(state, id)).flatten().cloned();
    match (old.services.get_mut(&id), new, parts.changed.get(&id)) {
        (Some(had), Some(new), Some(change)) if Arc::ptr_eq(had, &change.before) => {
            counts.came(&change.nodes.joined);
            counts.went(&change.nodes.left);
            had.clone_from(&new);
            delta.services.set.insert(id, new);
            delta.backends.extend(change.backends.clone().map(|backends| (id, backends)));
        }
        // This node received a different revision than the others.
        (had, new, _) => {
            counts.note(had.as_deref(), new.as_ref());
            put(&mut old.services, &mut delta.services, id, new);
        }
    }
}
