//! Tasks find the data of their slot again.

use std::collections::BTreeMap;

use model::object::{Node, Slot, Task};
use model::reason::Reason;
use model::spec::ServiceSpec;
use model::{NodeId, TaskState, Timestamp};
use orchestrator_core::State;

use super::super::world::SimCluster;
use super::TaskMove;
use super::placement_valid::{RECENT, violated};

pub(super) const DESCRIPTION: (&str, &str) = (
    "volumes-found",
    "a task with a local volume is given the node where its slot had it, unless its service lets it move",
);

/// Where the newest task of each slot that had a container had it, by the service's name.
pub(super) type KnownVolumes = BTreeMap<(String, Slot), KnownVolume>;

/// Where the data of a slot is.
pub(super) struct KnownVolume {
    node: NodeId,
    /// When that became known.
    since: Timestamp,
    /// The creation time of the task that had it.
    created: Timestamp,
    /// A user moved that task. Its record may be gone by the time its successor is placed.
    leaves: bool,
}

pub(super) fn check(world: &mut SimCluster, moves: &[TaskMove]) -> Result<(), String> {
    let now = super::leader_time(world);
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let mut found = Vec::new();
    for TaskMove { task, before } in moves {
        let Some(service) = state.service(task.service).filter(|s| has_volumes(&s.spec)) else {
            continue;
        };
        let key = (service.spec.name.clone(), task.slot);
        // Changes not observed while a new leader caught up are in the state.
        let had = |home: NodeId| {
            let mut slot = state.tasks_in(task.service, task.slot);
            world.watch.volumes.get(&key).is_some_and(|known| known.node == home)
                || slot.any(|t| t.node == Some(home) && t.status.container.is_some())
        };
        // A task that has just been given a node keeps its reason until the next plan.
        if let Some(Reason::NoSuitableNode { volumes_on: Some(home), .. }) = &task.waiting
            && task.node.is_none()
            && !had(*home)
        {
            let name = &service.spec.name;
            return Err(format!("{:?} of {name} waits for {home}, which has no data", task.slot));
        }
        let (Slot::Replica(_), Some(node)) = (task.slot, task.node) else { continue };
        let is_new = before.is_none_or(|b| b.state < TaskState::Assigned);
        let known = world.watch.volumes.get(&key).filter(|_| is_new);
        if let Some(KnownVolume { node: home, since, leaves: false, .. }) = known
            && *home != node
            && now.since(*since) > RECENT
            && state.node(*home).is_some_and(|home| {
                now.since(home.meta.updated_at) > RECENT && must_return(state, task, home)
            })
        {
            let name = &service.spec.name;
            return Err(format!("{:?} of {name} has its data on {home}, not {node}", task.slot));
        }
        if task.status.running_since.is_some() || task.status.container.is_some() {
            let (created, leaves) = (task.meta.created_at, task.leaves);
            found.push((key, KnownVolume { node, since: now, created, leaves }));
        }
    }
    for (key, found) in found {
        match world.watch.volumes.get_mut(&key) {
            Some(known) if known.created > found.created => {}
            Some(known) if known.node == found.node => known.leaves = found.leaves,
            Some(_) | None => drop(world.watch.volumes.insert(key, found)),
        }
    }
    Ok(())
}

/// Nothing that a user did lets the task go elsewhere.
fn must_return(state: &State, task: &Task, home: &Node) -> bool {
    let Some(service) = state.service(task.service) else { return false };
    let template = service.templates.get(&task.template);
    let placement = template.and_then(|t| t.task.placement.as_ref());
    let mut slot = state.tasks_in(task.service, task.slot);
    service.spec.labels.is_empty()
        && placement.is_none_or(|p| violated(p, home).is_none())
        && !slot.any(|t| t.leaves)
}

/// The simulated users write volumes that are on their hosts.
pub(super) fn has_volumes(spec: &ServiceSpec) -> bool {
    spec.task_template.container_spec.as_ref().is_some_and(|c| !c.mounts.is_empty())
}
