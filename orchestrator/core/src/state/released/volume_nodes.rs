//! Feature level 2 remembers where a service's volumes are after its task records are removed.
//! Finalizing the upgrade turns that, and what task records show, into claims.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::object::{
    Service, Slot, Task, Template, Volume, VolumeClaim, VolumeContent, VolumeNodes,
};
use model::storage::VolumeName;
use model::{FeatureLevel, NodeId};

use super::task_volumes::{self, volumes_of};
use crate::state::State;
use crate::state::transaction::Transaction;
use crate::volumes::{created_names, local_volumes, mounts};

/// The maximum number of services remembered; the oldest is evicted first.
const MAX_SERVICES: usize = 4_096;

impl Transaction<'_> {
    /// A task has gone from the record.
    pub(in crate::state) fn remember_volumes(&mut self, task: &Task) {
        let Some(service) = self.state.service(task.service).cloned() else { return };
        // Older ones may go later: their node may not have answered.
        let had_later = |other: &Arc<Task>| {
            other.meta.created_at > task.meta.created_at
                && volumes_of(&service, other).next().is_some()
        };
        let is_outdated = self.state.tasks_in(service.id, task.slot).any(had_later);
        if service.removed.is_none() && !is_outdated {
            self.remember(&service, task);
        }
    }

    /// The service is about to go with all its tasks.
    pub(in crate::state) fn remember_all_volumes(&mut self, service: &Service) {
        let tasks: Vec<Arc<Task>> = self.state.tasks_of(service.id).cloned().collect();
        // Oldest first within each slot, so that the newest wins.
        for task in tasks {
            self.remember(service, &task);
        }
    }

    fn remember(&mut self, service: &Service, task: &Task) {
        if self.level != FeatureLevel::V2 {
            return;
        }
        let (Slot::Replica(number), Some(node)) = (task.slot, task.node) else { return };
        let mut volumes = volumes_of(service, task).map(str::to_owned).peekable();
        let Some(cluster) = self.state.cluster.as_mut().filter(|_| volumes.peek().is_some()) else {
            return;
        };
        let all = &mut Arc::make_mut(cluster).volumes;
        let known = all.entry(service.spec.name.clone()).or_default();
        let VolumeNodes { revision, volumes: names, nodes, created } = known;
        if created.get(&number).is_some_and(|created| *created > task.meta.created_at) {
            return;
        }
        created.insert(number, task.meta.created_at);
        *revision = self.revision.0;
        names.extend(volumes);
        nodes.insert(number, node);
        if all.len() > MAX_SERVICES {
            let oldest = all.iter().min_by_key(|(_, known)| known.revision);
            if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
                all.remove(&oldest);
            }
        }
    }
}

/// Whether the service is stopped, and the slot's containers on the node have had all of the template's volumes.
fn has_had_volumes(
    state: &State,
    service: &Service,
    template: &Template,
    slot: Slot,
    node: NodeId,
) -> bool {
    let tasks = || state.tasks_in(service.id, slot);
    let known = state.cluster().and_then(|it| it.volumes.get(&service.spec.name));
    let mut had = BTreeSet::from_iter(known.into_iter().flat_map(|it| &it.volumes).map(|it| &**it));
    had.extend(tasks().filter(|it| it.node == Some(node)).flat_map(|it| volumes_of(service, it)));
    mounts::replicas(service) == Some(0) && local_volumes(template).all(|it| had.contains(it))
}

impl State {
    /// The level has risen to one with records of volumes.
    pub(super) fn migrate_volumes(&mut self) {
        let before = self.clone();
        let Some(cluster) = &mut self.cluster else { return };
        let remembered = std::mem::take(&mut Arc::make_mut(cluster).volumes);
        for service in before.live_services() {
            let mut slots = BTreeSet::new();
            if service.templates.values().any(|it| it.task.mounts().next().is_some()) {
                slots.extend(before.tasks_of(service.id).map(|task| task.slot));
            }
            let known = remembered.get(&service.spec.name).into_iter();
            slots.extend(known.flat_map(|it| it.nodes.keys().copied().map(Slot::Replica)));
            for slot in slots {
                self.migrate_slot(&before, service, slot);
            }
        }
        for (name, known) in remembered.iter().filter(|it| before.service_named(it.0).is_none()) {
            self.migrate_removed(name, known);
        }
        self.request_scan();
    }

    fn migrate_slot(&mut self, before: &State, service: &Service, slot: Slot) {
        let template = service.templates.get(&service.template);
        let (Slot::Replica(number), Some(template)) = (slot, template) else { return };
        let home = task_volumes::node_of(before, service, template, slot);
        if let Some(node) = home.and_then(|id| before.node(id)) {
            let there = before.tasks_in(service.id, slot).filter(|task| task.node == home);
            let created: Vec<VolumeName> = there.flat_map(|it| created_names(it)).collect();
            let was_created = self.level >= FeatureLevel::V4
                && has_had_volumes(before, service, template, slot, node.id);
            for mount in mounts::of(service, template, slot, Some(&**node)) {
                let claim = VolumeClaim {
                    service: service.spec.name.clone(),
                    slot: number,
                    owner: Some(service.id),
                    writes: mount.writes,
                    since: task_volumes::data_since(before, service, template, slot),
                    initial_replicas: mounts::replicas(service).unwrap_or(0),
                    ..VolumeClaim::default()
                };
                if !mount.name.is_directory() || created.contains(&mount.name) {
                    self.add_migrated(&mount.name, node.id, claim);
                }
                // If the first inventory lacks it, it has vanished.
                if was_created
                    && mount.writes
                    && !mount.name.is_directory()
                    && mount.device.is_none()
                {
                    let known = self.volume_or_new(&mount.name, node);
                    self.put_volume(Volume { content: VolumeContent::Empty, ..known });
                }
            }
        }
        for task in before.tasks_in(service.id, slot) {
            let is_superseded =
                home.is_some() && task.node != home && task.status.container.is_some();
            if let (Some(node), Some(template)) = (task.node, service.templates.get(&task.template))
                && !task.status.state.is_terminal()
                && !is_superseded
            {
                self.claim_volumes(service, template, slot, node);
                self.update_claims(task);
            }
        }
    }

    fn migrate_removed(&mut self, service: &str, known: &VolumeNodes) {
        for (slot, node) in &known.nodes {
            let value = |word: &str| match word {
                ".Service.Name" => Some(service.to_owned()),
                ".Task.Slot" => Some(slot.to_string()),
                _ => None,
            };
            for name in known.volumes.iter().filter_map(|name| mounts::expand(name, value)) {
                let claim = VolumeClaim {
                    service: service.to_owned(),
                    slot: *slot,
                    writes: true,
                    since: Some(known.created.get(slot).copied().unwrap_or_default()),
                    ..VolumeClaim::default()
                };
                self.add_migrated(&VolumeName(name), *node, claim);
            }
        }
    }

    fn add_migrated(&mut self, name: &VolumeName, node: NodeId, claim: VolumeClaim) {
        let Some(node) = self.node(node) else { return };
        let mut volume = self.volume_or_new(name, node);
        volume.last_used = volume.last_used.max(claim.since);
        volume.last_written = volume.last_written.max(claim.since.filter(|_| claim.writes));
        volume.claims.push(claim);
        self.put_volume(volume);
    }
}
