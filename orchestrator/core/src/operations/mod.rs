//! Long work that goes on without its client, and through a change of leader.
//!
//! An operation is an object of the state. Its kind has a step function, which decides from the state
//! and from [`Facts`], the answers to its earlier questions. A function that lacks an answer returns
//! the question, and is called again from its start once the shell has asked. So it reads like a
//! procedure, but keeps nothing that a new leader could not ask for again.
//!
//! [`Runner`] adds what all kinds share: retries with growing pauses, and the record of each step.
//! The kinds are [`drain`], [`recovery`], [`image_copy`] and, in `transfer`, moves, backups and
//! restores. [`deploy`] and `settings` only report on work that is done elsewhere.
//! [`restart`] judges the services after a move, backup or restore.

pub mod deploy;
pub mod drain;
mod facts;
pub mod image_copy;
pub mod recovery;
pub mod restart;
mod runner;
mod settings;
#[cfg(test)]
mod tests;
pub(crate) mod transfer;

use std::sync::Arc;

use model::api::Verdict;
use model::object::{
    Node, Operation, OperationOutcome, OperationPhase, OperationSpec, RolloutState, Service,
};
use model::spec::Availability;
use model::wait::Tracker;
use model::wire::volumes::JobError;
use model::{Millis, TaskState, Timestamp};

pub use facts::{Answer, Facts, Query};
pub use runner::{Effect, Runner};

use crate::admission::{Context, Refusal};
use crate::automation::last_error;
use crate::command::{StepResult, VolumeChange};
use crate::english::{duration, few};
use crate::volumes::operations::describe;
use crate::{Batch, State, outcomes, progress};

/// How long services may take to converge after the last of their tasks has started.
const START_TIMEOUT: Millis = Millis::from_secs(300);
/// A longer wait for them is given as the reason, which `status` shows.
const QUIET_PERIOD: Millis = Millis::from_secs(60);
/// How often a parent begins a child for the same data.
const MAX_CHILD_ATTEMPTS: usize = 3;

/// Why a step function has no result yet.
#[derive(Debug, PartialEq)]
pub enum Pending {
    /// Until the state has changed or time has passed. The reason, if any, is recorded.
    Wait(Option<String>),
    Ask(Query),
    /// In order, until one is refused.
    Propose(Vec<Batch>),
    Failed(JobError),
}

/// The result of a step function.
pub type Step<T> = Result<T, Pending>;

impl From<JobError> for Pending {
    fn from(error: JobError) -> Pending {
        Pending::Failed(error)
    }
}

impl From<Refusal> for Pending {
    fn from(refusal: Refusal) -> Pending {
        JobError::permanent(refusal).into()
    }
}

/// Works on the operation's phase. `Ok` means that the phase is done.
fn step(
    state: &State,
    operation: &Operation,
    facts: &Facts,
    trackers: &mut Vec<Tracker>,
    context: Context,
) -> Step<OperationOutcome> {
    use model::object::OperationKind::{
        CaRotation, Deploy, Drain, Encryption, ImageCopy, KeyRotation, Recovery,
    };
    match (&operation.spec.kind, operation.step.phase) {
        (Drain { .. } | Recovery(_), OperationPhase::Queued) => {}
        (Drain { .. } | Recovery(_), phase) if phase.is_final() => {
            cancel_children(state, operation)?
        }
        (Drain { nodes }, _) => drain::step(state, operation, nodes, facts, context.now)?,
        (Recovery(spec), _) => recovery::step(state, operation, spec, facts, context)?,
        (ImageCopy { .. }, _) => return image_copy::step(state, &operation.spec, facts),
        (Deploy(spec), _) => {
            deploy::step(state, spec, operation.created_at, facts, trackers, context.now)?
        }
        (CaRotation { issuer }, phase) => settings::ca_rotation(state, issuer, phase)?,
        (KeyRotation { .. }, phase) => settings::mesh(state, None, phase)?,
        (Encryption { scope, .. }, phase) => settings::mesh(state, Some(*scope), phase)?,
        _ => return transfer::step(state, operation, facts, context.now),
    }
    Ok(OperationOutcome::default())
}

