//! Answers the queries of operations by calls to nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use data_encoding::BASE64;
use futures_util::{StreamExt as _, stream};
use model::NodeId;
use model::api::{Backup, UnsavedData};
use model::built_image::{ReceivedImage, is_built};
use model::object::{OperationKind, OperationPhase, OperationStep, RepositoryAccess};
use model::storage::VolumeName;
use model::wire::agent_call::{INSPECT_COPIES, InspectedCopies};
use model::wire::volumes::{CALL, JobError, JobStatus, VolumeCall};
use orchestrator_core::operations::{Answer, Facts, Pending, Query, Step};
use orchestrator_core::volumes::operations::{hostname, jobs};
use orchestrator_core::volumes::recovery::unsaved::Census;
use orchestrator_core::{State, backup};
use serde::de::DeserializeOwned;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout, timeout_at};
use transport::backoff::Backoff;
use transport::sealed;

use super::relay::lost;
use crate::backend::NodeStream;
use crate::backend::node_call::{NodeCall, fetch_each};
use crate::backend::{ApiResult, ClusterApi, image_transfer, image_volumes};

const JOB_TIMEOUT: Duration = Duration::from_secs(15);
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
const SESSION_BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(2));
const PARALLEL_CALLS: usize = 16;
/// Allows for gigabytes over a slow link.
const COPY_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The largest backup, in Base64.
const MAX_RESPONSE: usize = 96 << 20;

/// Deriving it is slow on purpose, and each step of a backup needs it, so the last one is kept.
fn node_password(password: &str) -> String {
    static LAST: Mutex<Option<(String, String)>> = Mutex::new(None);
    let mut last = LAST.lock().expect("no holder panics");
    last.take_if(|(of, _)| of != password);
    last.get_or_insert_with(|| (password.to_owned(), sealed::derived_password(password))).1.clone()
}

/// Runs a function of the core for a request: answers its queries until it has a result.
pub(crate) async fn resolve<T>(
    cluster: &dyn ClusterApi,
    decide: impl Fn(&Facts) -> Step<T>,
) -> Result<T, JobError> {
    let mut facts = Facts::default();
    loop {
        let query = match decide(&facts) {
            Ok(result) => return Ok(result),
            Err(Pending::Ask(query)) => query,
            Err(Pending::Failed(error)) => return Err(error),
            Err(Pending::Wait(_) | Pending::Propose(_)) => {
                return Err(JobError::permanent("only an operation can wait"));
            }
        };
        let answer = answer(cluster, &query).await;
        facts.learn(query, answer);
    }
}

pub(super) async fn answer(cluster: &dyn ClusterApi, query: &Query) -> Result<Answer, JobError> {
    Ok(match query {
        Query::PollJob { number, step } => Answer::Job(job(cluster, *number, *step, false).await?),
        Query::StartJob { number, step } => Answer::Job(job(cluster, *number, *step, true).await?),
        Query::ImageVolumes(tasks) => {
            let state = cluster.state();
            let tasks = Vec::from_iter(tasks.iter().filter_map(|it| state.task(*it)));
            image_volumes::check(cluster, &state, &tasks).await?;
            Answer::Done
        }
        Query::Snapshots { node, access } => {
            let access = access.clone();
            Answer::Snapshots(call(cluster, *node, VolumeCall::Snapshots { access }).await?)
        }
        Query::Backup { node, access, snapshot, loads_images } => {
            let (backup, images) =
                read_backup(cluster, *node, access, snapshot, *loads_images).await?;
            Answer::Backup { backup: Box::new(backup), images }
        }
        Query::UnmountedDisks { node, volumes, recorded } => {
            let (volumes, recorded) = (volumes.clone(), recorded.clone());
            let asked = call(cluster, *node, VolumeCall::UnmountedDisks { volumes, recorded });
            let silent = |_| JobError::transient("it does not respond");
            Answer::Disks(timeout(JOB_TIMEOUT, asked).await.map_err(silent)??)
        }
        Query::WrittenMounts(node) => {
            let asked = call(cluster, *node, VolumeCall::WrittenMounts);
            let silent = |_| {
                JobError::transient(format!(
                    "{} does not respond",
                    hostname(&cluster.state(), *node)
                ))
            };
            Answer::Mounts(timeout(JOB_TIMEOUT, asked).await.map_err(silent)??)
        }
        Query::Copies(names) => {
            let wanted = cluster.state().nodes().map(|it| (it.id, names.clone())).collect();
            Answer::Copies(inspect_copies(cluster, &wanted, &BTreeSet::new(), JOB_TIMEOUT).await)
        }
        Query::LaggingNodes(revision) => {
            Answer::Nodes(cluster.lagging_nodes(*revision).await.map_err(JobError::transient)?)
        }
        Query::CopyImage { image, from, to } => {
            Answer::Image(copy_image(cluster, image, *from, *to).await?)
        }
    })
}

