//! Tasks find the data of their slot again.

use std::collections::{BTreeMap, BTreeSet};

use model::object::{Node, Slot, Task};
use model::reason::Reason;
use model::spec::{LOCAL_VOLUMES_LABEL, ServiceSpec};
use model::storage::VolumeName;
use model::{NodeId, TaskState, Timestamp};
use orchestrator_core::command::Command;
use orchestrator_core::volumes::has_records;
use orchestrator_core::{Entry, State};

use super::super::world::SimCluster;
use super::TaskMove;
use super::placement_valid::{RECENT, violated};
use super::waiting_reasons::takers;

pub(super) const DESCRIPTION: (&str, &str) = (
    "volumes-found",
    "a task with a local volume is given the node where its slot had it, unless that node \
     cannot take it and its service lets it move",
);

/// Where the newest task of each slot that had a container had it, by the service's name.
pub(super) type KnownVolumes = BTreeMap<(String, Slot), KnownVolume>;

/// Where the data of a slot is.
pub(super) struct KnownVolume {
    node: NodeId,
    /// Where it was before. A plan in flight may not know of the change.
    previous: Option<NodeId>,
    /// When that became known.
    since: Timestamp,
    /// The creation time of the task that had it.
    created: Timestamp,
    /// A user moved that task, or a newer one was sent elsewhere. Its record may be gone by the time
    /// its successor is placed.
    leaves: bool,
    /// The hosts to which a move has copied it since. `data-current` knows which copy is the right one.
    copies: BTreeSet<usize>,
}

/// A move has put these volumes of the host `from` in place on the host `to`.
pub(crate) fn note_move(world: &mut SimCluster, volumes: &[VolumeName], from: usize, to: usize) {
    let state = world.managers.newest();
    for ((service, _), known) in &mut world.watch.volumes {
        let spec = state.service_named(service).map(|it| &it.spec.task_template);
        let mut mounts = spec.into_iter().flat_map(|it| it.mounts());
        if mounts.any(|mount| volumes.iter().any(|it| it.0 == mount.source))
            && (world.by_node.get(&known.node) == Some(&from) || known.copies.contains(&from))
        {
            known.copies.insert(to);
        }
    }
}

