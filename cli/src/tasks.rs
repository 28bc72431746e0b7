//! Names and states of tasks, as the API gives them.

use std::collections::BTreeMap;

use model::api::Task;

/// `service.slot`, or `service.node` of a global service and, as docker has it, of a job's slot 0.
pub fn name_of(task: &Task, services: &BTreeMap<&str, &str>) -> String {
    let service = services.get(task.service_id.as_str()).copied().unwrap_or(&task.service_id);
    if task.slot > 0 || task.node_id.is_empty() {
        format!("{service}.{}", task.slot)
    } else {
        format!("{service}.{}", task.node_id)
    }
}

/// Whether a task in this state has no process any more.
pub(crate) fn is_over(state: &str) -> bool {
    matches!(state, "complete" | "shutdown" | "failed" | "rejected" | "remove" | "orphaned")
}
