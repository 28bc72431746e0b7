//! Holds planned stops back while they would break the service's disruption budget.

use model::lifecycle::Desired;
use model::object::Task;
use model::reason::Reason;

use super::ServicePlan;
use crate::command::Command;
use crate::plan::builder::PlanBuilder;
use crate::plan::slots::SlotView;

impl ServicePlan<'_, '_> {
    /// Stops a task that is to be replaced or evicted. False if it has to run on for now.
    pub(in crate::plan) fn stop_within_budget(&mut self, task: &Task) -> bool {
        if self.has_budget {
            let (state, stopped) = (self.state, &self.plan_builder.stopped);
            // A plan only uses the budget up, so one refusal holds for its further stops.
            let known =
                self.budget_objection.clone().filter(|_| state.is_disruption(task, stopped));
            if let Some(reason) = known.or_else(|| state.budget_objection(task, stopped)) {
                self.budget_objection = Some(reason.clone());
                self.plan_builder.over_budget.insert(task.id);
                self.wait(task, reason);
                return false;
            }
            self.plan_builder.push(Command::CheckDisruptionBudget { task: task.id });
        }
        self.stop(task, Desired::Shutdown);
        true
    }
}

/// Clears the reason of tasks that no longer wait for the budget. Call it last for a service.
pub(in crate::plan) fn clear_budget_waits(
    plan_builder: &mut PlanBuilder<'_>,
    views: &[SlotView<'_>],
) {
    for task in views.iter().flat_map(|view| view.live()) {
        if matches!(task.waiting, Some(Reason::DisruptionBudget { .. }))
            && !plan_builder.over_budget.contains(&task.id)
            && !plan_builder.stopped.contains(&task.id)
        {
            plan_builder.push(Command::SetWaiting { task: task.id, waiting: None });
        }
    }
}
