//! Probes decide which tasks get traffic and which are replaced.

use std::collections::{BTreeMap, BTreeSet};

use model::probe::ProbeKind;
use model::{TaskId, TaskState};

use super::super::probes::{Program, SERVICE};
use super::super::world::SimCluster;
use super::liveness;

pub(super) const DESCRIPTION: (&str, &str) = (
    "probes-obeyed",
    "no node routes to a task before it listens, and probes fail only tasks that hang; in peace \
     those are replaced, and every node routes to exactly the ready tasks",
);

pub(super) fn check(
    world: &SimCluster,
    programs: &BTreeMap<TaskId, Program>,
) -> Result<(), String> {
    let state = world.managers.newest();
    let Some(service) = state.service_named(SERVICE) else { return Ok(()) };
    for task in state.tasks_of(service.id).filter(|task| task.status.state == TaskState::Failed) {
        let hangs = programs.get(&task.id).is_some_and(|program| program.hangs);
        if task.status.error.contains("probe failed") && !hangs {
            return Err(format!("task {} works, and was failed: {}", task.id, task.status.error));
        }
    }
    let listens = |task: &TaskId| programs.get(task).is_some_and(|p| p.listens_from <= world.now);
    for host in &world.hosts {
        let order = host.orders.as_ref().and_then(|orders| orders.services.get(&service.id));
        if let Some(task) =
            order.iter().flat_map(|order| order.backends.keys()).find(|t| !listens(t))
        {
            return Err(format!("{} routes to task {task}, which does not listen yet", host.name));
        }
    }
    Ok(())
}

pub(super) fn settled(
    world: &SimCluster,
    programs: &BTreeMap<TaskId, Program>,
) -> Result<(), String> {
    liveness::settled(world)?;
    let Some(service) = world.managers.newest().service_named(SERVICE) else { return Ok(()) };
    let running =
        || programs.iter().filter(|(task, _)| world.hosts.iter().any(|h| h.engine.runs(**task)));
    if let Some((task, _)) = running().find(|(_, program)| program.hangs) {
        return Err(format!("task {task} hangs and runs on"));
    }
    let ready = running().filter(|(_, program)| program.passes(ProbeKind::Readiness, world.now));
    let ready: BTreeSet<&TaskId> = ready.map(|(task, _)| task).collect();
    for host in &world.hosts {
        let order = host.orders.as_ref().and_then(|orders| orders.services.get(&service.id));
        let routed: BTreeSet<&TaskId> =
            order.iter().flat_map(|order| order.backends.keys()).collect();
        reached!();
        if routed != ready {
            return Err(format!("{} routes to {routed:?}, not {ready:?}", host.name));
        }
    }
    Ok(())
}
