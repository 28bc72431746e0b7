//! Decides whether the next task of a slot has to return to its predecessor's node: because its
//! local volumes are there, or because its service waits for lost nodes.

use model::object::{Service, Slot, Task, Template};
use model::reason::Reason;
use model::spec::NODE_TIMEOUT_LABEL;
use model::{Millis, NodeId, TaskState};

use super::builder::PlanBuilder;
use super::scheduler::Scheduler;
use super::slots::is_lost;
use super::volumes::with_volumes;
use crate::volumes::image_volumes;

/// That node, whose room is then taken, or why the task has to wait for it. None: it may go to any node.
pub(super) fn place<'a>(
    plan_builder: &mut PlanBuilder<'a>,
    service: &'a Service,
    template: &'a Template,
    slot: Slot,
) -> Option<Result<NodeId, Reason>> {
    lost(plan_builder, service, template, slot)
        .or_else(|| with_volumes(plan_builder, service, template, slot))
        .or_else(|| with_anonymous_volumes(plan_builder, service, template, slot).map(Ok))
}

/// Only the predecessor's node can pass its anonymous volumes on. No task waits for that.
fn with_anonymous_volumes<'a>(
    plan_builder: &mut PlanBuilder<'a>,
    service: &'a Service,
    template: &'a Template,
    slot: Slot,
) -> Option<NodeId> {
    let state = plan_builder.state;
    let before = state.tasks_in(service.id, slot).filter(|it| it.node.is_some()).last()?;
    let has_any = service.job.is_none() && !image_volumes::paths(service, before).is_empty();
    let node = before.node.filter(|_| has_any && !before.leaves)?;
    Scheduler::only(plan_builder, service, template, node).ok()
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
    let before = plan_builder
        .state
        .tasks_in(service.id, slot)
        .filter(|t| t.node.is_some() && !t.is_standby)
        .last();
    // A host that shuts down stops its containers first. A task stopped by the planner drains.
    let stopped = |t: &Task| {
        t.status.state == TaskState::Shutdown
            && t.status.running_since.is_some()
            && t.drain.is_none()
    };
    let before = before.filter(|task| is_lost(task) || stopped(task))?;
    let node = before.node.filter(|node| plan_builder.state.node(*node).is_some())?;
    let until = before.status.since + timeout;
    if until <= plan_builder.now
        || !crate::volumes::may_run_on(plan_builder.state, service, template, slot, node)
    {
        return None;
    }
    let place = Scheduler::only(plan_builder, service, template, node);
    Some(place.map_err(|_| Reason::NodeSilent { node, until }))
}
