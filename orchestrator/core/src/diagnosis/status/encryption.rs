//! The problems of the encryption between nodes.

use model::api::ClusterHealth::{Changing, Critical, Warning};
use model::api::ClusterProblem;
use model::object::{Node, NodeState};
use model::wire::mesh::{MeshPhase, MeshPorts};
use model::{Millis, Timestamp};

use super::{causes, problem};
use crate::diagnosis::tunnels;
use crate::english::few;
use crate::state::State;

/// A step takes seconds, or half a minute if handshakes get lost.
const STALLED_AFTER: Millis = Millis::from_secs(120);

/// What keeps a ready node from encrypting.
#[must_use]
pub fn of_node(state: &State, node: &Node) -> Vec<ClusterProblem> {
    let is_ready = node.status.state == NodeState::Ready;
    let mesh = state.mesh().filter(|mesh| !mesh.wanted.is_empty() && is_ready);
    let Some(mesh) = mesh else { return Vec::new() };
    let host = &node.description.hostname;
    let outage = if mesh.order.encrypted.is_empty() { Warning } else { Critical };
    if !node.description.supports_mesh() {
        return vec![problem(
            Warning,
            format!("{host} is too old to encrypt: it can neither run nor reach encrypted tasks."),
            format!("Upgrade swarmctl on {host}."),
        )];
    }
    let Some(report) = &node.description.mesh else { return Vec::new() };
    if let Some(error) = &report.error {
        return vec![problem(
            outage,
            format!("WireGuard does not work on {host}: {error}."),
            if error.contains("No space left") {
                "Free some space on its disk."
            } else {
                "It needs the kernel module `wireguard` or /dev/net/tun, and its ports free (`ss -lnup`)."
            },
        )];
    }
    let outages = tunnels::mesh_outages(state, node).into_iter();
    let blocked = tunnels::ready_hosts(state, &report.blocked).map(|peers| {
        let summary = format!("A port of WireGuard is closed between {host} and {peers}.");
        problem(Warning, summary, MeshPorts::below(tunnels::port(state)).remedy())
    });
    let cuts = outages.map(|(summary, remedy)| problem(outage, summary, remedy)).chain(blocked);
    cuts.enumerate().map(|(index, it)| causes::cut(&format!("wireguard-{index}"), it)).collect()
}

pub(super) fn of_cluster(state: &State, now: Timestamp) -> impl Iterator<Item = ClusterProblem> {
    unencrypted(state).chain(unfinished(state, now))
}

/// Networks that had the option before the upgrade.
fn unencrypted(state: &State) -> impl Iterator<Item = ClusterProblem> {
    let clear = state.live_networks().filter(|network| state.lacks_encryption(network));
    clear.map(|network| {
        let first = if state.nodes().any(|it| !it.description.supports_mesh()) {
            "Upgrade the remaining nodes, then run"
        } else {
            "Run"
        };
        let name = &network.spec.name;
        let summary = format!("The network {name} asks for encryption, but travels in the clear.");
        let remedy = format!("{first} `swarmctl network encryption enable --requested`.");
        problem(Warning, summary, remedy)
    })
}

fn unfinished(state: &State, now: Timestamp) -> Option<ClusterProblem> {
    let mesh = state.mesh().filter(|mesh| !mesh.is_settled)?;
    let awaited = state.nodes().filter(|node| state.mesh_awaits(node));
    let hosts = Vec::from_iter(awaited.map(|node| &*node.description.hostname));
    let change = match mesh.order.phase {
        MeshPhase::Steady => "A change of the encryption",
        MeshPhase::Checking => "The check before encryption is turned on",
        MeshPhase::Rotating => "The rotation of WireGuard's keys",
    };
    let summary = (!hosts.is_empty()).then(|| format!("{change} waits for {}.", few(&hosts)))?;
    Some(if now.since(mesh.stepped_at) < STALLED_AFTER {
        problem(Changing, summary, "")
    } else {
        problem(Warning, summary, "`swarmctl network encryption status` says what each node lacks.")
    })
}
