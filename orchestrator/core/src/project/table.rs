//! A network's address table as last sent, and its delta, computed once for all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use imbl::OrdMap;
use model::object::Task;
use model::wire::orders::{MapDelta, MembersDelta, NetworkMembers};
use model::{NetworkId, NodeId, TaskId};

use super::node_counts::{NodeChanges, NodeCounts};
use super::parts::is_active;
use crate::State;

/// Every address on a network.
#[derive(Clone, Debug, Default)]
pub(super) struct MemberTable {
    /// Shared by the orders of all its nodes.
    pub(super) members: Arc<NetworkMembers>,
    /// The addresses of each task, which are gone with it.
    by_task: BTreeMap<TaskId, Vec<Ipv4Addr>>,
    gateway_of: BTreeMap<NodeId, Ipv4Addr>,
    /// How many addresses each node has here.
    nodes: NodeCounts,
    /// The nodes whose orders include the network.
    pub(super) subscribers: BTreeSet<NodeId>,
}

/// The possibly changed entries of a network.
#[derive(Debug, Default)]
pub(super) struct TouchedMembers {
    /// The network itself: its gateways and standalone containers.
    pub(super) itself: bool,
    pub(super) tasks: BTreeSet<TaskId>,
    /// Where those are, or were.
    pub(super) nodes: BTreeSet<NodeId>,
}

/// The changes to a network.
#[derive(Debug)]
pub(super) struct MemberChanges {
    /// The value held by nodes that received all earlier changes.
    pub(super) before: Arc<NetworkMembers>,
    pub(super) change: Arc<MembersDelta>,
    pub(super) nodes: NodeChanges,
}

impl MemberTable {
    /// The network as it is.
    pub(super) fn of(state: &State, id: NetworkId) -> MemberTable {
        let mut table = MemberTable::default();
        let on_it = state.network_nodes(id).flat_map(|node| state.tasks_on(node));
        let tasks = on_it.filter(|t| addresses(t, id).next().is_some()).map(|t| t.id).collect();
        table.update(state, id, &TouchedMembers { itself: true, tasks, nodes: BTreeSet::new() });
        table
    }

    /// Brings it up to date; returns what changed, if anything did.
    pub(super) fn update(
        &mut self,
        state: &State,
        id: NetworkId,
        touched: &TouchedMembers,
    ) -> Option<MemberChanges> {
        let before = self.members.clone();
        let mut change = MembersDelta::default();
        let mut nodes = touched.nodes.clone();
        for id_of_task in &touched.tasks {
            let task = state.task(*id_of_task).filter(|t| is_active(t));
            let now: Vec<Ipv4Addr> = task.map(|t| addresses(t, id).collect()).unwrap_or_default();
            let had = self.by_task.remove(id_of_task).unwrap_or_default();
            for address in had.iter().filter(|a| !now.contains(a)) {
                change.tasks.gone.insert(*address);
            }
            if let Some(node) = task.and_then(|t| t.node) {
                change.tasks.set.extend(now.iter().map(|address| (*address, node)));
            }
            if !now.is_empty() {
                self.by_task.insert(*id_of_task, now);
            }
        }
        if touched.itself {
            nodes.extend(self.gateway_of.keys().copied());
            nodes.extend(state.network_nodes(id));
            let containers = state.network(id).map(|it| it.containers.clone()).unwrap_or_default();
            change.containers = MapDelta::between(&before.containers, &containers);
        }
        for node in nodes {
            let known = state.network(id).and_then(|network| network.gateways.get(&node));
            let now = known.filter(|_| state.has_address_on(id, node)).copied();
            let had = match now {
                Some(address) => self.gateway_of.insert(node, address),
                None => self.gateway_of.remove(&node),
            };
            if had != now {
                change.gateways.gone.extend(had);
                change.gateways.set.extend(now.map(|address| (address, node)));
            }
        }
        settle(&mut change.tasks, &before.tasks);
        settle(&mut change.gateways, &before.gateways);
        if change.is_empty() {
            return None;
        }
        // The node of a standalone container is counted by its gateway.
        let MembersDelta { tasks, gateways, containers: _ } = &change;
        let added = tasks.set.values().chain(gateways.set.values());
        let removed =
            tasks.overwritten(&before.tasks).chain(gateways.overwritten(&before.gateways));
        let nodes = self.nodes.update(added.copied(), removed.copied());
        Arc::make_mut(&mut self.members).take(&change);
        Some(MemberChanges { before, change: Arc::new(change), nodes })
    }
}

fn addresses(task: &Task, network: NetworkId) -> impl Iterator<Item = Ipv4Addr> {
    task.attachments.iter().filter(move |a| a.network == network).map(|a| a.address)
}

/// Leaves only what differs from `old`. An address that went from one task to another is set.
fn settle(change: &mut MapDelta<Ipv4Addr, NodeId>, old: &OrdMap<Ipv4Addr, NodeId>) {
    change.gone.retain(|address| !change.set.contains_key(address) && old.contains_key(address));
    change.set.retain(|address, node| old.get(address) != Some(node));
}
