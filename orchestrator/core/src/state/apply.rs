//! Applies one log entry to the state.
//!
//! Commands from clients or agents are applied independently. A planner's batch is atomic. It is
//! rejected if a command's preconditions fail (see `task` and `service`), or if a client wrote an
//! affected service or node after the batch's base revision.
//!
//! What an entry of a released level does never changes: other behaviour needs a new level.

use model::object::Revision;

use super::State;
use super::stack::Origin;
use super::transaction::{Changes, Transaction};
use crate::command::{
    AppliedEntry, Batch, Command, CommandError, CommandResult, Entry, KeyedKind, Response,
    VolumeChange,
};

impl State {
    /// Applies the entry at `revision`. The same entries give the same state on every manager.
    pub fn apply(&mut self, revision: Revision, entry: &Entry) -> AppliedEntry {
        let (keyed_changes, scan) = (self.track_keyed(), self.volume_scan());
        let mut applied = self.apply_commands(revision, entry);
        applied.keyed = keyed_changes(self);
        applied.volumes_changed = scan != self.volume_scan()
            || applied.keyed.iter().any(|it| it.key.kind() == KeyedKind::Volume)
            || entry.batch.commands.iter().any(|it| match it {
                Command::Volumes(change) if let VolumeChange::Step { number, .. } = &**change => {
                    self.operation(*number).is_none_or(|it| it.spec.kind.concerns_data())
                }
                _ => matches!(it, Command::ReportVolumes { .. } | Command::Volumes(_)),
            });
        applied
    }

    fn apply_commands(&mut self, revision: Revision, entry: &Entry) -> AppliedEntry {
        let now = self.clock.max(entry.at);
        let level = entry.level.unwrap_or(self.level);
        let before = entry.batch.base.map(|base| (base, self.clone()));
        self.revision = revision;
        self.clock = now;
        let applied = |responses, changes| AppliedEntry {
            revision,
            at: now,
            by: entry.by.clone(),
            responses,
            changes,
            keyed: Vec::new(),
            volumes_changed: false,
        };
        if self.has_left(level) {
            // The upgrade was finalized while it was in flight; its proposer writes it again.
            let refusal = CommandError::outdated("the feature level");
            return applied(vec![Err(refusal); entry.batch.commands.len()], Vec::new());
        }
        let mut step = Transaction {
            state: self,
            revision,
            now,
            level,
            by: entry.by.as_deref(),
            ids_created: 0,
            changes: Changes::default(),
        };
        let Some((base, before)) = before else {
            let responses = step.apply_each(&entry.batch);
            return applied(responses, step.changes.list);
        };
        match step.apply_atomically(&entry.batch, base) {
            Ok(responses) => applied(responses, step.changes.list),
            Err(refusal) => {
                *self = State { revision, clock: now, ..before };
                let responses = vec![Err(refusal); entry.batch.commands.len()];
                applied(responses, Vec::new())
            }
        }
    }
}

