//! Plans a one-off command: one task that nothing replaces. Its client starts it, if it has one.

use model::object::{OneOff, Slot, Task};
use model::reason::Reason;
use model::{Desired, NodeId, TaskState};

use super::former::SlotPlacement;
use super::liveness::Liveness;
use super::scheduler::Scheduler;
use super::service_plan::ServicePlan;
use super::{failover, job};
use crate::command::{Command, CreateTask, OneOffChange};

const SLOT: Slot = Slot::Replica(0);

pub(super) fn plan(work: &mut ServicePlan<'_, '_>, live: &Liveness, one_off: &OneOff) {
    let (state, id) = (work.state, work.service.id);
    // No client can renew while there is no leader.
    let deadline = one_off.renewed_at.max(live.counting_since) + OneOff::CLIENT_TIMEOUT;
    let is_detached = job::removes_itself(work.service);
    if !is_detached && job::remove_at(work, deadline) {
        return;
    }
    let is_ready =
        |task: &Task| task.desired == Desired::Ready && task.status.state == TaskState::Ready;
    match state.tasks_of(id).next() {
        Some(task) if work.failover.overdue.contains(&task.id) => failover::give_up(work, task),
        Some(task) if task.status.state.is_terminal() => job::expire(work),
        Some(task) if task.node.is_none() => assign(work, task),
        Some(task) if is_detached && is_ready(task) => {
            work.plan_builder.push(Command::OneOff(OneOffChange::Start { id }));
        }
        Some(_) => {}
        None if one_off.is_started => job::expire(work),
        None => create(work),
    }
}

fn create(work: &mut ServicePlan<'_, '_>) {
    let Some(place) = place(work) else { return };
    let (node, waiting) = (place.as_ref().ok().copied(), place.err());
    let task = CreateTask { node, waiting, ..CreateTask::new(work.service, SLOT, Desired::Ready) };
    work.plan_builder.push(Command::CreateTask(Box::new(task)));
}

fn assign(work: &mut ServicePlan<'_, '_>, task: &Task) {
    match place(work) {
        Some(Ok(node)) => {
            work.plan_builder.push(Command::Assign { task: task.id, node });
            work.plan_builder.push(Command::SetWaiting { task: task.id, waiting: None });
        }
        Some(Err(reason)) => work.wait(task, reason),
        None => {}
    }
}

fn place(work: &mut ServicePlan<'_, '_>) -> Option<Result<NodeId, Reason>> {
    let (plan_builder, service) = (&mut *work.plan_builder, work.service);
    let template = service.templates.get(&service.template)?;
    let mut placement = SlotPlacement { plan_builder, service, template, slot: SLOT };
    let place = placement.with_volumes().unwrap_or_else(|| {
        Scheduler::open(plan_builder, service, template).next(plan_builder, &Default::default())
    });
    if let Ok(node) = &place {
        plan_builder.volumes.claim(work.state, service, service.template, SLOT, *node);
    }
    Some(place)
}
