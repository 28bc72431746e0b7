//! The leader's part in the exchange of built images: serves nodes that need one, keeps two copies of
//! each, and removes those that nothing needs. [`orchestrator_core::built_images`] decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router, extract};
use model::built_image::{FETCH, NEEDED};
use model::{Millis, NodeId, Timestamp};
use orchestrator_core::built_images::{
    ImageCatalog, MAX_ATTEMPTS, may_fetch, needed, needed_among, peers,
};
use orchestrator_core::operations::image_copy;
use orchestrator_core::upgrade::Feature;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use transport::backoff::Backoff;

use crate::backend::{ClusterApi, image_transfer};
use crate::host::clock;
use crate::operations::{self, queries};
use crate::transport::AuthenticatedPeer;

/// The pause between two rounds. It grows while copies fail.
const ROUNDS: Backoff = Backoff::new(Duration::from_secs(20), Duration::from_secs(300));
/// Copies that pass through the leader at the same time.
const MAX_TRANSFERS: usize = 8;
/// Nodes that are asked at once in the search for an image.
const SEARCH_BATCH: usize = 16;

/// Why a node did not get an image.
type FetchError = (StatusCode, String);

fn no_holder() -> FetchError {
    let why = "no ready node has this build: bring back one that has, or deploy with --build";
    (StatusCode::NOT_FOUND, why.to_owned())
}

/// Trying again may help.
fn not_copied(why: &str) -> FetchError {
    (StatusCode::SERVICE_UNAVAILABLE, format!("it could not be copied from another node: {why}"))
}

/// Copies built images between nodes.
pub struct ImageExchange {
    cluster: Arc<dyn ClusterApi>,
    catalog: Mutex<ImageCatalog>,
    transfers: Semaphore,
    /// A node receives one image at a time, so that layers that two images share travel once.
    receivers: Mutex<BTreeMap<NodeId, Arc<Semaphore>>>,
}

impl ImageExchange {
    pub fn new(cluster: Arc<dyn ClusterApi>) -> Arc<ImageExchange> {
        Arc::new(ImageExchange {
            cluster,
            catalog: Mutex::default(),
            transfers: Semaphore::new(MAX_TRANSFERS),
            receivers: Mutex::default(),
        })
    }

    /// The routes for nodes.
    pub fn routes(self: Arc<Self>) -> Router {
        Router::new().route(FETCH, post(fetch)).route(NEEDED, post(still_needed)).with_state(self)
    }

    /// Runs until it is dropped, which must happen at the end of the term.
    pub async fn run(&self) {
        *self.catalog.lock() = ImageCatalog::default();
        let (began, mut rounds) = (Instant::now(), ROUNDS);
        loop {
            rounds.pause().await;
            if self.replicate().await {
                rounds.reset();
            }
            self.remove_unneeded(Timestamp(Millis::from(began.elapsed()).0)).await;
        }
    }

    /// Begins the missing copies or, below level 4, makes them. Returns false if that has failed.
    async fn replicate(&self) -> bool {
        let (cluster, state) = (&*self.cluster, self.cluster.state());
        let (peers, needed) = (peers(&state), needed(&state));
        let nodes = self.catalog.lock().survey(&peers, &needed);
        self.survey(nodes).await;
        let mut succeeded = true;
        for image in &needed {
            let spec = self.catalog.lock().missing_copy(&peers, image);
            let Some(spec) = spec.filter(|it| image_copy::is_due(&state, it, clock())) else {
                continue;
            };
            let result = if state.has(Feature::Operations) {
                operations::begin(cluster, spec, None).await.map(drop).map_err(|it| it.to_string())
            } else {
                let step = |facts: &_| image_copy::step(&state, &spec, facts);
                queries::resolve(cluster, step).await.map(drop).map_err(|it| it.message)
            };
            if let Err(error) = result {
                tracing::warn!(%image, %error, "cannot make a second copy of a built image");
                succeeded = false;
            }
        }
        succeeded
    }