pub(super) fn check(
    world: &mut SimCluster,
    entry: &Entry,
    moves: &[TaskMove],
) -> Result<(), String> {
    let now = super::leader_time(world);
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let (mut found, mut sent) = (Vec::new(), Vec::new());
    for TaskMove { task, before } in moves {
        let Some(service) = state.service(task.service).filter(|s| has_volumes(&s.spec)) else {
            continue;
        };
        let key = (service.spec.name.clone(), task.slot);
        // Changes not observed while a new leader caught up are in the state.
        let had = |home: NodeId| {
            let mut slot = state.tasks_in(task.service, task.slot);
            world
                .watch
                .volumes
                .get(&key)
                .is_some_and(|known| known.node == home || known.previous == Some(home))
                || slot.any(|t| t.node == Some(home) && t.status.container.is_some())
                || (has_records(state) && may_have_data(world, state, home))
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
        if let Some(KnownVolume { node: home, since, leaves: false, copies, .. }) = known
            && world.by_node.get(&node).is_none_or(|host| !copies.contains(host))
            && now.since(*since) > RECENT
            && state.node(*home).is_some_and(|home| {
                now.since(home.meta.updated_at) > RECENT && must_return(state, task, home)
            })
            && (!may_move(&service.spec) || could_return(world, state, entry, task, *home))
        {
            reached!();
            // A host that has joined again is another node.
            if world.by_node.get(home) != world.by_node.get(&node) {
                let (name, slot) = (&service.spec.name, task.slot);
                return Err(format!("{slot:?} of {name} has its data on {home}, not {node}"));
            }
        }
        if !task.is_standby
            && (task.status.running_since.is_some() || task.status.container.is_some())
        {
            // A successor that is only prepared does not end the move.
            let mut slot = state.tasks_in(task.service, task.slot);
            let is_moving = task.status.running_since.is_none()
                && slot.any(|it| it.leaves && !it.status.state.is_terminal());
            let (created, leaves) = (task.meta.created_at, task.leaves || is_moving);
            let copies = BTreeSet::new();
            found.push((
                key,
                KnownVolume { node, previous: None, since: now, created, leaves, copies },
            ));
        } else if may_move(&service.spec) || has_records(state) {
            sent.push((key, node, task.meta.created_at));
        }
    }
    for (key, found) in found {
        match world.watch.volumes.get_mut(&key) {
            Some(known) if known.created > found.created => {}
            Some(known) if known.node == found.node => {
                // A late report of the task that the move has stopped.
                let copies = std::mem::take(&mut known.copies);
                let copies = if known.created == found.created { copies } else { BTreeSet::new() };
                *known =
                    KnownVolume { since: known.since, previous: known.previous, copies, ..found }
            }
            Some(known) => *known = KnownVolume { previous: Some(known.node), ..found },
            None => drop(world.watch.volumes.insert(key, found)),
        }
    }
    // A newer task that was sent elsewhere may write there before it is reported.
    for (key, node, created) in sent {
        if let Some(known) = world.watch.volumes.get_mut(&key)
            && known.node != node
            && known.created < created
        {
            (known.created, known.leaves) = (created, true);
        }
    }
    Ok(())
}

/// A task of any service was sent to a volume on the node's host.
fn may_have_data(world: &SimCluster, state: &State, node: NodeId) -> bool {
    let host = world.by_node.get(&node);
    let mut services = state.tasks_on(node).filter_map(|task| state.service(task.service));
    world.watch.data.visited.iter().any(|(_, visited)| Some(visited) == host)
        || host.is_some_and(|host| !world.hosts[*host].engine.volumes.is_empty())
        || services.any(|service| has_volumes(&service.spec))
}

/// Neither a constraint nor a move sends the task elsewhere.
fn must_return(state: &State, task: &Task, home: &Node) -> bool {
    let Some(service) = state.service(task.service) else { return false };
    let template = service.templates.get(&task.template);
    let placement = template.and_then(|t| t.task.placement.as_ref());
    let mut slot = state.tasks_in(task.service, task.slot);
    placement.is_none_or(|p| violated(p, home).is_none()) && !slot.any(|t| t.leaves)
}

/// The plan knew that the data was on `home`, and that there was room for the task.
fn could_return(
    world: &SimCluster,
    state: &State,
    entry: &Entry,
    task: &Task,
    home: NodeId,
) -> bool {
    let is_current = entry.batch.base.is_some_and(|base| base.0 + 1 == state.revision().0);
    // The room may have come with this entry, after the task was placed.
    let commands = || entry.batch.commands.iter();
    let deletes = commands().any(|c| matches!(c, Command::DeleteTask { .. }));
    let stops_another = commands().any(|c| {
        let Command::SetDesired { task: id, .. } = c else { return false };
        state.task(*id).is_none_or(|other| other.slot != task.slot)
    });
    let slot = state.tasks_in(task.service, task.slot);
    let last = slot.filter(|t| t.status.container.is_some()).last();
    // A host that has joined again takes tasks as its new node, even while the old one counts as ready.
    let successor = world.by_node.get(&home).map_or(home, |host| world.hosts[*host].node);
    is_current
        && !deletes
        && !stops_another
        && last.is_some_and(|last| last.node == Some(home))
        && [home, successor].iter().all(|it| takers(state, task).contains(it))
}

/// The service prefers new volumes to waiting for their node.
pub(super) fn may_move(spec: &ServiceSpec) -> bool {
    spec.labels.get(LOCAL_VOLUMES_LABEL).is_some_and(|policy| policy == "move")
}

/// The simulated users write volumes that are on their hosts.
pub(super) fn has_volumes(spec: &ServiceSpec) -> bool {
    spec.task_template.container_spec.as_ref().is_some_and(|c| !c.mounts.is_empty())
}
