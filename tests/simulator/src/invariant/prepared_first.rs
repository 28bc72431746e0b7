//! A stop-first update stops no task before its replacement is prepared.

use model::object::{Service, Task};
use model::{Desired, TaskState};
use orchestrator_core::State;

use super::super::world::SimCluster;
use super::TaskMove;
use super::liveness::is_wanted;

pub(super) const DESCRIPTION: (&str, &str) = (
    "prepared-first",
    "a task is stopped for a staged replacement that has a node only when that is prepared",
);

pub(super) fn check(world: &SimCluster, moves: &[TaskMove]) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    for TaskMove { task, before } in moves {
        if task.desired != Desired::Draining || before.is_none_or(|b| b.desired != Desired::Running)
        {
            continue;
        }
        for new in staged_after(state, task).filter(|new| is_wanted(new) && new.node.is_some()) {
            reached!();
            if new.status.state < TaskState::Ready {
                return Err(format!(
                    "task {} is stopped, and {} is {}",
                    task.id, new.id, new.status.state
                ));
            }
        }
    }
    Ok(())
}

/// The newer tasks of its slot that start only when it has ended.
pub(super) fn staged_after<'a>(state: &'a State, task: &'a Task) -> impl Iterator<Item = &'a Task> {
    let slot = state.tasks_in(task.service, task.slot).map(|t| &**t);
    let newer = slot.skip_while(move |t| t.id != task.id).skip(1);
    newer.filter(|t| t.is_staged && !t.status.state.is_terminal())
}

/// The task has not ended, and has not promised its room to a staged one.
pub(super) fn keeps_room(state: &State, task: &Task) -> bool {
    !task.status.state.is_terminal() && !staged_after(state, task).any(|new| new.node == task.node)
}

/// The task is staged, and of a kind that may not fit beside the old one.
pub(super) fn lacked_room(service: &Service, task: &Task) -> bool {
    task.is_staged
        && service.templates.get(&task.template).is_some_and(|template| {
            !template.host_ports.is_empty()
                || template.task.resources.as_ref().is_some_and(|it| it.reservations.is_some())
                || template.task.placement.as_ref().is_some_and(|it| it.max_replicas > 0)
        })
}
