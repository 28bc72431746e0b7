//! Applies the steps of volume operations, and keeps the repositories.
//!
//! The entry that ends a move or a restore also changes the places of its volumes, so exactly one
//! copy is the valid one at every position of the log.

use std::sync::Arc;

use model::Id;
use model::object::{
    BackupRecord, BackupSubject, Operation, OperationKind, OperationOutcome, OperationPhase,
    OperationSpec, OperationStep, Replica, Repository, RepositoryAccess, RepositorySpec,
    RestoredSnapshot, Service, SnapshotState, Task, Volume, VolumeClaim, VolumeContent,
};

use crate::command::{CommandError, CommandResult, Response, StepResult, VolumeChange};
use crate::state::State;
use crate::state::transaction::Transaction;
use crate::upgrade::Feature;
use crate::volumes::generations::rivals;
use crate::volumes::operations::blockers::repository_user;
use crate::volumes::recovery::is_lost;

/// Operations that are kept after their clean-up. Those on data and copies of images are each counted
/// apart, so that deploys push no backup out, and copies no deploy.
const HISTORY: usize = 100;
const TOKEN_LENGTH: usize = 8;

impl State {
    /// Oldest first, with the latest that have ended.
    pub fn all_operations(&self) -> impl DoubleEndedIterator<Item = &Arc<Operation>> {
        self.operations.values()
    }

    /// Those that work on volumes or backups.
    pub fn operations(&self) -> impl Iterator<Item = &Arc<Operation>> {
        self.all_operations().filter(|it| it.spec.kind.concerns_data())
    }

    /// Those of them that have not ended.
    pub fn active_operations(&self) -> impl Iterator<Item = &Arc<Operation>> {
        self.operations().filter(|it| !it.step.phase.is_final())
    }

    /// The one that a repeated request joins. A backup that has begun lacks what was written since.
    pub(crate) fn equal_operation(&self, spec: &OperationSpec) -> Option<&Arc<Operation>> {
        let must_be_new = self.has(Feature::VerifiedBackups)
            && matches!(
                spec.kind,
                OperationKind::Backup { .. } | OperationKind::ClusterBackup { .. }
            );
        self.all_operations().filter(|it| !it.step.phase.is_final()).find(|it| {
            it.spec == *spec && (!must_be_new || it.step.phase == OperationPhase::Queued)
        })
    }

    /// The operation of this number.
    #[must_use]
    pub fn operation(&self, number: u64) -> Option<&Arc<Operation>> {
        self.operations.get(&number)
    }

    /// Those that a drain or recovery has begun, oldest first.
    pub fn child_operations(&self, parent: u64) -> impl Iterator<Item = &Arc<Operation>> {
        self.operations().filter(move |it| it.parent == Some(parent))
    }

    /// By name.
    pub fn repositories(&self) -> impl Iterator<Item = &Arc<Repository>> {
        self.repositories.values()
    }

    /// The repository of this name.
    #[must_use]
    pub fn repository(&self, name: &str) -> Option<&Arc<Repository>> {
        self.repositories.get(name)
    }

    /// Makes the copies on the operation's node the valid ones. A snapshot prevails over what other
    /// nodes have only if it `is_chosen` by a user.
    pub(crate) fn relocate(&mut self, spec: &OperationSpec, is_chosen: bool) {
        let Some(node) = self.node(spec.node).cloned() else { return };
        for name in &spec.volumes {
            let mut new = Volume {
                // An inventory from before the operation must not make it look vanished.
                content: VolumeContent::Unknown,
                last_used: Some(self.clock),
                last_written: Some(self.clock),
                copied_at: None,
                ..self.volume_or_new(name, &node).chosen()
            };
            if spec.kind != OperationKind::Revert {
                new.generation = None;
            }
            if let Some(old) = spec.source.and_then(|source| self.volume(name, source)).cloned() {
                self.hand_over(&old, &mut new);
            }
            if let OperationKind::Restore { replica, .. } = &spec.kind {
                // A host may have taken over the records of only some of the replica's volumes.
                let apart = self.volumes_named(name).find(|it| {
                    self.has(Feature::Generations)
                        && it.is_owned_by(replica)
                        && !new.is_owned_by(replica)
                        && it.claims.iter().all(|claim| !claim.in_use)
                        && (is_chosen || is_lost(self, it))
                });
                if let Some(old) = apart.cloned() {
                    self.hand_over(&old, &mut new);
                }
                for rival in Vec::from_iter(rivals(self, &new).into_iter().cloned()) {
                    if is_chosen || self.node(rival.node).is_none() {
                        self.mark_superseded(&rival);
                    }
                }
            }
            self.put_volume(new);
        }
        self.request_scan();
    }

