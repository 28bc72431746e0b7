//! Calls to nodes about built images: list, remove, and copy from one node's stream to another's.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt as _;
use model::NodeId;
use model::built_image::{
    EXPORT, IMPORT, ImageExport, ImageLayers, OFFER, PREFIX, PresentLayers, ReceivedImage,
};
use serde_json::{Value, json};
use tokio::time::timeout;
use transport::client::encoded;
use transport::image_archive::strings;

use super::ClusterApi;
use super::error::{ApiError, ApiResult};
use super::node_call::{self, NodeCall};
use crate::sessions::{RequestBody, SAVE_PATH};

const REMOVE_TIMEOUT: Duration = Duration::from_secs(30);

/// The names of the built images of each node that responds.
pub(crate) async fn list(
    cluster: &dyn ClusterApi,
    nodes: BTreeSet<NodeId>,
) -> Vec<(NodeId, Vec<String>)> {
    let filters = json!({"reference": [format!("{PREFIX}*")]}).to_string();
    let (path, state) = (format!("/images/json?filters={}", encoded(&filters)), cluster.state());
    let (lists, _) =
        node_call::fetch::<Vec<Value>>(cluster, &state, nodes, || NodeCall::get(&path)).await;
    let names = |images: &[Value]| -> Vec<String> {
        images.iter().flat_map(|image| strings(&image["RepoTags"])).collect()
    };
    lists.into_iter().map(|(node, images)| (node, names(&images))).collect()
}

/// Returns whether the image was removed. An engine keeps one that a container uses.
pub(crate) async fn remove(cluster: &dyn ClusterApi, node: NodeId, image: &str) -> bool {
    let call = NodeCall::delete(&format!("/images/{image}")).json::<Value>(cluster, node);
    matches!(timeout(REMOVE_TIMEOUT, call).await, Ok(Ok(_)))
}

async fn has(cluster: &dyn ClusterApi, node: NodeId, image: &str) -> ApiResult<bool> {
    match NodeCall::get(&format!("/images/{image}/json")).json::<Value>(cluster, node).await {
        Err(error) if error.status == axum::http::StatusCode::NOT_FOUND => Ok(false),
        found => found.map(|_| true),
    }
}

/// The archive of any image, if the node has it.
pub(crate) async fn save(
    cluster: &dyn ClusterApi,
    node: NodeId,
    image: &str,
) -> ApiResult<Option<RequestBody>> {
    if !has(cluster, node, image).await? {
        return Ok(None);
    }
    let call = NodeCall::get(&format!("{SAVE_PATH}?names={}", encoded(image)));
    Ok(Some(call.open(cluster, node).await?.body))
}

/// Copies any image whole, unless `to` has one of that name.
pub(crate) async fn provide(
    cluster: &dyn ClusterApi,
    image: &str,
    from: NodeId,
    to: NodeId,
) -> ApiResult<()> {
    if !has(cluster, to, image).await?
        && let Some(archive) = save(cluster, from, image).await?
    {
        let report = NodeCall::upload("/images/load?quiet=1", archive).open(cluster, to).await?;
        report.body.count().await;
    }
    let is_loaded = has(cluster, to, image).await?;
    if is_loaded { Ok(()) } else { Err(ApiError::unavailable("its engine did not load it")) }
}

/// Sends `to` the layers of a built image that it lacks.
pub(crate) async fn copy(
    cluster: &dyn ClusterApi,
    image: &str,
    from: NodeId,
    to: NodeId,
) -> ApiResult<ReceivedImage> {
    let found: Value = NodeCall::get(&format!("/images/{image}/json")).json(cluster, from).await?;
    let offer =
        ImageLayers { image: image.to_owned(), layers: strings(&found["RootFS"]["Layers"]) };
    let present: PresentLayers = NodeCall::post(OFFER, &offer).json(cluster, to).await?;
    if present.complete {
        return Ok(ReceivedImage::default());
    }
    let send = move |skip: usize| async move {
        let export = ImageExport { image: image.to_owned(), skip };
        let archive = NodeCall::post(EXPORT, &export).open(cluster, from).await?.body;
        let import = NodeCall::upload(&format!("{IMPORT}?image={image}"), archive);
        import.json::<ReceivedImage>(cluster, to).await
    };
    match send(present.layers).await {
        // The layers may have been pruned meanwhile.
        Err(error) if present.layers > 0 => {
            tracing::info!(image, node = %to, why = %error.message, "sending all layers");
            send(0).await
        }
        result => result,
    }
}
