//! What a deploy does beyond its files for the order of a stack: it retries failures, and prunes no
//! running migration.

use model::Millis;
use model::object::{Service, Task, Trial};
use model::spec::{DIALECT_LABEL, ServiceSpec};

use crate::dependencies::{BlockedBy, blocked, has_failed, has_given_up};
use crate::one_shot::{is_migration, is_running_migration};
use crate::specs::{has_failed_update, replicas};
use crate::{State, port_check};

/// What has run this long before it exited with 0 is taken for a server that was told to stop. Set-up
/// jobs take minutes, and may not bear a second run.
const LONG_RUN: Millis = Millis::from_secs(3_600);

/// Whether a deploy that changes these fields has to force a new template: the service is a migration
/// that has failed, `docker compose up` would start it again, its update is held by a failure of
/// the last deploy, or a rollback finds its version on trial.
pub(crate) fn needs_retry(
    state: &State,
    service: &Service,
    fields: &[String],
    is_rollback: bool,
) -> bool {
    let is_plain = service.spec.labels.contains_key(DIALECT_LABEL) && service.job.is_none();
    let is_stuck = (is_migration(state, service) && has_failed(state, service))
        || (is_plain
            && (has_given_up(state, service)
                || is_ended_server(state, service, is_rollback)
                || still_fails(state, service)))
        || (is_rollback && Trial::of(service).is_some())
        || blocked(state, service).is_some_and(|blocked| blocked.cause == BlockedBy::Rollback);
    is_stuck && !fields.iter().any(|field| field.starts_with("TaskTemplate"))
}

/// Whether the update of its only replica is paused for failed tasks. The fix may be in a dependency,
/// for which a new update waits. Further replicas may still serve the old version.
fn still_fails(state: &State, service: &Service) -> bool {
    has_failed_update(service)
        && service.rollout.as_ref().is_some_and(|it| it.failures > 0)
        && replicas(&service.spec) == Some(1)
        && !state.has_recovered(service)
}

/// Whether it has ports or a health check or has run for long, and its tasks have exited with 0 for good.
fn is_ended_server(state: &State, service: &Service, is_rollback: bool) -> bool {
    let check = service.task().container_spec.as_ref().and_then(|it| it.healthcheck.as_ref());
    let is_checked = check.and_then(|it| it.test.first()).is_some_and(|it| it != "NONE");
    let serves = is_checked || !service.endpoint.ports.is_empty();
    // It may also be a long restore, which nobody who rolls back asks for again.
    let has_lasted = |it: &Task| {
        !is_rollback
            && it.status.running_since.is_some_and(|start| it.status.since >= start + LONG_RUN)
    };
    let mut tasks = state.wanted_tasks(service.id).peekable();
    crate::one_shot::stays_complete(service)
        && !state.is_awaited(service)
        && !service.settings.is_scheduled
        && tasks.peek().is_some()
        && tasks
            .all(|it| it.status.state == model::TaskState::Complete && (serves || has_lasted(it)))
}

/// The warning for a service that must not be pruned yet.
pub(super) fn prune_objection(state: &State, service: &Service) -> Option<String> {
    let name = &service.spec.name;
    is_running_migration(state, service).then(|| {
        format!("service {name} is a running migration and stays; to remove it: swarmctl service rm {name}")
    })
}

/// The warning for an update that may wait for a dependency while its routes have already changed.
pub(super) fn moved_port(state: &State, old: &Service, new: &ServiceSpec) -> Option<String> {
    let may_wait = !new.depends_on.is_empty()
        && (old.spec.task_template.container_spec != new.task_template.container_spec);
    let before = port_check::of(state, old).filter(|_| may_wait)?.ports;
    let after = port_check::routed_ports(state, old.id, new);
    let (from, to) = (before.difference(&after).next()?, after.difference(&before).next()?);
    Some(format!(
        "its route moves from port {from} to {to} at once, while its old tasks stay until their \
         dependencies are ready. Unless they listen on {to} too, requests wait or fail until then"
    ))
}
