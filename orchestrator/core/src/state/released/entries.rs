//! Writes and applies the entries of levels 1 and 2, where they differ from today's.
//!
//! Their logs also hold the requests that were refused, which must be refused again.

use model::FeatureLevel;
use model::object::Service;
use model::spec::ServiceSpec;

use super::{acme_secrets, is_old_level, status};
use crate::check;
use crate::command::{Batch, Command, CommandError, CreateTask, ObjectKind, Response};
use crate::state::transaction::Transaction;
use crate::state::{State, fresh_enough};

impl State {
    /// Replaces each command with the form that the managers of the cluster's level can read.
    pub(in crate::state) fn rewrite_for_level(&self, batch: &mut Batch) {
        if is_old_level(self.level) {
            for command in &mut batch.commands {
                status::rewrite(self, command);
                acme_secrets::rewrite(self, command);
            }
        }
    }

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
            Command::RemoveNode { id, force } => self.remove_node(*id, *force).map(Some),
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
