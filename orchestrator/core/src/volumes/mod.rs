//! Local data: volumes and bind directories that stay on a node, and the tasks that need them.
//!
//! The state has a record for each copy, from agents' inventories and from the tasks that were
//! assigned (`records`). `mounts` says what a task needs, `location` where it may therefore
//! run, `generations` which copies are stale or in conflict, `describe` why it waits, and `advice`
//! how to go on. The planner asks `placement`, `exclusive` and `holds`; admission asks `data_loss`,
//! `shared_writers`, `stack_data` and `requests`.
//!
//! Below feature level 3 there are no records, and `released::task_volumes` answers from those of
//! tasks.

mod advice;
pub mod backups;
pub mod catalog;
pub(crate) mod data_loss;
mod describe;
pub(crate) mod exclusive;
pub(crate) mod former;
pub(crate) mod generations;
mod global;
pub(crate) mod holds;
pub mod image_volumes;
pub mod imported;
pub(crate) mod location;
pub(crate) mod mounts;
pub mod operations;
pub(crate) mod placement;
pub(crate) mod readers;
mod records;
pub mod recovery;
pub mod requests;
pub mod restores;
mod server_config;
pub(crate) mod shared_writers;
pub(crate) mod sidecars;
pub(crate) mod slots;
pub(crate) mod stack_data;
pub(crate) mod unclean_stops;

use std::sync::Arc;

use model::object::{Node, Service, Slot, Task, Template, Volume, VolumeContent};
use model::spec::{ACCEPT_DATA_LOSS_LABEL, LOCAL_VOLUMES_LABEL, Labels, ServiceSpec};
use model::storage::VolumeName;
use model::{NodeId, Timestamp};

pub(crate) use advice::{node_argument, old_copy_remedy};
pub(crate) use describe::left_waiting;
pub use describe::{conflicts, moved, remedy, unlisted_hosts, vanished, waiting_text, waits_for};
pub use former::namesake;
pub use generations::{add_measurements, to_measure};
pub use level2::has_records;

use crate::State;
use crate::released::{level2, task_volumes};

/// How a service's tasks are tied to their local data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    /// They wait for its node.
    #[default]
    Stay,
    /// They prefer its node, and otherwise start on another, with new volumes.
    Move,
    /// They run on any node, with whatever that node has.
    PerNode,
    /// Bind directories and bind-device volumes are the same on all nodes. Other volumes stay.
    Shared,
}

impl Policy {
    /// The policy in the service's labels; `None` for an unknown value.
    #[must_use]
    pub fn of(labels: &Labels) -> Option<Policy> {
        match labels.get(LOCAL_VOLUMES_LABEL).map(String::as_str) {
            None | Some("stay") => Some(Policy::Stay),
            Some("move") => Some(Policy::Move),
            Some("per-node") => Some(Policy::PerNode),
            Some("shared") => Some(Policy::Shared),
            Some(_) => None,
        }
    }

    /// Whether the service does without the data that it had on another node.
    #[must_use]
    pub fn leaves_data(self) -> bool {
        matches!(self, Policy::Move | Policy::PerNode)
    }
}

/// Whether a label says that the service can do without that data.
fn is_accepted(spec: &ServiceSpec, name: &VolumeName) -> bool {
    let label = spec.labels.get(ACCEPT_DATA_LOSS_LABEL);
    label.is_some_and(|all| all.split(',').any(|it| it.trim() == name.0))
}

/// The tasks of a job start afresh. So do those of a cache, which must not return to stale entries.
pub(crate) fn keeps_anonymous_volumes(service: &Service) -> bool {
    service.job.is_none() && Policy::of(&service.spec.labels) != Some(Policy::Move)
}

/// The named volumes of the template whose data is on the node's own disks.
pub fn local_volumes(template: &Template) -> impl Iterator<Item = &str> {
    template.task.mounts().filter(|it| it.is_local_volume()).map(|it| it.source.as_str())
}

/// The directories that were created for the task's container.
pub(crate) fn created_for(task: &Task) -> impl Iterator<Item = &str> {
    task.status.container.iter().flat_map(|c| &c.created_directories).map(String::as_str)
}

/// The same, normalised.
pub(crate) fn created_names(task: &Task) -> impl Iterator<Item = VolumeName> {
    created_for(task).filter_map(mounts::directory)
}

/// Whether a directory was created for the task. Without records of volumes, only the task's
/// record locates it.
pub(crate) fn has_created(task: &Task) -> bool {
    created_for(task).next().is_some()
}

/// The local data that a task of the slot mounts, with placeholders expanded. Without a node, names
/// that depend on it are left out.
#[must_use]
pub fn names(
    service: &Service,
    template: &Template,
    slot: Slot,
    node: Option<&Node>,
) -> Vec<VolumeName> {
    mounts::of(service, template, slot, node).into_iter().map(|mount| mount.name).collect()
}