/// Leaves out the nodes that do not answer in time.
pub(crate) async fn inspect_copies(
    cluster: &dyn ClusterApi,
    wanted: &BTreeMap<NodeId, BTreeSet<VolumeName>>,
    unmeasured: &BTreeSet<VolumeName>,
    limit: Duration,
) -> BTreeMap<NodeId, InspectedCopies> {
    let (state, nodes) = (cluster.state(), wanted.keys().copied().collect());
    let call = |node| NodeCall::post(INSPECT_COPIES, &[&wanted[&node], unmeasured]);
    fetch_each(cluster, &state, nodes, limit, call).await.0.into_iter().collect()
}

/// Asks the nodes for the data that a cluster's backup can only list.
async fn unsaved_data(cluster: &dyn ClusterApi) -> Vec<UnsavedData> {
    let (state, deadline) = (cluster.state(), Instant::now() + JOB_TIMEOUT);
    let census = Census::of(&state);
    // In turn on each node, so that one that hangs holds up no other.
    let mut containers = BTreeMap::<_, Vec<_>>::new();
    for (task, node, container) in census.containers() {
        containers.entry(node).or_default().push((task, container));
    }
    let calls = stream::iter(containers).map(|(node, own)| async move {
        let mut written = Vec::new();
        for (task, container) in own {
            let asked =
                call::<Vec<String>>(cluster, node, VolumeCall::WrittenImageVolumes { container });
            let Ok(paths) = timeout_at(deadline, asked).await else { break };
            written.extend(paths.ok().map(|it| (task, it)));
        }
        written
    });
    let written: Vec<_> = calls.buffer_unordered(PARALLEL_CALLS).collect().await;
    let found = inspect_copies(cluster, &census.copies(), &census.unmeasured(), JOB_TIMEOUT).await;
    census.list(&state, &found, &written.into_iter().flatten().collect())
}

async fn job(
    cluster: &dyn ClusterApi,
    number: u64,
    step: OperationStep,
    starts: bool,
) -> Result<JobStatus, JobError> {
    let saves_cluster = starts
        && step.phase == OperationPhase::Copying
        && cluster
            .state()
            .operation(number)
            .is_some_and(|it| matches!(it.spec.kind, OperationKind::ClusterBackup { .. }));
    let unsaved = if saves_cluster { unsaved_data(cluster).await } else { Vec::new() };
    // A deposed leader must not start what its successor has given up.
    let state =
        if starts { cluster.read().await.map_err(JobError::transient)? } else { cluster.state() };
    let Some(operation) = state.operation(number).filter(|it| it.step == step).cloned() else {
        return Ok(JobStatus::Unknown);
    };
    let (node, token) = (operation.spec.node, operation.token.clone());
    let build = move || {
        let seal = |state: &State, password: &str| -> Result<String, JobError> {
            let backup = Backup { unsaved: unsaved.clone(), ..backup::take(state) };
            let plain = serde_json::to_vec(&backup).map_err(JobError::permanent)?;
            Ok(BASE64.encode(&sealed::seal(&plain, password).map_err(JobError::permanent)?))
        };
        jobs::build(&state, &operation, jobs::Keys { node_password, seal: &seal }).map(Box::new)
    };
    let job = match starts.then(|| spawn_blocking(build)) {
        Some(built) => Some(built.await.map_err(JobError::permanent)??),
        None => None,
    };
    let status =
        timeout(JOB_TIMEOUT, call(cluster, node, VolumeCall::Job { token, step, job })).await;
    let status = status.unwrap_or_else(|_| Err(JobError::transient("the agent does not respond")));
    Ok(status.unwrap_or_else(JobStatus::Failed))
}

