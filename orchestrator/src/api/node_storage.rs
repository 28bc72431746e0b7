//! `/nodes/{id}/images/…` and `/nodes/{id}/volumes`: what one node's engine stores.

use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use model::NodeId;
use model::built_image::{IMPORT, OFFER};
use transport::client::encoded;

use super::error::{ApiResult, json};
use super::request::Params;
use super::{Api, containers, image_transfer, lookup};

/// Loads an archive, as `POST /images/load` of an engine does.
pub(super) async fn load_image(
    State(api): State<Api>,
    Path(id): Path<String>,
    request: Request,
) -> ApiResult {
    let node = node(&api, &id).await?;
    containers::forward_to_engine(&api, node, "/images/load", "", request).await
}

/// Asks which layers of a built image the node has.
pub(super) async fn offer_image(
    State(api): State<Api>,
    Path(id): Path<String>,
    request: Request,
) -> ApiResult {
    let node = node(&api, &id).await?;
    containers::forward_to_engine(&api, node, OFFER, "", request).await
}

/// Loads a built image from an archive without those layers.
pub(super) async fn import_image(
    State(api): State<Api>,
    Path(id): Path<String>,
    request: Request,
) -> ApiResult {
    let node = node(&api, &id).await?;
    containers::forward_to_engine(&api, node, IMPORT, "", request).await
}

/// Copies a built image from another node.
pub(super) async fn copy_image(
    State(api): State<Api>,
    Path(id): Path<String>,
    params: Params,
) -> ApiResult {
    let (to, from) = (node(&api, &id).await?, node(&api, params.text("from")).await?);
    let received = image_transfer::copy(&*api.0.cluster, params.text("image"), from, to).await?;
    Ok(json(StatusCode::OK, &received))
}

/// Describes one image, or reports that the node has none of that name.
pub(super) async fn inspect_image(
    State(api): State<Api>,
    Path((id, name)): Path<(String, String)>,
    request: Request,
) -> ApiResult {
    let node = node(&api, &id).await?;
    containers::forward_to_engine(
        &api,
        node,
        &format!("/images/{}", encoded(&name)),
        "json",
        request,
    )
    .await
}

/// Lists volumes, as `GET /volumes` of an engine does.
pub(super) async fn volumes(
    State(api): State<Api>,
    Path(id): Path<String>,
    request: Request,
) -> ApiResult {
    let node = node(&api, &id).await?;
    containers::forward_to_engine(&api, node, "/volumes", "", request).await
}

async fn node(api: &Api, id: &str) -> ApiResult<NodeId> {
    let state = api.read().await?;
    Ok(lookup::node(&state, id)?.id)
}
