//! What keeps an operation from going on: absent nodes, earlier operations, and data that it would lose.

use std::sync::Arc;

use model::automation::BackupMode;
use model::object::OperationPhase::{Completing, Queued, Stopping};
use model::object::{Operation, OperationKind, OperationPhase, OperationSpec, Slot, Task};

use super::{hostname, is_ready};
use crate::State;

/// Moves and restores that run at the same time.
const MAX_RUNNING: usize = 8;

/// A node that the operation needs, and cannot reach.
pub(crate) fn absent_node(state: &State, spec: &OperationSpec) -> Option<String> {
    let mut needed = spec
        .nodes()
        .filter(|it| *it == spec.node || matches!(spec.kind, OperationKind::Move { .. }));
    needed
        .find(|it| !is_ready(state, *it))
        .map(|it| format!("{} is not ready", hostname(state, it)))
}

/// Operations on one name go in order, and so do those on one repository, which restic locks.
/// Restores take no lock, and only wait for a check, which prunes.
pub(crate) fn queued_behind(state: &State, operation: &Operation) -> Option<u64> {
    if operation.step.phase != Queued || operation.spec.kind.is_composite() {
        return None;
    }
    let own = &operation.spec;
    let is_check = |it: &OperationSpec| matches!(it.kind, OperationKind::Check { .. });
    let locks = |it: &OperationSpec| it.kind.subject().is_some();
    let conflicts = |other: &OperationSpec| {
        other.volumes.iter().any(|name| own.volumes.contains(name))
            || (other.kind.repository() == own.kind.repository()
                && ((locks(own) && locks(other)) || is_check(own) || is_check(other)))
    };
    let earlier = || {
        let all = state.active_operations().take_while(|it| it.number < operation.number);
        all.filter(|it| !it.spec.kind.is_composite())
    };
    let surplus = || earlier().filter(|it| !locks(own) && !locks(&it.spec)).nth(MAX_RUNNING - 1);
    earlier().find(|it| conflicts(&it.spec)).or_else(surplus).map(|it| it.number)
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
    let is_due = phase == Queued || phases.iter().find(|it| **it > phase) == Some(&Stopping);
    if is_due && phases.contains(&Stopping) { state.volume_users(spec) } else { Vec::new() }
}
