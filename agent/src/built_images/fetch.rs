//! Asks the leader for a built image that a task needs. No registry is asked, whatever the pull policy.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use model::built_image::{FETCH, NEEDED};
use transport::backoff::Backoff;

use super::store::layers_of;
use crate::engine::{Docker, EngineError, EngineResult};
use crate::transport::{ConnectionError, LeaderLink};

/// How long failures are retried: longer than an election and the reconnection of the other nodes.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(8));

/// Fetches built images. The default one knows no leader.
#[derive(Default)]
pub struct ImageFetcher(pub(crate) LeaderLink);

impl ImageFetcher {
    /// Those of the references that the cluster still needs.
    pub(crate) async fn needed(
        &self,
        references: &BTreeSet<String>,
    ) -> anyhow::Result<BTreeSet<String>> {
        let leader = self.0.connect().await.ok_or_else(|| anyhow::anyhow!("no leader"))?;
        Ok(leader?.ask(NEEDED, references).await?)
    }

    /// Has the image here when it returns. Only the leader's word rejects a task: without a leader
    /// this waits.
    pub(crate) async fn ensure(&self, engine: &Docker, image: &str) -> EngineResult<()> {
        let (mut backoff, mut first_refusal) = (BACKOFF, None::<Instant>);
        while layers_of(engine, image).await?.is_none() {
            if let Some(leader) = self.0.connect().await {
                match async { leader?.ask(FETCH, &image).await }.await {
                    Ok(()) => break,
                    Err(ConnectionError::Refused { status, message }) => {
                        let waited = first_refusal.get_or_insert_with(Instant::now).elapsed();
                        if status < 500 || waited >= RETRY_TIMEOUT {
                            let message = format!("No such image: {image} ({message})");
                            return Err(EngineError::Refused { status: 404, message });
                        }
                    }
                    Err(error) => tracing::info!(image, %error, "cannot ask for an image"),
                }
            }
            backoff.pause().await;
        }
        Ok(())
    }
}
