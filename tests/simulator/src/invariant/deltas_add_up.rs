//! Deltas add up to the full orders.

use model::NodeId;
use orchestrator_core::State;
use orchestrator_core::project::orders;

use super::super::managers::SimLeader;
use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) =
    ("deltas-add-up", "the deltas sent to a node add up to its full orders");

pub(super) fn check(world: &SimCluster) -> Result<(), String> {
    let Some((leader, state)) = world.managers.leading() else { return Ok(()) };
    if leader.sessions.is_empty() {
        return Ok(());
    }
    let turn = world.watch.turn % leader.sessions.len();
    let Some(node) = leader.sessions.keys().nth(turn) else { return Ok(()) };
    one(leader, state, *node)
}

/// Checks every node.
pub(super) fn check_all(world: &SimCluster) -> Result<(), String> {
    let Some((leader, state)) = world.managers.leading() else { return Ok(()) };
    leader.sessions.keys().try_for_each(|node| one(leader, state, *node))
}

fn one(leader: &SimLeader, state: &State, node: NodeId) -> Result<(), String> {
    let Some(told) = leader.projector.orders(node) else { return Ok(()) };
    let mut whole = orders(state, node, leader.term);
    whole.fence = told.fence;
    reached!();
    if whole != told {
        let delta = told.delta_to(&whole);
        return Err(format!("node {node} did not receive {delta:?}"));
    }
    Ok(())
}
