//! A plan under construction: its commands so far, and the capacity that they reserve.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::object::{Task, Template};
use model::reason::Objection;
use model::{Desired, NetworkId, NodeId, ServiceId, TaskId, Timestamp};

use super::PlanLimits;
use crate::State;
use crate::command::{Batch, Command};
use crate::state::{Claim, NodeUse, NodesByLoad, overlay_networks};
use crate::volumes::exclusive::TemplateClaims;
use crate::volumes::placement::PlannedVolumes;

/// A plan being written.
pub(super) struct PlanBuilder<'a> {
    pub(super) state: &'a State,
    pub(super) now: Timestamp,
    limits: PlanLimits,
    done: Vec<Batch>,
    current: Vec<Command>,
    written: usize,
    pub(super) visited_slots: usize,
    /// Node usage once the plan is applied, where that differs from the state.
    used: BTreeMap<NodeId, Arc<NodeUse>>,
    /// The nodes by their tasks once the plan is applied.
    pub(super) nodes_by_load: NodesByLoad,
    /// Tasks of a service on a node that the plan adds, less those that it stops.
    added: BTreeMap<(ServiceId, NodeId), i64>,
    /// Tasks that stop as soon as their start-first replacement runs: they still take room, but
    /// do not speak against the node.
    passing: BTreeMap<(ServiceId, NodeId), i64>,
    /// Tasks that a rebalancing takes from a node; their room is not free before they have ended.
    pub(super) going: BTreeMap<NodeId, u32>,
    /// Tasks that the plan stops.
    pub(super) stopped: BTreeSet<TaskId>,
    /// Tasks of the current service whose stop waits for its disruption budget.
    pub(super) over_budget: BTreeSet<TaskId>,
    /// Nodes that have yet to confirm a task of the current service.
    pub(super) unconfirmed: BTreeSet<NodeId>,
    /// What the tasks that the plan places write to.
    writers: BTreeMap<NodeId, Vec<TemplateClaims>>,
    /// Addresses that are left once the plan is applied.
    addresses: BTreeMap<NetworkId, usize>,
    gateways: BTreeSet<(NetworkId, NodeId)>,
    pub(super) volumes: PlannedVolumes,
    /// Services still to plan; an unfinished service requeues itself.
    pub(super) services: BTreeSet<ServiceId>,
}

impl<'a> PlanBuilder<'a> {
    pub(super) fn new(state: &'a State, now: Timestamp, limits: PlanLimits) -> Self {
        PlanBuilder {
            state,
            now,
            limits,
            done: Vec::new(),
            current: Vec::new(),
            written: 0,
            visited_slots: 0,
            used: BTreeMap::new(),
            nodes_by_load: state.nodes_by_load().clone(),
            added: BTreeMap::new(),
            passing: BTreeMap::new(),
            going: BTreeMap::new(),
            stopped: BTreeSet::new(),
            over_budget: BTreeSet::new(),
            unconfirmed: BTreeSet::new(),
            writers: BTreeMap::new(),
            addresses: BTreeMap::new(),
            gateways: BTreeSet::new(),
            volumes: PlannedVolumes::default(),
            services: BTreeSet::new(),
        }
    }

    pub(super) fn push(&mut self, command: Command) {
        self.written += 1;
        self.current.push(command);
    }

    /// Call between two slots, where a batch may end.
    pub(super) fn may_cut(&mut self) {
        if self.current.len() >= self.limits.batch {
            self.cut();
        }
    }

    /// Call after each key. Small keys share a batch; a large one gets its own.
    pub(super) fn end_of_key(&mut self) {
        const SHARED: usize = 64;
        if self.current.len() >= SHARED.min(self.limits.batch) {
            self.cut();
        }
    }

    fn cut(&mut self) {
        let commands = std::mem::take(&mut self.current);
        if !commands.is_empty() {
            self.done.push(Batch { commands, base: Some(self.state.revision()) });
        }
    }

    /// How many batches are complete.
    pub(super) fn batches(&self) -> usize {
        self.done.len()
    }

    /// How many commands there are so far.
    pub(super) fn written(&self) -> usize {
        self.written
    }

    /// Nothing is to be done so far.
    pub(super) fn is_empty(&self) -> bool {
        self.written == 0
    }

    /// Whether the plan has reached its command limit.
    pub(super) fn is_full(&self) -> bool {
        self.written >= self.limits.commands
    }

    pub(super) fn finish(mut self) -> Vec<Batch> {
        self.cut();
        self.done
    }

    /// The node's usage once the plan is applied.
    pub(super) fn used(&self, node: NodeId) -> Arc<NodeUse> {
        self.used.get(&node).cloned().unwrap_or_else(|| self.state.node_use(node))
    }

    /// How many tasks of the service the node will have.
    pub(super) fn live(&self, service: ServiceId, node: NodeId) -> u32 {
        let added = self.added.get(&(service, node)).copied().unwrap_or(0);
        let live = i64::from(self.state.tally(service, node).live) + added;
        u32::try_from(live).unwrap_or(0)
    }

