//! Orders from a deposed leader are rejected.

use model::wire::orders::Fence;

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) =
    ("fence-rises", "a node obeys no orders that are older than those it has obeyed");

pub(super) fn check(world: &SimCluster, host: usize, had: Option<Fence>) -> Result<(), String> {
    let now = world.hosts[host].orders.as_ref().map(|orders| orders.fence);
    if now < had {
        return Err(format!("{} went back from {had:?} to {now:?}", world.hosts[host].name));
    }
    Ok(())
}
