//! Addresses, ports and reservations have one holder each and fit.

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "one-holder",
    "an address or published port has one holder, reservations fit, indexes are true",
);

pub(super) fn check(world: &SimCluster) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    reached!();
    state.verify()
}
