//! Plans one service: its mode determines the slots, and the rest is common to all modes.

use model::Timestamp;
use model::lifecycle::Desired;
use model::object::{Service, Slot, TakeoverHold};
use model::spec::{DEFAULT_TASK_HISTORY, ModeKind};

use super::builder::PlanBuilder;
use super::liveness::Liveness;
use super::service_plan::{ServicePlan, TaskStart, clear_budget_waits};
use super::slot_cache::SlotCache;
use super::slots::{SlotView, views};
use super::{failover, global, job, rollout, scheduled, trial};
use crate::State;
use crate::volumes::{self, holds};

/// Adds the commands that the service needs. Returns its next wake-up time.
pub(super) fn plan<'a>(
    plan_builder: &mut PlanBuilder<'a>,
    live: &Liveness,
    service: &'a Service,
    cache: &mut SlotCache,
) -> Option<Timestamp> {
    let mut views = views_to_visit(plan_builder.state, service, cache);
    plan_builder.visited_slots += views.len();
    let mut work = ServicePlan::new(plan_builder, live, service, cache);
    if failover::plan(&mut work, live, &mut views) {
        return None;
    }
    if stop_held(&mut work, &views) {
        return work.finish();
    }
    match service.one_off.as_deref().filter(|_| service.removed.is_none()) {
        Some(one_off) => super::one_off::plan(&mut work, live, one_off),
        None => reconcile(&mut work, &views),
    }
    work.settled.retain(|(slot, _)| !work.failover.slots.contains(slot));
    // The plan may be full before these are created.
    let starting: Vec<Slot> = work.starts.iter().map(|start| start.slot).collect();
    // Under a disruption budget each slot depends on all others.
    if work.has_budget {
        work.settled.clear();
    }
    let is_over = work.is_over;
    let settled = std::mem::take(&mut work.settled);
    let wake = work.finish();
    if !is_over {
        clear_budget_waits(plan_builder, &views);
    }
    cache.update(views.iter().map(|view| view.slot).chain(starting), &settled);
    wake
}

/// The slots that have tasks and are not settled.
fn views_to_visit<'a>(
    state: &'a State,
    service: &Service,
    cache: &mut SlotCache,
) -> Vec<SlotView<'a>> {
    cache.open_outdated(rollout::parallelism(service));
    if let Some(open) = cache.open() {
        let views = views(open.iter().flat_map(|slot| state.tasks_in(service.id, *slot)));
        let held = cache.settled() + views.iter().filter(|view| view.is_held()).count();
        match service.spec.mode.kind() {
            // The slots to remove are chosen among all.
            ModeKind::Replicated { replicas } if held as u64 > replicas => {
                *cache = SlotCache::default();
            }
            _ => return views,
        }
    }
    views(state.tasks_of(service.id))
}

fn reconcile<'a>(work: &mut ServicePlan<'_, 'a>, views: &[SlotView<'a>]) {
    let service = work.service;
    if service.removed.is_some() {
        for view in views {
            remove(work, view);
        }
        return;
    }
    match service.spec.mode.kind() {
        _ if service.takeover == Some(TakeoverHold::Stopped) => {}
        _ if scheduled::is_between_runs(service) => scheduled::wait(work, views),
        ModeKind::Replicated { replicas } => trial::plan(work, views, replicas),
        ModeKind::Global => global::plan(work, views),
        ModeKind::ReplicatedJob { at_once, total } => job::replicated(work, views, at_once, total),
        ModeKind::GlobalJob => job::global(work, views),
    }
    if work.is_over {
        return;
    }
    let kept = work.state.cluster().and_then(|c| c.spec.orchestration.task_history_retention_limit);
    let kept = scheduled::history(service).or(kept).unwrap_or(DEFAULT_TASK_HISTORY);
    for view in views {
        trim(work, view, kept);
    }
}

/// Ends everything in a slot, containers and records included.
pub(super) fn remove(work: &mut ServicePlan<'_, '_>, view: &SlotView<'_>) {
    for task in &view.tasks {
        if task.status.state.is_terminal() {
            work.forget(task);
        } else if task.desired < Desired::Draining {
            work.stop(task, Desired::Remove);
        }
        // A draining task reaches `Remove` through `drain`; one that was ordered to shut down is
        // advanced here.
        if task.desired == Desired::Shutdown && !task.status.state.is_terminal() {
            work.raise(task, Desired::Remove);
        }
    }
    work.plan_builder.may_cut();
}

/// Prunes a slot's oldest ended tasks beyond the history limit, except the one that locates its data.
fn trim(work: &mut ServicePlan<'_, '_>, view: &SlotView<'_>, kept: i64) {
    let Ok(kept) = usize::try_from(kept) else { return };
    // A task that failed while draining got no further desired state.
    let is_history = |task: &model::object::Task| {
        let told = matches!(task.desired, Desired::Draining | Desired::Shutdown);
        task.status.state.is_terminal() && told
    };
    let history: Vec<_> = view.tasks.iter().filter(|t| is_history(t)).collect();
    let surplus = history.len().saturating_sub(kept);
    let maker = view.tasks.iter().rfind(|task| volumes::has_created(task)).map(|task| task.id);
    for task in history[..surplus].iter().filter(|task| Some(task.id) != maker) {
        work.forget(task);
    }
}

/// Stops the tasks whose volumes an operation holds. Their successors get a node when it lets go.
/// Returns whether the rest of the service's plan must wait until this is written.
fn stop_held<'a>(work: &mut ServicePlan<'_, 'a>, views: &[SlotView<'a>]) -> bool {
    let (state, service) = (work.state, work.service);
    if !holds::may_stop(state, service) {
        return false;
    }
    let written = work.plan_builder.written();
    for view in views {
        let (held, others): (Vec<_>, Vec<_>) =
            view.live().partition(|task| state.task_hold(task).is_some());
        held.iter().for_each(|task| work.stop(task, Desired::Shutdown));
        if let Some(old) = held.first().filter(|_| others.is_empty()) {
            let template =
                holds::successor_template(state, service, old).unwrap_or(service.template);
            work.start(TaskStart {
                restarts: old.passed_on(),
                not_before: old.not_before,
                had_place: true,
                old_stopping: true,
                ..TaskStart::fresh(view.slot, template)
            });
        }
    }
    work.plan_builder.written() > written
}
