//! Removes pulled images that no container, service or stored revision needs.
//!
//! Without the leader's word nothing is removed. `agent_core::image_gc` decides.

use std::collections::BTreeSet;
use std::time::Duration;

use model::Millis;
use model::object::NodeDescription;
use tokio::sync::watch;

use crate::built_images::ImageFetcher;
use crate::clock;
use crate::engine::pulled::PulledImages;

const INTERVAL: Duration = Duration::from_secs(60);
/// Without new images or disk pressure, only one in so many rounds asks the leader.
const QUIET_ROUNDS: u64 = 30;

/// The removal of one node's images.
pub(crate) struct ImageCollector {
    pub images: PulledImages,
    pub leader: ImageFetcher,
    pub description: watch::Receiver<NodeDescription>,
    pub max_age: Duration,
}

impl ImageCollector {
    /// Runs until it is dropped.
    pub async fn run(self) {
        let mut known = Vec::new();
        for round in 1..u64::MAX {
            tokio::time::sleep(INTERVAL).await;
            let has_pressure = self.description.borrow().conditions.disk_pressure;
            let ids = self.images.edit(|ledger| Vec::from_iter(ledger.0.keys().cloned()));
            let is_due = has_pressure || ids != known || round.is_multiple_of(QUIET_ROUNDS);
            let max_age = if has_pressure { Millis(0) } else { self.max_age.into() };
            if is_due
                && !ids.is_empty()
                && let Err(error) = self.sweep(max_age).await
            {
                tracing::debug!(%error, "cannot look for unneeded images");
            }
            known = ids;
        }
    }

    async fn sweep(&self, max_age: Millis) -> anyhow::Result<()> {
        let (now, engine) = (clock::wall(), self.images.list().await?);
        let references: BTreeSet<String> = self
            .images
            .edit(|it| it.0.values().flat_map(|image| image.references.clone()).collect());
        let needed = &self.leader.needed(&references).await? | &self.images.in_use().await?;
        // In one edit, because a full disk may keep it from being saved.
        let expired = self.images.edit(|ledger| {
            ledger.observe(&engine, now);
            ledger.expire(&needed, max_age, now)
        });
        for id in expired {
            for name in engine.get(&id).into_iter().flatten().chain([&id]) {
                match self.images.remove(name).await {
                    Ok(()) => tracing::info!(image = name, "removed an image that nothing needs"),
                    Err(error) => {
                        tracing::debug!(image = name, %error, "the engine keeps an image")
                    }
                }
            }
        }
        Ok(())
    }
}