impl Transaction<'_> {
    fn apply_each(&mut self, batch: &Batch) -> Vec<CommandResult> {
        let mut responses = Vec::with_capacity(batch.commands.len());
        for command in &batch.commands {
            let response = match (command, responses.first()) {
                (Command::Audit(_), Some(Err(error))) => Err(CommandError::clone(error)),
                _ => self.command(command),
            };
            responses.push(response);
        }
        responses
    }

    fn apply_atomically(
        &mut self,
        batch: &Batch,
        base: Revision,
    ) -> Result<Vec<CommandResult>, CommandError> {
        let mut responses = Vec::with_capacity(batch.commands.len());
        for command in &batch.commands {
            self.not_written_since(command, base)?;
            responses.push(Ok(self.command(command)?));
        }
        Ok(responses)
    }

    /// Rejects a command planned before a client's last write to the service or node.
    fn not_written_since(&self, command: &Command, base: Revision) -> Result<(), CommandError> {
        let (service, node) = match command {
            Command::CreateTask(new) => (Some(new.service), new.node),
            Command::Assign { task, node } => {
                (self.state.task(*task).map(|t| t.service), Some(*node))
            }
            Command::SetDesired { task, .. }
            | Command::SetWaiting { task, .. }
            | Command::CheckDisruptionBudget { task }
            | Command::DeleteTask { task } => (self.state.task(*task).map(|t| t.service), None),
            Command::StepRollout { service, .. } | Command::RollBack { service, .. } => {
                (Some(*service), None)
            }
            Command::Orphan { .. }
            | Command::NodeStatus { .. }
            | Command::Bootstrap(_)
            | Command::RaiseLevel { .. }
            | Command::JoinNode(_)
            | Command::FinishRotation { .. }
            | Command::BeginHistory { .. }
            | Command::ManagerTrust { .. }
            | Command::DescribeNode { .. }
            | Command::CreateService { .. }
            | Command::UpdateService { .. }
            | Command::StepService(_)
            | Command::RecordRuns { .. }
            | Command::RecordAnswers { .. }
            | Command::RecordRoutes { .. }
            | Command::RecordIncident { .. }
            | Command::Acme(_)
            | Command::Notifications(_)
            | Command::Volumes(_)
            | Command::RemoveService { .. }
            | Command::Access(_)
            | Command::Audit(_)
            | Command::OneOff(_)
            | Command::CreateNetwork { .. }
            | Command::RemoveNetwork { .. }
            | Command::CreateSecret { .. }
            | Command::UpdateSecret { .. }
            | Command::RemoveSecret { .. }
            | Command::CreateConfig { .. }
            | Command::UpdateConfig { .. }
            | Command::RemoveConfig { .. }
            | Command::UpdateNode { .. }
            | Command::RemoveNode { .. }
            | Command::UpdateCluster { .. }
            | Command::MoveTasks { .. }
            | Command::ReleaseLease { .. }
            | Command::RecordStack { .. }
            | Command::RecordStackData { .. }
            | Command::RecordServed { .. }
            | Command::RecordOutcome { .. }
            | Command::ForgetStack { .. }
            | Command::ForgetVolume { .. }
            | Command::UseVolume { .. }
            | Command::ReleaseService { .. }
            | Command::RestoreRecords { .. }
            | Command::RestoreVolumes { .. }
            | Command::ReportVolumes { .. }
            | Command::ReserveAddress { .. }
            | Command::ReportAttachments { .. }
            | Command::Report { .. } => (None, None),
        };
        let service = service.and_then(|id| self.state.service(id)).map(|s| s.meta.version);
        let node = node.and_then(|id| self.state.node(id)).map(|n| n.meta.version);
        if service.into_iter().chain(node).any(|version| version.0 > base.0) {
            return Err(CommandError::outdated("a client wrote since"));
        }
        Ok(())
    }

    fn command(&mut self, command: &Command) -> CommandResult {
        if self.state.cluster.is_none() && !matches!(command, Command::Bootstrap(_)) {
            let message = "this cluster has not been started".to_owned();
            return Err(CommandError::Unavailable { message });
        }
        if let Some(response) = self.apply_released(command)? {
            return Ok(response);
        }
        match command {
            Command::Bootstrap(start) => self.bootstrap(start),
            Command::RaiseLevel { to } => self.raise_level(*to),
            Command::JoinNode(join) => self.join_node(join),
            Command::DescribeNode { node, description } => self.describe_node(*node, description),
            Command::NodeStatus { node, state, message, back_within } => {
                self.node_status(*node, *state, message, *back_within)
            }
            Command::UpdateNode { id, version, spec } => self.update_node(*id, *version, spec),
            Command::RemoveNode { id, force } => {
                self.remove_node(*id, *force).inspect(|_| self.remember_removal(*id))
            }
            Command::UpdateCluster {
                version,
                spec,
                rotate_worker_token,
                rotate_manager_token,
                unlock_key,
                root,
            } => self.update_cluster(
                *version,
                spec,
                rotate_worker_token.as_deref(),
                rotate_manager_token.as_deref(),
                unlock_key.as_ref(),
                root.as_deref(),
            ),
            Command::BeginHistory { incarnation, manager } => {
                self.begin_history(*incarnation, *manager)
            }
            Command::ManagerTrust { node, trust } => self.manager_trust(*node, trust),
            Command::FinishRotation { wanted } => self.finish_rotation(wanted),
            Command::CreateService { spec, registry_auth, is_held } => {
                self.create_service(spec, registry_auth.clone(), *is_held)
            }
            Command::ReleaseService { id, nodes } => self.release_service(*id, nodes),
            Command::RestoreRecords { records } => Ok(self.restore_records(records)),
            Command::UpdateService { id, version, change, registry_auth } => {
                self.update_service(*id, *version, change, registry_auth)
            }
            Command::StepService(step) => self.step_service(step),
            Command::RecordRuns { service, version, runs } => {
                self.record_runs(*service, *version, runs.clone())
            }
            Command::RecordIncident { key, incident } => {
                Ok(self.record_incident(*key, incident.as_deref()))
            }
            Command::Acme(change) => self.change_acme(change),
            Command::Notifications(change) => Ok(self.change_notifications(change)),
            Command::RemoveService { id } => self.remove_service(*id),
            Command::StepRollout { service, template, rollout } => {
                self.step_rollout(*service, *template, rollout)
            }
            Command::RollBack { service, template, message } => {
                self.roll_back(*service, *template, message)
            }
            Command::OneOff(change) => self.change_one_off(change),
            Command::CreateNetwork { spec } => self.create_network(spec),
            Command::RemoveNetwork { id } => self.remove_network(*id),
            Command::ReserveAddress { node, network, address, mac } => {
                self.reserve_address(*node, *network, *address, *mac)
            }
            Command::ReportAttachments { node, reports } => {
                Ok(self.report_attachments(*node, reports))
            }
            Command::CreateSecret { spec } => self.create_secret(spec),
            Command::UpdateSecret { id, version, spec } => self.update_secret(*id, *version, spec),
            Command::RemoveSecret { id } => self.remove_secret(*id),
            Command::CreateConfig { spec } => self.create_config(spec),
            Command::UpdateConfig { id, version, spec } => self.update_config(*id, *version, spec),
            Command::RemoveConfig { id } => self.remove_config(*id),
            Command::MoveTasks { tasks } => self.move_tasks(tasks),
            Command::RecordStack {
                name,
                number,
                at,
                rollback_to,
                author,
                outcome,
                request,
                terms,
            } => {
                let restored =
                    at.map(|at| Origin { at, author: author.clone(), outcome: *outcome });
                let terms = terms.as_deref().cloned().unwrap_or_default();
                self.record_stack(name, *number, (restored, *rollback_to), request, terms)
            }
            Command::RecordAnswers { service, started_at, answers } => {
                self.record_answers(*service, *started_at, answers);
                Ok(Response::Done)
            }
            Command::RecordRoutes { stack, number, routes } => {
                self.record_routes(stack, *number, routes);
                Ok(Response::Done)
            }
            Command::RecordServed { service, version } => {
                self.record_served(*service, *version);
                Ok(Response::Done)
            }
            Command::RecordOutcome { stack, number, outcome } => {
                self.record_outcome(stack, *number, *outcome);
                Ok(Response::Done)
            }
            Command::RecordStackData { data, taken } => Ok(self.record_stack_data(data, taken)),
            Command::ForgetStack { name } => self.forget_stack(name),
            Command::ForgetVolume { name, node } => self.forget_volume(name, *node),
            Command::UseVolume { name, node } => self.use_volume(name, *node),
            Command::Volumes(change) => self.change_volumes(change),
            Command::Access(change) => self.change_access(change),
            Command::Audit(record) => {
                self.state.audit.append(record);
                Ok(Response::Done)
            }
            Command::RestoreVolumes { volumes } => {
                self.name_found_volumes(volumes.iter().map(|it| &it.name));
                self.restore_volumes(volumes)
            }
            Command::ReportVolumes { node, changes, is_complete } => {
                self.name_found_volumes(changes.volumes.keys());
                self.report_volumes(*node, changes, *is_complete)
            }
            Command::Report { node, statuses } => self.report(*node, statuses),
            Command::CreateTask(new) => self.create_task(new),
            Command::Assign { task, node } => self.assign(*task, *node),
            Command::CheckDisruptionBudget { task } => self.check_disruption_budget(*task),
            Command::SetDesired { task, desired } => self.set_desired(*task, *desired),
            Command::SetWaiting { task, waiting } => self.set_waiting(*task, waiting.as_ref()),
            Command::Orphan { task } => self.orphan(*task),
            Command::DeleteTask { task } => self.delete_task(*task),
            Command::ReleaseLease { service, holder } => self.release_lease(service, *holder),
        }
    }
}
