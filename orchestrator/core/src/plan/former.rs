//! Decides whether the next task of a slot has to return to its predecessor's node: because its
//! local volumes are there, or because its service waits for lost nodes.

use model::object::{Service, Slot, Task, Template};
use model::reason::{Objection, Reason};
use model::spec::NODE_TIMEOUT_LABEL;
use model::{Millis, NodeId, TaskState};

use super::builder::PlanBuilder;
use super::scheduler::Scheduler;
use super::slots::is_lost;
use crate::volumes::{self, Policy};

/// That node, whose room is then taken, or why the task has to wait for it. None: it may go to any node.
pub(super) fn place<'a>(
    plan_builder: &mut PlanBuilder<'a>,
    service: &'a Service,
    template: &'a Template,
    slot: Slot,
) -> Option<Result<NodeId, Reason>> {
    lost(plan_builder, service, template, slot)
        .or_else(|| with_volumes(plan_builder, service, template, slot))
}

/// The service wants a lost node to be waited for, and its time is not over.
fn lost<'a>(
    plan_builder: &mut PlanBuilder<'a>,
    service: &'a Service,
    template: &'a Template,
    slot: Slot,
) -> Option<Result<NodeId, Reason>> {
    let timeout = service.spec.labels.get(NODE_TIMEOUT_LABEL)?;
    let timeout = model::duration::parse(timeout).map(Millis::from_nanos).ok()?;
    let before =
        plan_builder.state.tasks_in(service.id, slot).filter(|task| task.node.is_some()).last();
    // A host that shuts down stops its containers first. A task stopped by the planner drains.
    let stopped = |t: &Task| {
        t.status.state == TaskState::Shutdown
            && t.status.running_since.is_some()
            && t.drain.is_none()
    };
    let before = before.filter(|task| is_lost(task) || stopped(task))?;
    let node = before.node.filter(|node| plan_builder.state.node(*node).is_some())?;
    let until = before.status.since + timeout;
    if until <= plan_builder.now {
        return None;
    }
    let place = Scheduler::only(plan_builder, service, template, node);
    Some(place.map_err(|_| Reason::NodeSilent { node, until }))
}

/// The slot's local volumes are on a node.
fn with_volumes<'a>(
    plan_builder: &mut PlanBuilder<'a>,
    service: &'a Service,
    template: &'a Template,
    slot: Slot,
) -> Option<Result<NodeId, Reason>> {
    let node = volumes::node_of(plan_builder.state, service, template, slot)?;
    let stays = Policy::of(&service.spec.labels).unwrap_or_default() == Policy::Stay;
    let objections = match Scheduler::only(plan_builder, service, template, node) {
        Ok(node) => return Some(Ok(node)),
        Err(Reason::NoSuitableNode { objections, .. }) => objections,
        // Another node may need one address less.
        Err(reason) => return stays.then_some(Err(reason)),
    };
    // The spec requires another node; assume that its author knows where the data is.
    let elsewhere = |o: &Objection| {
        matches!(o, Objection::Constraint | Objection::Platform | Objection::Plugin)
    };
    // It makes room for the new one.
    let old_there = || {
        let mut tasks = plan_builder.state.tasks_in(service.id, slot);
        tasks.any(|t| t.node == Some(node) && !t.status.state.is_terminal())
    };
    let closed = |o: &Objection| matches!(o, Objection::NotReady | Objection::NotActive);
    let waits = stays || (!objections.keys().any(closed) && old_there());
    (waits && !objections.keys().any(elsewhere))
        .then_some(Err(Reason::NoSuitableNode { objections, volumes_on: Some(node) }))
}
