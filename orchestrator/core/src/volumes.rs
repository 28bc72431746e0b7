//! Local volumes: data that stays on the node where a task created it, and which later tasks of the
//! slot need.
//!
//! The cluster does not ask engines for their volumes. A slot's volumes are where its last task
//! with them had a container. The state remembers that node when the task record is removed
//! (`state/volumes.rs`), by the service's name: one that is removed and deployed again finds its
//! data.
//!
//! Directories of the host that were created for a task count as its volumes. Only the record of
//! that task lists them, so the planner keeps it ([`has_created`]).

use std::collections::BTreeSet;

use model::object::{Service, Slot, Task, Template};
use model::spec::{LOCAL_VOLUMES_LABEL, Labels, Mount};
use model::{NodeId, Timestamp};

use crate::State;

/// The policy for tasks whose local volumes are on a node that cannot run them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    /// They wait for that node.
    #[default]
    Stay,
    /// They start on another node, with new volumes.
    Move,
}

impl Policy {
    /// The policy in the service's labels; `None` for an unknown value.
    #[must_use]
    pub fn of(labels: &Labels) -> Option<Policy> {
        match labels.get(LOCAL_VOLUMES_LABEL).map(String::as_str) {
            None | Some("stay") => Some(Policy::Stay),
            Some("move") => Some(Policy::Move),
            Some(_) => None,
        }
    }
}

/// The named volumes of the template whose data is on the node's own disks.
pub fn local_volumes(template: &Template) -> impl Iterator<Item = &str> {
    let container = template.task.container_spec.as_ref();
    let mounts = container.into_iter().flat_map(|c| &c.mounts);
    mounts.filter(|mount| mount.is_local_volume()).map(|mount| mount.source.as_str())
}

/// Host directories that are created if missing.
fn created_on_demand(template: &Template) -> impl Iterator<Item = &str> {
    let container = template.task.container_spec.as_ref();
    let mounts = container.into_iter().flat_map(|c| &c.mounts);
    let wanted = |m: &&Mount| m.bind_options.as_ref().is_some_and(|b| b.create_mountpoint);
    mounts.filter(wanted).map(|mount| mount.source.as_str())
}

/// Whatever of the template may be on one node only.
fn data_of(template: &Template) -> BTreeSet<&str> {
    local_volumes(template).chain(created_on_demand(template)).collect()
}

/// The directories that were created for the task's container.
fn created_for(task: &Task) -> impl Iterator<Item = &str> {
    task.status.container.iter().flat_map(|c| &c.created_directories).map(String::as_str)
}

/// Whether a directory was created for the task, whose record is then the only one that locates it.
pub(crate) fn has_created(task: &Task) -> bool {
    created_for(task).next().is_some()
}

/// The local volumes that the task's container had.
pub(crate) fn volumes_of<'a>(
    service: &'a Service,
    task: &Task,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let had_container = task.status.container.is_some() || task.status.running_since.is_some();
    let template = service.templates.get(&task.template).filter(|_| had_container);
    template.into_iter().flat_map(|template| local_volumes(template))
}

/// The node that has the local volumes of the slot's next task. None if they do not exist yet, were
/// removed with their node, or a user moved the task off that node.
#[must_use]
pub fn node_of(
    state: &State,
    service: &Service,
    template: &Template,
    slot: Slot,
) -> Option<NodeId> {
    let volumes = data_of(template);
    if volumes.is_empty() {
        return None;
    }
    let last = last_with(state, service, slot, &volumes, None);
    let gone = remembered(state, service, slot, &volumes);
    match last.filter(|task| gone.is_none_or(|(_, created)| created <= task.meta.created_at)) {
        Some(task) if task.leaves => None,
        Some(task) => task.node,
        None => gone.map(|(node, _)| node),
    }
    .filter(|node| state.node(*node).is_some())
}

/// The node with the volumes that the slot's tasks had before this one came to another.
fn moved_from(state: &State, service: &Service, task: &Task) -> Option<NodeId> {
    let volumes: BTreeSet<&str> = volumes_of(service, task).chain(created_for(task)).collect();
    if volumes.is_empty() {
        return None;
    }
    let last = last_with(state, service, task.slot, &volumes, Some(task));
    let gone = remembered(state, service, task.slot, &volumes)
        .filter(|(_, created)| *created <= task.meta.created_at);
    let before = match last.filter(|last| gone.is_none_or(|(_, at)| at <= last.meta.created_at)) {
        Some(before) => before.node,
        None => gone.map(|(node, _)| node),
    };
    before.filter(|node| Some(*node) != task.node)
}

/// A warning if the task has different volumes than its predecessor.
#[must_use]
pub fn moved(state: &State, task: &Task) -> Option<String> {
    let service = state.service(task.service)?;
    let node = state.node(moved_from(state, service, task)?);
    let host = node.map_or("a node that was removed", |n| n.description.hostname.as_str());
    let data = words(state, task, service.templates.get(&task.template)?);
    Some(format!("started with new {data}; the previous data is on {host}"))
}

/// Describes the node that the task waits for, and the data on it.
#[must_use]
pub fn waits_for(state: &State, task: &Task, node: NodeId) -> Option<String> {
    let host = &state.node(node)?.description.hostname;
    let template = state.service(task.service)?.templates.get(&task.template)?;
    Some(format!("waiting for node {host}, which has its {}", words(state, task, template)))
}

/// `volumes a, b and directory /c`.
fn words(state: &State, task: &Task, template: &Template) -> String {
    let made: BTreeSet<&str> =
        state.tasks_in(task.service, task.slot).flat_map(|task| created_for(task)).collect();
    let directories = created_on_demand(template).filter(|path| made.contains(path));
    let named = |names: Vec<&str>, one: &str, many: &str| {
        let kind = if names.len() == 1 { one } else { many };
        (!names.is_empty()).then(|| format!("{kind} {}", names.join(", ")))
    };
    let volumes = named(local_volumes(template).collect(), "volume", "volumes");
    let directories = named(directories.collect(), "directory", "directories");
    volumes.into_iter().chain(directories).collect::<Vec<_>>().join(" and ")
}

/// The slot's newest task that had one of the volumes, or its newest before another.
fn last_with<'a>(
    state: &'a State,
    service: &Service,
    slot: Slot,
    volumes: &BTreeSet<&str>,
    before: Option<&Task>,
) -> Option<&'a Task> {
    let tasks = state.tasks_in(service.id, slot).map(AsRef::as_ref);
    let older = tasks.take_while(|task: &&Task| before.is_none_or(|before| before.id != task.id));
    // A directory is created once; later tasks on that node have it too.
    let mut created_on = BTreeSet::new();
    let has = |task: &&Task| {
        if created_for(task).any(|directory| volumes.contains(directory)) {
            created_on.insert(task.node);
        }
        created_on.contains(&task.node)
            || volumes_of(service, task).any(|volume| volumes.contains(volume))
    };
    older.filter(has).last()
}

/// Their location according to a removed task, and that task's creation time.
fn remembered(
    state: &State,
    service: &Service,
    slot: Slot,
    volumes: &BTreeSet<&str>,
) -> Option<(NodeId, Timestamp)> {
    let Slot::Replica(number) = slot else { return None };
    let known = state.cluster()?.volumes.get(&service.spec.name)?;
    let same = known.volumes.iter().any(|volume| volumes.contains(volume.as_str()));
    let created = known.created.get(&number).copied().unwrap_or_default();
    known.nodes.get(&number).map(|node| (*node, created)).filter(|_| same)
}
