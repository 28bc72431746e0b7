//! Changes that the leader makes by itself: it starts scheduled runs, scales, judges canaries and rebalances.
//!
//! Each controller proposes a command that a user could send, and `plan` carries it out. What they
//! keep in memory only delays a change, so a new leader starts without it.

mod admission;
mod autoscaler;
mod hot_nodes;
mod rebalancer;
pub mod rollouts;
mod schedules;
#[cfg(test)]
mod tests;
mod traffic;
mod trend;

use model::object::Service;
use model::spec::ServiceSpec;

pub use admission::admit;
pub use autoscaler::{Autoscaler, wake};
pub use hot_nodes::HotNodes;
pub use rebalancer::{Pinned, Rebalancer, pinned};
pub use schedules::{Schedules, external_scheduler, is_running};
pub use traffic::TrafficQuery;

use crate::command::{Command, RegistryAuth, ServiceChange};

/// The version makes it take effect once, and never over a user's write.
fn update(service: &Service, spec: ServiceSpec) -> Command {
    Command::UpdateService {
        id: service.id,
        version: service.meta.version,
        change: ServiceChange::Spec(Box::new(spec)),
        registry_auth: RegistryAuth::Keep,
    }
}

/// `None` unless the service is replicated.
fn replicas(spec: &ServiceSpec) -> Option<u64> {
    match spec.mode.kind() {
        model::spec::ModeKind::Replicated { replicas } => Some(replicas),
        _ => None,
    }
}
