//! Names and states of tasks, as the API gives them.

use std::collections::BTreeMap;

use model::api::{Service, Task};
use model::spec::TaskSpec;

/// `service.slot`, or `service.node` of a global service and, as docker has it, of a job's slot 0.
pub fn name_of(task: &Task, services: &BTreeMap<&str, &str>) -> String {
    let service = services.get(task.service_id.as_str()).copied().unwrap_or(&task.service_id);
    if task.slot > 0 || task.node_id.is_empty() {
        format!("{service}.{}", task.slot)
    } else {
        format!("{service}.{}", task.node_id)
    }
}

/// Names by id, for [`name_of`].
pub fn service_names<'a>(all: impl IntoIterator<Item = &'a Service>) -> BTreeMap<&'a str, &'a str> {
    all.into_iter().map(|it| (it.id.as_str(), it.spec.name.as_str())).collect()
}

/// The image as tables show it, without its digest.
pub fn image_tag(spec: &TaskSpec) -> &str {
    spec.container_spec.as_ref().and_then(|it| it.image.split('@').next()).unwrap_or_default()
}

/// Whether a task in this state has no process any more.
pub(crate) fn is_over(state: &str) -> bool {
    matches!(state, "complete" | "shutdown" | "failed" | "rejected" | "remove" | "orphaned")
}
