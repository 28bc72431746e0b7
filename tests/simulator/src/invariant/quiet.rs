//! A converged cluster makes no changes.

use model::Millis;
use model::lifecycle::Desired;
use model::object::{RolloutState, Service, Task};
use orchestrator_core::Command;

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) =
    ("quiet", "a cluster that is as it should be stays so, and its planner proposes nothing");

/// Whether anything may still be written by a timer: a new leader has not seen every node yet, an
/// update waits for its monitor time, a slot without a node for the end of its back-off, an
/// engine is still busy, or a fault lasts or is still to come.
pub(crate) fn may_continue(world: &SimCluster) -> bool {
    let Some((leader, state)) = world.managers.leading() else { return true };
    let running = |s: &std::sync::Arc<Service>| {
        s.rollout.as_ref().is_some_and(|r| r.state == RolloutState::Running)
    };
    let time = super::leader_time(world);
    let held_back = |t: &std::sync::Arc<Task>| {
        t.desired == Desired::Ready && t.node.is_none() && t.not_before.is_some_and(|at| at > time)
    };
    world.now.since(leader.since) < Millis::from_secs(11)
        || state.services().any(running)
        || state.tasks().any(held_back)
        || world.hosts.iter().any(|host| !host.flights.is_empty())
        || world.hosts.iter().any(|host| host.paused_until + Millis::from_secs(1) > world.now)
        || world.has_pending_break()
}

/// Whether the commands only record successes, each for the first time. That follows convergence.
pub(crate) fn records_success(world: &mut SimCluster, commands: &[Command]) -> bool {
    commands.iter().all(|command| {
        matches!(command, Command::RecordServed { .. } | Command::RecordOutcome { .. })
            && world.watch.successes.insert(format!("{command:?}"))
    })
}

pub(super) fn check(world: &SimCluster, plans_before: u64) -> Result<(), String> {
    let more = world.watch.plans_written - plans_before;
    reached!();
    if more > 0 {
        let last = &world.watch.last_plan;
        return Err(format!("{more} plans were written although nothing had happened: {last:?}"));
    }
    if let Some(host) = world.hosts.iter().find(|host| host.session.is_none() || !host.told) {
        return Err(format!("{} has no session, or no orders by it", host.name));
    }
    if let Some(host) = world.hosts.iter().find(|host| host.reports.clone().batch().is_some()) {
        return Err(format!("{} still repeats its reports", host.name));
    }
    super::settled(world)
}
