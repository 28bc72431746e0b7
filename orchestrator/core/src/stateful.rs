//! Tells tasks with state or identity from interchangeable replicas.

use model::NodeId;
use model::object::{Service, Task};
use model::spec::{ContainerSpec, ModeKind, Mount, NODE_TIMEOUT_LABEL, NOT_READY_PEERS_LABEL};

use crate::State;

/// Replacing the task costs more than a start: data, an identity, a job's progress, or the
/// service's only process.
#[must_use]
pub fn has_state_or_identity(service: &Service, task: &Task) -> bool {
    service.job.is_some() || is_single_replica(service) || holds_data_or_identity(service, task)
}

/// The task has data of its own, or others tell it apart from the service's other tasks.
#[must_use]
pub fn holds_data_or_identity(service: &Service, task: &Task) -> bool {
    let is_in_spec = service.templates.get(&task.template).is_some_and(|template| {
        template.task.mounts().any(Mount::is_writable_data)
            || template.task.container_spec.iter().any(names_slot)
            || model::lease::of(&template.task).is_some()
    });
    is_in_spec
        || task.status.container.as_ref().is_some_and(|container| container.has_writable_volume)
        || service.spec.labels.contains_key(NODE_TIMEOUT_LABEL)
        || has_not_ready_peers(service)
}

/// The replicas are databases, know each other, or are several with data and no web app. They may
/// need a majority.
#[must_use]
pub fn may_need_quorum(state: &State, service: &Service) -> bool {
    has_not_ready_peers(service)
        || (crate::specs::replicas(&service.spec) > Some(2)
            && service.task().mounts().any(Mount::is_writable_data)
            && !is_web_app(state, service))
        || model::exclusive::exclusive_mounts(service.task()).next().is_some()
        || service.task().container_spec.iter().any(names_slot)
}

/// It has a route, or is what a service with one depends on.
fn is_web_app(state: &State, service: &Service) -> bool {
    let mut fronts = state.dependents(&service.spec.name).filter_map(|id| state.service(id));
    state.is_routed(&service.spec) || fronts.any(|it| state.is_routed(&it.spec))
}

pub(crate) fn is_single_replica(service: &Service) -> bool {
    matches!(service.spec.mode.kind(), ModeKind::Replicated { replicas: 1 })
}

/// Whether replicas that know each other serve on other nodes than this one. Nothing records
/// whether they replicate or shard their data.
pub(crate) fn has_serving_members(state: &State, service: &Service, node: NodeId) -> bool {
    has_not_ready_peers(service)
        && state.wanted_tasks(service.id).any(|it| it.node != Some(node) && state.serves(it))
}

/// Whether the service's tasks are to find each other before they are ready.
pub(crate) fn has_not_ready_peers(service: &Service) -> bool {
    service.spec.labels.get(NOT_READY_PEERS_LABEL).is_some_and(|value| value == "true")
}

fn names_slot(container: &ContainerSpec) -> bool {
    let mounts = container.mounts.iter().flat_map(|mount| [&mount.source, &mount.target]);
    let mut texts = container.env.iter().chain([&container.hostname]).chain(mounts);
    texts.any(|text| text.contains(".Task.Slot"))
}
