//! The problems of one node.

use model::Timestamp;
use model::api::ClusterHealth::{Changing, Critical, Warning};
use model::api::ClusterProblem;
use model::object::{Node, NodeState};
use model::spec::{Availability, Role};

use super::{causes, problem};
use crate::diagnosis::managers::{AgentRefusal, LogTrouble, Members};
use crate::diagnosis::{impact, managers, tunnels};
use crate::english::{counted, duration, few};
use crate::state::State;

pub(super) fn problems(
    state: &State,
    node: &Node,
    members: &Members,
    now: Timestamp,
) -> Vec<ClusterProblem> {
    let host = &node.description.hostname;
    let mut found = Vec::new();
    match members.refused.get(&node.id) {
        Some(AgentRefusal::Certificate) if !node.status.takes_orders() => {
            return vec![problem(
                Critical,
                format!("{host} cannot connect: its certificate has expired, or is from a wrong clock."),
                format!("On {host}, run the command that `swarmctl token {}` prints. It keeps its identity and volumes.", node.spec.role.name()),
            )];
        }
        Some(AgentRefusal::Duplicate { hostname, address }) => found.push(problem(
            Warning,
            format!("{hostname} ({address}) is refused: it is a clone of {host} ({}).", node.description.address),
            "On the clone, run `swarmctl leave` and join again. If it is to replace the original, stop that, and restart the clone's agent.",
        )),
        Some(AgentRefusal::Certificate) | None => {}
    }
    // What a node reported before it went silent may be out of date.
    if let Some(away) = away(state, node, now) {
        found.push(away);
        return found;
    }
    for alert in &node.description.alerts {
        let severity = if alert.critical { Critical } else { Warning };
        let alerted = problem(severity, format!("On {host}, {}.", alert.summary), &alert.remedy);
        let is_cut = alert.closed_relays().next().is_some();
        found.push(if is_cut { causes::cut("relay", alerted) } else { alerted });
    }
    let peers: Vec<&str> =
        tunnels::closed(state, node).map(|peer| &*peer.description.hostname).collect();
    if !peers.is_empty() {
        let closed = problem(
            Critical,
            format!("Containers on {host} cannot reach those on {}.", few(&peers)),
            format!(
                "Open port {}/udp between these hosts, in both directions. If one is behind NAT: `swarmctl network encryption enable`.",
                tunnels::port(state)
            ),
        );
        found.push(causes::cut("tunnel", closed));
    }
    if let Some(wrong) = super::upgrade::wrong_version(state, node) {
        found.push(wrong);
    } else if let Some(trouble) = members.logs.get(&node.id) {
        let remedy = match trouble {
            LogTrouble::Behind { .. } if crate::released::is_old_node(node) => {
                "If it was downgraded after a crash, start and stop the newer version once. Otherwise run `swarmctl doctor` there."
            }
            LogTrouble::Behind { .. } => {
                "Check that host's disk, its load, and that the other managers reach its port (2377 by default): `swarmctl doctor`."
            }
            // Their descriptions include the remedy.
            LogTrouble::LeftBehind | LogTrouble::Foreign | LogTrouble::Outdated => "",
        };
        let summary = format!("{host}: {}.", managers::trouble(members, node.id));
        found.push(problem(Warning, summary, remedy));
    }
    let tasks = state.node_use(node.id).tasks;
    if node.spec.availability == Availability::Drain && tasks > 0 {
        let summary = format!("{host} is draining: {} left.", counted(tasks.into(), "task"));
        found.push(problem(Changing, summary, ""));
    }
    found
}

fn away(state: &State, node: &Node, now: Timestamp) -> Option<ClusterProblem> {
    let host = &node.description.hostname;
    let check = "Check that the host is on, that its agent runs (`systemctl status swarmctl-agent`) and that it \
                 reaches the managers' port (2377 by default).";
    Some(match node.status.state {
        NodeState::Ready => {
            let left = duration(node.status.absence?.until.since(now));
            problem(
                Warning,
                format!("The agent on {host} is stopped. Its tasks move to other nodes in {left}."),
                "On that host: `systemctl start swarmctl-agent`.",
            )
        }
        NodeState::Unknown => {
            problem(Warning, format!("{host} has joined, but has not connected yet."), check)
        }
        NodeState::Disconnected => {
            let data = impact::only_copies_on(state, node.id);
            let choice =
                if data.is_some() { "Let it join again, or remove it" } else { "Remove it" };
            let remedy = format!("{choice}: {}.", removal(state, node, data));
            problem(Warning, format!("{host} has left the cluster."), remedy)
        }
        NodeState::Down => ClusterProblem {
            key: causes::OUTAGE.to_owned(),
            ..problem(
                // A drained node is probably down on purpose.
                if node.spec.availability == Availability::Drain { Warning } else { Critical },
                format!("{host} has been down for {}.", duration(now.since(node.status.since))),
                format!(
                    "{check} If it is gone for good: {}.",
                    removal(state, node, impact::only_copies_on(state, node.id))
                ),
            )
        },
    })
}

/// The commands that remove the node, and what that costs if it has the only copy of `data`.
fn removal(state: &State, node: &Node, data: Option<String>) -> String {
    // A host that has joined again is two nodes of one name.
    let name = &node.description.hostname;
    let host = state.find_node(name).one().map_or_else(|| node.id.to_string(), |_| name.clone());
    let remove = match data {
        Some(data) => format!(
            "`swarmctl node rm --force {host}`, which gives up the only copy of the data of {data}"
        ),
        None => format!("`swarmctl node rm {host}`"),
    };
    let demote =
        (node.spec.role == Role::Manager).then(|| format!("`swarmctl node demote {host}`"));
    let steps = [impact::restore_commands(state, node.id), demote, Some(remove)];
    Vec::from_iter(steps.into_iter().flatten()).join(", then ")
}
