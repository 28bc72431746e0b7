//! Messages about nodes that cannot reach each other through the overlay tunnels or WireGuard.
//!
//! Agents detect this by probing each other through the tunnel; a failure in one direction affects
//! both.

use std::collections::BTreeSet;

use model::NodeId;
use model::object::{Node, NodeState, Service};
use model::wire::mesh::MeshPorts;
use model::wire::start::DATA_PATH_PORT;

use crate::english::few;
use crate::state::State;

/// The most pairs listed in one response.
const MAX_PAIRS: usize = 5;

/// The ready nodes that a ready node cannot reach.
pub fn closed<'a>(state: &'a State, node: &'a Node) -> impl Iterator<Item = &'a Node> {
    let is_ready = |node: &Node| node.status.state == NodeState::Ready;
    let peers = node.description.silent_peers.iter().filter(move |_| is_ready(node));
    peers.filter_map(|id| state.node(*id)).map(AsRef::as_ref).filter(move |peer| is_ready(peer))
}

/// The host names of those of the nodes that are ready, if any is.
pub(super) fn ready_hosts(state: &State, ids: &BTreeSet<NodeId>) -> Option<String> {
    let nodes = ids.iter().filter_map(|id| state.node(*id));
    let ready = nodes.filter(|it| it.status.state == NodeState::Ready);
    let mut names = Vec::from_iter(ready.map(|it| &*it.description.hostname));
    names.sort_unstable();
    (!names.is_empty()).then(|| few(&names))
}

/// Where a ready node's encrypted traffic does not arrive: a sentence and a remedy for each cause.
pub(crate) fn mesh_outages(state: &State, node: &Node) -> Vec<(String, String)> {
    let report = node.description.mesh.as_deref().filter(|_| node.status.state == NodeState::Ready);
    let Some(report) = report else { return Vec::new() };
    let (host, port) = (&node.description.hostname, port(state));
    let ports = MeshPorts::below(port);
    let down = ready_hosts(state, &(&report.unreachable - &report.filtered))
        .map(|peers| (format!("{host} does not reach {peers} through WireGuard."), ports.remedy()));
    let filtered = ready_hosts(state, &report.filtered).map(|peers| {
        let summary = format!("Port {port} is closed inside WireGuard between {host} and {peers}.");
        (summary, ports.inside_remedy())
    });
    down.into_iter().chain(filtered).collect()
}

/// Describes a node's tunnel problem; empty if there is none.
pub fn trouble(state: &State, node: &Node) -> String {
    let peers: Vec<&str> = closed(state, node).map(|p| p.description.hostname.as_str()).collect();
    if peers.is_empty() {
        return String::new();
    }
    let port = port(state);
    format!(
        "no answer from {} through the overlay network: open {port}/udp between the hosts, in both directions",
        peers.join(", ")
    )
}

/// Tunnel problems between the nodes that run a service, one sentence per pair.
pub fn between_tasks(state: &State, service: &Service) -> Vec<String> {
    let live = state.tasks_of(service.id).filter(|task| !task.status.state.is_terminal());
    let nodes: BTreeSet<NodeId> = live.filter_map(|task| task.node).collect();
    let mut pairs: BTreeSet<[&str; 2]> = BTreeSet::new();
    for node in nodes.iter().filter_map(|id| state.node(*id)) {
        for peer in closed(state, node) {
            let mut pair = [node.description.hostname.as_str(), peer.description.hostname.as_str()];
            pair.sort_unstable();
            pairs.insert(pair);
        }
    }
    let port = port(state);
    let sentence = |[one, other]: [&str; 2]| {
        format!(
            "{one} and {other} do not reach each other through the overlay network: open {port}/udp between them, \
             in both directions"
        )
    };
    pairs.into_iter().take(MAX_PAIRS).map(sentence).collect()
}

pub fn port(state: &State) -> u16 {
    match state.cluster().map_or(0, |cluster| cluster.data_path_port) {
        0 => DATA_PATH_PORT,
        port => port,
    }
}
