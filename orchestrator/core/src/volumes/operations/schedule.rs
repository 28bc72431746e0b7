//! When backups and checks are due.

use model::object::{
    BackupOptions, BackupRecord, BackupSubject, OperationKind, OperationPhase, OperationSpec,
    Repository, RolloutState,
};
use model::{Millis, NodeId, Timestamp};

use super::MAX_ACTIVE;
use crate::State;
use crate::volumes::backups::{BackupTarget, all_targets};
use crate::volumes::mounts;

const CHECK_INTERVAL: Millis = Millis::from_secs(86_400);
/// Until the managers know the generation of the data that a service has switched to.
const AFTER_SWITCH: Millis = Millis::from_secs(15);
/// The pauses after failures in a row. Together they outlast a lock that restic takes for live.
const RETRY_MINUTES: [u64; 3] = [5, 10, 20];

impl BackupTarget<'_> {
    pub(super) fn due_at(&self, state: &State) -> Option<Timestamp> {
        let added = state.repository(&self.policy.repository)?.created_at;
        let (record, since) = (self.record(state), self.service.meta.updated_at.max(added));
        let next = self.policy.timetable.next_after(record.map_or(since, |it| it.last_attempt));
        // A service that sleeps between requests may have written since. A dump needs a task.
        let mut copies = self.volumes.iter().filter_map(|it| state.volume(it, self.node?));
        let has_unsaved_writes = self.service.settings.autoscale.is_some()
            && !self.dumps()
            && copies.any(|it| it.last_written > record.and_then(|it| it.last_success));
        or_retry(next, record)
            .filter(|_| mounts::replicas(self.service) > Some(0) || has_unsaved_writes)
    }
}

fn or_retry(next: Option<Timestamp>, record: Option<&BackupRecord>) -> Option<Timestamp> {
    let retry = record.and_then(|it| {
        let minutes = RETRY_MINUTES.get(it.failures.checked_sub(1)? as usize)?;
        Some(it.last_attempt + Millis::from_secs(minutes * 60))
    });
    next.into_iter().chain(retry).min()
}

/// On schedule, and as soon as the last one would mislead a recovery.
pub(super) fn cluster_due_at(state: &State, repository: &Repository) -> Option<Timestamp> {
    // The snapshot of an empty cluster would hide the one that is about to be recovered.
    state.services().next()?;
    let record = repository.record(&BackupSubject::Cluster);
    let ended = record.map_or(repository.created_at, |it| it.last_attempt);
    let kind = OperationKind::ClusterBackup { repository: repository.spec.name.clone() };
    let runs = || state.operations().filter(|it| it.spec.kind == kind);
    // A backup may lack what has changed while it ran.
    let ran = runs().find(|it| it.step.phase == OperationPhase::Done && it.since == ended);
    let began = ran.map_or(ended, |it| it.created_at);
    let outdated = match record {
        Some(_) => outdated_at(state, began, ended),
        // Its former address sends a recovery here.
        None => runs().next().map(|_| repository.created_at),
    };
    // A recovery may begin with any repository, and has to find the others.
    let records = state.repositories().flat_map(|it| &it.records);
    let overtaken = records.filter_map(|it| overtaken_at(state, it, began));
    let scheduled = repository.spec.timetable().ok()?.next_after(ended);
    or_retry(overtaken.chain(outdated).chain(scheduled).min(), record)
}

/// When a replica was saved as the cluster's backup does not have it, or gave its saved data up.
fn overtaken_at(state: &State, record: &BackupRecord, began: Timestamp) -> Option<Timestamp> {
    let BackupSubject::Replica(of) = &record.subject else { return None };
    let saved = record.last_success?;
    let updated = state.service_named(&of.service).map(|it| it.meta.updated_at);
    let changed = updated.zip(record.first_success).map(|(updated, first)| updated.max(first));
    if changed.is_some_and(|at| began < at && at <= saved) {
        return Some(saved);
    }
    let claims = state.claims_of(&of.service, of.slot).into_iter().filter_map(|it| it.1.since);
    let switched = claims.chain(record.restored.as_ref().map(|it| it.at)).max()?;
    Some(switched + AFTER_SWITCH).filter(|at| saved < switched && began < *at)
}

/// Since when the cluster's backup lacks a repository, its credentials, a deploy's volume or a change of
/// a service with data, or has a withdrawn spec. An older spec may read that data otherwise.
fn outdated_at(state: &State, began: Timestamp, ended: Timestamp) -> Option<Timestamp> {
    let added = state.repositories().map(|it| it.access_changed_at.unwrap_or(it.created_at));
    let mounted = state.volumes().flat_map(|it| it.writers()).filter_map(|claim| {
        let service = state.service_named(&claim.service)?;
        let is_new =
            service.job.is_none() && service.one_off.is_none() && began < service.meta.updated_at;
        claim.since.filter(|at| is_new && began < *at).map(|at| at + AFTER_SWITCH)
    });
    let changed = state.live_services().filter(|it| {
        it.job.is_none()
            && it.one_off.is_none()
            && it.settings.autoscale.is_none()
            && it.rollout.as_ref().is_none_or(|it| it.state != RolloutState::Running)
            && it.task().mounts().any(|it| it.is_writable_data())
    });
    let changed = changed.filter(|it| began < it.meta.updated_at);
    let changed = changed.map(|it| it.meta.updated_at + AFTER_SWITCH);
    let withdrawn = state.live_services().filter_map(|it| it.outcomes.withdrawn);
    let caught = withdrawn.filter(|(from, _)| *from <= ended).map(|(_, until)| until);
    added.chain(mounted).chain(changed).chain(caught).filter(|at| began < *at).min()
}

pub(super) fn check_due_at(repository: &Repository) -> Option<Timestamp> {
    let record = repository.record(&BackupSubject::Check);
    let last = record.map_or(repository.created_at, |it| it.last_attempt);
    or_retry(Some(last + CHECK_INTERVAL), record)
}

/// An operation on a repository as a whole, which a manager's agent carries out.
#[must_use]
pub fn on_manager(kind: OperationKind, node: NodeId) -> OperationSpec {
    OperationSpec { kind, node, source: None, volumes: Vec::new() }
}

/// The operations to begin now, the longest overdue first.
#[must_use]
pub fn due(state: &State, leader: NodeId, now: Timestamp) -> Vec<OperationSpec> {
    let mut all = Vec::from_iter(all_targets(state).filter_map(|it| {
        Some((it.due_at(state)?, it.backup(state, BackupOptions::default(), now)?))
    }));
    for it in state.repositories() {
        let name = || it.spec.name.clone();
        all.extend(cluster_due_at(state, it).map(|at| {
            (at, on_manager(OperationKind::ClusterBackup { repository: name() }, leader))
        }));
        all.extend(
            check_due_at(it)
                .map(|at| (at, on_manager(OperationKind::Check { repository: name() }, leader))),
        );
    }
    let active = Vec::from_iter(state.active_operations().map(|it| &it.spec));
    all.retain(|(at, spec)| {
        let is_moving = |other: &OperationSpec| {
            other.kind.relocates() && other.volumes.iter().any(|it| spec.volumes.contains(it))
        };
        let is_same = |other: &OperationKind| {
            (other.repository(), other.subject()) == (spec.kind.repository(), spec.kind.subject())
        };
        *at <= now
            && state.node(spec.node).is_some()
            && !active.iter().any(|it| is_same(&it.kind) || is_moving(it))
    });
    all.sort_by_key(|(at, _)| *at);
    all.into_iter()
        .map(|(_, spec)| spec)
        .take((MAX_ACTIVE / 2).saturating_sub(active.len()))
        .collect()
}
