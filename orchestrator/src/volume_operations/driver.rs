//! Takes one operation from step to step.

use std::sync::Arc;
use std::time::{Duration, Instant};

use data_encoding::BASE64;
use model::object::{OperationPhase, OperationStep, VolumeOperation};
use model::wire::volumes::{CALL, JobError, JobStatus, VolumeCall, VolumeJob};
use orchestrator_core::command::{StepResult, VolumeChange};
use orchestrator_core::volume_operations::steps::{self, Next};
use orchestrator_core::volume_operations::{describe, jobs};
use orchestrator_core::{Batch, State, backup};
use tokio::time::timeout;
use transport::backoff::Backoff;
use transport::sealed;

use crate::api::node_call::NodeCall;
use crate::api::{ClusterApi, image_volumes};
use crate::leader::Clock;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(8));
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// A waiting step is looked at this often, for its time limit.
const RECHECK: Duration = Duration::from_secs(5);
/// A job that has run this long has overcome the failures before it.
const RECOVERED_AFTER: Duration = Duration::from_secs(5);

const KEYS: jobs::Keys = jobs::Keys {
    node_password: sealed::derived_password,
    seal: |state, password| {
        let plain = serde_json::to_vec(&backup::take(state)).map_err(JobError::permanent)?;
        Ok(BASE64.encode(&sealed::seal(&plain, password).map_err(JobError::permanent)?))
    },
};

/// The failures of the current step.
struct Failures {
    step: OperationStep,
    /// Time spent on failed attempts and the pauses after them.
    lost: Duration,
    healthy_since: Instant,
    backoff: Backoff,
}

impl Failures {
    fn none(step: OperationStep) -> Failures {
        Failures { step, lost: Duration::ZERO, healthy_since: Instant::now(), backoff: BACKOFF }
    }
}

pub(super) async fn run(cluster: Arc<dyn ClusterApi>, clock: Arc<Clock>, number: u64) {
    let mut failures = Failures::none(OperationStep::default());
    while let Some(operation) =
        cluster.state().operation(number).filter(|it| !it.is_cleaned_up).cloned()
    {
        if failures.step != operation.step {
            failures = Failures::none(operation.step);
        }
        let began = Instant::now();
        let mut attempt = advance(&*cluster, &clock, &operation).await;
        if matches!(attempt, Ok(Some(StepResult::Done(_)))) {
            attempt = check_image_volumes(&*cluster, &operation).await.and(attempt);
        }
        let mut has_failed = attempt.is_err();
        let result = match attempt {
            Ok(None) if failures.healthy_since.elapsed() > RECOVERED_AFTER => {
                Some(StepResult::Waiting(None))
            }
            Ok(result) => result,
            Err(error) => {
                if failures.lost.is_zero() {
                    tracing::warn!(operation = number, phase = ?operation.step.phase, error = error.message, "a step of a volume operation failed");
                }
                Some(steps::after_error(
                    &operation,
                    error,
                    (failures.lost + began.elapsed()).into(),
                ))
            }
        };
        let is_news = |result: &StepResult| match result {
            StepResult::Done(_) => true,
            other => {
                !operation.step.phase.is_final()
                    && *other != StepResult::Waiting(operation.error.clone())
            }
        };
        if let Some(result) = result.filter(is_news) {
            has_failed &= matches!(result, StepResult::Waiting(_));
            has_failed |= !record(&*cluster, &operation, result).await;
        }
        if has_failed {
            failures.backoff.pause().await;
            (failures.lost, failures.healthy_since) =
                (failures.lost + began.elapsed(), Instant::now());
        }
    }
}

/// `None` if the step goes on.
async fn advance(
    cluster: &dyn ClusterApi,
    clock: &Clock,
    operation: &Arc<VolumeOperation>,
) -> Result<Option<StepResult>, JobError> {
    let state = cluster.state();
    match steps::next(&state, operation, clock.now())? {
        Next::Record(result) => return Ok(Some(result)),
        Next::Wait => {
            return Ok(timeout(RECHECK, super::changed(cluster, state)).await.ok().and(None));
        }
        Next::RunJob => {}
    }
    let mut status = call(cluster, &state, operation, None).await?;
    if status == JobStatus::Unknown {
        // A deposed leader must not start what its successor has given up.
        let current = cluster.read().await.map_err(JobError::transient)?;
        let Some(own) =
            current.operation(operation.number).filter(|it| it.step == operation.step).cloned()
        else {
            return Ok(None);
        };
        let job = tokio::task::spawn_blocking(move || jobs::build(&current, &own, KEYS));
        status = call(cluster, &state, operation, Some(job.await.map_err(JobError::permanent)??))
            .await?;
    }
    match status {
        JobStatus::Running(_) => Ok(None),
        JobStatus::Done(outcome) => {
            steps::after_job(&cluster.state(), operation, outcome).map(Some)
        }
        JobStatus::Unknown => Err(JobError::transient("its node is at a later step")),
        JobStatus::Failed(error) => Err(on_node(&state, operation, error)),
    }
}

async fn check_image_volumes(
    cluster: &dyn ClusterApi,
    operation: &VolumeOperation,
) -> Result<(), JobError> {
    let (state, phase) = (cluster.state(), operation.step.phase);
    let tasks = steps::tasks_at_risk(&state, &operation.spec, phase);
    image_volumes::check(cluster, &state, &tasks).await.map_err(|error| {
        let saved =
            "the dump was saved, but it may not restore with the service's present mounts: ";
        let saved = if phase == OperationPhase::Completing { saved } else { "" };
        JobError { message: format!("{saved}{}", error.message.replace('\n', ". ")), ..error }
    })
}

async fn call(
    cluster: &dyn ClusterApi,
    state: &State,
    operation: &VolumeOperation,
    job: Option<VolumeJob>,
) -> Result<JobStatus, JobError> {
    let call = VolumeCall::Job {
        token: operation.token.clone(),
        step: operation.step,
        job: job.map(Box::new),
    };
    let why =
        match timeout(CALL_TIMEOUT, NodeCall::post(CALL, &call).json(cluster, operation.spec.node))
            .await
        {
            Ok(Ok(status)) => return Ok(status),
            Ok(Err(error)) => error.message,
            Err(_) => "the agent does not respond".to_owned(),
        };
    Err(on_node(state, operation, JobError::transient(why)))
}

fn on_node(state: &State, operation: &VolumeOperation, error: JobError) -> JobError {
    JobError {
        message: format!("{}: {}", describe::planned(state, &operation.spec).node, error.message),
        ..error
    }
}

/// Returns whether it has taken effect.
async fn record(cluster: &dyn ClusterApi, operation: &VolumeOperation, result: StepResult) -> bool {
    let (number, step) = (operation.number, operation.step);
    let batch =
        Batch { commands: vec![VolumeChange::Step { number, step, result }.into()], base: None };
    let is_written =
        cluster.propose(batch, None).await.is_ok_and(|it| it.responses.iter().all(Result::is_ok));
    let state = cluster.state();
    if let Some(now) = state.operation(number).filter(|it| it.step != step) {
        tracing::info!(operation = number, phase = ?now.step.phase, error = now.error, "{}", describe::planned(&state, &now.spec).description);
    }
    is_written
}
