//! What level 1 does otherwise than level 2.

use std::sync::Arc;

use model::FeatureLevel;
use model::object::{Node, NodeState, Rollout};
use model::spec::Role;

use super::AtLevel;
use crate::check::Findings;
use crate::command::{Command, CommandError, Force, Response};
use crate::state::{State, Transaction};

omissions! {
    up to V1;
    /// Labels and settings start no schedule, autoscaler, canary or ACME order, and hold no status.
    ignores_automation;
}

/// Validates a host name as a whole, with its placeholders. Returns whether this rule applies.
pub(crate) fn check_hostname(level: FeatureLevel, found: &mut Findings, hostname: &str) -> bool {
    if applies(&level) && hostname.len() > 63 {
        found.problems.push("ContainerSpec: hostname must be 63 characters or fewer".to_owned());
    }
    applies(&level)
}

/// Managers do not store that an update has undone itself.
pub(crate) fn limit_rollout_step(state: &State, stored: &Rollout, next: &mut Rollout) {
    if applies(state) {
        next.undid_itself = stored.undid_itself;
    }
}

/// Managers do not store a node's absence, so it must not decide on an assignment.
pub(crate) fn forget_absence(at: &impl AtLevel, node: &mut Arc<Node>) {
    if applies(at) && node.status.absence.is_some() {
        Arc::make_mut(node).status.absence = None;
    }
}

impl Transaction<'_> {
    pub(super) fn apply_level_1(
        &mut self,
        command: &Command,
    ) -> Result<Option<Response>, CommandError> {
        match command {
            _ if !applies(self) => Ok(None),
            // Only a manager that is known to be down can be forced out.
            Command::RemoveNode { id, .. } => {
                let node = self.known_node(*id)?;
                let stays =
                    (node.spec.role, node.status.state) == (Role::Manager, NodeState::Unknown);
                stays.then(|| self.remove_node(*id, Force::No)).transpose()
            }
            // A manager keeps the address with which it joined.
            Command::DescribeNode { node: id, description } => {
                let manager_address = self.known_node(*id)?.manager_address;
                let response = self.describe_node(*id, description)?;
                let node = self.known_node(*id)?;
                if node.manager_address != manager_address {
                    self.put_node(Node { manager_address, ..node });
                }
                Ok(Some(response))
            }
            _ => Ok(None),
        }
    }
}
