//! Fetches the usage of all nodes while this manager leads, and proposes moves off those that run hot.

use std::sync::PoisonError;

use model::Timestamp;
use model::wire::agent_call::{NodeUsage, USAGE};
use orchestrator_core::automation::HotNodes;

use super::node_call::NodeCall;
use super::{Api, usage};

pub(super) async fn round(api: Api, now: Timestamp) {
    let cluster = &api.0.cluster;
    let hot_nodes = || api.0.hot_nodes.lock().unwrap_or_else(PoisonError::into_inner);
    if cluster.members().leader != Some(cluster.node()) {
        *hot_nodes() = HotNodes::default();
        return;
    }
    let state = cluster.state();
    let (nodes, call) = (HotNodes::nodes(&state), || NodeCall::post(USAGE, &()));
    let (responses, _) = usage::fetch::<Option<NodeUsage>>(&api, &state, nodes, call).await;
    let responses = responses.into_iter().filter_map(|(node, usage)| Some((node, usage?)));
    let Some(batch) = hot_nodes().observe(&cluster.state(), responses.collect(), now) else {
        return;
    };
    if let Err(error) = cluster.propose(batch, None).await {
        tracing::warn!(%error, "cannot move a task off a busy node; it is measured again");
    }
}
