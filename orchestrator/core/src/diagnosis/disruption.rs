//! Words the wait of a planned stop for its disruption budget, and the way out.

use model::api::ClusterHealth;
use model::object::Task;
use model::reason::Reason;
use model::{Desired, TaskState};

use crate::State;
use crate::english::few;

/// A running task whose stop waits.
pub(super) struct BudgetWait {
    pub(super) summary: String,
    pub(super) remedy: String,
    /// `Changing` while another member is starting, which ends the wait without help.
    pub(super) severity: ClusterHealth,
}

/// The command that lets the task stop now; `None` unless it waits for its budget.
pub(super) fn way_out(state: &State, task: &Task) -> Option<String> {
    let Some(Reason::DisruptionBudget { remaining, required }) = task.waiting else { return None };
    let service = state.service(task.service)?;
    let label = state.disruption_budget(service)?.relaxed(required.saturating_sub(remaining));
    Some(format!("swarmctl service update --label-add {label} {}", service.spec.name))
}

impl BudgetWait {
    /// That of the first of the tasks that has one.
    pub(super) fn among(state: &State, tasks: &[&Task]) -> Option<BudgetWait> {
        let (task, command) = tasks.iter().find_map(|task| Some((*task, way_out(state, task)?)))?;
        let service = state.service(task.service)?;
        let (mut missing, mut severity) = (Vec::new(), ClusterHealth::Warning);
        for member in state.budget_group(service) {
            let wanted = state.tasks_of(member.id).filter(|t| t.desired <= Desired::Running);
            for other in wanted.filter(|t| !state.is_available(t)) {
                missing.push(format!("{}.{}", member.spec.name, other.slot.in_name(other.node)));
                if other.node.is_some() && other.status.state < TaskState::Running {
                    severity = ClusterHealth::Changing;
                }
            }
        }
        let first = if missing.is_empty() {
            "Add or repair a member".to_owned()
        } else {
            format!("It goes on with {} available again", few(&missing))
        };
        let (name, slot) = (&service.spec.name, task.slot.in_name(task.node));
        Some(BudgetWait {
            summary: format!("{name}.{slot} is {}.", task.waiting.as_ref()?),
            remedy: format!("{first}. To stop it anyway: `{command}`."),
            severity,
        })
    }
}

/// For `explain`.
pub(super) fn sentences(state: &State, tasks: &[&Task]) -> Vec<String> {
    BudgetWait::among(state, tasks).map(|wait| vec![wait.summary, wait.remedy]).unwrap_or_default()
}
