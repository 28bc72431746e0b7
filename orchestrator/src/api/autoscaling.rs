//! Fetches usage and traffic for the autoscaler while this manager leads, and proposes what it decides.

use std::sync::{MutexGuard, PoisonError};

use model::Timestamp;
use model::wire::agent_call::{NodeUsage, USAGE};
use orchestrator_core::Batch;
use orchestrator_core::automation::Autoscaler;

use super::node_call::NodeCall;
use super::{Api, traffic, usage};

/// Each command holds a whole spec.
const COMMANDS_PER_ENTRY: usize = 64;

impl Api {
    pub(super) fn autoscaler(&self) -> MutexGuard<'_, Autoscaler> {
        self.0.autoscaler.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn autoscale(self, now: Timestamp) {
        let cluster = &self.0.cluster;
        if cluster.members().leader != Some(cluster.node()) {
            *self.autoscaler() = Autoscaler::default();
            return;
        }
        let state = cluster.state();
        let (nodes, call) = (Autoscaler::nodes(&state), || NodeCall::post(USAGE, &()));
        let query = Autoscaler::query(&state);
        let ((responses, _), counted) = tokio::join!(
            usage::fetch::<Option<NodeUsage>>(&self, &state, nodes, call),
            traffic::fetch(&self, &state, &query)
        );
        self.autoscaler().count(&query, counted, now);
        let responses = responses.into_iter().filter_map(|(node, usage)| Some((node, usage?)));
        let commands = self.autoscaler().observe(&cluster.state(), responses.collect(), now);
        for commands in commands.chunks(COMMANDS_PER_ENTRY) {
            let batch = Batch { commands: commands.to_vec(), base: None };
            if let Err(error) = cluster.propose(batch, None).await {
                tracing::warn!(%error, "cannot scale services; the next round decides again");
                return;
            }
        }
    }
}
