//! Carries out the effects of operations, and begins the backups that are due.
//! [`orchestrator_core::operations`] decides.

pub(crate) mod images;
pub(crate) mod queries;
pub(crate) mod relay;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use model::Timestamp;
use model::object::{Operation, OperationSpec};
use model::wire::volumes::JobError;
use orchestrator_core::command::{Response, VolumeChange};
use orchestrator_core::operations::{Answer, Effect, Runner};
use orchestrator_core::volumes::operations::{describe, schedule};
use orchestrator_core::{Batch, State};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::backend::{ClusterApi, ProposeError};
use crate::site_certificates::context;

const SCHEDULE_INTERVAL: Duration = Duration::from_secs(5);
/// Bounds what a busy cluster's changes cost here.
const MIN_PAUSE: Duration = Duration::from_millis(50);

/// The time of the log.
pub type Now = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// Runs until it is dropped, which must happen at the end of the term.
pub async fn run(cluster: Arc<dyn ClusterApi>, now: Now) {
    tokio::join!(supervise(&cluster, &now), begin_scheduled(&*cluster, &now));
}

/// Returns once the state is newer than `seen`.
async fn changed(cluster: &dyn ClusterApi, seen: Arc<State>) {
    let revision = seen.revision();
    drop(seen);
    sleep(MIN_PAUSE).await;
    let (state, mut changes) = cluster.watch();
    if state.revision() == revision {
        changes.next().await;
    }
}

/// Keeps a task for each operation that is not cleaned up.
async fn supervise(cluster: &Arc<dyn ClusterApi>, now: &Now) {
    let mut tasks = BTreeMap::<u64, AbortOnDropHandle<()>>::new();
    loop {
        let state = cluster.state();
        tasks.retain(|_, task| !task.is_finished());
        for number in state.all_operations().filter(|it| !it.is_cleaned_up).map(|it| it.number) {
            tasks.entry(number).or_insert_with(|| {
                AbortOnDropHandle::new(tokio::spawn(drive(cluster.clone(), now.clone(), number)))
            });
        }
        changed(&**cluster, state).await;
    }
}

async fn drive(cluster: Arc<dyn ClusterApi>, now: Now, number: u64) {
    let (cluster, mut runner, mut logged) = (&*cluster, Runner::default(), None);
    loop {
        let state = cluster.state();
        let Some(operation) = state.operation(number).cloned() else { return };
        let news = Some((operation.step, operation.error.clone()));
        if logged != news {
            let (phase, error) = (operation.step.phase, &operation.error);
            let description = describe::planned(&state, &operation.spec).description;
            tracing::info!(operation = number, ?phase, error, "{description}");
            logged = news;
        }
        if operation.is_cleaned_up {
            return;
        }
        match runner.poll(&state, &operation, context(now())) {
            Effect::Watch(limit) => drop(timeout(limit.into(), changed(cluster, state)).await),
            Effect::Pause(pause) => sleep(pause.into()).await,
            Effect::Propose(batches) => runner.resume(propose(cluster, &operation, batches).await),
            Effect::Ask(query) => {
                drop(state);
                // Loading images may take hours.
                tokio::select! {
                    answer = queries::answer(cluster, &query) => runner.resume(answer),
                    () = left_step(cluster, &operation) => {}
                }
            }
        }
    }
}

async fn left_step(cluster: &dyn ClusterApi, operation: &Operation) {
    loop {
        let state = cluster.state();
        if state.operation(operation.number).is_none_or(|it| it.step != operation.step) {
            return;
        }
        changed(cluster, state).await;
    }
}

async fn propose(
    cluster: &dyn ClusterApi,
    operation: &Operation,
    batches: Vec<Batch>,
) -> Result<Answer, JobError> {
    for batch in batches {
        let applied = cluster.propose(batch, operation.author.clone()).await;
        let applied = applied.map_err(JobError::transient)?;
        if let Some(refusal) = applied.responses.iter().find_map(|it| it.as_ref().err()) {
            return Err(JobError::transient(refusal));
        }
    }
    Ok(Answer::Done)
}

/// Begins an operation that needs no admission, or joins an equal one. Returns its number.
pub(crate) async fn begin(
    cluster: &dyn ClusterApi,
    spec: OperationSpec,
    by: Option<String>,
) -> Result<Option<u64>, ProposeError> {
    let batch = Batch { commands: vec![VolumeChange::Begin(spec).into()], base: None };
    Ok(match cluster.propose(batch, by).await?.responses.first() {
        Some(Ok(Response::Created { id, .. })) => Some(id.0 as u64),
        _ => None,
    })
}

async fn begin_scheduled(cluster: &dyn ClusterApi, now: &Now) {
    loop {
        sleep(SCHEDULE_INTERVAL).await;
        let state = cluster.state();
        if state.repositories().next().is_none() {
            changed(cluster, state).await;
            continue;
        }
        let due = schedule::due(&state, cluster.node(), now());
        let commands = Vec::from_iter(due.into_iter().map(|it| VolumeChange::Begin(it).into()));
        if !commands.is_empty()
            && let Err(error) = cluster.propose(Batch { commands, base: None }, None).await
        {
            tracing::warn!(%error, "cannot begin the backups that are due");
        }
    }
}
