//! Changes that the leader makes by itself: scheduled runs, scaling, canaries, moves and certificates.
//!
//! Schedules and rebalancing follow from the state alone, so the leader loop runs them. The others need
//! facts from outside, and each is a [`Controller`]. What they keep in memory only delays a change, so a
//! new leader starts without it.

pub mod acme;
mod admission;
mod autoscaler;
mod controller;
mod hot_nodes;
mod incidents;
pub mod notifier;
mod rebalancer;
pub mod rollouts;
mod runs;
mod schedules;
#[cfg(test)]
mod tests;
mod traffic;
mod trend;

use model::Timestamp;
use model::object::Service;

pub use admission::{AdmittedStatus, admit, rebase, service_change};
pub use autoscaler::{Autoscaler, wake};
pub use controller::{Controller, ControllerKind, Controllers, Findings, Inquiry};
pub use hot_nodes::HotNodes;
pub use incidents::Incidents;
pub(crate) use notifier::failures::last_error;
pub use rebalancer::{Pinned, Rebalancer, pinned};
pub use schedules::{Schedules, external_scheduler, is_running};
pub use traffic::TrafficQuery;

use crate::command::{Command, ServiceStep, StepAction};
use crate::{State, check};

fn step(service: &Service, action: StepAction, message: String, at: Timestamp) -> Box<ServiceStep> {
    let (service, version) = (service.id, service.meta.version);
    Box::new(ServiceStep { service, version, action, at, message })
}

/// The command for a step, unless the spec that results would be refused if a client sent it.
fn if_valid(state: &State, service: &Service, step: Box<ServiceStep>) -> Option<Command> {
    let (spec, _) = step.outcome(service);
    check::service(state, &spec, Some(service)).is_ok().then_some(Command::StepService(step))
}
