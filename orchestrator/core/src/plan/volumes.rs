//! Places a task where its local data is, or says why it has to wait.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::NodeId;
use model::object::{Service, Slot, Template, TemplateVersion};
use model::reason::{Objection, Reason};

use super::builder::PlanBuilder;
use super::restart::never_started;
use super::scheduler::Scheduler;
use crate::State;
use crate::released::task_volumes;
use crate::volumes::location::{self, Location};
use crate::volumes::{Policy, has_records, mounts};

/// What one plan knows of volumes beyond the state.
#[derive(Default)]
pub(super) struct PlannedVolumes {
    /// The state with the claims of the tasks that the plan has placed.
    claimed: Option<State>,
    /// Whether a node has yet to answer the latest scan.
    is_scanning: Option<bool>,
}

/// Notes that the plan puts a task on the node.
pub(super) fn claim(
    plan_builder: &mut PlanBuilder<'_>,
    service: &Service,
    version: TemplateVersion,
    slot: Slot,
    node: NodeId,
) {
    let state = plan_builder.state;
    if let Some(template) = service.templates.get(&version)
        && template.task.mounts().next().is_some()
        && has_records(state)
    {
        let claimed = plan_builder.volumes.claimed.get_or_insert_with(|| state.clone());
        claimed.claim_volumes(service, template, slot, node);
    }
}

/// The search for a node for the next task of one slot.
pub(super) struct SlotPlacement<'p, 'a> {
    pub(super) plan_builder: &'p mut PlanBuilder<'a>,
    pub(super) service: &'a Service,
    pub(super) template: &'a Template,
    pub(super) slot: Slot,
}

impl SlotPlacement<'_, '_> {
    /// This node, whose room is then taken; or why not.
    pub(super) fn on(&mut self, node: NodeId) -> Result<NodeId, Reason> {
        Scheduler::only(self.plan_builder, self.service, self.template, node)
    }

    /// A node with the slot's data, whose room is then taken, or why the task has to wait. `None`:
    /// it may go to any node.
    pub(super) fn with_volumes(&mut self) -> Option<Result<NodeId, Reason>> {
        let SlotPlacement { service, template, slot, .. } = *self;
        let state = self.plan_builder.state;
        template.task.mounts().next()?;
        if !has_records(state) {
            return self.go_home(task_volumes::node_of(state, service, template, slot)?);
        }
        if self.awaits_inventory() {
            return Some(Err(Reason::AWAITS_INVENTORY));
        }
        let state = self.plan_builder.volumes.claimed.as_ref().unwrap_or(state);
        let location = location::of(state, service, template, slot);
        let home = location.home(state);
        let nodes = self.candidates(&location);
        if let Some(node) = nodes.iter().find_map(|node| self.on(*node).ok()) {
            return Some(Ok(node));
        }
        let home = home?;
        if nodes.contains(&home) {
            return self.go_home(home);
        }
        // The data has vanished, or no node has all of it.
        let reason = Reason::NoSuitableNode { objections: BTreeMap::new(), volumes_on: Some(home) };
        (Policy::of(&service.spec.labels) != Some(Policy::Move)).then_some(Err(reason))
    }

    /// Whether a node that has not answered yet could change where the task belongs.
    fn awaits_inventory(&mut self) -> bool {
        let (state, service, slot) = (self.plan_builder.state, self.service, self.slot);
        let mut open = mounts::of(service, self.template, slot, None);
        open.retain(|mount| mount.is_scanned());
        // The slot was placed with these before, so its failover does not wait.
        for task in state.tasks_in(service.id, slot).filter(|task| task.node.is_some()) {
            let had = mounts::of_task(state, task);
            open.retain(|mount| !had.contains(mount));
        }
        let is_scanning = &mut self.plan_builder.volumes.is_scanning;
        !open.is_empty()
            && Policy::of(&service.spec.labels) != Some(Policy::PerNode)
            && *is_scanning.get_or_insert_with(|| state.unlisted_nodes().next().is_some())
    }

    /// The nodes to try, best first.
    fn candidates(&self, location: &Location<'_>) -> Vec<NodeId> {
        let (state, service, slot) = (self.plan_builder.state, self.service, self.slot);
        let refused = state.tasks_in(service.id, slot).filter(|task| never_started(task));
        let refused: Vec<NodeId> = refused.filter_map(|task| task.node).collect();
        let mut nodes: BTreeSet<NodeId> = location.nodes().collect();
        if location.required.is_empty() {
            if location.followers.is_empty() {
                nodes.clone_from(&location.preferred);
            } else {
                let followers = location.followers.iter();
                let followers: Vec<_> =
                    followers.filter_map(|it| location::requirements_of(state, it)).collect();
                let common =
                    state.nodes().filter(|node| followers.iter().all(|it| it.selects(node)));
                nodes.extend(common.map(|node| node.id));
            }
            nodes.retain(|node| !refused.contains(node));
        }
        // Among copies that the cluster cannot tell apart, a writer takes the one with the newest files.
        let writes = service.task().mounts().any(|mount| mount.is_writable_data());
        let copies =
            location.required.first().filter(|_| writes).into_iter().flat_map(|it| &it.copies);
        let modified: BTreeMap<_, _> = copies.map(|it| (it.node, it.modified)).collect();
        let mut nodes = Vec::from_iter(nodes);
        nodes.sort_by_cached_key(|node| {
            (
                refused.iter().filter(|other| *other == node).count(),
                !location.preferred.contains(node),
                self.plan_builder.staying(service.id, *node),
                Reverse(modified.get(node).copied().flatten()),
                self.plan_builder.used(*node).tasks,
            )
        });
        nodes
    }

    /// Places the task on the node with its data, or decides whether it waits for that node.
    fn go_home(&mut self, home: NodeId) -> Option<Result<NodeId, Reason>> {
        let (state, service, slot) = (self.plan_builder.state, self.service, self.slot);
        let stays = Policy::of(&service.spec.labels) != Some(Policy::Move);
        let objections = match self.on(home) {
            Ok(node) => return Some(Ok(node)),
            Err(Reason::NoSuitableNode { objections, .. }) => objections,
            // Another node may need one address less.
            Err(reason) => return stays.then_some(Err(reason)),
        };
        let has_any = |some: [Objection; 3]| some.iter().any(|it| objections.contains_key(it));
        let is_excluded = has_any([Objection::Constraint, Objection::Platform, Objection::Plugin]);
        let is_closed =
            has_any([Objection::NotReady, Objection::NotActive, Objection::NoEncryption]);
        let waits = if is_excluded {
            // Without inventories a copy on another node is unknown, so the spec has to be trusted.
            stays && has_records(state)
        } else {
            // The old task makes room for the new one.
            let mut tasks = state.tasks_in(service.id, slot);
            stays
                || (!is_closed
                    && tasks.any(|t| t.node == Some(home) && !t.status.state.is_terminal()))
        };
        waits.then_some(Err(Reason::NoSuitableNode { objections, volumes_on: Some(home) }))
    }
}
