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

/// A node with the slot's data, whose room is then taken, or why the task has to wait. `None`: it
/// may go to any node.
pub(super) fn with_volumes<'a>(
    plan_builder: &mut PlanBuilder<'a>,
    service: &'a Service,
    template: &'a Template,
    slot: Slot,
) -> Option<Result<NodeId, Reason>> {
    template.task.mounts().next()?;
    if !has_records(plan_builder.state) {
        let home = task_volumes::node_of(plan_builder.state, service, template, slot)?;
        return go_home(plan_builder, service, template, slot, home);
    }
    if awaits_inventory(plan_builder, service, template, slot) {
        return Some(Err(Reason::AWAITS_INVENTORY));
    }
    let state = plan_builder.volumes.claimed.as_ref().unwrap_or(plan_builder.state);
    let location = location::of(state, service, template, slot);
    let home = location.home(state);
    let nodes = candidates(plan_builder, service, slot, &location);
    for node in &nodes {
        if let Ok(node) = Scheduler::only(plan_builder, service, template, *node) {
            return Some(Ok(node));
        }
    }
    let home = home?;
    if nodes.contains(&home) {
        return go_home(plan_builder, service, template, slot, home);
    }
    // The data has vanished, or no node has all of it.
    let reason = Reason::NoSuitableNode { objections: BTreeMap::new(), volumes_on: Some(home) };
    (Policy::of(&service.spec.labels) != Some(Policy::Move)).then_some(Err(reason))
}

/// Whether a node that has not answered yet could change where the task belongs.
fn awaits_inventory(
    plan_builder: &mut PlanBuilder<'_>,
    service: &Service,
    template: &Template,
    slot: Slot,
) -> bool {
    let state = plan_builder.state;
    let mut open = mounts::of(service, template, slot, None);
    open.retain(|mount| mount.is_scanned());
    // The slot was placed with these before, so its failover does not wait.
    for task in state.tasks_in(service.id, slot).filter(|task| task.node.is_some()) {
        let had = mounts::of_task(state, task);
        open.retain(|mount| !had.contains(mount));
    }
    !open.is_empty()
        && Policy::of(&service.spec.labels) != Some(Policy::PerNode)
        && *plan_builder
            .volumes
            .is_scanning
            .get_or_insert_with(|| state.unlisted_nodes().next().is_some())
}

/// The nodes to try, best first.
fn candidates(
    plan_builder: &PlanBuilder<'_>,
    service: &Service,
    slot: Slot,
    location: &Location<'_>,
) -> Vec<NodeId> {
    let state = plan_builder.state;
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
            let common = state.nodes().filter(|node| followers.iter().all(|it| it.selects(node)));
            nodes.extend(common.map(|node| node.id));
        }
        nodes.retain(|node| !refused.contains(node));
    }
    // Among copies that the cluster cannot tell apart, a writer takes the one with the newest files.
    let writes = service.task().mounts().any(|mount| mount.is_writable_data());
    let copies = location.required.first().filter(|_| writes).into_iter().flat_map(|it| &it.copies);
    let modified: BTreeMap<_, _> = copies.map(|it| (it.node, it.modified)).collect();
    let mut nodes = Vec::from_iter(nodes);
    nodes.sort_by_cached_key(|node| {
        (
            refused.iter().filter(|other| *other == node).count(),
            !location.preferred.contains(node),
            plan_builder.staying(service.id, *node),
            Reverse(modified.get(node).copied().flatten()),
            plan_builder.used(*node).tasks,
        )
    });
    nodes
}

/// Places the task on the node with its data, or decides whether it waits for that node.
fn go_home<'a>(
    plan_builder: &mut PlanBuilder<'a>,
    service: &'a Service,
    template: &'a Template,
    slot: Slot,
    home: NodeId,
) -> Option<Result<NodeId, Reason>> {
    let stays = Policy::of(&service.spec.labels) != Some(Policy::Move);
    let objections = match Scheduler::only(plan_builder, service, template, home) {
        Ok(node) => return Some(Ok(node)),
        Err(Reason::NoSuitableNode { objections, .. }) => objections,
        // Another node may need one address less.
        Err(reason) => return stays.then_some(Err(reason)),
    };
    let state = plan_builder.state;
    let is_excluded = objections
        .keys()
        .any(|it| matches!(it, Objection::Constraint | Objection::Platform | Objection::Plugin));
    let is_closed = objections.keys().any(|it| {
        matches!(it, Objection::NotReady | Objection::NotActive | Objection::NoEncryption)
    });
    let waits = if is_excluded {
        // Without inventories a copy on another node is unknown, so the spec has to be trusted.
        stays && has_records(state)
    } else {
        // The old task makes room for the new one.
        let mut tasks = state.tasks_in(service.id, slot);
        stays
            || (!is_closed && tasks.any(|t| t.node == Some(home) && !t.status.state.is_terminal()))
    };
    waits.then_some(Err(Reason::NoSuitableNode { objections, volumes_on: Some(home) }))
}
