//! Locates local volumes by the records of tasks, as clusters below feature level 3 must.
//!
//! A slot's volumes are where its last task with them had a container. The state remembers that node
//! when the task record is removed (`volume_nodes`), by the service's name: one that is
//! removed and deployed again finds its data.
//!
//! Directories of the host that were created for a task count as its volumes. Only the record of
//! that task lists them, so the planner keeps it (`volumes::has_created`).

use std::collections::BTreeSet;

use model::object::{Service, Slot, Task, Template};
use model::storage::VolumeName;
use model::{NodeId, Timestamp};

use crate::State;
use crate::specs::creates_source;
use crate::volumes::{created_for, created_names, local_volumes, mounts};

/// Whatever of the template may be on one node only.
fn data_of(template: &Template) -> BTreeSet<&str> {
    let created = template.task.mounts().filter(|it| creates_source(it));
    local_volumes(template).chain(created.map(|it| it.source.as_str())).collect()
}

/// The local volumes that the task's container had.
pub(crate) fn volumes_of<'a>(
    service: &'a Service,
    task: &Task,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let had_container = task.status.container.is_some() || task.status.running_since.is_some();
    let template =
        service.templates.get(&task.template).filter(|_| had_container && !task.is_standby);
    template.into_iter().flat_map(|template| local_volumes(template))
}

/// The node that has the local volumes of the slot's next task. None if they do not exist yet, were
/// removed with their node, or a user moved the task off that node.
pub(crate) fn node_of(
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
pub(crate) fn moved_from(state: &State, service: &Service, task: &Task) -> Option<NodeId> {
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

/// The task's volumes, and those of its directories that were created for its slot.
pub(crate) fn names(state: &State, task: &Task) -> Vec<VolumeName> {
    let slot = state.tasks_in(task.service, task.slot);
    let created: BTreeSet<VolumeName> = slot.flat_map(|task| created_names(task)).collect();
    let names = mounts::of_task(state, task).into_iter().map(|mount| mount.name);
    names.filter(|name| !name.is_directory() || created.contains(name)).collect()
}

/// The creation time of the slot's oldest known task on the node with its data.
pub(crate) fn data_since(
    state: &State,
    service: &Service,
    template: &Template,
    slot: Slot,
) -> Option<Timestamp> {
    let home = node_of(state, service, template, slot)?;
    let gone =
        remembered(state, service, slot, &data_of(template)).filter(|(node, _)| *node == home);
    let tasks = state.tasks_in(service.id, slot).filter(|task| task.node == Some(home));
    tasks.map(|task| task.meta.created_at).chain(gone.map(|(_, created)| created)).min()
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
