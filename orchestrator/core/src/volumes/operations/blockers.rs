//! What keeps an operation from going on: absent nodes, earlier operations, and data that it would lose.

use std::sync::Arc;

use model::automation::BackupMode;
use model::object::OperationPhase::{Completing, Dumping, Queued, Stopping, Verifying};
use model::object::{Operation, OperationKind, OperationPhase, OperationSpec, Slot, Task};
use model::{Millis, Timestamp};

use super::{hostname, is_ready};
use crate::State;

/// Moves and restores that run at the same time.
const MAX_RUNNING: usize = 8;
/// How long later backups wait for a dump or a verification, so that few share a disk.
const HEAD_START: Millis = Millis::from_secs(60);

/// A node that the operation needs, and cannot reach.
pub(crate) fn absent_node(state: &State, spec: &OperationSpec) -> Option<String> {
    let mut needed = spec
        .nodes()
        .filter(|it| *it == spec.node || matches!(spec.kind, OperationKind::Move { .. }));
    needed
        .find(|it| !is_ready(state, *it))
        .map(|it| format!("{} is not ready", hostname(state, it)))
}

/// What an operation does to its repository.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RepositoryUse {
    /// Without a lock.
    Reads,
    /// restic locks it for that.
    Writes,
    Prunes,
}

fn repository_use(kind: &OperationKind, phase: OperationPhase) -> Option<RepositoryUse> {
    match kind {
        _ if matches!(phase, Queued | Dumping) || phase.is_final() => None,
        OperationKind::Check { .. } => Some(RepositoryUse::Prunes),
        OperationKind::Restore { .. } => Some(RepositoryUse::Reads),
        _ if phase == Verifying => Some(RepositoryUse::Reads),
        _ => kind.repository().map(|_| RepositoryUse::Writes),
    }
}

/// The operation whose use of the repository keeps this one from its next phase.
pub(crate) fn repository_user(state: &State, operation: &Operation) -> Option<u64> {
    let kind = &operation.spec.kind;
    let own = repository_use(kind, kind.phase_after(operation.step.phase))?;
    let mut others = state.active_operations().filter(|it| {
        it.number != operation.number && it.spec.kind.repository() == kind.repository()
    });
    let found = others.find(|it| {
        repository_use(&it.spec.kind, it.step.phase).is_some_and(|other| {
            own.max(other) == RepositoryUse::Prunes || own.min(other) == RepositoryUse::Writes
        })
    });
    found.map(|it| it.number)
}

/// Whether its dump or verification waits, and no command of its service runs. It may also be
/// retrying, which ends within a minute.
fn is_in_line(operation: &Operation) -> bool {
    matches!(operation.step.phase, Dumping | Verifying) && operation.error.is_some()
}

/// The operation that gets the repository before this one, whose dump or verification has ended.
pub(crate) fn ahead_in_line(state: &State, operation: &Operation) -> Option<u64> {
    let earlier = state.active_operations().find(|it| {
        it.number < operation.number
            && it.spec.kind.repository() == operation.spec.kind.repository()
            && is_in_line(it)
    });
    repository_user(state, operation).or(earlier.map(|it| it.number))
}

/// The operation that a queued one waits for. Those on one name go in order, and so do backups to
/// one repository, until a service's own command holds one up.
pub(crate) fn queued_behind(state: &State, operation: &Operation, now: Timestamp) -> Option<u64> {
    if operation.step.phase != Queued || operation.spec.kind.is_composite() {
        return None;
    }
    let earlier = |than: u64| {
        let all = state.active_operations().take_while(move |it| it.number < than);
        all.filter(|it| !it.spec.kind.is_composite())
    };
    let obstacle = |of: &Operation| {
        let shares = |it: &OperationSpec| it.volumes.iter().any(|it| of.spec.volumes.contains(it));
        let same_data = earlier(of.number).find(|it| shares(&it.spec));
        same_data.map(|it| it.number).or_else(|| repository_user(state, of))
    };
    let (own, locks) = (&operation.spec, |it: &OperationSpec| it.kind.subject().is_some());
    let has_turn = |other: &Operation| match other.step.phase {
        Queued => obstacle(other).is_none(),
        Dumping | Verifying => is_in_line(other) || now.since(other.since) < HEAD_START,
        _ => true,
    };
    obstacle(operation).or_else(|| {
        let mut alike = earlier(operation.number).filter(|it| locks(&it.spec) == locks(own));
        let found = if locks(own) {
            alike.find(|it| it.spec.kind.repository() == own.kind.repository() && has_turn(it))
        } else {
            alike.nth(MAX_RUNNING - 1)
        };
        found.map(|it| it.number)
    })
}

/// The tasks whose [image volumes](crate::volumes::image_volumes) must hold no data for `phase` to
/// succeed: the operation would stop them, or pass for their backup.
///
/// A dump may be the only copy of such data. So it is saved first, and fails only then.
#[must_use]
pub fn tasks_at_risk<'a>(
    state: &'a State,
    spec: &OperationSpec,
    phase: OperationPhase,
) -> Vec<&'a Arc<Task>> {
    let phases = spec.kind.phases();
    if let OperationKind::Backup { replica, stops: false, .. } = &spec.kind
        && let Some(service) = state.service_named(&replica.service)
    {
        let policy = service.settings.backup.as_ref();
        let is_dump = policy.is_some_and(|it| matches!(it.mode, BackupMode::Dump { .. }));
        let is_due = phase == if is_dump { Completing } else { Queued };
        return state
            .tasks_in(service.id, Slot::Replica(replica.slot))
            .filter(|_| is_due)
            .collect();
    }
    let is_due = phase == Queued || spec.kind.phase_after(phase) == Stopping;
    if is_due && phases.contains(&Stopping) { state.volume_users(spec) } else { Vec::new() }
}
