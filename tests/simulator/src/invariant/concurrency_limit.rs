//! A host's concurrent starts and pulls are limited, and needless pulls are cancelled.

use agent_core::worker::TaskStep;
use model::TaskId;
use model::lifecycle::Desired;

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "concurrency-limit",
    "a host starts at most four containers and pulls three images at once, and \
     cancels pulls that are no longer needed",
);

/// The agent's concurrency limits.
const STARTS: usize = 4;
const PULLS: usize = 3;

/// Checks before a step.
pub(super) fn check(
    world: &SimCluster,
    host: usize,
    task: TaskId,
    step: &TaskStep,
) -> Result<(), String> {
    let (names, most): (&[&str], usize) = match step {
        TaskStep::Pull => (&["pull"], PULLS),
        TaskStep::Create | TaskStep::Start { .. } => (&["create", "start"], STARTS),
        _ => return Ok(()),
    };
    let host = &world.hosts[host];
    let under_way = host.flights.iter().filter(|(_, (name, _))| names.contains(name)).count();
    reached!();
    if under_way >= most {
        let what = step.name();
        return Err(format!("{} begins to {what} {task} beside {under_way} others", host.name));
    }
    Ok(())
}

/// Checks when all steps are taken.
pub(super) fn check_pulls(world: &SimCluster, host: usize) -> Result<(), String> {
    let host = &world.hosts[host];
    let Some(orders) = &host.orders else { return Ok(()) };
    let in_vain = host.flights.iter().find(|(task, (name, _))| {
        let order = orders.tasks.get(task);
        *name == "pull" && order.is_some_and(|order| order.desired >= Desired::Shutdown)
    });
    match in_vain {
        Some((task, _)) => Err(format!("{} pulls for {task}, which is to end", host.name)),
        None => Ok(()),
    }
}
