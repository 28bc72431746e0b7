//! Small questions about specs that many modules ask.

use model::spec::{ModeKind, Mount, ServiceSpec, TaskSpec};
use model::{ConfigId, SecretId};

pub(crate) fn is_job(spec: &ServiceSpec) -> bool {
    matches!(spec.mode.kind(), ModeKind::ReplicatedJob { .. } | ModeKind::GlobalJob)
}

/// `None` unless the service is replicated.
pub(crate) fn replicas(spec: &ServiceSpec) -> Option<u64> {
    if let ModeKind::Replicated { replicas } = spec.mode.kind() { Some(replicas) } else { None }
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
