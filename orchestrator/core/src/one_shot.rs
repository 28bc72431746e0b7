//! Tells services that run to completion from servers, and migrations from other one-shots.

use model::Desired;
use model::object::{NodeState, Service, Task};
use model::spec::{DependencyCondition, ServiceSpec};

use crate::State;
use crate::released::{level2, level3};

/// Whether the service succeeds by ending: a job, or a service whose completion another awaits.
#[must_use]
pub fn is_one_shot(state: &State, service: &Service) -> bool {
    service.job.is_some() || (stays_complete(service) && awaiting(state, service).next().is_some())
}

/// Whether it is a stack's one-shot that others await. Changes let its running tasks finish.
#[must_use]
pub fn is_migration(state: &State, service: &Service) -> bool {
    (service.job.is_some() || stays_complete(service))
        && !level2::ignores_deploy_order(state)
        && service.spec.stack().is_some()
        && !service.settings.is_scheduled
        && awaiting(state, service).next().is_some()
}

/// Whether it is a migration with a task [under way](is_under_way).
#[must_use]
pub fn is_running_migration(state: &State, service: &Service) -> bool {
    is_migration(state, service) && state.tasks_of(service.id).any(|task| is_under_way(task))
}

/// The task was told to run and has not ended. Its process may be ahead of its last report.
pub(crate) fn is_under_way(task: &Task) -> bool {
    task.node.is_some() && task.desired == Desired::Running && !task.status.state.is_terminal()
}

/// The restart policy starts no task after one that exited with 0.
pub(crate) fn stays_complete(service: &Service) -> bool {
    may_end(&service.spec)
}

/// [`stays_complete`] for a spec.
pub(crate) fn may_end(spec: &ServiceSpec) -> bool {
    let policy = spec.task_template.restart_policy.as_ref();
    policy.is_some_and(|policy| matches!(policy.condition.as_str(), "none" | "on-failure"))
}

/// The services that wait for this one to complete.
pub(crate) fn awaiting<'a>(
    state: &'a State,
    service: &'a Service,
) -> impl Iterator<Item = &'a Service> {
    let name = &service.spec.name;
    state.dependents(name).filter_map(move |id| {
        let other: &Service = state.service(id)?;
        let dependency = other.spec.depends_on.iter().find(|it| it.service == *name)?;
        (dependency.condition == DependencyCondition::CompletedSuccessfully).then_some(other)
    })
}

/// Whether it has never served, and a service of its stack that may end does not wait for that.
/// That one may be what makes it healthy, as by initiating a replica set. Peers have their own way.
pub(crate) fn awaits_setup(state: &State, service: &Service) -> bool {
    let (name, stack) = (&service.spec.name, service.spec.stack());
    let sets_up = |other: &Service| {
        let mut all = other.spec.depends_on.iter();
        other.id != service.id
            && other.removed.is_none()
            && (other.job.is_some() || stays_complete(other))
            && all.all(|it| it.service != *name || it.condition == DependencyCondition::Started)
    };
    !level3::hides_starting_tasks(state)
        && !crate::stateful::has_not_ready_peers(service)
        && service.last_served_spec().is_none()
        && stack.is_some_and(|it| state.stack_services(it).any(|it| sets_up(it)))
}

/// Whether a removed migration of the same name is still stopping on a node that responds.
pub(crate) fn has_stopping_namesake(state: &State, service: &Service) -> bool {
    let mut tasks = state.removed_services(&service.spec.name).flat_map(|id| state.tasks_of(id));
    is_migration(state, service)
        && tasks.any(|task| {
            let node = state.node_of(task);
            !task.status.state.is_terminal()
                && node.is_some_and(|node| node.status.state == NodeState::Ready)
        })
}
