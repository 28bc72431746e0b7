//! Words the wait of a planned stop for its disruption budget, and the way out.

use model::TaskState;
use model::api::{ClusterHealth, ClusterProblem};
use model::object::Task;
use model::reason::Reason;

use crate::State;
use crate::english::few;

/// The command that lets the task stop now; `None` unless it waits for its budget.
pub(super) fn way_out(state: &State, task: &Task) -> Option<String> {
    let Some(Reason::DisruptionBudget { remaining, required }) = task.waiting else { return None };
    let service = state.service(task.service)?;
    let label = state.disruption_budget(service)?.relaxed(required.saturating_sub(remaining));
    Some(format!("swarmctl service update --label-add {label} {}", service.spec.name))
}

/// The wait of the first of the tasks that has one. It is `Changing` while another member is
/// starting, which ends the wait without help.
pub(super) fn problem(state: &State, tasks: &[&Task]) -> Option<ClusterProblem> {
    let (task, command) = tasks.iter().find_map(|task| Some((*task, way_out(state, task)?)))?;
    let service = state.service(task.service)?;
    let (mut missing, mut severity) = (Vec::new(), ClusterHealth::Warning);
    for member in state.budget_group(service) {
        for other in state.wanted_tasks(member.id).filter(|t| !state.is_available(t)) {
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
    let summary = format!("{name}.{slot} is {}.", task.waiting.as_ref()?);
    let remedy = format!("{first}. To stop it anyway: `{command}`.");
    Some(ClusterProblem { severity, summary, remedy, ..ClusterProblem::default() })
}
