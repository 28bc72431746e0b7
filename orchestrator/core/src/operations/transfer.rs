//! The steps of moves, backups, restores and checks, and how long an operation bears with failures.

use model::object::OperationPhase::{
    Completing, Copying, Dumping, Installing, Queued, Stopping, Syncing, Verifying,
};
use model::object::{Operation, OperationKind, OperationOutcome, OperationSpec};
use model::wire::volumes::JobError;
use model::{Millis, Timestamp};

use super::{Facts, Pending, Step};
use crate::State;
use crate::command::StepResult;
use crate::english::duration;
use crate::volumes::operations::blockers::{
    absent_node, ahead_in_line, queued_behind, repository_user, tasks_at_risk,
};
use crate::volumes::operations::{is_interruptible, obstacles};
use crate::volumes::{backups, recovery};

/// How often a move may stop its services.
const MAX_ATTEMPTS: u32 = 3;
/// How long failures are retried while services are stopped: an election or an agent's restart.
const STOPPED_PATIENCE: Millis = Millis::from_secs(20);
/// The same while other backups wait for the repository, or other images for their turn.
const BACKUP_PATIENCE: Millis = Millis::from_secs(60);
/// Otherwise: a reboot.
const PATIENCE: Millis = Millis::from_secs(600);
/// For the tasks to stop, beyond their grace periods.
const STOP_TIMEOUT: Millis = Millis::from_secs(300);
const REPOSITORY_TIMEOUT: Millis = Millis::from_secs(12 * 3_600);

pub(crate) fn step(
    state: &State,
    operation: &Operation,
    facts: &Facts,
    now: Timestamp,
) -> Step<OperationOutcome> {
    let (spec, phase) = (&operation.spec, operation.step.phase);
    if phase.is_final() {
        return match state.node(spec.node) {
            None => Ok(OperationOutcome::default()),
            Some(node) if node.status.takes_orders() => facts.job(state, operation),
            Some(_) => Err(Pending::Wait(None)),
        };
    }
    if operation.is_recovery_restore() && !operation.is_replacing() {
        recovery::check_still_lost(state, spec).map_err(JobError::permanent)?;
    }
    if queued_behind(state, operation, now).is_some() {
        return Err(Pending::Wait(None));
    }
    if state.node(spec.node).is_none() {
        return Err(JobError::permanent("its node was removed").into());
    }
    if let Some(why) = absent_node(state, spec) {
        return Err(JobError::transient(why).into());
    }
    if let Some(limit) = time_limit(state, operation).filter(|it| now.since(operation.since) > *it)
    {
        let what = if phase == Stopping { "its tasks did not stop" } else { "it did not finish" };
        return Err(JobError::permanent(format!("{what} within {}", duration(limit))).into());
    }
    let outcome = match phase {
        Stopping if state.blocking_user(spec).is_some() => return Err(Pending::Wait(None)),
        Queued | Stopping => OperationOutcome::default(),
        _ => facts.job(state, operation)?,
    };
    // Managers of 0.2.0 would not know that such a backup has failed.
    let outcome = match &spec.kind {
        OperationKind::Backup { options: None, .. } => {
            OperationOutcome { state: Default::default(), reason: String::new(), ..outcome }
        }
        _ => outcome,
    };
    check_next_phase(state, operation, &outcome)?;
    // The record of this wait also keeps its place in the line.
    if matches!(phase, Dumping | Verifying)
        && let Some(first) = ahead_in_line(state, operation)
    {
        let what = if phase == Dumping { "dump" } else { "verification" };
        let why = format!("its {what} has ended; operation {first} uses the repository first");
        return Err(Pending::Wait(Some(why)));
    }
    if repository_user(state, operation).is_some() {
        return Err(Pending::Wait(None));
    }
    facts.image_volumes(state, tasks_at_risk(state, spec, phase))?.map_err(|error| {
        let saved =
            "the dump was saved, but it may not restore with the service's present mounts: ";
        let saved = if phase == Completing { saved } else { "" };
        JobError { message: format!("{saved}{}", error.message.replace('\n', ". ")), ..error }
    })?;
    Ok(outcome)
}

fn time_limit(state: &State, operation: &Operation) -> Option<Millis> {
    match (operation.step.phase, &operation.spec.kind) {
        // The node limits those commands, whose results may then wait for the repository.
        (Queued | Dumping | Verifying, _) => None,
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

/// Fails if the next phase must not begin after a step with this outcome.
fn check_next_phase(
    state: &State,
    operation: &Operation,
    outcome: &OperationOutcome,
) -> Result<(), JobError> {
    let (spec, phase) = (&operation.spec, operation.step.phase);
    let next = spec.kind.phase_after(phase);
    if phase == Queued || matches!(next, Stopping | Installing) {
        if let Some(why) = absent_node(state, spec) {
            return Err(JobError::transient(why));
        }
        let found = obstacles::find(state, spec);
        if !found.is_empty() {
            return Err(JobError::permanent(found.join("; ")));
        }
    }
    if next == Stopping {
        check_stop(state, spec)?;
    }
    if let OperationKind::Backup { replica, .. } = &spec.kind
        && matches!(next, Verifying | Completing)
        && outcome.bytes == 0
        && let Some(service) = state.service_named(&replica.service)
        && backups::targets(state, service).iter().any(|it| it.is_database())
    {
        return Err(JobError::permanent(
            "the database's volume is empty; mount it where the database writes its files",
        ));
    }
    Ok(())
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
pub(crate) fn after_error(
    operation: &Operation,
    error: JobError,
    failing_for: Millis,
) -> StepResult {
    let (kind, step) = (&operation.spec.kind, operation.step);
    let timeout = match kind.subject() {
        _ if operation.holds_volumes() => STOPPED_PATIENCE,
        Some(_) => BACKUP_PATIENCE,
        None if matches!(kind, OperationKind::ImageCopy { .. }) => BACKUP_PATIENCE,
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