fn await_nodes(state: &State, is_behind: impl Fn(&Node) -> bool) -> Step<()> {
    let behind = state.nodes().filter(|it| is_behind(it));
    match &Vec::from_iter(behind.map(|it| &it.description.hostname))[..] {
        [] => Ok(()),
        hosts => Err(Pending::Wait(Some(format!("the change is not complete on {}", few(hosts))))),
    }
}

fn batch(change: VolumeChange) -> Batch {
    Batch { commands: vec![change.into()], base: None }
}

fn record(operation: &Operation, result: StepResult) -> Batch {
    batch(VolumeChange::Step { number: operation.number, step: operation.step, result })
}

fn begin_child(parent: &Operation, spec: OperationSpec) -> Pending {
    let (parent, step) = (parent.number, parent.step);
    Pending::Propose(vec![batch(VolumeChange::BeginChild { parent, step, spec })])
}

/// The way back of a parent. What its children have finished stays.
fn cancel_children(state: &State, parent: &Operation) -> Step<()> {
    let active = state.child_operations(parent.number).filter(|it| !it.step.phase.is_final());
    match active.min_by_key(|it| it.is_replacing()) {
        None => Ok(()),
        Some(it) if it.is_replacing() => Err(Pending::Wait(None)),
        Some(it) => Err(Pending::Propose(vec![record(it, StepResult::Cancelled)])),
    }
}

/// Fails unless a parent may begin another child, after these for the same data. One whose node
/// was lost or drained is begun again elsewhere.
fn check_attempts(state: &State, earlier: &[&Arc<Operation>]) -> Result<(), String> {
    let Some(last) = earlier.last() else { return Ok(()) };
    let target = state.node(last.spec.node).filter(|it| it.status.takes_orders());
    let has_target = target.is_some_and(|it| it.spec.availability == Availability::Active);
    let what = match last.step.phase {
        OperationPhase::Cancelled => "was cancelled".to_owned(),
        OperationPhase::Failed if has_target || earlier.len() >= MAX_CHILD_ATTEMPTS => {
            format!("failed: {}", last.error.as_deref().unwrap_or_default())
        }
        _ if earlier.len() >= MAX_CHILD_ATTEMPTS => "did not last".to_owned(),
        _ => return Ok(()),
    };
    Err(format!("the {} {what}", describe::planned(state, &last.spec).description))
}

/// Returns once the services have converged, and have stayed so for their monitor time.
fn converged(
    state: &State,
    services: &[&Arc<Service>],
    since: Timestamp,
    now: Timestamp,
) -> Step<()> {
    // An update that was paused earlier is not the operation's failure.
    let serves_paused = |it: &Service| {
        let counts = state.task_counts(it);
        it.rollout.as_ref().is_some_and(|it| it.state == RolloutState::Paused)
            && counts.serving + counts.wanted_completed >= counts.wanted
    };
    let late = services
        .iter()
        .copied()
        .filter(|it| !outcomes::is_stable(state, it, now) && !serves_paused(it));
    let late = Vec::from_iter(late);
    if late.is_empty() {
        return Ok(());
    }
    let names = few(&Vec::from_iter(late.iter().map(|it| &it.spec.name)));
    let tasks = services.iter().flat_map(|it| state.tasks_of(it.id));
    let running = tasks.filter(|it| it.status.state == TaskState::Running);
    let began = running.filter_map(|it| it.status.running_since).fold(since, Timestamp::max);
    let has_given_up =
        late.iter().any(|it| progress::judge(state, it, now).verdict == Verdict::GaveUp);
    if !has_given_up && now.since(began) <= START_TIMEOUT {
        let is_slow = now.since(since) > QUIET_PERIOD;
        return Err(Pending::Wait(is_slow.then(|| format!("{names} has not converged yet"))));
    }
    let when =
        if has_given_up { String::new() } else { format!(" within {}", duration(START_TIMEOUT)) };
    Err(JobError::permanent(format!(
        "{names} did not converge{when}.{} More: swarmctl explain service {}",
        last_error(state, late.iter().copied()),
        late[0].spec.name
    ))
    .into())
}