    /// How many of them are there to stay.
    pub(super) fn staying(&self, service: ServiceId, node: NodeId) -> u32 {
        let passing = self.passing.get(&(service, node)).copied().unwrap_or(0);
        u32::try_from(i64::from(self.live(service, node)) - passing).unwrap_or(0)
    }

    /// Notes that the plan stops a task there.
    pub(super) fn leaves(&mut self, service: ServiceId, node: NodeId) {
        *self.added.entry((service, node)).or_default() -= 1;
    }

    /// Notes that a task there is about to be followed by another.
    pub(super) fn passes(&mut self, service: ServiceId, node: NodeId) {
        *self.passing.entry((service, node)).or_default() += 1;
    }

    /// Runs `place` as if these tasks had ended, for the staged task that replaces them.
    pub(super) fn without<T>(&mut self, old: &[&Task], place: impl FnOnce(&mut Self) -> T) -> T {
        let state = self.state;
        let mut lent = Vec::new();
        for task in old {
            let Some(node) = task.node else { continue };
            let is_live = task.desired <= Desired::Running && self.stopped.insert(task.id);
            let claim = state.claim_of(task);
            self.adjust((task.service, node), -i64::from(is_live), |used| used.remove(&claim));
            lent.push((task, node, is_live, claim));
        }
        let placed = place(self);
        for (task, node, is_live, claim) in lent {
            self.adjust((task.service, node), i64::from(is_live), |used| used.add(&claim));
            if is_live {
                self.stopped.remove(&task.id);
            }
        }
        placed
    }

    /// Changes the room on a node, and leaves its score as it is.
    fn adjust(&mut self, key: (ServiceId, NodeId), live: i64, change: impl FnOnce(&mut NodeUse)) {
        let used = self.used.entry(key.1).or_insert_with(|| self.state.node_use(key.1));
        let used = Arc::make_mut(used);
        let tasks = used.tasks;
        change(used);
        used.tasks = tasks;
        *self.added.entry(key).or_default() += live;
        *self.passing.entry(key).or_default() += live;
    }

    /// Objects if the node will have a task that excludes one with these claims.
    pub(super) fn second_writer(&self, claims: &TemplateClaims, node: NodeId) -> Option<Objection> {
        if claims.is_empty() {
            return None;
        }
        let stays = |task: &Task| !self.stopped.contains(&task.id);
        let mut placed = self.writers.get(&node).into_iter().flatten();
        let conflicts = placed.any(|other| claims.conflict(self.state, other).is_some())
            || claims.holder(self.state, node, stays).is_some();
        // Released clients cannot read a new objection; `diagnosis::exclusive` words this one.
        conflicts.then_some(Objection::MaxReplicas)
    }

    /// Notes that the plan puts a task there.
    pub(super) fn take_room(
        &mut self,
        service: ServiceId,
        node: NodeId,
        claim: &Claim,
        template: &Template,
    ) {
        let used = self.used.entry(node).or_insert_with(|| self.state.node_use(node));
        self.nodes_by_load.remove(&(used.tasks, node));
        Arc::make_mut(used).add(claim);
        self.nodes_by_load.insert((used.tasks, node));
        *self.added.entry((service, node)).or_default() += 1;
        let writes = TemplateClaims::of(service, template);
        if !writes.is_empty() {
            self.writers.entry(node).or_default().push(writes);
        }
        for network in overlay_networks(template) {
            let asked = self.asked(network, node);
            let left = self.left(network).saturating_sub(asked);
            self.addresses.insert(network, left);
            self.gateways.insert((network, node));
        }
    }

    /// A network of the template that has no address left for a task on the node.
    pub(super) fn exhausted(&self, node: NodeId, template: &Template) -> Option<NetworkId> {
        overlay_networks(template)
            .into_iter()
            .find(|network| self.left(*network) < self.asked(*network, node))
    }

    /// Takes an address of each network for a service; false, and nothing taken, if one has none.
    pub(super) fn take_addresses(&mut self, networks: &[NetworkId]) -> bool {
        if networks.iter().any(|network| self.left(*network) == 0) {
            return false;
        }
        for network in networks {
            self.addresses.insert(*network, self.left(*network) - 1);
        }
        true
    }

    fn left(&self, network: NetworkId) -> usize {
        let known = self.addresses.get(&network).copied();
        known.unwrap_or_else(|| self.state.free_addresses(network))
    }

    /// One address for the task, one for the node's gateway if it has none there yet, or one that
    /// counts as free so far.
    fn asked(&self, network: NetworkId, node: NodeId) -> usize {
        let has_gateway =
            self.gateways.contains(&(network, node)) || self.state.has_address_on(network, node);
        if has_gateway { 1 } else { 2 }
    }
}
