//! Keeps the orders of every node with a session, and computes their deltas.
//!
//! A change of an object touches few parts of few nodes' orders ([`TouchedParts`]): those are
//! rebuilt ([`renew`]), compared and sent.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use model::object::Revision;
use model::wire::orders::{ClusterOrder, Orders, OrdersDelta};
use model::wire::session::Capabilities;
use model::{NetworkId, NodeId, ServiceId};

use super::backends::SentService;
use super::mesh::SentMesh;
use super::renew::{SharedParts, common_keys, renew};
use super::sent::SentOrders;
use super::table::MemberTable;
use super::touched::{SeenServices, TouchedParts};
use super::whole;
use crate::State;
use crate::command::AppliedEntry;

/// The orders of every node with a session, kept current. One per leadership.
#[derive(Clone, Debug, Default)]
pub struct Projector {
    term: u64,
    nodes: BTreeMap<NodeId, SentOrders>,
    /// The nodes whose orders include each service; only they receive its changes.
    knows: BTreeMap<ServiceId, BTreeSet<NodeId>>,
    seen: SeenServices,
    /// The services as last sent. Most task reports do not change them.
    services: BTreeMap<ServiceId, SentService>,
    /// The members of each network in use, as last sent.
    tables: BTreeMap<NetworkId, MemberTable>,
    /// The position up to which changes were sent.
    sent: Revision,
    /// The cluster settings as last sent.
    cluster: Option<ClusterOrder>,
    mesh: SentMesh,
}

impl Projector {
    /// A leadership begins.
    #[must_use]
    pub fn new(term: u64) -> Projector {
        Projector { term, ..Projector::default() }
    }

    /// The full orders for a node's new session, or in response to its `Resend`.
    pub fn open(&mut self, state: &State, node: NodeId, capabilities: Capabilities) -> Orders {
        self.close(node);
        let mesh = self.mesh.open(state);
        let tables = &mut self.tables;
        if tables.is_empty() {
            self.sent = state.revision();
        }
        // Orders built from this state have its revision, even if other nodes have not received it yet.
        let current = self.sent == state.revision();
        let mut sent = whole(state, node, self.term, mesh, &mut |id| match tables.entry(id) {
            Entry::Occupied(table) if current => table.get().members.clone(),
            Entry::Occupied(_) => MemberTable::of(state, id).members,
            Entry::Vacant(place) => place.insert(MemberTable::of(state, id)).members.clone(),
        });
        sent.capabilities = capabilities;
        let whole = &mut sent.orders;
        for id in whole.networks.keys() {
            if let Some(table) = tables.get_mut(id) {
                table.subscribers.insert(node);
            }
        }
        for service in whole.services.keys() {
            self.knows.entry(*service).or_default().insert(node);
        }
        // The state may be newer than the one sent to other nodes. A later value that is unchanged
        // for them is then a change for this node.
        for (id, new) in &mut whole.services {
            match self.services.get(id) {
                Some(sent) if sent.order == *new => new.clone_from(&sent.order),
                Some(_) => drop(self.services.remove(id)),
                None => {}
            }
        }
        self.cluster = self.cluster.take().filter(|sent| *sent == whole.cluster);
        self.nodes.entry(node).or_insert(sent).to_orders()
    }

    /// A node's session ended.
    pub fn close(&mut self, node: NodeId) {
        if let Some(SentOrders { orders: old, .. }) = self.nodes.remove(&node) {
            for service in old.services.keys() {
                self.knows_no_more(*service, node);
            }
            for network in old.networks.keys() {
                self.is_off(*network, node);
            }
        }
    }

    fn knows_no_more(&mut self, service: ServiceId, node: NodeId) {
        if let Entry::Occupied(mut nodes) = self.knows.entry(service) {
            nodes.get_mut().remove(&node);
            if nodes.get().is_empty() {
                nodes.remove();
            }
        }
    }

    fn is_off(&mut self, network: NetworkId, node: NodeId) {
        if let Entry::Occupied(mut table) = self.tables.entry(network) {
            table.get_mut().subscribers.remove(&node);
            if table.get().subscribers.is_empty() {
                table.remove();
            }
        }
    }

    /// The orders last sent to a node.
    #[must_use]
    pub fn orders(&self, node: NodeId) -> Option<Orders> {
        self.nodes.get(&node).map(SentOrders::to_orders)
    }

    /// Like [`Projector::orders`], but builds nothing.
    #[must_use]
    pub fn orders_without_tasks(&self, node: NodeId) -> Option<&Orders> {
        self.nodes.get(&node).map(|sent| &sent.orders)
    }

    /// Those that the node's session was opened with.
    #[must_use]
    pub fn capabilities(&self, node: NodeId) -> Capabilities {
        self.nodes.get(&node).map(|sent| sent.capabilities).unwrap_or_default()
    }

