//! Small questions about specs that many modules ask.

use model::object::{RolloutKind, RolloutState, Service};
use model::spec::{ModeKind, Mount, ServiceSpec, TaskSpec};
use model::{ConfigId, SecretId};

pub(crate) fn is_job(spec: &ServiceSpec) -> bool {
    matches!(spec.mode.kind(), ModeKind::ReplicatedJob { .. } | ModeKind::GlobalJob)
}

/// `None` unless the service is replicated.
pub(crate) fn replicas(spec: &ServiceSpec) -> Option<u64> {
    if let ModeKind::Replicated { replicas } = spec.mode.kind() { Some(replicas) } else { None }
}

/// Whether somebody has scaled it to 0, so that no request starts it.
pub(crate) fn is_stopped(spec: &ServiceSpec) -> bool {
    replicas(spec) == Some(0) && !spec.labels.contains_key(model::automation::AUTOSCALE_MIN)
}

pub(crate) fn secret_ids(task: &TaskSpec) -> impl Iterator<Item = SecretId> {
    task.container_spec.iter().flat_map(|it| &it.secrets).filter_map(|it| it.secret())
}

pub(crate) fn config_ids(task: &TaskSpec) -> impl Iterator<Item = ConfigId> {
    task.container_spec.iter().flat_map(|it| &it.configs).filter_map(|it| it.config())
}

/// Whether a node creates the mount's directory if it is missing.
pub(crate) fn creates_source(mount: &Mount) -> bool {
    mount.bind_options.as_ref().is_some_and(|options| options.create_mountpoint)
}

/// With the defaults of unset values in the sections present, as clients read and write it back.
/// From level 4 on, what an entry does depends on this.
pub(crate) fn with_defaults(spec: &ServiceSpec) -> ServiceSpec {
    let mut spec = spec.clone();
    let default_to = |word: &mut String, default: &str| {
        if word.is_empty() {
            default.clone_into(word);
        }
    };
    spec.rollback_config = spec.rollback_config.is_some().then(|| spec.effective_rollback());
    for config in [&mut spec.update_config, &mut spec.rollback_config].into_iter().flatten() {
        default_to(&mut config.failure_action, "pause");
        default_to(&mut config.order, "stop-first");
    }
    if let Some(policy) = &mut spec.task_template.restart_policy {
        default_to(&mut policy.condition, "any");
    }
    if let Some(endpoint) = &mut spec.endpoint_spec {
        default_to(&mut endpoint.mode, "vip");
    }
    spec
}

/// `new` without what scaling and restarts have changed since `old`.
pub(crate) fn unscaled(old: &ServiceSpec, new: &ServiceSpec) -> ServiceSpec {
    let mut spec = ServiceSpec { mode: old.mode.clone(), ..new.clone() };
    spec.task_template.force_update = old.task_template.force_update;
    spec
}

/// Whether `new` at most scales or restarts `old`.
pub(crate) fn is_same_version(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    with_defaults(&unscaled(old, new)) == with_defaults(old)
}

/// Whether its update is paused, and not by an operator. From level 4 on, what an entry does depends on this.
pub(crate) fn has_failed_update(service: &Service) -> bool {
    service.rollout.as_ref().is_some_and(|it| {
        (it.kind, it.state) == (RolloutKind::Update, RolloutState::Paused)
            && (it.failures > 0 || service.answers().is_some_and(|it| it.are_worse()))
    })
}

/// Whether `new` differs, but only in what cannot have repaired a failed update: the number of
/// replicas, or labels that have no effect on tasks. From level 4 on, what an entry does depends on this.
pub(crate) fn is_incidental(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let essence = |spec: &ServiceSpec| {
        let mut spec = with_defaults(&unscaled(old, spec));
        spec.labels.retain(|key, _| {
            key.starts_with("traefik.")
                || key.starts_with("swarmctl.") && !key.starts_with("swarmctl.autoscale.")
        });
        spec
    };
    with_defaults(old) != with_defaults(new) && !is_stopped(new) && essence(old) == essence(new)
}

/// Whether `new` at most restarts the tasks of `old`, whatever else it changes.
pub(crate) fn is_same_task_version(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    with_defaults(&unscaled(old, new)).task_template == with_defaults(old).task_template
}
