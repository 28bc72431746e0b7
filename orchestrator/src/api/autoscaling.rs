//! Fetches usage for the autoscaler while this manager leads, and proposes what it decides.

use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use model::Timestamp;
use model::wire::agent_call::{NodeUsage, USAGE};
use orchestrator_core::Batch;
use orchestrator_core::automation::Autoscaler;
use tokio::time::MissedTickBehavior;

use super::node_call::NodeCall;
use super::{Api, usage};

/// Each command holds a whole spec.
const COMMANDS_PER_ENTRY: usize = 64;

impl Api {
    /// Autoscales for as long as the API exists. `now` is the clock of the log's entries.
    pub fn start_autoscaler(&self, now: impl Fn() -> Timestamp + Send + 'static) {
        let api = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            let mut rounds = tokio::time::interval(Duration::from_millis(Autoscaler::INTERVAL.0));
            rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                rounds.tick().await;
                let Some(api) = api.upgrade() else { return };
                Api(api).autoscale(now()).await;
            }
        });
    }

    pub(super) fn autoscaler(&self) -> MutexGuard<'_, Autoscaler> {
        self.0.autoscaler.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn autoscale(&self, now: Timestamp) {
        let cluster = &self.0.cluster;
        if cluster.members().leader != Some(cluster.node()) {
            *self.autoscaler() = Autoscaler::default();
            return;
        }
        let state = cluster.state();
        let (nodes, call) = (Autoscaler::nodes(&state), || NodeCall::post(USAGE, &()));
        let (responses, _) = usage::fetch::<Option<NodeUsage>>(self, &state, nodes, call).await;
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
