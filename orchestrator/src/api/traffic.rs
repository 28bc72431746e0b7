//! Fetches what the HTTP ingress of each node has counted.

use model::NodeId;
use model::wire::agent_call::TRAFFIC;
use model::wire::traffic::NodeTraffic;
use orchestrator_core::State;
use orchestrator_core::automation::TrafficQuery;

use super::node_call::NodeCall;
use super::{Api, usage};

pub(super) async fn fetch(
    api: &Api,
    state: &State,
    query: &TrafficQuery,
) -> Vec<(NodeId, NodeTraffic)> {
    let call = || NodeCall::post(TRAFFIC, &query.services);
    let (responses, _) =
        usage::fetch::<Option<NodeTraffic>>(api, state, query.nodes.clone(), call).await;
    responses.into_iter().filter_map(|(node, traffic)| Some((node, traffic?))).collect()
}
