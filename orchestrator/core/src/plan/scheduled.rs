//! How a job with a schedule differs: it has tasks only during a run, and keeps those of past runs.

use model::Desired;
use model::object::{AutomationStatus, Service, Task};

use super::service_plan::ServicePlan;
use super::slots::SlotView;

/// Whether this is a scheduled job that has had no run since it was created or last updated.
#[must_use]
pub fn awaits_run(service: &Service) -> bool {
    service.job.is_some_and(|job| {
        service.settings.is_scheduled && AutomationStatus::of(service).run != Some(job.iteration)
    })
}

/// Whether the job gets no tasks until its next run.
pub(super) fn is_between_runs(service: &Service) -> bool {
    awaits_run(service) || service.has_timed_out(service.iteration())
}

/// Lets the tasks finish that were under way at the last update, within their time limit, and
/// starts no other.
pub(super) fn wait(work: &mut ServicePlan<'_, '_>, views: &[SlotView<'_>]) {
    for view in views {
        for task in &view.tasks {
            let is_under_way = task.node.is_some() && task.desired == Desired::Running;
            let stays = if task.status.state.is_terminal() {
                // As history it could be pruned before its run's outcome is recorded.
                work.service.current_run().is_some_and(|run| run.id == task.job_iteration)
            } else {
                is_under_way
                    && !work.failover.overdue.contains(&task.id)
                    && !work.service.has_timed_out(task.job_iteration)
            };
            if !stays {
                retire(work, task);
            }
        }
        work.plan_builder.may_cut();
    }
}

/// Ends a task of a past run. Its record and its log stay as history while its node does.
pub(super) fn retire(work: &mut ServicePlan<'_, '_>, task: &Task) {
    if task.status.state.is_terminal() && work.state.node_of(task).is_none() {
        work.forget(task);
    } else {
        work.raise(task, Desired::Shutdown);
    }
}

/// The schedule's own limit on the ended tasks of a slot.
pub(super) fn history(service: &Service) -> Option<i64> {
    service.settings.schedule.as_ref()?.history?.try_into().ok()
}
