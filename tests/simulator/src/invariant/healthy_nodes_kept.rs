//! A healthy host keeps its containers, whatever happens to the managers.

use model::Millis;
use model::object::NodeState;
use orchestrator_core::Batch;
use orchestrator_core::command::Command;

use super::super::host::SimHost;
use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "healthy-nodes-kept",
    "a node whose agent has run and reached the managers for 4 s is not marked down \
     under any leader, nor one whose agent was stopped gracefully and is expected \
     back",
);

/// The maximum back-off of leader discovery, plus the time for a call.
const WELL: Millis = Millis(4_000);

/// What the node timeout leaves for the network, after a heartbeat period and a reconnection.
const TOLERATED_DELAY: Millis = Millis(1_000);

pub(super) fn check(world: &SimCluster, batches: &[Batch]) -> Result<(), String> {
    for command in batches.iter().flat_map(|batch| &batch.commands) {
        let Command::NodeStatus { node, state: NodeState::Down, .. } = command else { continue };
        let Some(host) = world.by_node.get(node).map(|at| &world.hosts[*at]) else { continue };
        let absence = world.managers.newest().node(*node).and_then(|node| node.status.absence);
        // A new leader's clock may be so far ahead that the time is over.
        let in_time = absence.is_none_or(|a| super::leader_time(world) < a.until);
        if host.node == *node && host.awaited_until > world.now && !host.off && in_time {
            return Err(format!("{} is marked down while its agent is expected back", host.name));
        }
        let well = healthy_for(world, host);
        let reached = host.up && !host.cut_to && !host.cut_from && !was_delayed(world, host);
        reached!();
        if host.node == *node && reached && well >= WELL && knows_a_manager(world, host) {
            return Err(format!("{} is marked down, and has been healthy for {well}", host.name));
        }
    }
    Ok(())
}

/// The network accounts for the host's silence, which no leader can tell from a loss.
fn was_delayed(world: &SimCluster, host: &SimHost) -> bool {
    let since = host.heard_by_leader.max(world.now - WELL);
    let delays = host.delays.iter().filter(|(end, _)| *end > since);
    Millis(delays.map(|(_, delay)| delay.0).sum()) > TOLERATED_DELAY
}

fn healthy_for(world: &SimCluster, host: &SimHost) -> Millis {
    world.now.since(host.troubled.max(host.paused_until))
}

/// The simulated quorum does not follow the roles, so it may consist of hosts that were demoted long
/// ago. A real one has a manager that the orders name. Here the only one may have been cut off until
/// a moment ago, while the others had a quorum without it.
fn knows_a_manager(world: &SimCluster, host: &SimHost) -> bool {
    let Some(orders) = &host.orders else { return true };
    let leader = world.managers.leader.as_ref().map(|leader| leader.manager);
    world.able_managers().into_iter().any(|at| {
        let manager = &world.hosts[at];
        orders.cluster.managers.contains_key(&manager.node)
            && (leader == Some(at) || healthy_for(world, manager) >= WELL)
    })
}
