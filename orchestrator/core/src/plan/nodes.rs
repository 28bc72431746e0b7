//! Marks nodes up or down by their heartbeats. `failover` decides on their tasks.

use std::sync::Arc;

use model::object::{Absence, Node, NodeState};
use model::spec::{DEFAULT_HEARTBEAT, HEARTBEAT_LIMIT};
use model::{Millis, NodeId, Timestamp};

use super::builder::PlanBuilder;
use super::liveness::Liveness;
use super::work_queue::WorkQueue;
use crate::State;
use crate::command::Command;

/// How long a node may be silent, unless it is known to be slow ([`Liveness::time_limit`]).
pub fn heartbeat_timeout(state: &State) -> Millis {
    Millis(heartbeat(state).0 * HEARTBEAT_LIMIT)
}

/// The period of heartbeats.
pub fn heartbeat(state: &State) -> Millis {
    state.cluster().map_or(DEFAULT_HEARTBEAT, |c| c.spec.dispatcher.heartbeat())
}

pub(super) fn plan(
    plan_builder: &mut PlanBuilder<'_>,
    live: &Liveness,
    work_queue: &mut WorkQueue,
) {
    let changed = std::mem::take(&mut work_queue.nodes);
    let now = plan_builder.now;
    let state = plan_builder.state;
    let changed_nodes = || changed.iter().filter_map(|id| state.node(*id));
    let usual = heartbeat_timeout(state);
    let is_silent = |node: &Arc<Node>| deadline(node, live, usual).is_some_and(|at| at <= now);
    match work_queue.nodes_at.filter(|at| *at > now) {
        // Whether a silent node is lost depends on how many others are.
        Some(at) if !changed_nodes().any(is_silent) => {
            let wake = judge(plan_builder, changed_nodes(), live);
            work_queue.nodes_at = Some(wake.map_or(at, |wake| wake.min(at)));
        }
        Some(_) | None => work_queue.nodes_at = judge(plan_builder, state.nodes(), live),
    }
}

/// When the node is lost unless it is heard from; `None` if it is down already.
fn deadline(node: &Node, live: &Liveness, usual: Millis) -> Option<Timestamp> {
    let from = live.silent_since(node.id, usual).max(node.meta.created_at);
    let back = node.status.absence.map_or(Timestamp(0), |absence| absence.until);
    let is_up = matches!(node.status.state, NodeState::Ready | NodeState::Unknown);
    is_up.then(|| (from + live.time_limit(node.id, usual)).max(back))
}

/// Marks nodes up or down. Returns the next possible timeout.
fn judge<'a>(
    plan_builder: &mut PlanBuilder<'a>,
    nodes: impl Iterator<Item = &'a Arc<Node>>,
    live: &Liveness,
) -> Option<Timestamp> {
    let (state, now) = (plan_builder.state, plan_builder.now);
    let usual = heartbeat_timeout(state);
    let (mut silent, mut known) = (Vec::new(), 0usize);
    let mut wake: Option<Timestamp> = None;
    for node in nodes {
        let heard = live.heard_at(node.id);
        match deadline(node, live, usual) {
            Some(end) if end <= now => {
                known += 1;
                silent.push(node);
            }
            Some(end) => {
                known += 1;
                wake = Some(wake.map_or(end, |at| at.min(end)));
                let is_here = heard > Timestamp(0) && !live.has_left(node.id);
                if node.status.state == NodeState::Unknown && is_here {
                    up(plan_builder, node, live);
                }
            }
            None => {
                // A node that repeats its goodbye on another connection has not returned either.
                let has_left = node.status.state == NodeState::Disconnected;
                let since = if has_left { node.status.since } else { Timestamp(0) };
                let is_recent = now.since(heard) < live.time_limit(node.id, usual);
                if heard > since && is_recent && !live.has_left(node.id) {
                    up(plan_builder, node, live);
                }
            }
        }
    }
    // If most nodes are silent just after a leader change, the cause is probably the new leader
    // (agents still reconnecting, a partial partition). Wait one more period.
    let second_check = live.counting_since + usual + usual;
    if silent.len() * 2 > known && known >= 3 && now < second_check {
        return Some(wake.map_or(second_check, |at| at.min(second_check)));
    }
    for node in silent {
        let message = match node.status.absence {
            Some(Absence { since, until }) => {
                format!("its agent was stopped and did not come back within {}", until.since(since))
            }
            None => format!("no heartbeat for {}", live.time_limit(node.id, usual)),
        };
        let (node, state) = (node.id, NodeState::Down);
        plan_builder.push(Command::NodeStatus { node, state, message, back_within: None });
        plan_builder.end_of_key();
    }
    wake
}

/// An absence may be on its way to the log; this comes after it, and must not undo it.
fn up(plan_builder: &mut PlanBuilder<'_>, node: &Node, live: &Liveness) {
    plan_builder.push(ready(node.id, live.back_within(node.id)));
}

/// The node's agent is connected, or has stopped gracefully and will be back within this time.
pub(crate) fn ready(node: NodeId, back_within: Option<Millis>) -> Command {
    let message = back_within.map_or_else(String::new, |time| {
        format!("its agent was stopped and is expected back within {time}; its containers run on")
    });
    Command::NodeStatus { node, state: NodeState::Ready, message, back_within }
}
