//! What the leader does next for an operation, and how long it bears with failures.

use std::sync::Arc;

use model::automation::BackupMode;
use model::object::OperationPhase::{Completing, Copying, Installing, Queued, Stopping, Syncing};
use model::object::{
    OperationKind, OperationOutcome, OperationPhase, OperationSpec, Slot, Task, VolumeOperation,
};
use model::wire::volumes::JobError;
use model::{Millis, Timestamp};

use super::{hostname, is_interruptible, is_ready, obstacles};
use crate::State;
use crate::command::StepResult;
use crate::english::duration;
use crate::volumes::backups;

/// Moves and restores that run at the same time.
const MAX_RUNNING: usize = 8;
/// How often a move may stop its services.
const MAX_ATTEMPTS: u32 = 3;
/// How long failures are retried while services are stopped: an election or an agent's restart.
const STOPPED_PATIENCE: Millis = Millis::from_secs(20);
/// The same while other backups wait for the repository.
const BACKUP_PATIENCE: Millis = Millis::from_secs(60);
/// Otherwise: a reboot.
const PATIENCE: Millis = Millis::from_secs(600);
/// For the tasks to stop, beyond their grace periods.
const STOP_TIMEOUT: Millis = Millis::from_secs(300);
const REPOSITORY_TIMEOUT: Millis = Millis::from_secs(12 * 3_600);

/// The next action.
#[derive(Debug, PartialEq)]
pub enum Next {
    /// Ask again when the state has changed, or time has passed.
    Wait,
    /// Start or poll the job, then call [`after_job`].
    RunJob,
    Record(StepResult),
}

/// Decides on an operation that is not cleaned up.
///
/// # Errors
/// To be passed to [`after_error`].
pub fn next(state: &State, operation: &VolumeOperation, now: Timestamp) -> Result<Next, JobError> {
    let (spec, phase) = (&operation.spec, operation.step.phase);
    if phase.is_final() {
        return Ok(match state.node(spec.node) {
            None => Next::Record(StepResult::Done(OperationOutcome::default())),
            Some(node) if node.status.takes_orders() => Next::RunJob,
            Some(_) => Next::Wait,
        });
    }
    if queued_behind(state, operation).is_some() {
        return Ok(Next::Wait);
    }
    if state.node(spec.node).is_none() {
        return Err(JobError::permanent("its node was removed"));
    }
    if let Some(why) = absent_node(state, spec) {
        return Err(JobError::transient(why));
    }
    if let Some(limit) = time_limit(state, operation).filter(|it| now.since(operation.since) > *it)
    {
        let what = if phase == Stopping { "its tasks did not stop" } else { "it did not finish" };
        return Err(JobError::permanent(format!("{what} within {}", duration(limit))));
    }
    Ok(match phase {
        Stopping if state.blocking_user(spec).is_some() => Next::Wait,
        Queued | Stopping => {
            Next::Record(after_job(state, operation, OperationOutcome::default())?)
        }
        _ => Next::RunJob,
    })
}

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
pub(super) fn queued_behind(state: &State, operation: &VolumeOperation) -> Option<u64> {
    if operation.step.phase != Queued {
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
    let earlier = || state.active_operations().take_while(|it| it.number < operation.number);
    let surplus = || earlier().filter(|it| !locks(own) && !locks(&it.spec)).nth(MAX_RUNNING - 1);
    earlier().find(|it| conflicts(&it.spec)).or_else(surplus).map(|it| it.number)
}

fn time_limit(state: &State, operation: &VolumeOperation) -> Option<Millis> {
    match (operation.step.phase, &operation.spec.kind) {
        (Queued, _) => None,
        (Stopping, _) => {
            let service = state.service(state.blocking_user(&operation.spec)?.service)?;
            let grace = service.spec.task_template.container_spec.as_ref()?.stop_grace_period;
            Some(Millis(STOP_TIMEOUT.0 + Millis::from_nanos(grace.unwrap_or(0)).0))
        }
        (Copying, OperationKind::Backup { replica, stops: false, .. })
        | (Syncing, OperationKind::Backup { replica, .. }) => {
            let policy =
                state.service_named(&replica.service).and_then(|it| it.settings.backup.as_ref());
            Some(policy.map_or(PATIENCE, |it| it.timeout))
        }
        (_, kind) => kind.subject().map(|_| REPOSITORY_TIMEOUT),
    }
}

/// What to record when a step's work is done.
///
/// # Errors
/// If the next phase must not begin. To be passed to [`after_error`].
pub fn after_job(
    state: &State,
    operation: &VolumeOperation,
    outcome: OperationOutcome,
) -> Result<StepResult, JobError> {
    let (spec, phase) = (&operation.spec, operation.step.phase);
    let next = spec.kind.phases().iter().copied().find(|it| *it > phase);
    if phase == Queued || matches!(next, Some(Stopping | Installing)) {
        if let Some(why) = absent_node(state, spec) {
            return Err(JobError::transient(why));
        }
        let found = obstacles::find(state, spec);
        if !found.is_empty() {
            return Err(JobError::permanent(found.join("; ")));
        }
    }
    if next == Some(Stopping) {
        check_stop(state, spec)?;
    }
    if let OperationKind::Backup { replica, .. } = &spec.kind
        && next == Some(Completing)
        && outcome.bytes == 0
        && let Some(service) = state.service_named(&replica.service)
        && backups::targets(state, service).iter().any(|it| it.is_database())
    {
        return Err(JobError::permanent(
            "the database's volume is empty; mount it where the database writes its files",
        ));
    }
    Ok(StepResult::Done(outcome))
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

fn check_stop(state: &State, spec: &OperationSpec) -> Result<(), JobError> {
    let users = state.volume_users(spec).into_iter().filter(|it| !state.is_unreachable(it));
    if let Some(job) =
        users.filter_map(|it| state.service(it.service)).find(|it| !is_interruptible(state, it))
    {
        return Err(JobError::transient(format!("the job {} is using the data", job.spec.name)));
    }
    match state.user_over_budget(spec).and_then(|it| state.service(it.service)) {
        Some(it) => Err(JobError::transient(format!(
            "its disruption budget does not let {} stop",
            it.spec.name
        ))),
        None => Ok(()),
    }
}

/// What to record when a step has been failing for this long.
#[must_use]
pub fn after_error(
    operation: &VolumeOperation,
    error: JobError,
    failing_for: Millis,
) -> StepResult {
    let (kind, step) = (&operation.spec.kind, operation.step);
    let timeout = match kind.subject() {
        _ if operation.holds_volumes() => STOPPED_PATIENCE,
        Some(_) => BACKUP_PATIENCE,
        None => PATIENCE,
    };
    let may_resume = matches!(kind, OperationKind::Move { .. })
        && matches!(step.phase, Stopping | Syncing)
        && step.attempt + 1 < MAX_ATTEMPTS;
    match error {
        JobError { is_transient: true, message }
            if failing_for < timeout || operation.is_replacing() =>
        {
            StepResult::Waiting(Some(message))
        }
        JobError { is_transient: true, message } if may_resume => StepResult::Retry(message),
        JobError { message, .. } => StepResult::Failed(message),
    }
}
