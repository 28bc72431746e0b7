//! Runs a job's tasks to completion: a total count with limited concurrency, or one per node.

use std::collections::BTreeSet;

use model::lifecycle::Desired;
use model::object::{Service, Slot, Task};
use model::spec::AUTO_REMOVE_LABEL;
use model::{Millis, TaskState, Timestamp};

use super::restart::RestartDecision;
use super::service_plan::{ServicePlan, TaskStart};
use super::slot_cache::Settled;
use super::slots::{SlotView, is_lost, is_released};
use super::{failover, global, scheduled};
use crate::command::Command;
use crate::one_shot::is_under_way;

/// How long the outcome and the logs of a job that removes itself can be read.
const KEPT_FOR: Millis = Millis::from_secs(600);

/// The slot outcomes in this run of the job.
#[derive(Default)]
struct JobRun {
    live: u64,
    done: u64,
    /// Failed permanently.
    given_up: u64,
    taken: BTreeSet<Slot>,
    /// A task that is to stop has not ended there yet.
    ending: BTreeSet<Slot>,
    /// A migration's earlier run has yet to finish.
    is_queued: bool,
}

pub(super) fn replicated<'a>(
    work: &mut ServicePlan<'_, 'a>,
    views: &[SlotView<'a>],
    at_once: u64,
    total: u64,
) {
    let run = tend(work, views, None);
    if run.is_queued {
        return;
    }
    let open = total.saturating_sub(run.done + run.given_up + run.live);
    if open == 0 && run.live == 0 {
        expire(work);
    }
    let starts = at_once.saturating_sub(run.live).min(open);
    let cache = work.cache;
    let free = cache.unsettled_from(0).filter(|slot| !run.taken.contains(slot));
    for slot in free.take(usize::try_from(starts).unwrap_or(usize::MAX)) {
        let start = TaskStart::fresh(slot, work.service.template);
        work.start(TaskStart { old_stopping: run.ending.contains(&slot), ..start });
    }
}

pub(super) fn global<'a>(work: &mut ServicePlan<'_, 'a>, views: &[SlotView<'a>]) {
    let Some(template) = work.service.templates.get(&work.service.template) else { return };
    // A task of an earlier run on a paused node does not belong to this run.
    let iteration = work.service.iteration();
    let held = |v: &&SlotView<'_>| {
        v.tasks.iter().any(|t| t.job_iteration == iteration && t.desired <= Desired::Running)
    };
    let held: BTreeSet<Slot> = views.iter().filter(held).map(|v| v.slot).collect();
    let wanted = global::unsettled_nodes(work, template, &held);
    let run = tend(work, views, Some(&wanted));
    if run.is_queued {
        return;
    }
    if wanted.is_subset(&run.taken) && run.live == 0 {
        expire(work);
    }
    for slot in wanted.difference(&run.taken) {
        let start = TaskStart::fresh(*slot, work.service.template);
        work.start(TaskStart { old_stopping: run.ending.contains(slot), ..start });
    }
}

pub(super) fn removes_itself(job: &Service) -> bool {
    !job.settings.is_scheduled
        && job.spec.labels.get(AUTO_REMOVE_LABEL).is_some_and(|it| it == "true")
}

/// Removes a job that has nothing left to run, if it asks for that and its time is up.
pub(super) fn expire(work: &mut ServicePlan<'_, '_>) {
    let (state, job) = (work.state, work.service);
    if removes_itself(job) {
        // The end is by the node's clock, which may be behind; the start is by the log's.
        let ends = state
            .tasks_of(job.id)
            .map(|it| it.status.since.max(it.status.running_since.unwrap_or_default()));
        remove_at(work, ends.fold(job.meta.updated_at, Ord::max) + KEPT_FOR);
    }
}

/// Returns whether this plan removes the job.
pub(super) fn remove_at(work: &mut ServicePlan<'_, '_>, deadline: Timestamp) -> bool {
    work.wake_at(deadline);
    if deadline <= work.now {
        work.plan_builder.push(Command::RemoveService { id: work.service.id });
        work.is_over = true;
    }
    work.is_over
}

/// Whether a task of an earlier run is left to end by itself.
fn may_finish(work: &ServicePlan<'_, '_>, task: &Task) -> bool {
    work.is_migration
        && is_under_way(task)
        && !work.failover.overdue.contains(&task.id)
        && !work.must_leave(task)
}

/// Reconciles and counts the tasks of this run, and stops those of earlier runs.
fn tend<'a>(
    work: &mut ServicePlan<'_, 'a>,
    views: &[SlotView<'a>],
    only: Option<&BTreeSet<Slot>>,
) -> JobRun {
    let iteration = work.service.iteration();
    let of_run = |task: &Task| task.job_iteration == iteration;
    let (done, live) = (work.cache.count(Settled::Completed), work.cache.count(Settled::Live));
    let mut run = JobRun { done, live, ..JobRun::default() };
    for view in views {
        for task in view.tasks.iter().filter(|t| !of_run(t)) {
            if work.service.settings.is_scheduled {
                scheduled::retire(work, task);
                run.ending.extend((!task.status.state.is_terminal()).then_some(view.slot));
                continue;
            }
            if task.status.state.is_terminal() {
                work.forget(task);
            } else if may_finish(work, task) {
                run.is_queued = true;
            } else {
                work.raise(task, Desired::Remove);
                run.ending.insert(view.slot);
            }
        }
        let unwanted = only.is_some_and(|only| !only.contains(&view.slot));
        let live: Option<&Task> = view.live().find(|t| of_run(t));
        let complete =
            view.tasks.iter().any(|t| of_run(t) && t.status.state == TaskState::Complete);
        if complete {
            run.done += 1;
            run.taken.insert(view.slot);
            // Its predecessor was ordered to stop, but completed anyway.
            if let Some(task) = live {
                work.stop(task, Desired::Shutdown);
            }
            work.settled.push((view.slot, Settled::Completed));
        } else if let Some(task) = live {
            run.live += 1;
            run.taken.insert(view.slot);
            if unwanted {
                work.stop(task, Desired::Shutdown);
            } else {
                view.live().filter(|t| of_run(t)).for_each(|task| work.tend(view, task));
                let template = work.service.template;
                failover::add_standby(work, view, task, template);
                work.settled.extend(is_released(task).then_some((view.slot, Settled::Live)));
            }
        } else if let Some(ended) = view.ended().filter(|t| of_run(t)) {
            run.taken.insert(view.slot);
            if unwanted {
                work.raise(ended, Desired::Shutdown);
            } else {
                let template = work.service.template;
                let lost = is_lost(ended);
                let again = matches!(work.verdict(ended, template), RestartDecision::Again { .. });
                work.renew(view, ended, template);
                if lost || again {
                    run.live += 1;
                } else {
                    run.given_up += 1;
                }
            }
        } else if view.is_leaving() {
            // It was stopped in this run, because its node was drained.
            run.ending.insert(view.slot);
        }
        work.plan_builder.may_cut();
    }
    run
}
