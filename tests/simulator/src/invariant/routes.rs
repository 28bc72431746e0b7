//! Routes are not stale for long.

use std::collections::BTreeMap;

use agent_core::net::routes::{BackendLocation, IngressRoutes};
use model::object::NodeState;
use model::{Millis, TaskId, Timestamp};

use super::super::host::SimHost;
use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "routes-fresh",
    "a connected node does not route to a task without a process for longer than the bound",
);

/// How long routes may name a task that no longer runs: a lost node is detected, and every
/// node is updated.
const BOUND: Millis = Millis(12_000);

/// The interval between checks of one host.
const CHECK_INTERVAL: Millis = Millis(1_000);

/// Since when a host's routes name a task without a process, and when each host was checked.
#[derive(Default)]
pub(super) struct Stale {
    since: BTreeMap<usize, BTreeMap<TaskId, Timestamp>>,
    checked: BTreeMap<usize, Timestamp>,
}

/// Published ports lead to nodes that are alive according to the host's orders.
fn dead_ends(host: &SimHost) -> Result<(), String> {
    let Some(orders) = &host.orders else { return Ok(()) };
    if orders.peers.values().all(|peer| peer.alive) {
        return Ok(());
    }
    let routes = IngressRoutes::new(orders, &[]);
    for target in routes.ports.values().flat_map(|port| &port.targets) {
        let BackendLocation::Node { node, .. } = target.place else { continue };
        if orders.peers.get(&node).is_none_or(|peer| !peer.alive) {
            return Err(format!("{} routes to task {} on a dead node", host.name, target.task));
        }
    }
    Ok(())
}

pub(super) fn check(world: &mut SimCluster, host: usize) -> Result<(), String> {
    dead_ends(&world.hosts[host])?;
    let now = world.now;
    let watch = &mut world.watch.routes;
    let checked = watch.checked.entry(host).or_insert(Timestamp(0));
    if now.since(*checked) < CHECK_INTERVAL {
        return Ok(());
    }
    *checked = now;
    // During faults the leader may be unreachable for long, so no update can arrive.
    if world.breaking {
        return Ok(());
    }
    let before = watch.since.remove(&host).unwrap_or_default();
    let mut stale = BTreeMap::new();
    let orders = world.hosts[host].orders.as_ref();
    for service in orders.iter().flat_map(|orders| orders.services.values()) {
        for (task, backend) in &service.backends {
            let at = world.by_node.get(&backend.node);
            // Its host left while it was expected back, and told only a deposed leader.
            let node = world.managers.newest().node(backend.node);
            let is_awaited = node.is_some_and(|node| node.status.absence.is_some())
                && at.is_none_or(|at| world.hosts[*at].node != backend.node);
            // A single replica stays a backend while its node is down.
            let is_down = node.is_some_and(|node| node.status.state == NodeState::Down);
            if is_down && backend.failing && service.backends.len() == 1 {
                continue;
            }
            // A partitioned node's containers cannot be known to have ended.
            if !is_awaited && !at.is_some_and(|at| world.hosts[*at].engine.runs(*task)) {
                stale.insert(*task, before.get(task).copied().unwrap_or(now));
            }
        }
    }
    if !stale.is_empty() {
        reached!();
    }
    if let Some((task, since)) = stale.iter().find(|(_, since)| now.since(**since) > BOUND) {
        let (name, so_long) = (&world.hosts[host].name, now.since(*since));
        return Err(format!("{name} has routed to task {task} for {so_long}, it does not run"));
    }
    watch.since.insert(host, stale);
    Ok(())
}
