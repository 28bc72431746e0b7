//! Applies the ends of moves, backups and restores.
//!
//! The entry that ends a move or a restore also changes the places of its volumes, so exactly one
//! copy is the valid one at every position of the log.

use model::object::{
    BackupRecord, BackupSubject, Operation, OperationKind, OperationPhase, OperationSpec, Replica,
    Repository, RestoredSnapshot, SnapshotState, Volume, VolumeClaim, VolumeContent,
};

use crate::released::level3;
use crate::volumes::generations::rivals;
use crate::volumes::mounts::is_tie;
use crate::volumes::recovery::is_lost;
use crate::{State, Transaction};

impl State {
    /// Makes the copies on the operation's node the valid ones. A snapshot prevails over what other
    /// nodes have only if it `is_chosen` by a user.
    pub(crate) fn relocate(&mut self, spec: &OperationSpec, is_chosen: bool) {
        let Some(node) = self.node(spec.node).cloned() else { return };
        let before = self.clone();
        for name in &spec.volumes {
            let mut new = Volume {
                // An inventory from before the operation must not make it look vanished.
                content: VolumeContent::Unknown,
                last_used: Some(self.clock()),
                last_written: Some(self.clock()),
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
                    !level3::omits_generations(self)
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
            if is_chosen && !matches!(spec.kind, OperationKind::Move { .. }) {
                self.note_replaced(&before, name, node.id);
            }
        }
        self.request_scan();
    }

    /// The state once the operation is done, and its node has listed what it has got by a move.
    pub(crate) fn after_relocation(&self, spec: &OperationSpec) -> State {
        let mut after = self.clone();
        after.relocate(spec, true);
        let is_move = matches!(spec.kind, OperationKind::Move { .. });
        for name in spec.volumes.iter().filter(|_| is_move) {
            let both = self.volume(name, spec.origin()).zip(after.volume(name, spec.node).cloned());
            if let Some((old, new)) = both {
                let generation = old.generation.clone();
                after.put_volume(Volume { generation, ..Volume::clone(&new) });
            }
        }
        after
    }

    /// Gives the claims on `old` to `new`, which the caller stores.
    pub(super) fn hand_over(&mut self, old: &Volume, new: &mut Volume) {
        (new.is_file, new.has_sqlite) = (old.is_file, old.has_sqlite);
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
        // A tie has no data, and must not keep its services from coming back.
        if self.node(old.node).is_some() && !is_tie(self, &old.name) {
            self.put_volume(Volume {
                forgotten: true,
                superseded: true,
                claims: Vec::new(),
                ..old.clone()
            });
        }
    }
}

impl Transaction<'_> {
    pub(crate) fn end_volume_operation(&mut self, operation: &Operation) {
        let spec = &operation.spec;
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
        if let OperationKind::Restore { replica, snapshot, rehearsal: None, made, .. } = &spec.kind
            && operation.step.phase == OperationPhase::Done
            && !level3::has_loose_backups(self.state)
        {
            let restored = RestoredSnapshot {
                id: snapshot.clone(),
                at: self.now,
                made: *made,
                volumes: spec.volumes.clone(),
            };
            self.state.claim_restored(replica, spec);
            self.change_record(replica, |it| it.restored = Some(restored));
        }
    }

    /// In the replica's own repository, although a restored snapshot may be from another.
    pub(crate) fn change_record(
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
            inherited_verified: None,
        });
        change(&mut record);
        repository.records.retain(|it| it.subject != record.subject);
        repository.records.push(record);
        self.put_repository(repository);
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
            inherited_verified: old.and_then(|it| it.inherited_verified),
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
        // A renamed service goes on with the data, and with its backups.
        let has_data = |of: &Replica| {
            !level3::has_loose_backups(self.state)
                && !self.state.claims_of(&of.service, of.slot).is_empty()
        };
        repository.records.retain(|it| {
            let is_orphan = matches!(&it.subject, BackupSubject::Replica(of) if self.state.service_named(&of.service).is_none() && !has_data(of));
            it.subject != record.subject && !is_orphan
        });
        repository.records.push(record);
        self.put_repository(repository);
    }
}
