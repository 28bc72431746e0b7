//! `/swarm/repositories` and `/backup/recovery`. The agent of this manager runs restic for them.

use axum::extract::{Path, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use model::api::{BackupSnapshot, Recovery};
use model::built_image::is_built;
use model::object::{OperationKind, RepositoryAccess, RepositorySpec};
use model::wire::volumes::{CALL, VolumeCall};
use orchestrator_core::command::VolumeChange;
use orchestrator_core::operations::recovery;
use orchestrator_core::state;
use orchestrator_core::volumes::operations::{describe, schedule};
use orchestrator_core::volumes::requests;
use serde::de::DeserializeOwned;
use tokio::task::spawn_blocking;
use transport::sealed;

use super::error::{ApiError, json};
use super::node_call::NodeCall;
use super::request::{JsonBody, Params};
use super::{Api, volume_operations};
use crate::operations::queries;

fn conflict(error: impl ToString) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, error.to_string())
}

/// With the status of the agent's response.
async fn ask<T: DeserializeOwned>(api: &Api, call: VolumeCall) -> Result<T, ApiError> {
    let stream = NodeCall::post(CALL, &call).open(&*api.0.cluster, api.0.cluster.node()).await?;
    Ok(queries::read(stream).await?)
}

pub(super) fn check_access(access: &RepositoryAccess) -> Result<(), ApiError> {
    let problems = access.problems();
    if problems.is_empty() { Ok(()) } else { Err(ApiError::bad_request(problems.join("\n"))) }
}

pub(super) fn access(state: &state::State, name: &str) -> Result<RepositoryAccess, ApiError> {
    state
        .repository(name)
        .map(|it| it.spec.access.clone())
        .ok_or_else(|| ApiError::not_found("repository", name))
}

pub(super) async fn snapshots_in(
    api: &Api,
    access: &RepositoryAccess,
) -> Result<Vec<BackupSnapshot>, ApiError> {
    ask(api, VolumeCall::Snapshots { access: access.clone() }).await
}

pub(super) async fn list(State(api): State<Api>) -> Result<Response, ApiError> {
    let state = api.read().await?;
    Ok(json(
        StatusCode::OK,
        &Vec::from_iter(state.repositories().map(|it| describe::repository(it))),
    ))
}

/// Responds with whether the repository was created.
pub(super) async fn set(
    State(api): State<Api>,
    JsonBody(spec): JsonBody<RepositorySpec>,
) -> Result<Response, ApiError> {
    let (access, password, change) =
        (spec.access.clone(), spec.access.password.clone(), VolumeChange::SetRepository(spec));
    requests::check(&*api.read().await?, &change)?;
    let node_password =
        spawn_blocking(move || sealed::derived_password(&password)).await.map_err(conflict)?;
    let is_new: bool = ask(&api, VolumeCall::Initialize { access, node_password }).await?;
    api.propose(change.into()).await?;
    Ok(json(StatusCode::OK, &is_new))
}

pub(super) async fn remove(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    access(&*api.read().await?, &name)?;
    api.propose(VolumeChange::RemoveRepository(name).into()).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn snapshots(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let access = access(&*api.read().await?, &name)?;
    Ok(listed(snapshots_in(&api, &access).await?, &params))
}

/// Clients of 0.2.0 take every snapshot for a good one.
pub(super) fn listed(mut snapshots: Vec<BackupSnapshot>, params: &Params) -> Response {
    snapshots.retain(|it| it.state.is_good() || params.flag("all"));
    json(StatusCode::OK, &snapshots)
}

pub(super) async fn check(
    State(api): State<Api>,
    Path(repository): Path<String>,
) -> Result<Response, ApiError> {
    begin(&api, OperationKind::Check { repository }).await
}

pub(super) async fn back_up(
    State(api): State<Api>,
    Path(repository): Path<String>,
) -> Result<Response, ApiError> {
    begin(&api, OperationKind::ClusterBackup { repository }).await
}

async fn begin(api: &Api, kind: OperationKind) -> Result<Response, ApiError> {
    access(&*api.read().await?, kind.repository().unwrap_or_default())?;
    volume_operations::begin(api, vec![schedule::on_manager(kind, api.0.cluster.node())], false)
        .await
}

pub(super) async fn unlock(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    let state = api.read().await?;
    if let Some(user) =
        state.active_operations().find(|it| it.spec.kind.repository() == Some(&name))
    {
        return Err(conflict(format!(
            "a {} is using {name}; wait for it, or run `swarmctl volume cancel {}`",
            user.spec.kind.name(),
            user.number
        )));
    }
    ask::<String>(&api, VolumeCall::Unlock { access: access(&state, &name)? }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Reads a cluster's backup. With `images`, the nodes also get the images that were saved with it.
pub(super) async fn recover(
    State(api): State<Api>,
    params: Params,
    JsonBody(access): JsonBody<RepositoryAccess>,
) -> Result<Response, ApiError> {
    check_access(&access)?;
    let (cluster, state, all) =
        (&*api.0.cluster, api.read().await?, snapshots_in(&api, &access).await?);
    let snapshot = recovery::choose_snapshot(&state, &all, params.text("snapshot"))?.clone();
    let (backup, images) =
        queries::read_backup(cluster, cluster.node(), &access, &snapshot.id, params.flag("images"))
            .await?;
    // Nodes fetch built images by themselves.
    for image in Vec::from_iter(images.iter().filter(|it| !is_built(it))) {
        for node in Vec::from_iter(state.nodes().filter(|it| it.status.takes_orders())) {
            queries::copy_image(cluster, image, cluster.node(), node.id).await?;
        }
    }
    let mut response = json(StatusCode::OK, &Recovery { snapshot, backup });
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}
