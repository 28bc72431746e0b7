//! Fetches traffic for the trials of new versions while this manager leads, and proposes their steps.

use std::sync::{MutexGuard, PoisonError};

use model::Timestamp;
use orchestrator_core::automation::rollouts::Trials;

use super::{Api, traffic};

impl Api {
    pub(super) fn trials(&self) -> MutexGuard<'_, Trials> {
        self.0.trials.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// One round of the trials.
    pub async fn judge_trials(self, now: Timestamp) {
        let cluster = &self.0.cluster;
        if cluster.members().leader != Some(cluster.node()) {
            *self.trials() = Trials::default();
            return;
        }
        let state = cluster.state();
        let query = Trials::query(&state);
        let responses = traffic::fetch(&self, &state, &query).await;
        let batches = self.trials().observe(&cluster.state(), &query, responses, now);
        for batch in batches {
            if let Err(error) = cluster.propose(batch, None).await {
                tracing::warn!(%error, "cannot record the step of a trial; it is measured again");
                return;
            }
        }
    }
}
