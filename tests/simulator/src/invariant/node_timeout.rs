//! A silent node is marked down; `failover` checks what becomes of its tasks.

use std::collections::BTreeMap;

use model::object::{Node, NodeState};
use model::{Millis, NodeId, Timestamp};

use orchestrator_core::Batch;
use orchestrator_core::command::Command;

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "node-timeout",
    "a node that is silent for 2 s, or for twice its recent delay, is marked down \
     within 7 s; one that has left, at once; one that a new \
     leader never saw, within 15 s; a majority of nodes only after a second check",
);

/// Two seconds of silence, as many of doubt after a change of leader, the time to write it down on
/// a slow disk.
const BOUND: Millis = Millis(7_000);

pub(super) fn check(world: &SimCluster) -> Result<(), String> {
    let Some((leader, state)) = world.managers.leading() else { return Ok(()) };
    if world.now.since(leader.since) < BOUND {
        return Ok(());
    }
    for host in &world.hosts {
        let Some(node) = state.node(host.node) else { continue };
        let silent = world.now.since(host.heard_by_leader.max(leader.since));
        // A recently slow node gets more time, and so does one that may be searching for the leader.
        let limit = leader.live.time_limit(host.node, NODE_TIMEOUT);
        let time = super::leader_time(world);
        let absent = node.status.absence.is_some_and(|a| a.until + BOUND > time);
        // The limit of an unreachable host is shorter only from then on.
        let is_news = |at: &Timestamp| *at + BOUND > world.now + NODE_TIMEOUT;
        let late = silent >= Millis(BOUND.0 + limit.0 - NODE_TIMEOUT.0)
            && !leader.unreachable.get(&host.node).is_some_and(is_news);
        if late && !absent && node.status.state == NodeState::Ready {
            return Err(format!("{} was last seen {silent} ago and counts as ready", host.name));
        }
    }
    Ok(())
}

/// The default node timeout.
const NODE_TIMEOUT: Millis = Millis(2_000);
/// How long a new leader doubts that most nodes are lost at once.
const MASS_LOSS_GRACE: Millis = Millis(4_000);

/// The longest silence after which each node returned, within one term.
pub(super) type Silences = BTreeMap<NodeId, (u64, Millis)>;

/// No node is marked down sooner.
pub(super) fn check_plan(world: &SimCluster, batches: &[Batch]) -> Result<(), String> {
    let Some((leader, state)) = world.managers.leading() else { return Ok(()) };
    let commands = || batches.iter().flat_map(|batch| &batch.commands);
    let down = |id: NodeId| {
        commands().any(|c| {
            matches!(c, Command::NodeStatus { node, state: NodeState::Down, .. } if *node == id)
        })
    };
    for command in commands() {
        let chosen = match command {
            Command::CreateTask(new) => new.node,
            Command::Assign { node, .. } => Some(*node),
            _ => None,
        };
        if let Some(node) = chosen.filter(|node| down(*node)) {
            return Err(format!("a task is put on node {node}, which the same plan marks down"));
        }
    }
    let of_nodes = |c: &&Command| matches!(c, Command::NodeStatus { .. });
    // The record of a run follows from its tasks' reports.
    let more = commands().find(|c| !of_nodes(c) && !matches!(c, Command::RecordRuns { .. }));
    if let Some(more) = more.filter(|_| commands().any(|c| of_nodes(&c))) {
        return Err(format!(
            "a plan that changes node status also plans the consequences: {more:?}"
        ));
    }
    let silenced =
        commands().filter(|c| matches!(c, Command::NodeStatus { state: NodeState::Down, .. }));
    let known =
        |n: &&std::sync::Arc<Node>| matches!(n.status.state, NodeState::Ready | NodeState::Unknown);
    let (silenced, known) = (silenced.count(), state.nodes().filter(known).count());
    if silenced * 2 > known && known >= 3 && world.now.since(leader.since) < MASS_LOSS_GRACE {
        return Err(format!("{silenced} of {known} nodes are marked down by a new leader at once"));
    }
    for command in commands() {
        let Command::NodeStatus { node, state: NodeState::Down, .. } = command else { continue };
        if world.watch.left.get(node).is_some_and(|at| *at > leader.since) {
            return Err(format!("node {node} has left, and is marked down as if it were lost"));
        }
        let Some(host) = world.by_node.get(node).map(|at| &world.hosts[*at]) else { continue };
        // The previous leader has been silent since before the election.
        let lost = world.managers.lost.filter(|(id, _)| id == node);
        let since = lost.map_or(leader.since, |(_, at)| at);
        let silent = world.now.since(host.heard_by_leader.max(since));
        let slowest = world.watch.silences.get(node).filter(|(term, _)| *term == leader.term);
        let slowest = slowest.map_or(Millis(0), |(_, longest)| *longest);
        let limit = Millis((slowest.0 * 2).clamp(NODE_TIMEOUT.0, NODE_TIMEOUT.0 * 5));
        reached!();
        if host.node == *node && silent < limit {
            return Err(format!("{} is marked down after {silent} of silence", host.name));
        }
    }
    Ok(())
}
