//! Plans a one-off command: one task that its client starts and nothing replaces.

use model::object::{OneOff, Slot, Task};
use model::reason::Reason;
use model::{Desired, NodeId};

use super::failover;
use super::former::SlotPlacement;
use super::liveness::Liveness;
use super::scheduler::Scheduler;
use super::service_plan::ServicePlan;
use crate::command::{Command, CreateTask};

const SLOT: Slot = Slot::Replica(0);

pub(super) fn plan(work: &mut ServicePlan<'_, '_>, live: &Liveness, one_off: &OneOff) {
    let (state, id) = (work.state, work.service.id);
    // No client can renew while there is no leader.
    let deadline = one_off.renewed_at.max(live.counting_since) + OneOff::CLIENT_TIMEOUT;
    if deadline <= work.now {
        work.plan_builder.push(Command::RemoveService { id });
        return;
    }
    work.wake_at(deadline);
    match state.tasks_of(id).next() {
        Some(task) if work.failover.overdue.contains(&task.id) => failover::give_up(work, task),
        Some(task) if task.node.is_none() => assign(work, task),
        None if !one_off.is_started => create(work),
        Some(_) | None => {}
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
