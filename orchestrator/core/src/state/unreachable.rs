//! Tasks on nodes that are down: their status is the last that was heard, and may be out of date.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::lifecycle::Desired;
use model::object::{Node, NodeState, Service, Slot, Task, Template};
use model::reason::Reason;
use model::spec::TaskSpec;
use model::{ServiceId, TaskState};

use super::State;
use super::node_filter::TaskRequirements;
use super::read::with_any_id;
use crate::released::level3;

pub(super) fn is_down(state: NodeState) -> bool {
    matches!(state, NodeState::Down | NodeState::Disconnected)
}

/// Zero means no limit.
fn replicas_per_node(template: &Template) -> u64 {
    let has_port = template.host_ports.iter().any(|it| it.published_port != 0);
    if has_port { 1 } else { template.task.placement.as_ref().map_or(0, |it| it.max_replicas) }
}

impl State {
    /// The task has not ended, and its node is down. Nobody knows whether it runs.
    #[must_use]
    pub fn is_unreachable(&self, task: &Task) -> bool {
        !task.status.state.is_terminal()
            && task.node.is_some_and(|node| self.index.down_nodes.contains(&node))
    }

    /// No agent can be told about the task: it has no node, or that is down.
    pub(crate) fn is_out_of_reach(&self, task: &Task) -> bool {
        self.node_of(task).is_none_or(|node| is_down(node.status.state))
    }

    /// Nothing waits for such a task: a global service or job has no slot on a node that is down.
    #[must_use]
    pub fn is_unreachable_global(&self, task: &Task) -> bool {
        matches!(task.slot, Slot::Node(_)) && self.is_unreachable(task)
    }

    /// The task is running and ready, on a node that is not down.
    #[must_use]
    pub fn serves(&self, task: &Task) -> bool {
        task.status.serves() && !self.is_unreachable(task)
    }

    /// The service's [unreachable](Self::is_unreachable) tasks.
    pub fn unreachable_tasks(&self, service: ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        self.index.unreachable.range(with_any_id(service)).filter_map(|key| self.tasks.get(&key.1))
    }

    /// Whether the slot has had a task on a node that is down.
    pub(crate) fn has_lost_node(&self, service: ServiceId, slot: Slot) -> bool {
        let mut nodes = self.tasks_in(service, slot).filter_map(|it| self.node_of(it));
        nodes.any(|it| is_down(it.status.state)) && !self.lacked_room_before(service, slot)
    }

    fn last_placed(&self, service: ServiceId, slot: Slot) -> Option<&Arc<Task>> {
        self.tasks_in(service, slot)
            .filter(|it| it.node.is_some())
            .max_by_key(|it| it.meta.created_at)
    }

    /// An update has emptied the slot, and found no room even while the slot's last node was up.
    fn lacked_room_before(&self, service: ServiceId, slot: Slot) -> bool {
        let Some(last) = self.last_placed(service, slot) else { return false };
        let lost = self.node_of(last).filter(|it| is_down(it.status.state));
        last.status.state == TaskState::Shutdown
            && self.tasks_in(service, slot).any(|task| {
                matches!(task.waiting, Some(Reason::NoSuitableNode { volumes_on: None, .. }))
                    && task.desired <= Desired::Running
                    && task.template != last.template
                    && lost.is_some_and(|it| task.meta.created_at < it.status.since)
            })
    }

    /// Whether the service has a limit for each node, and has reached it on all that are left.
    pub(crate) fn fills_nodes(&self, service: &Service) -> bool {
        let Some(template) = service.templates.get(&service.template) else { return false };
        let (limit, requirements) =
            (replicas_per_node(template), TaskRequirements::of(self, template));
        let is_left = |node: &Node| !is_down(node.status.state) && requirements.still_suits(node);
        let room = limit.saturating_mul(self.nodes().filter(|it| is_left(it)).count() as u64);
        let placed = self
            .wanted_tasks(service.id)
            .filter(|task| self.node_of(task).is_some_and(|it| is_left(it)));
        limit > 0 && BTreeSet::from_iter(placed.map(|it| it.slot)).len() as u64 >= room
    }

