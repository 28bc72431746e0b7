//! The mounts of a task that may hold local data, by their expanded names.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use model::exclusive::{
    database_directories, exclusive_mounts, innermost_mount, known_directories,
};
use model::object::{Node, Service, Slot, Task, Template, Volume};
use model::spec::{DIALECT_LABEL, ModeKind, Mount, TaskSpec};
pub(crate) use model::storage::directory;
use model::storage::{SAME_NODE_TARGET, VolumeName};

use super::Policy;
use crate::{State, placeholders};

/// Bounds the names of one service that every node looks for.
const MAX_SCANNED_SLOTS: u64 = 256;

/// A volume or directory that a task mounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DataMount {
    pub(crate) name: VolumeName,
    pub(crate) writes: bool,
    /// A node that lacks it creates it, instead of rejecting the task.
    pub(crate) creates: bool,
    /// The directory behind a bind-device volume.
    pub(crate) device: Option<VolumeName>,
}

impl DataMount {
    /// Whether nodes are asked for it. Other mounts can neither start empty nor leave data behind.
    pub(crate) fn is_scanned(&self) -> bool {
        self.writes || self.creates
    }
}

/// The empty volume that only keeps the task with other services.
pub(crate) fn tie(task: &TaskSpec) -> Option<VolumeName> {
    task.mounts().find(|it| it.target == SAME_NODE_TARGET).map(|it| VolumeName(it.source.clone()))
}

/// Whether the name is that of some service's [`tie`].
pub(crate) fn is_tie(state: &crate::State, name: &VolumeName) -> bool {
    state.services_mounting(name).iter().any(|it| tie(it.0.task()).as_ref() == Some(name))
}

/// Those of a slot's task, each name once.
pub(crate) fn of(
    service: &Service,
    template: &Template,
    slot: Slot,
    node: Option<&Node>,
) -> Vec<DataMount> {
    let mut found: Vec<DataMount> = Vec::new();
    let mut add = |new: DataMount| match found.iter_mut().find(|known| known.name == new.name) {
        Some(known) => {
            known.writes |= new.writes;
            known.creates |= new.creates;
        }
        None => found.push(new),
    };
    let expanded = |text: &str| expand(text, |word| placeholders::value(word, service, slot, node));
    for mount in template.task.mounts() {
        let path = mount.host_path();
        if path.is_some() && Policy::of(&service.spec.labels) == Some(Policy::Shared) {
            continue;
        }
        let writes = !mount.read_only;
        let device = path.and_then(expanded).and_then(|path| directory(&path));
        if mount.is_local_volume()
            && let Some(name) = expanded(&mount.source).map(VolumeName)
        {
            add(DataMount { name, writes, creates: true, device: device.clone() });
        }
        if let Some(name) = device {
            let creates = mount.bind_options.as_ref().is_some_and(|bind| bind.create_mountpoint);
            add(DataMount { name, writes, creates, device: None });
        }
    }
    found
}

/// Whether a service has written to the copy through an exclusive mount.
pub(crate) fn is_exclusive(state: &State, volume: &Volume) -> bool {
    has_exclusive_mount(state, volume, |_, _| true)
}

/// Whether a database's own directory is in the copy, and not in a mount inside of it or beside it.
pub(super) fn has_data_directory(state: &State, volume: &Volume) -> bool {
    has_exclusive_mount(state, volume, |task, mount| {
        let known = Vec::from_iter(task.container_spec.iter().flat_map(known_directories));
        if !known.is_empty() {
            return known.iter().any(|it| innermost_mount(task, it) == Some(mount));
        }
        let is_inner = |it: &Mount| it != mount && Path::new(&it.target).starts_with(&mount.target);
        database_directories(task, mount, task).is_some() && !exclusive_mounts(task).any(is_inner)
    })
}

fn has_exclusive_mount(
    state: &State,
    volume: &Volume,
    counts: fn(&TaskSpec, &Mount) -> bool,
) -> bool {
    let node = state.node(volume.node).map(AsRef::as_ref);
    volume.writers().any(|claim| {
        let Some(service) = state.service_named(&claim.service) else { return false };
        let value =
            |word: &str| placeholders::value(word, service, Slot::Replica(claim.slot), node);
        exclusive_mounts(service.task())
            .filter(|mount| counts(service.task(), mount))
            .filter_map(|mount| expand(&mount.source, value))
            .any(|name| directory(&name).unwrap_or(VolumeName(name)) == volume.name)
    })
}

/// Those of a task on its node.
pub(crate) fn of_task(state: &State, task: &Task) -> Vec<DataMount> {
    let Some(service) = state.service(task.service) else { return Vec::new() };
    let Some(template) = service.templates.get(&task.template) else { return Vec::new() };
    of(service, template, task.slot, state.node_of(task).map(AsRef::as_ref))
}

/// Those of all slots of a service whose tasks have a choice of nodes.
pub(crate) fn of_service(service: &Service) -> BTreeMap<VolumeName, DataMount> {
    let template = service.templates.get(&service.template).filter(|_| service.removed.is_none());
    let (Some(template), Some(replicas)) = (template, replicas(service)) else {
        return BTreeMap::new();
    };
    let is_per_slot = template.task.mounts().any(|mount| {
        mount.source.contains("{{") || mount.host_path().is_some_and(|path| path.contains("{{"))
    });
    let count = if is_per_slot { replicas.clamp(1, MAX_SCANNED_SLOTS) } else { 1 };
    let first = u64::from(service.job.is_none());
    let mounts = (first..first + count).flat_map(|n| of(service, template, Slot::Replica(n), None));
    mounts.map(|mount| (mount.name.clone(), mount)).collect()
}

/// The paths whose absence nodes report for the service.
pub(crate) fn expected(service: &Service) -> BTreeSet<&str> {
    let parents = made_directories(service).filter_map(|(_, path)| parents(path).next());
    service.task().expected_paths().chain(parents).filter(|_| service.removed.is_none()).collect()
}

/// The directories that a node may make for a plain file's service, each with its path.
pub(crate) fn made_directories(service: &Service) -> impl Iterator<Item = (VolumeName, &str)> {
    let is_plain = service.spec.labels.contains_key(DIALECT_LABEL);
    let own = service.task().mounts().filter(move |it| {
        is_plain && it.r#type == "bind" && !it.read_only && !it.source.contains("{{")
    });
    own.filter_map(|it| Some((directory(&it.source)?, it.source.as_str())))
}

/// The directories around the path that may have data, innermost first.
pub(crate) fn parents(path: &str) -> impl Iterator<Item = &str> {
    let all = Path::new(path).ancestors().skip(1).filter_map(Path::to_str);
    all.filter(|it| directory(it).is_some())
}

/// The number of its slots; `None` in the global modes.
pub(crate) fn replicas(service: &Service) -> Option<u64> {
    match service.spec.mode.kind() {
        ModeKind::Replicated { replicas } => Some(replicas),
        ModeKind::ReplicatedJob { total, .. } => Some(total),
        ModeKind::Global | ModeKind::GlobalJob => None,
    }
}

/// Fills in every `{{…}}`; `None` if one has no value.
pub(crate) fn expand(text: &str, value: impl Fn(&str) -> Option<String>) -> Option<String> {
    let (mut done, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("{{") {
        let (word, after) = after.split_once("}}")?;
        done.push_str(before);
        done.push_str(&value(word.trim())?);
        rest = after;
    }
    Some(done + rest)
}
