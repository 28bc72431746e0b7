//! `/swarm/repositories` and `/backup/recovery`. The agent of this manager runs restic for them.

use std::time::Duration;

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use model::api::{BackupSnapshot, Recovery};
use model::built_image::is_built;
use model::object::{OperationKind, RepositoryAccess, RepositorySpec};
use model::wire::volumes::VolumeCall;
use orchestrator_core::State;
use orchestrator_core::command::VolumeChange;
use orchestrator_core::operations::recovery;
use orchestrator_core::volumes::operations::{describe, schedule};
use orchestrator_core::volumes::requests;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use transport::sealed;

use super::request::{JsonBody, Params};
use super::response::{ApiError, ApiResult, json, ok, ok_uncached};
use super::{Api, volume_operations};
use crate::operations::queries;

const RETIRE_TIMEOUT: Duration = Duration::from_secs(15);

/// With the status of the agent's response.
async fn ask<T: DeserializeOwned>(api: &Api, call: VolumeCall) -> ApiResult<T> {
    let stream = queries::open(api.cluster(), api.cluster().node(), &call).await?;
    Ok(queries::read(stream).await?)
}

pub(super) fn check_access(access: &RepositoryAccess) -> ApiResult<()> {
    let problems = access.problems();
    if problems.is_empty() { Ok(()) } else { Err(ApiError::bad_request(problems.join("\n"))) }
}

pub(super) fn access(state: &State, name: &str) -> ApiResult<RepositoryAccess> {
    let found = state.repository(name).ok_or_else(|| ApiError::not_found("repository", name))?;
    Ok(found.spec.access.clone())
}

pub(super) async fn snapshots_in(
    api: &Api,
    access: &RepositoryAccess,
) -> ApiResult<Vec<BackupSnapshot>> {
    ask(api, VolumeCall::Snapshots { access: access.clone() }).await
}

pub(super) async fn list(api: Api) -> ApiResult {
    let state = api.read().await?;
    ok(&Vec::from_iter(state.repositories().map(|it| describe::repository(it))))
}

/// Responds with whether the repository was created.
pub(super) async fn set(api: Api, JsonBody(spec): JsonBody<RepositorySpec>) -> ApiResult {
    let former = access(&*api.read().await?, &spec.name).ok();
    let is_known = former.as_ref().is_some_and(|it| it.url == spec.access.url);
    let (former, forget) =
        (former.filter(|_| !is_known), VolumeChange::ForgetBackups(spec.name.clone()));
    let (access, password, change) =
        (spec.access.clone(), spec.access.password.clone(), VolumeChange::SetRepository(spec));
    requests::check(&*api.read().await?, &change)?;
    let derived = spawn_blocking(move || sealed::derived_password(&password)).await;
    let node_password = derived.map_err(|error| ApiError::conflict(error.to_string()))?;
    let is_new: bool = ask(&api, VolumeCall::Initialize { access, node_password }).await?;
    if is_new && is_known && requests::check(&*api.read().await?, &forget).is_ok() {
        api.propose(forget.into()).await?;
    }
    api.propose(change.into()).await?;
    if let Some(former) = former {
        retire(&api, former).await;
    }
    ok(&is_new)
}

pub(super) async fn remove(api: Api, Path(name): Path<String>) -> ApiResult<StatusCode> {
    let former = access(&*api.read().await?, &name)?;
    api.propose(VolumeChange::RemoveRepository(name).into()).await?;
    retire(&api, former).await;
    Ok(StatusCode::NO_CONTENT)
}

/// Tells a later recovery from that address where the newer backups are. It may fail, because a
/// repository is often replaced for being gone.
async fn retire(api: &Api, access: RepositoryAccess) {
    let state = api.read().await.ok().unwrap_or_else(|| api.cluster().state());
    let cluster = state.cluster().map(|it| it.id.to_string()).unwrap_or_default();
    let url = access.url.clone();
    let mut successors = Vec::from_iter(state.repositories().map(|it| it.spec.access.url.clone()));
    successors.retain(|it| *it != url);
    let call = VolumeCall::Retire { access, cluster, successors };
    if !matches!(timeout(RETIRE_TIMEOUT, ask::<Value>(api, call)).await, Ok(Ok(_))) {
        tracing::warn!(%url, "the repository may lack the note that it gets no more backups");
    }
}

pub(super) async fn snapshots(api: Api, Path(name): Path<String>, params: Params) -> ApiResult {
    let access = access(&*api.read().await?, &name)?;
    Ok(listed(snapshots_in(&api, &access).await?, &params))
}

/// Clients of 0.2.0 take every snapshot for a good one.
pub(super) fn listed(mut snapshots: Vec<BackupSnapshot>, params: &Params) -> Response {
    snapshots.retain(|it| it.state.is_good() || params.flag("all"));
    json(StatusCode::OK, &snapshots)
}

pub(super) async fn check(api: Api, Path(repository): Path<String>) -> ApiResult {
    begin(&api, OperationKind::Check { repository }).await
}

pub(super) async fn back_up(api: Api, Path(repository): Path<String>) -> ApiResult {
    begin(&api, OperationKind::ClusterBackup { repository }).await
}

async fn begin(api: &Api, kind: OperationKind) -> ApiResult {
    access(&*api.read().await?, kind.repository().unwrap_or_default())?;
    volume_operations::begin(api, vec![schedule::on_manager(kind, api.cluster().node())], false)
        .await
}

pub(super) async fn unlock(api: Api, Path(name): Path<String>) -> ApiResult<StatusCode> {
    let state = api.read().await?;
    if let Some(user) =
        state.active_operations().find(|it| it.spec.kind.repository() == Some(&name))
    {
        return Err(ApiError::conflict(format!(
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
    api: Api,
    params: Params,
    JsonBody(access): JsonBody<RepositoryAccess>,
) -> ApiResult {
    check_access(&access)?;
    let (cluster, state, all) =
        (api.cluster(), api.read().await?, snapshots_in(&api, &access).await?);
    let snapshot = recovery::choose_snapshot(&state, &all, params.text("snapshot"))?.clone();
    // Clients of 0.2.0 have no other way to insist.
    if params.text("snapshot").is_empty() {
        recovery::check_not_retired(&snapshot, &access.url)?;
    }
    let (backup, images) =
        queries::read_backup(cluster, cluster.node(), &access, &snapshot.id, params.flag("images"))
            .await?;
    // Nodes fetch built images by themselves.
    for image in Vec::from_iter(images.iter().filter(|it| !is_built(it))) {
        for node in Vec::from_iter(state.nodes().filter(|it| it.status.takes_orders())) {
            queries::copy_image(cluster, image, cluster.node(), node.id).await?;
        }
    }
    ok_uncached(&Recovery { snapshot, backup })
}
