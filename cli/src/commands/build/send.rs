//! Sends a whole image to nodes that cannot fetch it from each other, through the managers.

use std::time::Duration;

use anyhow::Context as _;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::{Method, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use model::api::Node;
use serde_json::Value;
use tokio_util::io::ReaderStream;

use super::docker;
use crate::client::{CallError, Client, encoded};

/// Concurrent uploads.
const CONCURRENCY: usize = 4;
/// The timeout for one upload, allowing for gigabytes over a slow link.
pub(super) const UPLOAD_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Sends the image to each of these nodes that is ready and lacks it.
///
/// # Errors
/// When an upload fails.
pub(super) async fn to_nodes(client: &Client, image: &str, nodes: &[&Node]) -> anyhow::Result<()> {
    for node in nodes.iter().filter(|node| node.status.state != "ready") {
        let host = &node.description.hostname;
        eprintln!(
            "warning: {host} is {} and gets no image: deploy again when it is back",
            node.status.state
        );
    }
    let ready = nodes.iter().copied().filter(|node| node.status.state == "ready");
    let sent = ready.map(|node| async move {
        let host = &node.description.hostname;
        to_node(client, image, node).await.with_context(|| format!("{image} to {host}"))
    });
    stream::iter(sent).buffer_unordered(CONCURRENCY).try_collect::<Vec<()>>().await?;
    Ok(())
}

/// Whether a node has an image.
async fn has(client: &Client, images: &str, image: &str) -> Result<bool, CallError> {
    Ok(client.find::<Value>(&format!("{images}/{}/json", encoded(image))).await?.is_some())
}

async fn to_node(client: &Client, image: &str, node: &Node) -> anyhow::Result<()> {
    let images = format!("/nodes/{}/images", node.id);
    if has(client, &images, image).await? {
        return Ok(());
    }
    let mut save = docker::save(image)?;
    let archive = save.stdout.take().context("docker image save has no output")?;
    let archive = ReaderStream::new(archive).map(|bytes| Ok(Frame::data(bytes?)));
    let body = BodyExt::boxed(StreamBody::new(archive));
    let path = format!("{images}/load?quiet=1");
    let response = match client.send_stream(Method::POST, &path, body, UPLOAD_TIMEOUT).await {
        Err(CallError::Refused { status: StatusCode::NOT_FOUND, .. }) => anyhow::bail!(
            "its managers cannot take images to nodes yet: upgrade them, or name a registry by `image:` and --push"
        ),
        response => response?,
    };
    let output = response.into_body().collect().await?.to_bytes();
    // Engines respond before reading an archive's trailing zeros, which makes `docker image save`
    // fail. Only whether the node has the image matters.
    drop(save);
    for line in output.split(|byte| *byte == b'\n') {
        let Ok(line) = serde_json::from_slice::<Value>(line) else { continue };
        if let Some(error) = line.get("error").and_then(Value::as_str) {
            anyhow::bail!("{error}");
        }
    }
    anyhow::ensure!(has(client, &images, image).await?, "docker image save gave no such image");
    eprintln!("sent {image} to {}", node.description.hostname);
    Ok(())
}