    /// How many of the replicas that have served had their place on nodes that were removed since.
    fn removed_places(&self, service: &Service, template: &Template) -> u64 {
        let limit = replicas_per_node(template);
        let served = service.last_served_spec().filter(|it| {
            limit > 0
                && it.task_template.placement == service.task().placement
                && it.endpoint_spec == service.spec.endpoint_spec
        });
        let Some(replicas) = served.and_then(|it| crate::specs::replicas(it)) else { return 0 };
        let requirements = TaskRequirements::of(self, template);
        let nodes = self.nodes().filter(|it| requirements.selects(it)).count() as u64;
        replicas.saturating_sub(limit.saturating_mul(nodes))
    }

    /// How many replicas have no place only because nodes are down or removed. None while
    /// its placement changes, or if no node is left.
    pub(crate) fn stranded_replicas(&self, service: &Service) -> u64 {
        let Some(template) = service.templates.get(&service.template) else { return 0 };
        let rules = |task: &TaskSpec| {
            task.placement.as_ref().map(|it| (it.max_replicas, it.constraints.clone()))
        };
        let limit = replicas_per_node(template);
        let mut used =
            self.wanted_tasks(service.id).filter_map(|it| service.templates.get(&it.template));
        let removed = self.removed_places(service, template);
        if (self.index.down_nodes.is_empty() && removed == 0)
            || level3::judges_by_convergence(self)
            || used.any(|it| {
                rules(&it.task) != rules(&template.task) || it.host_ports != template.host_ports
            })
        {
            return 0;
        }
        let requirements = TaskRequirements::of(self, template);
        let [up, down] = [false, true].map(|down| {
            // People drain a node that has died.
            let suits = |it| requirements.still_suits(it) || (down && requirements.selects(it));
            let nodes = self.nodes().filter(|it| is_down(it.status.state) == down && suits(it));
            limit.saturating_mul(nodes.count() as u64)
        });
        // Volumes and resources set no such limit. They show in a lost slot that finds no other node.
        let homeless = self.wanted_tasks(service.id).filter(|task| {
            matches!(task.waiting, Some(Reason::NoSuitableNode { .. }))
                && task.node.is_none()
                && !self.lacked_room_before(service.id, task.slot)
                && self
                    .last_placed(service.id, task.slot)
                    .and_then(|it| self.node_of(it))
                    .is_some_and(|it| is_down(it.status.state))
        });
        let mut homeless = BTreeSet::from_iter(homeless.map(|it| it.slot));
        // The other cut-off replicas fare no better, and must not be stopped one by one to find out.
        if !homeless.is_empty() {
            let cut_off = self.wanted_tasks(service.id).filter(|it| self.is_unreachable(it));
            homeless.extend(cut_off.map(|it| it.slot));
        }
        let replicas = crate::specs::replicas(&service.spec).unwrap_or(0);
        let stranded = replicas
            .saturating_sub(up)
            .min(down.saturating_add(removed))
            .max(homeless.len() as u64);
        if stranded < replicas && (limit == 0 || up > 0) { stranded } else { 0 }
    }

    /// Whether all its replicas are on nodes that are down, or were, and have found no other.
    pub(crate) fn is_lost(&self, service: &Service) -> bool {
        let mut tasks = self.wanted_tasks(service.id).peekable();
        tasks.peek().is_some()
            && tasks.all(|task| {
                let node = match task.waiting {
                    Some(Reason::NoSuitableNode { volumes_on, .. }) => {
                        volumes_on.or_else(|| self.last_placed(service.id, task.slot)?.node)
                    }
                    _ => task.node.filter(|_| self.is_unreachable(task)),
                };
                node.and_then(|it| self.node(it)).is_some_and(|it| is_down(it.status.state))
            })
    }

    /// The service of each unreachable task.
    pub(crate) fn unreachable_services(&self) -> impl Iterator<Item = ServiceId> {
        self.index.unreachable.iter().map(|(service, _)| *service)
    }
}
