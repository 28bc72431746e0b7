//! Plans one service: its mode determines the slots, and the rest is common to all modes.

use model::Timestamp;
use model::lifecycle::Desired;
use model::object::Service;
use model::spec::{DEFAULT_TASK_HISTORY, ModeKind};

use super::builder::PlanBuilder;
use super::slots::{ServicePlan, SlotView, views};
use super::{global, job, scheduled, trial};
use crate::volumes;

/// Adds the commands that the service needs. Returns its next wake-up time.
pub(super) fn plan<'a>(
    plan_builder: &mut PlanBuilder<'a>,
    service: &'a Service,
) -> Option<Timestamp> {
    let views = views(plan_builder.state, service);
    let mut work = ServicePlan::new(plan_builder, service);
    if service.removed.is_some() {
        for view in &views {
            remove(&mut work, view);
        }
        return work.finish();
    }
    match service.spec.mode.kind() {
        _ if scheduled::awaits_run(service) => scheduled::wait(&mut work, &views),
        ModeKind::Replicated { replicas } => trial::plan(&mut work, &views, replicas),
        ModeKind::Global => global::plan(&mut work, &views),
        ModeKind::ReplicatedJob { at_once, total } => {
            job::replicated(&mut work, &views, at_once, total);
        }
        ModeKind::GlobalJob => job::global(&mut work, &views),
    }
    if work.is_over() {
        return work.finish();
    }
    let kept = work
        .plan_builder
        .state
        .cluster()
        .and_then(|c| c.spec.orchestration.task_history_retention_limit);
    let kept = scheduled::history(service).or(kept);
    let kept = kept.unwrap_or(DEFAULT_TASK_HISTORY);
    for view in &views {
        trim(&mut work, view, kept);
    }
    work.finish()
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