/// Calls the volume service of a node's agent.
pub(crate) async fn call<T: DeserializeOwned>(
    cluster: &dyn ClusterApi,
    node: NodeId,
    call: VolumeCall,
) -> Result<T, JobError> {
    let response = async {
        let stream = open(cluster, node, &call).await;
        read(stream.map_err(|it| JobError::transient(it.message))?).await
    };
    unless_lost(cluster, node, response).await
}

/// Waits a little for this manager's own agent, which has no session just after a start.
pub(crate) async fn open(
    cluster: &dyn ClusterApi,
    node: NodeId,
    call: &VolumeCall,
) -> ApiResult<NodeStream> {
    let (mut backoff, began) = (SESSION_BACKOFF, Instant::now());
    loop {
        match NodeCall::post(CALL, call).open(cluster, node).await {
            Err(error)
                if error.status == StatusCode::SERVICE_UNAVAILABLE
                    && node == cluster.node()
                    && began.elapsed() < SESSION_TIMEOUT =>
            {
                backoff.pause().await
            }
            result => return result,
        }
    }
}

pub(crate) async fn read<T: DeserializeOwned>(stream: NodeStream) -> Result<T, JobError> {
    let bytes = axum::body::to_bytes(Body::from_stream(stream.body), MAX_RESPONSE).await;
    serde_json::from_slice(&bytes.map_err(JobError::transient)?).map_err(JobError::transient)
}

async fn unless_lost<T>(
    cluster: &dyn ClusterApi,
    node: NodeId,
    work: impl Future<Output = Result<T, JobError>>,
) -> Result<T, JobError> {
    tokio::select! {
        biased;
        result = work => result,
        () = lost(cluster, node) => {
            Err(JobError::transient(format!("{} is not ready", hostname(&cluster.state(), node))))
        }
    }
}

/// A cluster's backup, and the images that the node has loaded.
pub(crate) async fn read_backup(
    cluster: &dyn ClusterApi,
    node: NodeId,
    access: &RepositoryAccess,
    snapshot: &str,
    loads_images: bool,
) -> Result<(Backup, Vec<String>), JobError> {
    let (access, snapshot, password) =
        (access.clone(), snapshot.to_owned(), access.password.clone());
    let (text, images): (String, Vec<String>) =
        call(cluster, node, VolumeCall::Recover { access, snapshot, loads_images }).await?;
    let bytes = BASE64.decode(text.as_bytes()).map_err(JobError::permanent)?;
    let plain = spawn_blocking(move || sealed::open(&bytes, &password)).await;
    let plain = plain.map_err(JobError::permanent)?;
    let plain = plain.map_err(|it| {
        JobError::permanent(match it {
            // restic has accepted the password, and checked the file.
            sealed::OpenError::Wrong => "this backup of the cluster needs the password that the repository had when it was made. Give the repository that one again with `restic key add`, and recover with it".to_owned(),
            sealed::OpenError::Unknown => format!("cannot open the cluster's backup: {it}"),
        })
    })?;
    Ok((serde_json::from_slice(&plain).map_err(JobError::permanent)?, images))
}

pub(crate) async fn copy_image(
    cluster: &dyn ClusterApi,
    image: &str,
    from: NodeId,
    to: NodeId,
) -> Result<ReceivedImage, JobError> {
    let copy = async {
        let copied = if is_built(image) {
            let sent = timeout(COPY_TIMEOUT, image_transfer::copy(cluster, image, from, to)).await;
            sent.map_err(|_| JobError::transient("copying the image took too long"))?
        } else {
            image_transfer::provide(cluster, image, from, to)
                .await
                .map(|()| ReceivedImage::default())
        };
        copied.map_err(|error| {
            let state = cluster.state();
            JobError::transient(format!(
                "cannot copy the image {image} to {}: {error}",
                hostname(&state, to)
            ))
        })
    };
    unless_lost(cluster, from, unless_lost(cluster, to, copy)).await
}
