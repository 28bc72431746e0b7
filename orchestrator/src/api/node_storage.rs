//! `/nodes/{id}/images/…` and `/nodes/{id}/volumes`: what one node's engine stores.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use model::NodeId;
use transport::client::encoded;

use super::error::ApiError;
use super::{Api, containers, lookup};

/// Loads an archive, as `POST /images/load` of an engine does.
pub(super) async fn load_image(
    State(api): State<Api>,
    Path(id): Path<String>,
    request: Request,
) -> Result<Response, ApiError> {
    let node = node(&api, &id).await?;
    containers::forward_to_engine(&api, node, "/images/load", "", request).await
}

/// Describes one image, or reports that the node has none of that name.
pub(super) async fn inspect_image(
    State(api): State<Api>,
    Path((id, name)): Path<(String, String)>,
    request: Request,
) -> Result<Response, ApiError> {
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
) -> Result<Response, ApiError> {
    let node = node(&api, &id).await?;
    containers::forward_to_engine(&api, node, "/volumes", "", request).await
}

async fn node(api: &Api, id: &str) -> Result<NodeId, ApiError> {
    let state = api.read().await?;
    Ok(lookup::node(&state, id)?.id)
}
