//! Accounts for the data that has no record, and that no snapshot can have: single files, what
//! services only read, the data of global services, and anonymous volumes.
//!
//! A cluster's backup lists each that has content. A recovery finds it again, or names it.
//! Hosts tell it what services have mounted since.

use std::collections::{BTreeMap, BTreeSet};

use model::api::{UnsavedData, UnsavedKind};
use model::object::{Service, Slot, Task, Volume, VolumeContent};
use model::storage::VolumeName;
use model::wire::agent_call::{InspectedCopies, InspectedCopy};
use model::wire::volumes::{JobError, WrittenMount};
use model::{NodeId, TaskId, Timestamp};

use crate::State;
use crate::volumes::mounts::{self, DataMount};
use crate::volumes::operations::{hostname, is_ready};
use crate::volumes::{Policy, image_volumes};

/// What nodes have to look at for a cluster's backup.
#[derive(Default)]
pub struct Census<'a> {
    mounts: Vec<(&'a Service, NodeId, DataMount)>,
    /// Those with anonymous volumes.
    tasks: Vec<(&'a Service, NodeId, &'a Task)>,
}

impl<'a> Census<'a> {
    /// Leaves out the services that declare their data disposable.
    #[must_use]
    pub fn of(state: &'a State) -> Self {
        let mut census = Self::default();
        for service in state.live_services().map(|it| &**it) {
            let policy = Policy::of(&service.spec.labels);
            if service.one_off.is_some() || policy.is_some_and(Policy::leaves_data) {
                continue;
            }
            let mut all = Vec::new();
            for (node, task) in placed(state, service) {
                all.extend(mounts::of_task(state, task).into_iter().map(|it| (node, it)));
                if service.job.is_none() && !image_volumes::paths(service, task).is_empty() {
                    census.tasks.push((service, node, task));
                }
            }
            // The data of a service that is stopped, or between two runs, may be on any node.
            if let Some(template) = service.templates.get(&service.template)
                && placed(state, service).next().is_none()
            {
                for node in state.nodes().filter(|it| is_ready(state, it.id)) {
                    let own = mounts::of(service, template, Slot::Replica(1), Some(&**node));
                    all.extend(own.into_iter().map(|it| (node.id, it)));
                }
            }
            all.retain(|(node, it)| {
                it.device.is_none() && !has_record(state, service, *node, &it.name)
            });
            census.mounts.extend(all.into_iter().map(|(node, it)| (service, node, it)));
        }
        census
    }

    /// The volumes and paths to inspect.
    #[must_use]
    pub fn copies(&self) -> BTreeMap<NodeId, BTreeSet<VolumeName>> {
        let mut wanted = BTreeMap::<_, BTreeSet<_>>::new();
        for (_, node, mount) in &self.mounts {
            wanted.entry(*node).or_default().insert(mount.name.clone());
        }
        wanted
    }

    /// Those of them whose files' times do not matter. They may be whole media libraries.
    #[must_use]
    pub fn unmeasured(&self) -> BTreeSet<VolumeName> {
        let all = || self.mounts.iter().map(|it| &it.2);
        let written = BTreeSet::from_iter(all().filter(|it| it.writes).map(|it| &it.name));
        all()
            .map(|it| &it.name)
            .filter(|it| it.is_directory() && !written.contains(it))
            .cloned()
            .collect()
    }

    /// The containers that may have written to their anonymous volumes.
    #[must_use]
    pub fn containers(&self) -> Vec<(TaskId, NodeId, String)> {
        Vec::from_iter(self.tasks.iter().filter_map(|(_, node, task)| {
            Some((task.id, *node, task.status.container.as_ref()?.id.clone()))
        }))
    }

    /// The list for the backup. What a node has not answered for counts as data.
    #[must_use]
    pub fn list(
        &self,
        state: &State,
        found: &BTreeMap<NodeId, InspectedCopies>,
        written: &BTreeMap<TaskId, Vec<String>>,
    ) -> Vec<UnsavedData> {
        let entry = |service: &Service, node: NodeId, name: &str, kind| UnsavedData {
            service: service.spec.name.clone(),
            hostname: hostname(state, node).to_owned(),
            name: VolumeName(name.to_owned()),
            kind,
            created: None,
            last_write: None,
        };
        let mut all = BTreeSet::new();
        for &(service, node, ref mount) in &self.mounts {
            let copy = found.get(&node).and_then(|it| it.get(&mount.name));
            let has_content = copy.map_or(!found.contains_key(&node), |it| {
                matches!(it.content, VolumeContent::Data | VolumeContent::Unknown)
            });
            let kind = if mount.writes { UnsavedKind::Written } else { UnsavedKind::Read };
            all.extend(has_content.then(|| UnsavedData {
                created: copy.and_then(|it| it.created),
                last_write: copy.and_then(|it| it.usage?.last_write),
                ..entry(service, node, &mount.name.0, kind)
            }));
        }
        for &(service, node, task) in &self.tasks {
            for path in image_volumes::paths(service, task) {
                let is_it = |it: &String| it == path || path == image_volumes::UNKNOWN_PATH;
                if written.get(&task.id).is_none_or(|all| all.iter().any(is_it)) {
                    all.insert(entry(service, node, path, UnsavedKind::Anonymous));
                }
            }
        }
        all.into_iter().collect()
    }
}

fn placed<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = (NodeId, &'a Task)> {
    state.wanted_tasks(service.id).filter_map(|it| Some((it.node?, it)))
}

/// Whether a replica writes to it, or to a directory around it.
fn has_record(state: &State, service: &Service, node: NodeId, name: &VolumeName) -> bool {
    let is_written = |it: &Volume| it.claims.iter().any(|it| it.writes);
    // Replicas follow the writers to their node, but global tasks have a copy each.
    (mounts::replicas(service).is_some() && state.volumes_named(name).any(|it| is_written(it)))
        || state.volumes_on(node).any(|it| is_written(it) && it.name.contains(name))
}

