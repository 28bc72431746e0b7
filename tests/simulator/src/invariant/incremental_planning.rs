//! Incremental planning is equivalent to a full pass.

use model::lifecycle::Desired;
use model::object::NodeState;
use model::reason::Reason;
use orchestrator_core::command::Command;
use orchestrator_core::plan::{PlanLimits, WorkQueue, plan};

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "incremental-planning",
    "a full pass proposes nothing when an incremental pass proposes nothing",
);

pub(super) fn check(world: &SimCluster) -> Result<(), String> {
    let Some((leader, state)) = world.managers.leading() else { return Ok(()) };
    let mut everything = WorkQueue::default();
    everything.everything(state);
    let time = super::leader_time(world);
    let planned = plan(state, &leader.live, time, &mut everything, &PlanLimits::default());
    // Node timeouts are checked by a timer, which may be a second away.
    let of_nodes = |c: &&Command| matches!(c, Command::NodeStatus { .. } | Command::Orphan { .. });
    // Objections change as nodes fill up, but the task still fits nowhere, and freed capacity
    // triggers a replan. The periodic full pass refreshes the reason.
    let only_rewords = |c: &&Command| {
        let no_place = |reason: &Reason| {
            matches!(reason, Reason::NoSuitableNode { .. } | Reason::NoAddress { .. })
        };
        let Command::SetWaiting { task, waiting: Some(reason) } = c else { return false };
        let known = state.task(*task).and_then(|t| t.waiting.as_ref());
        no_place(reason) && known.is_some_and(no_place)
    };
    // A stop waits for a node that has left while it may still route, and the next heartbeat of any
    // other checks whether that is over.
    let away = state.nodes().any(|node| node.status.state != NodeState::Ready);
    let waits = |c: &&Command| {
        let Command::SetDesired { task, .. } = c else { return false };
        away && state.task(*task).is_some_and(|t| t.desired == Desired::Draining)
    };
    let commands = planned.batches.iter().flat_map(|batch| &batch.commands);
    let missed: Vec<&Command> =
        commands.filter(|c| !of_nodes(c) && !only_rewords(c) && !waits(c)).collect();
    reached!();
    if missed.is_empty() { Ok(()) } else { Err(format!("it missed {missed:?}")) }
}
