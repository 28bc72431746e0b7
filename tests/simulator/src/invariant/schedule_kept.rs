//! A scheduled job runs when it is due, once, and by its overlap rule.

use model::automation::{Overlap, Schedule};
use model::object::{AutomationStatus, Service};
use model::{Desired, Millis, TaskState, Timestamp};
use orchestrator_core::State;
use orchestrator_core::command::Command;

pub(super) const DESCRIPTION: (&str, &str) = (
    "schedule-kept",
    "a scheduled job runs at most once for each of its times, by its overlap rule, and keeps running; \
     a run that does not complete is a problem until one does",
);

/// That of the simulated job, in milliseconds.
const PERIOD: u64 = 10_000;

/// Checks an accepted update of a service; `before` is the state without it.
pub(super) fn check(before: &State, old: &Service, new: &Service) -> Result<(), String> {
    let Some(schedule) = Schedule::of(&old.spec) else { return Ok(()) };
    let [last, this] = [old, new].map(|s| AutomationStatus::of(s).at.unwrap_or(s.meta.created_at));
    reached!();
    if this.0 / PERIOD <= last.0 / PERIOD {
        return Err(format!("a run starts at {this:?}; none was due since {last:?}"));
    }
    for task in before.tasks_of(old.id) {
        if task.job_iteration == 0 {
            return Err("the job ran when it was created".to_owned());
        }
        let is_live = task.desired <= Desired::Running && !task.status.state.is_terminal();
        if is_live && !before.is_unreachable_global(task) && schedule.overlap != Overlap::Replace {
            return Err(format!("a run starts while task {} has not ended", task.id));
        }
    }
    Ok(())
}

/// Checks an accepted command against the recorded outcomes of runs.
pub(super) fn check_outcome(before: &State, command: &Command) -> Result<(), String> {
    match command {
        Command::CreateTask(task)
            if before.service(task.service).is_some_and(|it| it.has_timed_out(it.iteration())) =>
        {
            Err("a run that has timed out gets another task".to_owned())
        }
        Command::RecordRuns { service, runs: Some(new), .. } if new.problem.is_none() => {
            let Some(old) = before.service(*service) else { return Ok(()) };
            let ended = old.current_run().filter(|_| new.current.is_none());
            let has_completed = before.tasks_of(old.id).any(|task| {
                task.status.state == TaskState::Complete
                    && ended.is_some_and(|run| run.id == task.job_iteration)
            });
            if (ended.is_some() || old.run_problem().is_some()) && !has_completed {
                return Err(format!("no run has completed, and no problem is on record: {new:?}"));
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

pub(super) fn settled(state: &State, now: Timestamp) -> Result<(), String> {
    let Some(job) = state.service_named("scheduled") else { return Ok(()) };
    let idle = now.since(job.meta.updated_at);
    if idle > Millis(PERIOD) { Err(format!("no run has started for {idle}")) } else { Ok(()) }
}
