//! `/swarm/repositories` and `/backup/recovery`. The agent of this manager runs restic for them.

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use data_encoding::BASE64;
use model::api::{BackupSnapshot, Recovery};
use model::built_image::is_built;
use model::object::{OperationKind, RepositoryAccess, RepositorySpec};
use model::wire::volumes::{CALL, CLUSTER_SUBJECT, VolumeCall};
use orchestrator_core::admission::volume_requests;
use orchestrator_core::command::VolumeChange;
use orchestrator_core::state;
use orchestrator_core::volume_operations::{describe, schedule};
use serde::de::DeserializeOwned;
use tokio::task::spawn_blocking;
use transport::sealed;

use super::error::{ApiError, json};
use super::node_call::NodeCall;
use super::request::{JsonBody, Params};
use super::{Api, image_transfer, volume_operations};

/// The largest backup, in Base64.
const MAX_RESPONSE: usize = 96 << 20;

fn conflict(error: impl ToString) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, error.to_string())
}

async fn ask<T: DeserializeOwned>(api: &Api, call: VolumeCall) -> Result<T, ApiError> {
    let stream = NodeCall::post(CALL, &call).open(&*api.0.cluster, api.0.cluster.node()).await?;
    let bytes = axum::body::to_bytes(Body::from_stream(stream.body), MAX_RESPONSE).await;
    serde_json::from_slice(&bytes.map_err(conflict)?).map_err(conflict)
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
    volume_requests::check(&*api.read().await?, &change)?;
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
) -> Result<Response, ApiError> {
    let access = access(&*api.read().await?, &name)?;
    Ok(json(StatusCode::OK, &snapshots_in(&api, &access).await?))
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
    let (state, problems) = (api.read().await?, access.problems());
    if !problems.is_empty() {
        return Err(ApiError::bad_request(problems.join("\n")));
    }
    let mut all = snapshots_in(&api, &access).await?;
    // A recovery that is repeated goes on with the same cluster.
    let own = state.cluster().map(|it| it.id.to_string());
    all.retain(|it| Some(&it.cluster_id) != own.as_ref() || !params.text("snapshot").is_empty());
    let snapshot =
        volume_requests::choose_snapshot(&all, CLUSTER_SUBJECT, params.text("snapshot"), "")?
            .clone();
    let password = access.password.clone();
    let call = VolumeCall::Recover {
        access,
        snapshot: snapshot.id.clone(),
        loads_images: params.flag("images"),
    };
    let (text, images): (String, Vec<String>) = ask(&api, call).await?;
    let bytes = BASE64.decode(text.as_bytes()).map_err(conflict)?;
    let plain = spawn_blocking(move || sealed::open(&bytes, &password)).await.map_err(conflict)?;
    let plain = plain.map_err(|it| conflict(format!("cannot open the cluster's backup: {it}")))?;
    let backup = serde_json::from_slice(&plain).map_err(conflict)?;
    // Nodes fetch built images by themselves.
    for image in Vec::from_iter(images.iter().filter(|it| !is_built(it))) {
        for node in Vec::from_iter(state.nodes().filter(|it| it.status.takes_orders())) {
            let copied =
                image_transfer::provide(&*api.0.cluster, image, api.0.cluster.node(), node.id)
                    .await;
            copied.map_err(|it| {
                conflict(format!(
                    "cannot copy the image {image} to {}: {it}",
                    node.description.hostname
                ))
            })?;
        }
    }
    let mut response = json(StatusCode::OK, &Recovery { snapshot, backup });
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}
