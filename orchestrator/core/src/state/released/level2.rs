//! What levels 1 and 2 do otherwise than level 3.
//!
//! Their logs also hold the requests that were refused, which must be refused again.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::object::{Service, StackHistory, StackRevision};
use model::spec::{LOCAL_VOLUMES_LABEL, ServiceSpec};
use model::wire::session::TaskReport;
use model::{FeatureLevel, NodeId, TaskId, TaskState};

use super::{AtLevel, level1};
use crate::check;
use crate::command::{Command, CommandError, CreateTask, ObjectKind, Response};
use crate::state::{State, Transaction, fresh_enough};

omissions! {
    up to V2;
    /// Dependencies order only first starts. No update is held, and no service is a migration.
    ignores_deploy_order;
    /// Leases, disruption budgets and port checks have no effect.
    ignores_safeguards;
    /// A lost task stays as it is when its node reports its end.
    ignores_orphan_ends;
    /// No task is prepared before it is needed. A lost one is given up once its successor has room.
    omits_standbys;
    /// Nothing is recorded as having served, and the rollback of a stack is a plain deploy.
    omits_outcomes;
    /// Scheduled runs are not watched, and every update of a job begins another.
    omits_run_records;
    /// Copied files and ACME accounts are secrets like any other.
    has_only_plain_secrets;
    /// An invalid label blocks an update even if the service has it already.
    refuses_stored_labels;
    /// A service with a database's image and a command of its own runs beside that database.
    allows_sidecars;
}

/// Whether the cluster has records of volumes. Without them `task_volumes` locates data.
#[must_use]
pub fn has_records(state: &State) -> bool {
    !applies(state)
}

/// Corrects the list of invalid labels: level 1 checks none, and level 2 knows two volume policies.
pub(crate) fn judge_labels(
    level: FeatureLevel,
    spec: &ServiceSpec,
    invalid: &mut Vec<(&'static str, &'static str)>,
) {
    let is_unknown = invalid.iter().any(|it| it.0 == LOCAL_VOLUMES_LABEL)
        || model::features::has_level_3_volume_policy(&spec.labels);
    if level1::applies(&level) {
        invalid.clear();
    } else if applies(&level) && is_unknown {
        invalid.retain(|it| it.0 != LOCAL_VOLUMES_LABEL);
        invalid.insert(0, (LOCAL_VOLUMES_LABEL, r#""stay" or "move""#));
    }
}

/// Any other spec makes the current one the previous one. Returns whether this rule applies.
pub(crate) fn retire_spec(at: &impl AtLevel, service: &mut Service, new: &ServiceSpec) -> bool {
    if applies(at) && *service.spec != *new {
        service.previous_spec = Some(service.spec.clone());
        service.automation.previous = service.automation.status.take();
    }
    applies(at)
}

/// The revisions that a restore can store: their numbers must have no gap.
pub(crate) fn restorable<'a>(state: &State, stack: &'a StackHistory) -> &'a [Arc<StackRevision>] {
    let mut unbroken = stack
        .revisions
        .chunk_by(|a, b| !applies(state) || a.number.checked_add(1) == Some(b.number));
    unbroken.next_back().unwrap_or_default()
}

/// A leader's memory of the ends of lost tasks, which free their addresses once the level has risen.
/// Agents repeat an acknowledged report only in a new session.
#[derive(Debug, Default)]
pub(crate) struct IgnoredEnds(BTreeMap<(NodeId, TaskId), TaskReport>);

impl IgnoredEnds {
    pub(crate) fn note(&mut self, state: &State, node: NodeId, reports: &[TaskReport]) {
        let ends = reports.iter().filter(|it| applies(state) && it.state.is_terminal());
        self.0.extend(ends.map(|it| ((node, it.task), it.clone())));
    }

    /// The reports to write again. `state` must include those that were noted.
    pub(crate) fn due(&mut self, state: &State) -> Vec<Command> {
        self.0.retain(|(node, id), _| {
            state.task(*id).is_some_and(|it| {
                it.status.state == TaskState::Orphaned
                    && it.node == Some(*node)
                    && !it.attachments.is_empty()
            })
        });
        let due = self.0.iter().filter(|_| !applies(state));
        due.map(|((node, _), it)| Command::Report { node: *node, statuses: vec![it.clone()] })
            .collect()
    }
}

impl State {
    /// Whether an entry of `level` comes too late. Levels 1 and 2 apply each other's entries.
    pub(in crate::state) fn has_left(&self, level: FeatureLevel) -> bool {
        level < self.level && !applies(&self.level)
    }
}

impl Transaction<'_> {
    pub(super) fn apply_level_2(
        &mut self,
        command: &Command,
    ) -> Result<Option<Response>, CommandError> {
        if matches!(command, Command::RecordServed { .. }) && applies(&self.state.level) {
            return Ok(Some(Response::Done));
        }
        if !applies(&self.level) {
            return Ok(None);
        }
        self.validate(command)?;
        let outdated = |what| Err(CommandError::Outdated { what });
        match command {
            Command::OneOff(_) | Command::ReserveAddress { .. } => {
                outdated("the feature level".to_owned())
            }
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
        let rules = applies(&self.level).then_some(self.level);
        check::logged::service(self.state, rules, spec, old)
    }
}
