//! A task interrupted by an engine or host shutdown is restarted without using an attempt.

use model::TaskState;
use model::lifecycle::Desired;
use model::object::Task;
use model::reason::Reason;
use orchestrator_core::command::Command;
use orchestrator_core::{Entry, State};

use super::super::world::SimCluster;
use super::TaskMove;

pub(super) const DESCRIPTION: (&str, &str) = (
    "interrupted-restarts",
    "a task that was stopped with its engine or host is followed by another whatever its exit code, and counts \
     neither as failure nor as attempt",
);

/// It shut down although it was wanted.
fn is_interrupted(task: &Task) -> bool {
    task.status.state == TaskState::Shutdown && task.drain.is_none()
}

pub(super) fn check(world: &SimCluster, entry: &Entry, moves: &[TaskMove]) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    given_up(state, entry)?;
    for TaskMove { task, .. } in moves.iter().filter(|moved| moved.before.is_none()) {
        let same = |t: &&std::sync::Arc<Task>| {
            t.id != task.id && t.template == task.template && t.job_iteration == task.job_iteration
        };
        let Some(last) = state.tasks_in(task.service, task.slot).filter(same).last() else {
            continue;
        };
        // Ended by this plan, which considered it wanted.
        let before = moves.iter().find(|m| m.task.id == last.id).and_then(|m| m.before);
        let ended =
            before.is_some_and(|b| b.desired <= Desired::Running && b.state == TaskState::Shutdown);
        if ended && is_interrupted(last) {
            reached!();
        }
        let (had, has) = (last.restarts, task.restarts);
        if ended
            && is_interrupted(last)
            && (has.in_a_row > had.in_a_row || has.in_window > had.in_window)
        {
            return Err(format!(
                "task {} counts {}, which was interrupted: {has:?} after {had:?}",
                task.id, last.id
            ));
        }
    }
    Ok(())
}

fn given_up(state: &State, entry: &Entry) -> Result<(), String> {
    for command in &entry.batch.commands {
        let Command::SetWaiting { task, waiting: Some(Reason::RestartsExhausted { .. }) } = command
        else {
            continue;
        };
        let Some(task) = state.task(*task).filter(|task| is_interrupted(task)) else { continue };
        let template = state.service(task.service).and_then(|s| s.templates.get(&task.template));
        let policy = template.and_then(|t| t.task.restart_policy.as_ref());
        if policy.is_none_or(|policy| policy.condition != "none") {
            return Err(format!("task {} is not restarted, and was interrupted", task.id));
        }
    }
    Ok(())
}