/// The node that has the local data of the slot's next task, or one of them. It may have been
/// removed. `None` if there is no such data, or a user gave it up.
#[must_use]
pub fn node_of(
    state: &State,
    service: &Service,
    template: &Template,
    slot: Slot,
) -> Option<NodeId> {
    if !level2::has_records(state) {
        return task_volumes::node_of(state, service, template, slot);
    }
    let location = location::of(state, service, template, slot);
    location.home(state).filter(|_| location.required.iter().any(|it| !it.is_shared))
}

/// The local data that the slot has written to, with its node.
pub(crate) fn written_by(
    state: &State,
    service: &Service,
    template: &Template,
    slot: Slot,
) -> Vec<(VolumeName, NodeId)> {
    let node = match slot {
        Slot::Replica(_) if level2::has_records(state) => {
            let mut claims = location::data_claims(state, service, template, slot);
            claims.retain(|(volume, claim)| claim.writes && !claim.released && volume.holds_data());
            return claims.iter().map(|(volume, _)| (volume.name.clone(), volume.node)).collect();
        }
        Slot::Replica(_) => node_of(state, service, template, slot),
        Slot::Node(node) => Some(node),
    };
    let Some(node) = node.and_then(|id| state.node(id)) else { return Vec::new() };
    let all = mounts::of(service, template, slot, Some(&**node)).into_iter();
    all.filter(|mount| mount.writes && mount.creates).map(|mount| (mount.name, node.id)).collect()
}

/// Whether its data lets the slot's next task go to the node.
#[must_use]
pub fn may_run_on(
    state: &State,
    service: &Service,
    template: &Template,
    slot: Slot,
    node: NodeId,
) -> bool {
    if Policy::of(&service.spec.labels) == Some(Policy::Move) {
        return true;
    }
    if !level2::has_records(state) {
        return task_volumes::node_of(state, service, template, slot)
            .is_none_or(|home| home == node);
    }
    location::of(state, service, template, slot).required.iter().all(|it| it.nodes.contains(&node))
}

/// The tasks that mount this copy and have not ended.
#[must_use]
pub fn users<'a>(state: &'a State, volume: &Volume) -> Vec<&'a Arc<Task>> {
    let live = state.tasks_on(volume.node).filter(|task| !task.status.state.is_terminal());
    live.filter(|task| mounts::of_task(state, task).iter().any(|it| it.name == volume.name))
        .collect()
}

/// The local data that the task writes to and that its service must not go on without.
#[must_use]
pub fn needed_by(state: &State, task: &Task) -> Vec<VolumeName> {
    let policy = state.service(task.service).and_then(|it| Policy::of(&it.spec.labels));
    let mut all = mounts::of_task(state, task);
    all.retain(|mount| {
        let copy = task.node.and_then(|node| state.volume(&mount.name, node));
        mount.writes
            && !policy.is_some_and(Policy::leaves_data)
            && !location::has_shared_device(state, mount)
            && copy.is_none_or(|it| it.content != VolumeContent::Shared)
    });
    all.into_iter().map(|mount| mount.name).collect()
}

/// Whether its node has looked for the copy in vain. A restored cluster takes a directory for
/// missing until the node has been asked, so that no task starts without it.
pub(crate) fn has_vanished(state: &State, copy: &Volume) -> bool {
    copy.content == VolumeContent::Missing
        && !(copy.name.is_directory()
            && state.node(copy.node).is_some_and(|it| state.owes_scan(it)))
}

/// Since when the slot has had its oldest data; `None` if it has none.
#[must_use]
pub fn data_since(state: &State, service: &Service, slot: Slot) -> Option<Timestamp> {
    let template = service.templates.get(&service.template)?;
    if !level2::has_records(state) {
        return task_volumes::data_since(state, service, template, slot);
    }
    let claims = location::data_claims(state, service, template, slot).into_iter();
    claims.filter(|(_, claim)| claim.writes).filter_map(|(_, claim)| claim.since).min()
}

/// The other directories inside of these that services mount on the node. Whatever stops or moves
/// a directory's users has to include theirs.
pub(crate) fn inner_copies<'a>(
    state: &'a State,
    names: &[VolumeName],
    node: NodeId,
) -> Vec<&'a Volume> {
    let inner = state.volumes_on(node).map(AsRef::as_ref).filter(|it: &&Volume| {
        !names.contains(&it.name)
            && names.iter().any(|outer| outer.contains(&it.name))
            && !it.claims.is_empty()
            && it.is_intact()
            && !state.services_mounting(&it.name).is_empty()
    });
    inner.collect()
}

/// A record that says nothing yet.
pub(crate) fn blank_volume(name: &VolumeName, node: &Node) -> Volume {
    Volume {
        name: name.clone(),
        node: node.id,
        hostname: node.description.hostname.clone(),
        engine_id: node.inventory.as_ref().map(|it| it.engine_id.clone()).unwrap_or_default(),
        content: VolumeContent::Unknown,
        is_file: false,
        has_sqlite: false,
        last_used: None,
        last_written: None,
        modified: None,
        digest: None,
        copied_at: None,
        forgotten: false,
        superseded: false,
        claims: Vec::new(),
        global_claim: None,
        generation: None,
        lacks: None,
        replaces: Vec::new(),
        was_stopped: false,
        dropped_at: None,
    }
}
