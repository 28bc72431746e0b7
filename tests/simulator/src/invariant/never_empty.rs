//! No task is sent to empty volumes unasked while its data is on another host.
//!
//! The check sees what users request, where tasks are sent and what is on the hosts' disks. It reads
//! none of the cluster's records of volumes.

use std::collections::{BTreeMap, BTreeSet};

use model::object::{OperationPhase, Slot, VolumeContent};
use model::{FeatureLevel, TaskId, TaskState};
use orchestrator_core::command::Force;
use orchestrator_core::{Batch, Command};

use super::super::world::SimCluster;
use super::TaskMove;
use super::volumes::may_move;

pub(super) const DESCRIPTION: (&str, &str) = (
    "never-empty",
    "no task is sent to a host without its volume's data while another host has what its slot \
     wrote, or what was written before its service existed, unless a user asked for that",
);

/// A service's name and one of its slots.
type SlotName = (String, Slot);

/// What has been written where, and what users have agreed to.
#[derive(Default)]
pub(super) struct DataHistory {
    /// Replicas with volumes that were placed at the feature level that makes the promise.
    placed: BTreeMap<TaskId, SlotName>,
    /// The host on which each slot last wrote to each volume.
    last_write: BTreeMap<(SlotName, String), usize>,
    /// For each volume and host, the services that existed before the first write there.
    first_write: BTreeMap<(String, usize), BTreeSet<String>>,
    /// The volumes that tasks have been sent to, and their hosts.
    pub(super) visited: BTreeSet<(String, usize)>,
    /// Slots that a user moved, or allowed to move.
    movable: BTreeSet<SlotName>,
    /// Hosts whose node was removed by force.
    given_up: BTreeSet<usize>,
}

/// Notes consent when it is proposed, because a new leader may commit it unobserved.
pub(crate) fn note_consent(world: &mut SimCluster, batch: &Batch) {
    let (state, data) = (world.managers.newest(), &mut world.watch.data);
    for command in &batch.commands {
        if let Command::RemoveNode { id, force: Force::Yes } = command {
            data.given_up.extend(world.by_node.get(id));
            let disk = world.by_node.get(id).and_then(|host| world.data.disks.get(host));
            world.data.given_up.extend(disk.into_iter().flat_map(|it| it.keys().cloned()));
        } else if let Command::MoveTasks { tasks } = command {
            for task in tasks.iter().filter_map(|id| state.task(*id)) {
                let service = state.service(task.service);
                data.movable.extend(service.map(|it| (it.spec.name.clone(), task.slot)));
            }
        }
    }
}

/// A process has started, and writes to its volumes.
pub(super) fn note_start(world: &mut SimCluster, host: usize, task: TaskId) {
    let (state, data) = (world.managers.newest(), &mut world.watch.data);
    let Some(slot) = data.placed.get(&task) else { return };
    for volume in world.hosts[host].engine.recipe(task).volumes {
        data.last_write.insert((slot.clone(), volume.clone()), host);
        let earlier = data.placed.values().map(|(name, _)| name);
        let services = state.services().map(|service| &service.spec.name).chain(earlier);
        data.first_write.entry((volume, host)).or_insert_with(|| services.cloned().collect());
    }
}

pub(super) fn check(world: &mut SimCluster, moves: &[TaskMove]) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let data = &mut world.watch.data;
    for TaskMove { task, before } in moves {
        let host = task.node.and_then(|node| world.by_node.get(&node));
        let (Some(&host), Some(service)) = (host, state.service(task.service)) else { continue };
        let Some(template) = service.templates.get(&task.template) else { continue };
        let is_placement = before.is_none_or(|it| it.state < TaskState::Assigned)
            && matches!(task.slot, Slot::Replica(_))
            && state.level() >= FeatureLevel::V3;
        let is_spread = template.spreads_by_port()
            || template.task.placement.as_ref().is_some_and(|it| it.max_replicas > 0);
        for mount in template.task.mounts().filter(|mount| mount.is_local_volume()) {
            let (slot, volume) = ((service.spec.name.clone(), task.slot), &mount.source);
            let is_new_copy = data.visited.insert((volume.clone(), host))
                && state.tasks_on(world.hosts[host].node).all(|other| {
                    // One that was placed unobserved may have come first.
                    other.meta.version >= task.meta.version
                        || world.watch.tasks.contains_key(&other.id)
                });
            if may_move(&service.spec) {
                data.movable.insert(slot.clone());
            }
            if !is_placement {
                continue;
            }
            data.placed.insert(task.id, slot.clone());
            let own = data.last_write.get(&(slot.clone(), volume.clone())).copied();
            let older = data.first_write.iter().filter(|((name, _), services)| {
                name == volume && !services.contains(&slot.0) && is_new_copy && !is_spread
            });
            // What a move has left behind is not the data that a user has given up since.
            let is_old_copy = |holder: &usize| {
                own.is_some_and(|it| data.given_up.contains(&it))
                    && state.operations().any(|it| {
                        it.step.phase == OperationPhase::Done
                            && it.spec.volumes.iter().any(|name| name.0 == *volume)
                            && it.spec.source.and_then(|node| world.by_node.get(&node))
                                == Some(holder)
                    })
            };
            let older = older.map(|((_, holder), _)| *holder).filter(|it| !is_old_copy(it));
            let mut holders = own.into_iter().chain(older);
            let holder = holders.find(|holder| !data.given_up.contains(holder));
            let Some(holder) = holder.filter(|_| !data.movable.contains(&slot)) else { continue };
            reached!();
            if world.hosts[host].engine.volumes.get(volume) != Some(&VolumeContent::Data) {
                let (here, there) = (&world.hosts[host].name, &world.hosts[holder].name);
                return Err(format!(
                    "{slot:?} gets an empty {volume} on {here}; {there} has the data"
                ));
            }
        }
    }
    Ok(())
}
