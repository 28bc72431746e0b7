//! A job runs the requested number of tasks, and no more.

use std::collections::BTreeSet;

use model::TaskState;
use model::lifecycle::Desired;
use model::object::{Slot, Task};
use model::spec::ModeKind;
use orchestrator_core::Entry;

use super::super::world::SimCluster;
use super::TaskMove;

pub(super) const DESCRIPTION: (&str, &str) =
    ("jobs-are-counted", "a job runs no more tasks at once, nor in all, than requested");

pub(super) fn check(world: &SimCluster, entry: &Entry, moves: &[TaskMove]) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    for TaskMove { task, before } in moves {
        let is_released =
            task.desired == Desired::Running && before.is_some_and(|b| b.desired == Desired::Ready);
        let Some(service) = state.service(task.service).filter(|_| before.is_none() || is_released)
        else {
            continue;
        };
        let mut others = state.tasks_in(service.id, task.slot).filter(|t| t.id != task.id);
        let done = |t: &Task| {
            // A successor that is held back may have been planned before its predecessor completed.
            let seen = world.watch.tasks.get(&t.id).zip(entry.batch.base);
            let is_news = seen.is_some_and(|(seen, base)| seen.version > base.0);
            t.job_iteration == task.job_iteration
                && t.status.state == TaskState::Complete
                && !(is_news && task.desired == Desired::Ready)
        };
        if service.job.is_some() && others.any(|t| done(t)) {
            return Err(format!("{} runs {:?} again", service.spec.name, task.slot));
        }
        if is_released {
            continue;
        }
        let ModeKind::ReplicatedJob { at_once, total } = service.spec.mode.kind() else { continue };
        let run: Vec<_> = state
            .tasks_of(service.id)
            .filter(|t| t.job_iteration == task.job_iteration && t.desired <= Desired::Running)
            .collect();
        // A standby does not run, and counts only once the task before it is gone.
        let is_spare = |t: &Task| {
            t.is_standby && run.iter().any(|other| other.slot == t.slot && other.id != t.id)
        };
        let live =
            run.iter().filter(|t| !t.status.state.is_terminal() && !is_spare(t)).count() as u64;
        let done = run.iter().filter(|t| t.status.state == TaskState::Complete).count() as u64;
        let slots: BTreeSet<Slot> = run.iter().map(|t| t.slot).collect();
        reached!();
        if slots.len() as u64 > total {
            let slots = slots.len();
            return Err(format!("{} has begun {slots} slots of {total}", service.spec.name));
        }
        if live > at_once {
            return Err(format!("{} runs {live} tasks at once, not {at_once}", service.spec.name));
        }
        if live + done > total {
            return Err(format!(
                "{} has {done} tasks done and runs {live}, of {total} in all",
                service.spec.name
            ));
        }
    }
    Ok(())
}