    /// Notes in the recovery that is creating objects, if there is one, that these records are back.
    pub(super) fn note_awaited(&mut self, volumes: &[Volume]) {
        let creating = self.operations().find(|it| it.step.phase == OperationPhase::Creating);
        let Some(mut operation) = creating.cloned() else { return };
        if let OperationKind::Recovery(it) = &mut Arc::make_mut(&mut operation).spec.kind {
            it.awaited.extend(volumes.iter().map(|it| it.name.clone()));
        }
        self.operations.insert(operation.number, operation);
    }

    /// Gives the claims on `old` to `new`, which the caller stores.
    pub(super) fn hand_over(&mut self, old: &Volume, new: &mut Volume) {
        new.claims.retain(|it| old.claim(&it.service, it.slot).is_none());
        let lasting = old.claims.iter().filter(|it| it.since.is_some()).cloned();
        new.claims.extend(lasting.map(|it| VolumeClaim {
            in_use: false,
            began_empty: false,
            released: false,
            ..it
        }));
        self.mark_superseded(old);
    }

    pub(super) fn mark_superseded(&mut self, old: &Volume) {
        self.drop_volume(&old.name, old.node);
        if self.node(old.node).is_some() {
            self.put_volume(Volume {
                forgotten: true,
                superseded: true,
                claims: Vec::new(),
                ..old.clone()
            });
        }
    }
}

fn outdated(number: u64) -> CommandError {
    CommandError::outdated(format!("operation {number}"))
}