/// Why the service goes without that data, if it does. `found` is what the nodes have now.
///
/// # Errors
/// While a ready node of the service does not say what it has.
pub(crate) fn problem(
    state: &State,
    saved: &UnsavedData,
    saved_at: Timestamp,
    found: &BTreeMap<NodeId, InspectedCopies>,
) -> Result<Option<String>, JobError> {
    let UnsavedData { service, hostname: host, name, kind, .. } = saved;
    let is_same = |node: NodeId, copy: &InspectedCopy| match saved.created {
        Some(_) => copy.created == saved.created,
        None => {
            hostname(state, node) == host.as_str() && copy.created.is_some_and(|at| at <= saved_at)
        }
    };
    let holders = found
        .iter()
        .filter(|(node, all)| all.get(name).is_some_and(|it| has(it, saved, is_same(**node, it))));
    let holders = Vec::from_iter(holders.map(|it| *it.0));
    let tasks = state.service_named(service).into_iter().flat_map(|it| placed(state, it));
    let mut used = Vec::from_iter(tasks.map(|it| it.0));
    // Each host may have other files there.
    if let Some(own) = used.iter().copied().find(|it| hostname(state, *it) == host.as_str()) {
        used = vec![own];
    }
    if holders.iter().any(|it| used.is_empty() || used.contains(it)) {
        return Ok(None);
    }
    let silent = used.iter().find(|it| is_ready(state, **it) && !found.contains_key(*it));
    if let Some(node) = silent.filter(|_| *kind != UnsavedKind::Anonymous) {
        let (host, name) = (hostname(state, *node), &name.0);
        return Err(JobError::transient(format!("{host} has not said whether it has {name}")));
    }
    let remedy = match (kind, holders.first()) {
        (UnsavedKind::Anonymous, _) => "It was an anonymous volume; mount a named one. If its host has survived, `swarmctl volume ls` may show it, with `-left-` in its name".to_owned(),
        (_, Some(node)) => format!("Copy it from {}, or run it there", hostname(state, *node)),
        (_, None) => "If it is missing, put it back and restart the service".to_owned(),
    };
    let name = &name.0;
    Ok(Some(format!(
        "{service} may lack what it had in {name} on {host}, which no snapshot has. {remedy}"
    )))
}

fn has(copy: &InspectedCopy, saved: &UnsavedData, is_same: bool) -> bool {
    let times = copy.usage.and_then(|it| it.last_write).zip(saved.last_write);
    let is_as_good = match saved.kind {
        UnsavedKind::Anonymous => return false,
        UnsavedKind::Read if saved.name.is_directory() => true,
        // Other files may be the image's, or those of a fresh start. Archives keep whole seconds.
        UnsavedKind::Read | UnsavedKind::Written => {
            times.is_some_and(|(a, b)| a.0 / 1_000 == b.0 / 1_000)
        }
    };
    matches!(copy.content, VolumeContent::Data | VolumeContent::Shared) && (is_same || is_as_good)
}

/// Whether a former cluster's task had data on the node that its service does not write to there
/// now. If that service is gone, any other may have taken its place.
pub(crate) fn is_unused(state: &State, node: NodeId, noted: &WrittenMount) -> bool {
    let (name, own) = (&noted.name, state.service_named(&noted.service));
    let is_system = name.is_directory() && mounts::directory(&name.0).is_none();
    let policy = own.and_then(|it| Policy::of(&it.spec.labels));
    let is_exempt = policy
        .is_some_and(|it| it.leaves_data() || (it == Policy::Shared && name.is_directory()))
        || state
            .volume(name, node)
            .is_some_and(|it| it.forgotten || it.content == VolumeContent::Shared);
    let mut users = state.live_services().filter(|it| own.is_none_or(|own| own.id == it.id));
    let is_used = users.any(|service| {
        let nodes = Vec::from_iter(placed(state, service).map(|it| it.0));
        (nodes.is_empty() || nodes.contains(&node)) && would_write(state, service, node, name)
    });
    let is_own = state.cluster().is_some_and(|it| it.id == noted.cluster);
    !(is_system || is_exempt || is_used || is_own)
}

fn would_write(state: &State, service: &Service, node: NodeId, name: &VolumeName) -> bool {
    let (template, host) =
        (service.templates.get(&service.template), state.node(node).map(|it| &**it));
    let here = template.into_iter().flat_map(|it| mounts::of(service, it, Slot::Node(node), host));
    here.chain(mounts::of_service(service).into_values()).any(|it| it.writes && it.name == *name)
}

/// Names such data, unless the node's `copy` shows that nothing is missed.
pub(crate) fn unused_problem(
    state: &State,
    node: NodeId,
    noted: &WrittenMount,
    copy: Option<&InspectedCopy>,
    saved_at: Timestamp,
) -> Option<String> {
    let WrittenMount { service, name, .. } = noted;
    let runs_elsewhere =
        state.service_named(service).is_some_and(|it| would_write(state, it, node, name));
    let is_unchanged = copy.and_then(|it| it.usage?.last_write).is_some_and(|at| at <= saved_at);
    // An empty directory may be the mount point of a disk.
    let is_empty =
        !name.is_directory() && copy.is_some_and(|it| it.content == VolumeContent::Empty);
    if is_empty || (runs_elsewhere && is_unchanged) {
        return None;
    }
    let remedy = if runs_elsewhere { "Run it there" } else { "Deploy its current file" };
    let (name, host) = (&name.0, hostname(state, node));
    Some(format!(
        "{service} had {name} on {host} after the cluster's backup, and does not write to it there now. {remedy}"
    ))
}
