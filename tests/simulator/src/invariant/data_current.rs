//! A running task has the current content of its volumes, whatever has been moved or restored.
//!
//! The check sees only the engines and the disks. It reads none of the cluster's records.

use super::super::operations::SERVICES;
use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "data-current",
    "a running task finds every write to its volumes that no restore or forced removal has given up",
);

/// Each running task checks its volumes, and writes to them.
pub(super) fn check(world: &mut SimCluster) -> Result<(), String> {
    let is_ours = |name: &&String| SERVICES.iter().any(|(_, all)| all.contains(&name.as_str()));
    for (number, host) in world.hosts.iter().enumerate() {
        let running = host.engine.recipes.iter().filter(|(task, _)| host.engine.runs(**task));
        for name in running.flat_map(|(_, recipe)| &recipe.volumes).filter(is_ours) {
            let expected = world.data.acknowledged.entry(name.clone()).or_default();
            let found =
                world.data.disks.entry(number).or_default().entry(name.clone()).or_default();
            if world.data.given_up.remove(name) {
                *expected = *found;
            }
            reached!();
            if found != expected {
                return Err(format!("{name} on {} has {found} of {expected} writes", host.name));
            }
            (*found, *expected) = (*found + 1, *expected + 1);
        }
    }
    Ok(())
}
