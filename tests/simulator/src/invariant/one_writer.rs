//! No container starts beside one that is on its way out and writes to the same volume, unless
//! its slot has had that volume there before; nor beside any other writer of an exclusive volume.
//!
//! The check sees only what goes into the agent and what its engine is asked to do.

use agent_core::worker::TaskStep;
use model::{Desired, TaskId};

use super::super::exclusive;
use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "one-writer",
    "no container is started while a process with the same writable volume runs on its host and \
     is being stopped, is no longer ordered to run, or belongs to another service of the same name; \
     except a process that the orders name in another slot, if the container's slot has had that \
     volume there before; nor while any process runs there with the same exclusive volume",
);

pub(super) fn check(
    world: &SimCluster,
    host: usize,
    task: TaskId,
    step: &TaskStep,
) -> Result<(), String> {
    let host = &world.hosts[host];
    let (TaskStep::Start { .. }, Some(orders)) = (step, &host.orders) else { return Ok(()) };
    let is_leaving = |other: &TaskId, volume: &str| {
        let (Some(old), Some(new)) = (orders.tasks.get(other), orders.tasks.get(&task)) else {
            return true;
        };
        let earlier = host.writers.get(&(new.service, new.slot, volume.to_owned()));
        let shares = (old.service, old.slot) != (new.service, new.slot)
            && earlier.is_some_and(|tasks| tasks.iter().any(|it| *it != task));
        (!shares && (old.desired > Desired::Running || host.stop_requested.contains(other)))
            || (old.service_name == new.service_name && old.service != new.service)
    };
    for volume in host.engine.recipe(task).volumes {
        let users = host.engine.recipes.iter().filter(|(_, other)| other.volumes.contains(&volume));
        let mut others = users.map(|(other, _)| *other).filter(|other| *other != task);
        reached!();
        let excludes = |other: &TaskId| volume == exclusive::VOLUME || is_leaving(other, &volume);
        if let Some(other) = others.find(|other| host.engine.runs(*other) && excludes(other)) {
            return Err(format!("{} starts {task} while {other} writes to {volume}", host.name));
        }
    }
    Ok(())
}
