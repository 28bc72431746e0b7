//! A node's orders are those that the leader sent.

use model::Millis;
use model::wire::orders::Orders;

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "orders-arrive",
    "a node's orders equal the leader's at that position, after any number of \
     deltas; a node that misses a delta gets the full orders within 3 s",
);

/// The time allowed for full orders to arrive after a gap, over a slow network.
const RESYNC_TIMEOUT: Millis = Millis(3_000);

pub(super) fn check_gap(world: &SimCluster, host: usize) -> Result<(), String> {
    let host = &world.hosts[host];
    let Some((leader, _)) = world.managers.leading() else { return Ok(()) };
    let Some(since) = host.gap_since else { return Ok(()) };
    // The request or the response may have been blocked.
    let well = host.troubled.max(host.paused_until).max(leader.busy_until).max(leader.since);
    let same_session = leader.sessions.get(&host.node).copied() == host.session;
    let waited = world.now.since(since.max(well));
    if same_session && waited > RESYNC_TIMEOUT {
        return Err(format!("{} has gone by old orders for {waited}", host.name));
    }
    Ok(())
}

/// The number of accepted orders between checks in a large cluster, where checks are expensive.
const EVERY: u64 = 64;
/// The leader keeps no orders of tasks, so they are built for each comparison.
const TASKS_EVERY: u64 = 8;
/// Clusters up to this size are always checked.
const FEW: usize = 16;

pub(super) fn check(world: &mut SimCluster, host: usize) -> Result<(), String> {
    world.watch.arrived += 1;
    if world.hosts.len() > FEW && !world.watch.arrived.is_multiple_of(EVERY) {
        return Ok(());
    }
    let Some((leader, _)) = world.managers.leading() else { return Ok(()) };
    let host = &world.hosts[host];
    let same_session = leader.sessions.get(&host.node).copied() == host.session;
    let (Some(has), Some(sent)) = (&host.orders, leader.projector.orders_without_tasks(host.node))
    else {
        return Ok(());
    };
    if !same_session || has.fence != sent.fence {
        return Ok(());
    }
    let Orders {
        fence: _,
        tasks: _,
        node,
        cluster,
        networks,
        services,
        secrets,
        configs,
        peers,
        mesh,
    } = has;
    let is_same = (node, cluster, networks, services, secrets, configs, peers, mesh)
        == (
            &sent.node,
            &sent.cluster,
            &sent.networks,
            &sent.services,
            &sent.secrets,
            &sent.configs,
            &sent.peers,
            &sent.mesh,
        );
    reached!();
    if is_same && !world.watch.arrived.is_multiple_of(TASKS_EVERY) {
        return Ok(());
    }
    let Some(sent) = leader.projector.orders(host.node).filter(|sent| sent != has) else {
        return Ok(());
    };
    Err(format!("{} lacks {:?}", host.name, has.delta_to(&sent)))
}
