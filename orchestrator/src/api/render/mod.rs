//! Builds responses from the cluster's objects. Pure: state in, `model::api` out.
//!
//! States that third-party clients do not know are translated: a task that is draining is shown as
//! running with the desired state `shutdown`, so that nobody sends it new work (decision 4). Our
//! own clients request the exact states ([`States::Exact`]).

mod authority;
mod brief;
mod defaults;
mod network;
mod node;
mod service;
mod swarm;
mod task;

pub(super) use authority::Authorities;
pub(super) use brief::{Detail, node as node_in, service as service_in};
pub(super) use defaults::with_defaults;
pub(super) use network::{network, predefined, services as network_services};
pub(super) use node::node;
pub(super) use orchestrator_core::diagnosis::describe::{service_status, slot_name, task_name};
pub(super) use service::{counted_service, docker_service, service};
pub(super) use swarm::{cluster_info, swarm};
pub(super) use task::{TaskView, node_of};

use model::api::{Config, Secret};
use model::object;
use model::spec::{SecretSpec, ServiceSpec};

/// Which set of state names to use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum States {
    /// Only Docker's states.
    Docker,
    /// Our exact states.
    Exact,
}

/// A secret, without its data.
pub(super) fn secret(secret: &object::Secret) -> Secret {
    Secret {
        id: secret.id.to_string(),
        version: secret.meta.version.into(),
        created_at: secret.meta.created_at.into(),
        updated_at: secret.meta.updated_at.into(),
        spec: SecretSpec {
            name: secret.spec.name.clone(),
            labels: secret.spec.labels.clone(),
            data: String::new(),
            driver: secret.spec.driver.clone(),
            templating: secret.spec.templating.clone(),
            extra: secret.spec.extra.clone(),
        },
    }
}

/// A config.
pub(super) fn config(config: &object::Config) -> Config {
    Config {
        id: config.id.to_string(),
        version: config.meta.version.into(),
        created_at: config.meta.created_at.into(),
        updated_at: config.meta.updated_at.into(),
        spec: config.spec.clone(),
    }
}

pub(super) fn is_job(spec: &ServiceSpec) -> bool {
    spec.mode.replicated_job.is_some() || spec.mode.global_job.is_some()
}