    /// The deltas for the nodes that one or several entries concern, in the order of the log.
    /// `state` is the one after them.
    #[must_use]
    pub fn update<'a>(
        &mut self,
        state: &State,
        applied: impl IntoIterator<Item = &'a AppliedEntry>,
    ) -> BTreeMap<NodeId, OrdersDelta> {
        let mut touched = TouchedParts::by(applied, state, &mut self.seen, &self.services);
        let mut parts = SharedParts::default();
        self.leave_out_unchanged(state, &mut touched, &mut parts);
        self.patch_backends(state, &mut touched, &mut parts);
        parts.mesh = self.mesh.update(state, &touched.nodes);
        parts.index_services(state, &touched);
        for (id, on) in &touched.networks {
            let Entry::Occupied(mut table) = self.tables.entry(*id) else { continue };
            if table.get().subscribers.is_empty() {
                table.remove();
            } else if let Some(member_changes) = table.get_mut().update(state, *id, on) {
                parts.member_changes.insert(*id, member_changes);
            }
        }
        self.sent = state.revision();
        let affected = self.affected(state, &touched, &mut parts);
        let mut deltas = BTreeMap::new();
        for node in affected {
            let Some(old) = self.nodes.get_mut(&node) else { continue };
            let delta = renew(state, node, old, &touched, &mut parts, &mut self.tables, self.term);
            if delta.is_empty() {
                continue;
            }
            old.orders.fence = delta.to;
            for service in delta.services.set.keys() {
                self.knows.entry(*service).or_default().insert(node);
            }
            for service in &delta.services.gone {
                self.knows_no_more(*service, node);
            }
            for network in &delta.networks.gone {
                self.is_off(*network, node);
            }
            deltas.insert(node, delta);
        }
        deltas
    }

    /// Many spec changes touch a service and every node change touches the cluster, but few of them
    /// affect the orders.
    fn leave_out_unchanged(
        &mut self,
        state: &State,
        touched: &mut TouchedParts,
        parts: &mut SharedParts,
    ) {
        if touched.cluster {
            let new = parts.cluster(state);
            touched.cluster = self.cluster.as_ref() != Some(new);
            self.cluster = Some(new.clone());
        }
        touched.services.retain(|id| {
            if !self.knows.contains_key(id) && parts.scope(state, *id).is_empty() {
                self.services.remove(id);
                return false;
            }
            match (self.services.get_mut(id), parts.service(state, *id).cloned()) {
                (Some(sent), Some(new)) if sent.order == new => {
                    // Nodes that newly need it share the others' copy, and so their next delta.
                    parts.services.insert(*id, Some(sent.order.clone()));
                    return false;
                }
                (Some(sent), Some(new)) => drop(parts.changed.insert(*id, sent.replace(new))),
                (None, Some(new)) => drop(self.services.insert(*id, SentService::new(new))),
                (_, None) => drop(self.services.remove(id)),
            }
            true
        });
    }

    /// Services of which only tasks have changed are not rebuilt.
    fn patch_backends(
        &mut self,
        state: &State,
        touched: &mut TouchedParts,
        parts: &mut SharedParts,
    ) {
        for (id, tasks) in &touched.backends {
            let Some(sent) = self.services.get_mut(id) else { continue };
            if let Some(change) = sent.patch(state, tasks) {
                parts.services.insert(*id, Some(sent.order.clone()));
                parts.changed.insert(*id, change);
                touched.services.insert(*id);
            }
        }
    }

    fn affected(
        &self,
        state: &State,
        touched: &TouchedParts,
        parts: &mut SharedParts,
    ) -> BTreeSet<NodeId> {
        if touched.cluster || touched.ingress_secrets || parts.mesh.is_some() {
            return self.nodes.keys().copied().collect();
        }
        let mut affected: BTreeSet<NodeId> = touched.tasks.keys().copied().collect();
        affected.extend(&touched.copies);
        // A node without containers, such as a new one, is in no other node's orders.
        let has_containers = |id: &NodeId| {
            state.tasks_on(*id).next().is_some() || state.attached_networks(*id).next().is_some()
        };
        let peers: BTreeSet<NodeId> =
            touched.nodes.iter().copied().filter(has_containers).collect();
        if !peers.is_empty() || !touched.secrets.is_empty() || !touched.configs.is_empty() {
            let has_any = |sent: &SentOrders| {
                has_key_of(&sent.named, &peers)
                    || has_key_of(&sent.orders.secrets, &touched.secrets)
                    || has_key_of(&sent.orders.configs, &touched.configs)
            };
            affected.extend(self.nodes.iter().filter(|(_, sent)| has_any(sent)).map(|n| *n.0));
        }
        for id in &touched.services {
            affected.extend(self.knows.get(id).into_iter().flatten());
            let scope = parts.scope(state, *id);
            if scope.everywhere {
                return self.nodes.keys().copied().collect();
            }
            affected.extend(scope.networks.iter().flat_map(|id| state.network_nodes(*id)));
        }
        for network in touched.networks.keys() {
            affected.extend(self.tables.get(network).iter().flat_map(|table| &table.subscribers));
        }
        let changed = touched.networks.iter().filter(|(_, on)| on.itself);
        for network in changed.filter_map(|(id, _)| state.network(*id)) {
            affected.extend(network.containers.values().map(|it| it.node));
        }
        affected.retain(|node| self.nodes.contains_key(node));
        affected
    }
}

fn has_key_of<K: Ord, V>(map: &BTreeMap<K, V>, keys: &BTreeSet<K>) -> bool {
    common_keys(map, keys).next().is_some()
}
