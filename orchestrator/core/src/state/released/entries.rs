//! Applies the entries of levels 1 and 2, where they differ from today's.
//!
//! Their logs also hold the requests that were refused, which must be refused again.

use model::FeatureLevel;
use model::object::{Node, NodeState, Service};
use model::spec::{Role, ServiceSpec};

use super::is_old_level;
use crate::check;
use crate::command::{Command, CommandError, CreateTask, Force, ObjectKind, Response};
use crate::state::transaction::Transaction;
use crate::state::{State, fresh_enough};

impl State {
    /// Whether an entry of `level` comes too late. Levels 1 and 2 apply each other's entries.
    pub(in crate::state) fn has_left(&self, level: FeatureLevel) -> bool {
        level < self.level && !is_old_level(self.level)
    }
}

impl Transaction<'_> {
    /// Applies or refuses a command as an old level does. `None` leaves it to today's rules.
    pub(in crate::state) fn apply_released(
        &mut self,
        command: &Command,
    ) -> Result<Option<Response>, CommandError> {
        if matches!(command, Command::RecordServed { .. }) && is_old_level(self.state.level) {
            return Ok(Some(Response::Done));
        }
        if !is_old_level(self.level) {
            return Ok(None);
        }
        self.validate(command)?;
        let outdated = |what| Err(CommandError::Outdated { what });
        match command {
            Command::OneOff(_) => outdated("the feature level".to_owned()),
            Command::RecordRuns { service, .. } => outdated(format!("service {service}")),
            // The removal is not remembered.
            Command::RemoveNode { id, force } => {
                let node = self.known_node(*id)?;
                // At level 1 only a manager that is known to be down can be forced out.
                let stays = self.level == FeatureLevel::V1
                    && (node.spec.role, node.status.state) == (Role::Manager, NodeState::Unknown);
                self.remove_node(*id, if stays { Force::No } else { *force }).map(Some)
            }
            // A manager keeps the address with which it joined.
            Command::DescribeNode { node: id, description } if self.level == FeatureLevel::V1 => {
                let manager_address = self.known_node(*id)?.manager_address;
                let response = self.describe_node(*id, description)?;
                let node = self.known_node(*id)?;
                if node.manager_address != manager_address {
                    self.put_node(Node { manager_address, ..node });
                }
                Ok(Some(response))
            }
            Command::CreateTask(new) => {
                let plain =
                    CreateTask { is_standby: false, is_staged: false, ..CreateTask::clone(new) };
                self.create_task(&plain).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Refuses what admission would, unless the command fails for an earlier reason.
    fn validate(&self, command: &Command) -> Result<(), CommandError> {
        match (command, self.state.cluster()) {
            (Command::Bootstrap(start), None) => check::cluster(&start.spec, None),
            (Command::UpdateCluster { version, spec, .. }, Some(old)) => {
                fresh_enough(ObjectKind::Cluster, *version, old.meta.version)?;
                check::cluster(spec, Some(&old.spec))
            }
            (Command::CreateNetwork { spec }, _) => check::network(self.state, spec).map(drop),
            (Command::CreateSecret { spec }, _) => check::secret(self.state, spec).map(drop),
            (Command::CreateConfig { spec }, _) => check::config(self.state, spec).map(drop),
            _ => Ok(()),
        }
    }

    /// The spec as it is stored. An old level validates it too, and reports all problems at once.
    pub(in crate::state) fn stored_spec(
        &self,
        spec: &ServiceSpec,
        old: Option<&Service>,
    ) -> Result<ServiceSpec, CommandError> {
        let rules = is_old_level(self.level).then_some(self.level);
        check::logged::service(self.state, rules, spec, old)
    }
}
