//! `/nodes/{id}/images/…` and `/nodes/{id}/volumes`: what one node's engine stores.

use axum::extract::{Path, Request};
use model::NodeId;
use model::built_image::{IMPORT, OFFER};
use transport::client::encoded;

use super::request::Params;
use super::response::{ApiResult, ok};
use super::{Api, caller, containers, lookup};
use crate::operations::images;

/// Loads an archive, as `POST /images/load` of an engine does.
pub(super) async fn load_image(api: Api, Path(id): Path<String>, request: Request) -> ApiResult {
    forward(&api, &id, "/images/load", request).await
}

/// Asks which layers of a built image the node has.
pub(super) async fn offer_image(api: Api, Path(id): Path<String>, request: Request) -> ApiResult {
    forward(&api, &id, OFFER, request).await
}

/// Loads a built image from an archive without those layers.
pub(super) async fn import_image(api: Api, Path(id): Path<String>, request: Request) -> ApiResult {
    forward(&api, &id, IMPORT, request).await
}

/// Copies a built image from another node.
pub(super) async fn copy_image(api: Api, Path(id): Path<String>, params: Params) -> ApiResult {
    let (to, from) = (node(&api, &id).await?, node(&api, params.text("from")).await?);
    let by = caller::current().name.clone();
    let received = images::copy(api.cluster(), params.text("image"), from, to, by).await?;
    ok(&received)
}

/// Describes one image, or reports that the node has none of that name.
pub(super) async fn inspect_image(
    api: Api,
    Path((id, name)): Path<(String, String)>,
    request: Request,
) -> ApiResult {
    forward(&api, &id, &format!("/images/{}/json", encoded(&name)), request).await
}

/// Lists volumes, as `GET /volumes` of an engine does.
pub(super) async fn volumes(api: Api, Path(id): Path<String>, request: Request) -> ApiResult {
    forward(&api, &id, "/volumes", request).await
}

async fn forward(api: &Api, id: &str, path: &str, request: Request) -> ApiResult {
    containers::forward_to_engine(api, node(api, id).await?, path, request).await
}

async fn node(api: &Api, id: &str) -> ApiResult<NodeId> {
    let state = api.read().await?;
    Ok(lookup::node(&state, id)?.id)
}
