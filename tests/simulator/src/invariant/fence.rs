//! Orders from a deposed leader are rejected.

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "fence-rises",
    "a node accepts no orders that are older than any it has accepted, even if it has lost those",
);

pub(super) fn check(world: &mut SimCluster, host: usize) -> Result<(), String> {
    let host = &world.hosts[host];
    let Some(orders) = &host.orders else { return Ok(()) };
    let now = orders.fence;
    reached!();
    match world.watch.fences.insert(host.node, now) {
        Some(had) if now < had => Err(format!("{} went back from {had:?} to {now:?}", host.name)),
        Some(_) | None => Ok(()),
    }
}
