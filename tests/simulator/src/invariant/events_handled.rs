//! An agent acts on the engine's container events.

use agent_core::worker::{ContainerPhase, Observed, ObservedContainer};
use model::Millis;

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "events-handled",
    "an agent knows that a process has ended as soon as its engine has reported it, not only when it lists all containers",
);

/// The time allowed for an inspection, which may need a retry.
const SOON: Millis = Millis(3_000);

/// Checks before the agent lists all containers, which would hide it.
pub(super) fn check(world: &SimCluster, host: usize) -> Result<(), String> {
    let host = &world.hosts[host];
    if !host.engine_up || host.paused_until + SOON > world.now {
        return Ok(());
    }
    for (task, _) in host.ends.iter().filter(|(_, at)| world.now.since(**at) > SOON) {
        let runs = |observed: Observed| {
            matches!(
                observed,
                Observed::Present(ObservedContainer { phase: ContainerPhase::Running { .. }, .. })
            )
        };
        let is = host.engine.observed(*task);
        reached!();
        if runs(host.worker.observed(*task)) && !runs(is) && !host.flights.contains_key(task) {
            return Err(format!(
                "{} considers {task} running after its engine reported the exit",
                host.name
            ));
        }
    }
    Ok(())
}
