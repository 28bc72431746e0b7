//! Uploads the layers of a built image that the cluster lacks, to one node, and has it copied to a
//! second. Other nodes fetch it when they get a task.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures_util::future::join_all;
use http::Method;
use http_body_util::BodyExt as _;
use model::api::Node;
use model::built_image::{CAPABILITY, COPIES, ImageLayers, PresentLayers, ReceivedImage};
use transport::backoff::Backoff;
use transport::client::{HttpBody, full};
use transport::image_archive::ImageArchive;

use super::send::UPLOAD_TIMEOUT;
use crate::client::{CallError, Client, encoded};

/// How many nodes, managers first, are asked what they have.
const MAX_CANDIDATES: usize = 5;
/// A node that takes longer to answer is passed over.
const OFFER_TIMEOUT: Duration = Duration::from_secs(20);
/// How long failures are retried: longer than the election of another leader.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(8));

/// Whether the node's programs exchange built images.
pub(super) fn is_capable(node: &Node) -> bool {
    node.description.capabilities.iter().any(|it| it == CAPABILITY)
}

/// Puts the image on two nodes, or with a warning on one.
pub(super) async fn to_cluster(
    client: &Client,
    image: &str,
    archive: &ImageArchive,
) -> anyhow::Result<()> {
    let offer = ImageLayers { image: image.to_owned(), layers: archive.diff_ids().to_vec() };
    let upload = Upload { client, archive, offer };
    let (mut backoff, mut first_failure) = (BACKOFF, None::<Instant>);
    loop {
        let Err(error) = upload.attempt().await else { return Ok(()) };
        let is_final = error.downcast_ref::<CallError>().is_some_and(|it| !it.is_transient());
        if is_final || first_failure.get_or_insert_with(Instant::now).elapsed() >= RETRY_TIMEOUT {
            return Err(error.context(format!("cannot send {image}; nothing was deployed")));
        }
        backoff.pause().await;
    }
}

struct Upload<'a> {
    client: &'a Client,
    archive: &'a ImageArchive,
    offer: ImageLayers,
}

impl Upload<'_> {
    async fn attempt(&self) -> anyhow::Result<()> {
        let mut nodes: Vec<Node> = self.client.get("/nodes").await?;
        nodes.retain(|node| node.status.state == "ready" && is_capable(node));
        nodes.sort_by_key(|node| node.manager_status.is_none());
        nodes.truncate(MAX_CANDIDATES);
        let offers: Vec<_> = nodes.iter().map(|node| self.present(node)).collect();
        let (mut candidates, mut failure) = (Vec::new(), None);
        for (node, result) in nodes.iter().zip(join_all(offers).await) {
            match result {
                Ok(present) => candidates.push((node, present)),
                Err(error) => failure = Some(error.context(node.description.hostname.clone())),
            }
        }
        candidates.sort_by_key(|(_, present)| Reverse((present.complete, present.layers)));
        let mut holders: Vec<&Node> = Vec::new();
        for (node, present) in candidates {
            match self.send(node, present, holders.first().copied()).await {
                Ok(()) => holders.push(node),
                Err(error) => failure = Some(error.context(node.description.hostname.clone())),
            }
            if holders.len() == COPIES {
                return Ok(());
            }
        }
        if holders.is_empty() {
            return Err(failure.unwrap_or_else(|| anyhow::anyhow!("no node is ready")));
        }
        if let Some(error) = failure {
            eprintln!("warning: only one node has {} so far: {error:#}", self.offer.image);
        }
        Ok(())
    }

    async fn present(&self, node: &Node) -> anyhow::Result<PresentLayers> {
        let path = format!("/nodes/{}/images/offer", node.id);
        let response = self.client.post::<_, PresentLayers>(&path, &self.offer);
        Ok(tokio::time::timeout(OFFER_TIMEOUT, response).await.context("it does not respond")??)
    }

    /// Sends what the node lacks: from `holder`, or else from this machine.
    async fn send(
        &self,
        node: &Node,
        present: PresentLayers,
        holder: Option<&Node>,
    ) -> anyhow::Result<()> {
        if present.complete {
            return Ok(());
        }
        let image = &self.offer.image;
        let path =
            |verb: &str| format!("/nodes/{}/images/{verb}?image={}", node.id, encoded(image));
        let upload = |skip: usize| {
            self.post(path("import"), self.archive.clone().without(skip).into_gzip(image))
        };
        let ReceivedImage { bytes, layers } = match holder {
            Some(holder) => {
                self.post(format!("{}&from={}", path("copy"), holder.id), full("")).await?
            }
            None => match upload(present.layers).await {
                // The layers may have been pruned meanwhile.
                Err(_) if present.layers > 0 => upload(0).await?,
                result => result?,
            },
        };
        let (host, all) = (&node.description.hostname, self.offer.layers.len());
        eprintln!("sent {image} to {host}: {layers} of {all} layers, {bytes} bytes");
        Ok(())
    }

    async fn post(&self, path: String, body: HttpBody) -> anyhow::Result<ReceivedImage> {
        let response = self.client.send_stream(Method::POST, &path, body, UPLOAD_TIMEOUT).await?;
        Ok(serde_json::from_slice(&response.into_body().collect().await?.to_bytes())?)
    }
}
