//! Decides on moves, backups and restores of volumes.
//!
//! Admission turns what a user asks for into an operation, and [`schedule`] finds those that are
//! due. `obstacles` refuse one, [`blockers`] delay it, and [`jobs`] says what its node does. All
//! progress is in the state, and [`crate::operations`] runs them.

#[cfg(test)]
mod backup_tests;
pub mod blockers;
pub mod describe;
pub mod jobs;
pub(crate) mod obstacles;
#[cfg(test)]
mod restore_tests;
pub mod schedule;
#[cfg(test)]
pub(crate) mod tests;

use model::NodeId;
use model::object::Service;

use crate::State;

/// Operations that have not ended. The scheduler stays below half of it.
pub(crate) const MAX_ACTIVE: usize = 256;

/// Jobs and migrations are waited for instead of being stopped.
pub(crate) fn is_interruptible(state: &State, service: &Service) -> bool {
    service.job.is_none()
        && service.one_off.is_none()
        && !crate::one_shot::is_migration(state, service)
}

/// The name of a node, also of one that was removed.
#[must_use]
pub fn hostname(state: &State, node: NodeId) -> &str {
    match state.node(node) {
        Some(node) => &node.description.hostname,
        None => state.volumes_on(node).next().map_or("a removed node", |it| &it.hostname),
    }
}

/// Whether the node's agent is there.
#[must_use]
pub fn is_ready(state: &State, node: NodeId) -> bool {
    state.node(node).is_some_and(|it| it.status.takes_orders())
}
