//! Acknowledged writes are never lost.

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) =
    ("write-kept", "a service whose creation was acknowledged is there until it is removed");

pub(super) fn check(world: &SimCluster) -> Result<(), String> {
    let state = world.managers.newest();
    if !world.client.promised.is_empty() {
        reached!();
    }
    match world.client.promised.iter().find(|id| state.service(**id).is_none()) {
        Some(id) => Err(format!("service {id} was acknowledged and is not there")),
        None => Ok(()),
    }
}