    async fn remove_unneeded(&self, now: Timestamp) {
        let state = self.cluster.state();
        let images = needed(&state);
        let has_pressure =
            |node| state.node(node).is_some_and(|it| it.description.conditions.disk_pressure);
        let mut expired = self.catalog.lock().expire(&images, now);
        expired.extend(self.catalog.lock().surplus(&images, has_pressure));
        drop(state);
        for (node, image) in expired {
            // A deposed leader does not know what is needed, and a deploy may have come in between.
            let Ok(state) = self.cluster.read().await else { return };
            if !needed(&state).contains(&image)
                && image_transfer::remove(&*self.cluster, node, &image).await
            {
                tracing::info!(%image, %node, "removed a built image that nothing needs");
            }
        }
    }

    /// Asks nodes for their images. Returns whether all have responded; the others count as empty.
    async fn survey(&self, mut nodes: BTreeSet<NodeId>) -> bool {
        let lists = image_transfer::list(&*self.cluster, nodes.clone()).await;
        let mut catalog = self.catalog.lock();
        for (node, images) in lists {
            nodes.remove(&node);
            catalog.observe(node, images);
        }
        for node in &nodes {
            catalog.observe(*node, Vec::new());
        }
        nodes.is_empty()
    }

    /// Other nodes that have the image.
    async fn sources(&self, image: &str, to: NodeId) -> Result<Vec<NodeId>, FetchError> {
        let mut others = peers(&self.cluster.state());
        others.retain(|node| *node != to);
        let (mut batches, mut error) = (others.chunks(SEARCH_BATCH), no_holder());
        loop {
            let mut holders = self.catalog.lock().holders(&others, image);
            if !holders.is_empty() {
                // Different receivers begin with different sources.
                holders.sort_by_key(|node| node.0.0 ^ to.0.0);
                return Ok(holders);
            }
            let Some(batch) = batches.next() else { return Err(error) };
            let batch: BTreeSet<NodeId> = batch.iter().copied().collect();
            if !self.survey(batch).await {
                error = not_copied("a node that may have it does not respond");
            }
        }
    }

    async fn deliver(&self, image: &str, to: NodeId) -> Result<(), FetchError> {
        let receiver = self.receiver(to);
        // Neither semaphore is ever closed.
        let _turn = receiver.acquire().await;
        let _transfer = self.transfers.acquire().await;
        let mut error = no_holder();
        for from in self.sources(image, to).await?.into_iter().take(MAX_ATTEMPTS) {
            match operations::images::copy(&*self.cluster, image, from, to, None).await {
                Ok(_) => {
                    self.catalog.lock().add(to, image);
                    return Ok(());
                }
                Err(failure) => error = not_copied(&failure.message),
            }
            // It may have been pruned there.
            self.survey(BTreeSet::from([from])).await;
        }
        Err(error)
    }

    fn receiver(&self, node: NodeId) -> Arc<Semaphore> {
        let mut receivers = self.receivers.lock();
        receivers.retain(|_, receiver| Arc::strong_count(receiver) > 1);
        receivers.entry(node).or_insert_with(|| Arc::new(Semaphore::new(1))).clone()
    }
}

async fn fetch(
    extract::State(exchange): extract::State<Arc<ImageExchange>>,
    peer: AuthenticatedPeer,
    Json(image): Json<String>,
) -> Result<Json<()>, FetchError> {
    if !may_fetch(&exchange.cluster.state(), peer.node, &image) {
        return Err((StatusCode::FORBIDDEN, "no task of this node needs it".to_owned()));
    }
    exchange.deliver(&image, peer.node).await.map(Json)
}

async fn still_needed(
    extract::State(exchange): extract::State<Arc<ImageExchange>>,
    Json(references): Json<BTreeSet<String>>,
) -> Result<Json<BTreeSet<String>>, StatusCode> {
    let state = exchange.cluster.read().await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?;
    Ok(Json(needed_among(&state, references)))
}