impl Transaction<'_> {
    pub(in crate::state) fn change_volumes(&mut self, change: &VolumeChange) -> CommandResult {
        match change {
            VolumeChange::SetRepository(spec) => self.set_repository(spec),
            VolumeChange::RemoveRepository(name) => drop(self.state.repositories.remove(name)),
            VolumeChange::InheritBackups(all) => {
                for (replica, at) in all {
                    self.change_record(replica, |it| it.inherited = Some(*at));
                }
            }
            VolumeChange::Begin(spec) => return Ok(self.begin_operation(spec, None)),
            VolumeChange::BeginChild { parent, step, spec } => {
                let parent = self.operation_at(*parent, *step)?;
                return Ok(self.begin_operation(spec, Some(&parent)));
            }
            VolumeChange::Step { number, step, result } => {
                let old = self.operation_at(*number, *step)?;
                let new = self.stepped(&old, result).ok_or_else(|| outdated(*number))?;
                self.put_operation(&old, new);
            }
        }
        Ok(Response::Done)
    }

    fn operation_at(
        &self,
        number: u64,
        step: OperationStep,
    ) -> Result<Arc<Operation>, CommandError> {
        let found = self.state.operation(number).filter(|it| it.step == step);
        found.cloned().ok_or_else(|| outdated(number))
    }

    fn set_repository(&mut self, spec: &RepositorySpec) {
        // At another address there are none of the recorded backups.
        let old =
            self.state.repository(&spec.name).filter(|it| it.spec.access.url == spec.access.url);
        let (created_at, records) =
            old.map_or((self.now, Vec::new()), |it| (it.created_at, it.records.clone()));
        let repository = Repository { spec: spec.clone(), created_at, records };
        self.state.repositories.insert(spec.name.clone(), Arc::new(repository));
    }

    /// Begins the operation that reports on a change of this entry.
    pub(in crate::state) fn report_through(&mut self, kind: OperationKind) {
        if self.has(Feature::Operations) {
            self.begin_operation(&kind.into(), None);
        }
    }

    fn begin_operation(&mut self, spec: &OperationSpec, parent: Option<&Operation>) -> Response {
        let created =
            |number: u64| Response::Created { id: Id(number.into()), warnings: Vec::new() };
        if let Some(same) = self.state.equal_operation(spec) {
            return created(same.number);
        }
        // A user may just have mounted a disk, or put data back.
        if matches!(&spec.kind, OperationKind::Recovery(it) if !it.creates_objects) {
            self.state.request_scan();
        }
        let number = self.state.operations.get_max().map_or(1, |(last, _)| last + 1);
        let concerns_data = spec.kind.concerns_data();
        let phase = if concerns_data { OperationPhase::Queued } else { spec.kind.phases()[0] };
        let operation = Operation {
            number,
            token: self.make_id().to_string().chars().take(TOKEN_LENGTH).collect(),
            spec: spec.clone(),
            step: OperationStep { attempt: 0, phase },
            created_at: self.now,
            since: self.now,
            error: None,
            outcome: OperationOutcome::default(),
            may_have_installed: false,
            is_cleaned_up: false,
            author: match parent {
                Some(parent) => parent.author.clone(),
                None => self.by.filter(|_| self.state.has(Feature::Operations)).map(str::to_owned),
            },
            parent: parent.map(|it| it.number),
        };
        let is_copy = |it: &OperationSpec| matches!(it.kind, OperationKind::ImageCopy { .. });
        // A parent decides by what has become of its children.
        let ended = self.state.operations.values().rev().filter(|it| {
            let parent = it.parent.and_then(|number| self.state.operation(number));
            it.is_cleaned_up
                && it.spec.kind.concerns_data() == concerns_data
                && is_copy(&it.spec) == is_copy(spec)
                && parent.is_none_or(|it| it.is_cleaned_up)
        });
        let mut ended = Vec::from_iter(ended.map(|it| (it.since, it.number)));
        // One that has taken long must not go right after its end.
        if self.has(Feature::Operations) {
            ended.sort_unstable_by(|a, b| b.cmp(a));
        }
        for (_, old) in ended.into_iter().skip(HISTORY) {
            self.state.operations.remove(&old);
        }
        self.state.operations.insert(number, Arc::new(operation));
        created(number)
    }

    /// `None` if the result is not possible now.
    fn stepped(&self, old: &Operation, result: &StepResult) -> Option<Operation> {
        let (mut new, phase) = (old.clone(), old.step.phase);
        if phase.is_final() {
            new.is_cleaned_up = true;
            return matches!(result, StepResult::Done(_)).then_some(new);
        }
        (new.step.phase, new.error) = match result {
            StepResult::Waiting(why) => return Some(Operation { error: why.clone(), ..new }),
            StepResult::Done(outcome) => {
                if old.spec.kind.concerns_data() && !old.spec.kind.is_composite() {
                    self.state.node(old.spec.node)?;
                }
                if old.holds_volumes() && self.state.blocking_user(&old.spec).is_some() {
                    return None;
                }
                new.outcome = outcome.clone();
                let next = old.spec.kind.phase_after(phase);
                if next == OperationPhase::Stopping
                    && self.state.user_over_budget(&old.spec).is_some()
                {
                    return None;
                }
                // Two that have waited for the repository may propose at once.
                if self.state.has(Feature::VerifiedBackups)
                    && repository_user(self.state, old).is_some()
                {
                    return None;
                }
                if next == OperationPhase::Done && !outcome.state.is_good() {
                    (OperationPhase::Failed, Some(outcome.reason.clone()))
                } else {
                    (next, None)
                }
            }
            StepResult::Retry(why) => {
                new.step.attempt += 1;
                (*old.spec.kind.phases().first()?, Some(why.clone()))
            }
            // The traffic has recovered since the leader looked, and the encryption may be in force.
            StepResult::Failed(_)
                if self.state.is_current_encryption(&old.spec.kind)
                    && self.state.cut_off_by_switch().next().is_none() =>
            {
                return None;
            }
            StepResult::Failed(why) => (OperationPhase::Failed, Some(why.clone())),
            StepResult::Cancelled => (OperationPhase::Cancelled, None),
        };
        new.may_have_installed |=
            new.step.phase == OperationPhase::Installing && new.spec.kind.relocates();
        new.is_cleaned_up = new.step.phase.is_final()
            && (phase == OperationPhase::Queued || !old.spec.kind.concerns_data());
        if let OperationKind::Recovery(recovery) = &mut new.spec.kind
            && new.step.phase.is_final()
        {
            let url = std::mem::take(&mut recovery.access.url);
            recovery.access = RepositoryAccess { url, ..RepositoryAccess::default() };
        }
        Some(Operation { since: self.now, ..new })
    }

    fn put_operation(&mut self, old: &Operation, new: Operation) {
        let new = Arc::new(new);
        self.state.operations.insert(new.number, new.clone());
        if new.step.phase.is_final() && !old.step.phase.is_final() {
            self.end_operation(&new);
        }
        if old.holds_volumes() != new.holds_volumes() {
            // For the planner, and for the ingress, whose clients wait longer meanwhile.
            for task in Vec::from_iter(
                self.state.volume_users(&new.spec).into_iter().map(|it| Task::clone(it)),
            ) {
                self.put_task(task);
            }
            let users = new.spec.volumes.iter().flat_map(|name| self.state.services_mounting(name));
            for service in Vec::from_iter(users.map(|(it, _)| Service::clone(it))) {
                self.put_service(service);
            }
        }
    }

    fn end_operation(&mut self, operation: &Operation) {
        let spec = &operation.spec;
        if operation.step.phase == OperationPhase::Failed
            && self.state.is_current_encryption(&spec.kind)
            && let OperationKind::Encryption { previous, .. } = spec.kind
        {
            self.roll_back_encryption(previous);
        }
        if operation.step.phase == OperationPhase::Done && spec.kind.relocates() {
            self.state.relocate(spec, !operation.is_recovery_restore());
            spec.source.into_iter().for_each(|node| self.replan_node(node));
        }
        for name in &spec.volumes {
            let copy = self.state.volume(name, spec.node);
            if let Some(copy) = copy.filter(|it| self.state.is_abandoned_copy(it)).cloned() {
                self.state.mark_superseded(&copy);
            }
        }
        let repository = spec.kind.repository().and_then(|name| self.state.repository(name));
        if let (Some(repository), Some(subject)) = (repository, spec.kind.subject()) {
            self.record_attempt(Repository::clone(repository), subject, operation);
        }
        if let OperationKind::Restore { replica, snapshot, rehearsal: None, .. } = &spec.kind
            && operation.step.phase == OperationPhase::Done
            && self.state.has(Feature::VerifiedBackups)
        {
            let restored = RestoredSnapshot { id: snapshot.clone(), at: self.now };
            self.change_record(replica, |it| it.restored = Some(restored));
        }
    }

    /// In the replica's own repository, although a restored snapshot may be from another.
    fn change_record(
        &mut self,
        replica: &Replica,
        change: impl FnOnce(&mut BackupRecord),
    ) -> Option<()> {
        let policy = self.state.service_named(&replica.service)?.settings.backup.as_ref()?;
        let mut repository = Repository::clone(self.state.repository(&policy.repository)?);
        let subject = BackupSubject::Replica(replica.clone());
        let mut record = repository.record(&subject).cloned().unwrap_or(BackupRecord {
            subject,
            first_success: None,
            last_success: None,
            last_attempt: self.now,
            error: None,
            failures: 0,
            last_verified: None,
            state: SnapshotState::default(),
            restored: None,
            inherited: None,
        });
        change(&mut record);
        repository.records.retain(|it| it.subject != record.subject);
        repository.records.push(record);
        self.state.repositories.insert(repository.spec.name.clone(), Arc::new(repository));
        Some(())
    }

    fn record_attempt(
        &mut self,
        mut repository: Repository,
        subject: BackupSubject,
        operation: &Operation,
    ) {
        let (old, phase) = (repository.record(&subject), operation.step.phase);
        let success = (phase == OperationPhase::Done).then_some(self.now);
        let state = operation.outcome.state;
        let is_verified = state == SnapshotState::Verified;
        // Trying again soon would save the same data.
        let is_worth_retry = phase == OperationPhase::Failed && state.is_good();
        let record = BackupRecord {
            last_verified: success.filter(|_| is_verified).or(old.and_then(|it| it.last_verified)),
            restored: old.and_then(|it| it.restored.clone()).filter(|_| success.is_none()),
            inherited: old.and_then(|it| it.inherited),
            state: match old {
                _ if success.is_some() || !state.is_good() => state,
                old => old.map(|it| it.state).unwrap_or_default(),
            },
            subject,
            first_success: old.and_then(|it| it.first_success).or(success),
            last_success: success.or(old.and_then(|it| it.last_success)),
            last_attempt: self.now,
            error: operation.error.clone().or_else(|| {
                (phase == OperationPhase::Cancelled).then(|| "it was cancelled".to_owned())
            }),
            failures: if is_worth_retry { old.map_or(0, |it| it.failures) + 1 } else { 0 },
        };
        repository.records.retain(|it| {
            let is_orphan = matches!(&it.subject, BackupSubject::Replica(of) if self.state.service_named(&of.service).is_none());
            it.subject != record.subject && !is_orphan
        });
        repository.records.push(record);
        self.state.repositories.insert(repository.spec.name.clone(), Arc::new(repository));
    }
}
