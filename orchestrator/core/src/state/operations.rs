//! Applies the steps of operations, and keeps the repositories.

use std::sync::Arc;

use model::Id;
use model::object::{
    Operation, OperationKind, OperationOutcome, OperationPhase, OperationSpec, OperationStep,
    Repository, RepositoryAccess, RepositorySpec, Service, Task, Volume,
};

use crate::command::{CommandError, CommandResult, Response, StepResult, VolumeChange};
use crate::released::{Lower, level3};
use crate::state::State;
use crate::state::transaction::Transaction;
use crate::volumes::operations::blockers::repository_user;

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
        let must_be_new = !level3::has_loose_backups(self)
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
}

fn outdated(number: u64) -> CommandError {
    CommandError::outdated(format!("operation {number}"))
}

impl Transaction<'_> {
    pub(super) fn change_volumes(&mut self, change: &VolumeChange) -> CommandResult {
        match change {
            VolumeChange::SetRepository(spec) => self.set_repository(spec),
            VolumeChange::RemoveRepository(name) => drop(self.state.repositories.remove(name)),
            VolumeChange::ForgetBackups(name) => {
                if let Some(spec) = self.state.repository(name).map(|it| it.spec.clone()) {
                    self.put_repository(Repository {
                        spec,
                        created_at: self.now,
                        access_changed_at: None,
                        records: Vec::new(),
                    });
                }
            }
            VolumeChange::InheritBackups(all) => {
                for (replica, good, verified) in all {
                    self.change_record(replica, |it| {
                        (it.inherited, it.inherited_verified) = (Some(*good), *verified);
                    });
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
        let access_changed_at = old.filter(|_| !level3::has_loose_backups(self)).and_then(|it| {
            if it.spec.access == spec.access { it.access_changed_at } else { Some(self.now) }
        });
        let spec = spec.clone();
        self.put_repository(Repository { spec, created_at, access_changed_at, records });
    }

    /// Begins the operation that reports on a change of this entry.
    pub(super) fn report_through(&mut self, kind: OperationKind) {
        if !level3::omits_watched_changes(self) {
            self.begin_operation(&kind.into(), None);
        }
    }

    fn begin_operation(&mut self, spec: &OperationSpec, parent: Option<&Operation>) -> Response {
        let created =
            |number: u64| Response::Created { id: Id(number.into()), warnings: Vec::new() };
        if let OperationKind::Deploy(it) = &spec.kind {
            self.retry_updates(&it.stack);
            self.retry_routes(&it.stack, it.revision);
        }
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
                None => self.by.map(str::to_owned),
            },
            parent: parent.map(|it| it.number),
        };
        let is_copy = |it: &OperationSpec| matches!(it.kind, OperationKind::ImageCopy { .. });
        // Services may wait for as long as the last recovery is known.
        let recoveries = self
            .state
            .operations
            .values()
            .filter(|it| matches!(it.spec.kind, OperationKind::Recovery(_)));
        let kept = recoveries.map(|it| it.number).max();
        // A parent decides by what has become of its children.
        let ended = self.state.operations.values().rev().filter(|it| {
            let parent = it.parent.and_then(|number| self.state.operation(number));
            it.is_cleaned_up
                && Some(it.number) != kept
                && it.spec.kind.concerns_data() == concerns_data
                && is_copy(&it.spec) == is_copy(spec)
                && parent.is_none_or(|it| it.is_cleaned_up)
        });
        let mut ended = Vec::from_iter(ended.map(|it| (it.since, it.number)));
        // One that has taken long must not go right after its end.
        ended.sort_unstable_by(|a, b| b.cmp(a));
        level3::order_history(self, &mut ended);
        for (_, old) in ended.into_iter().skip(HISTORY) {
            self.state.operations.remove(&old);
        }
        let operation = Arc::new(operation.lowered(self.state));
        self.state.operations.insert(number, operation);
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
                if !level3::has_loose_backups(self.state)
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
            recovery.has_objects = phase >= OperationPhase::Restoring;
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
            let users = self
                .state
                .held_names(&new.spec)
                .flat_map(|name| self.state.services_mounting(name));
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
        self.end_volume_operation(operation);
    }

    /// Notes in the recovery that is creating objects, if there is one, that these records are back.
    pub(crate) fn note_awaited(&mut self, volumes: &[Volume]) {
        let creating = self.state.operations().find(|it| it.step.phase == OperationPhase::Creating);
        let Some(mut operation) = creating.cloned() else { return };
        if let OperationKind::Recovery(it) = &mut Arc::make_mut(&mut operation).spec.kind {
            it.awaited.extend(volumes.iter().map(|it| it.name.clone()));
        }
        self.state.operations.insert(operation.number, operation);
    }

    pub(crate) fn put_repository(&mut self, repository: Repository) {
        self.state.repositories.insert(repository.spec.name.clone(), Arc::new(repository));
    }
}
