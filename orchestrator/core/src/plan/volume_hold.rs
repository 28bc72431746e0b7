//! Stops the tasks whose volumes an operation holds. Their successors get a node when it lets go.

use model::lifecycle::Desired;

use super::service_plan::{ServicePlan, TaskStart};
use super::slots::SlotView;
use crate::volume_operations::is_interruptible;

/// Returns whether the rest of the service's plan must wait until this is written.
pub(super) fn plan<'a>(work: &mut ServicePlan<'_, 'a>, views: &[SlotView<'a>]) -> bool {
    let (state, service) = (work.plan_builder.state, work.service);
    let has_mounts = service.templates.values().any(|it| it.task.mounts().next().is_some());
    if !has_mounts
        || service.removed.is_some()
        || !state.operations().any(|it| it.holds_volumes())
        || !is_interruptible(state, service)
    {
        return false;
    }
    let written = work.plan_builder.written();
    for view in views {
        let (held, others): (Vec<_>, Vec<_>) =
            view.live().partition(|task| state.is_task_held(task));
        held.iter().for_each(|task| work.stop(task, Desired::Shutdown));
        if let Some(old) = held.first().filter(|_| others.is_empty()) {
            let can_return =
                service.templates.get(&old.template).is_some_and(|it| state.has_files_of(it));
            let template = if can_return { old.template } else { service.template };
            work.start(TaskStart {
                restarts: old.passed_on(),
                had_place: true,
                old_stopping: true,
                ..TaskStart::fresh(view.slot, template)
            });
        }
    }
    work.plan_builder.written() > written
}
