//! Stops the tasks whose volumes an operation holds. Their successors get a node when it lets go.

use model::lifecycle::Desired;
use model::object::{Service, Task, TemplateVersion};

use super::service_plan::{ServicePlan, TaskStart};
use super::slots::SlotView;
use crate::State;
use crate::node_filter::TaskRequirements;
use crate::volumes::operations::is_interruptible;

/// Returns whether the rest of the service's plan must wait until this is written.
pub(super) fn plan<'a>(work: &mut ServicePlan<'_, 'a>, views: &[SlotView<'a>]) -> bool {
    let (state, service) = (work.state, work.service);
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
            view.live().partition(|task| state.task_hold(task).is_some());
        held.iter().for_each(|task| work.stop(task, Desired::Shutdown));
        if let Some(old) = held.first().filter(|_| others.is_empty()) {
            let template = successor_template(state, service, old).unwrap_or(service.template);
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

/// The task's own, so that no held update gets ahead. But it may have a constraint on its node that the
/// service has dropped since.
fn successor_template(state: &State, service: &Service, old: &Task) -> Option<TemplateVersion> {
    let (template, node) =
        (service.templates.get(&old.template)?, state.node(state.task_hold(old)?.spec.node)?);
    let can_return =
        state.has_files_of(template) && TaskRequirements::of(state, template).selects(node);
    (can_return && !service.is_current(old.template)).then_some(old.template)
}
