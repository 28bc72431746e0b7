//! Keeps the claims on volumes in step with tasks.
//!
//! A claim begins with the assignment, because a task can write long before its report arrives. It
//! lasts if the task may have run, and then replaces the slot's claims on other nodes. A standby
//! claims nothing until it is released: the slot's data is with the task that may still return.

use model::object::{
    Node, OperationSpec, Replica, Service, Slot, Task, Template, Volume, VolumeClaim, VolumeContent,
};
use model::storage::VolumeName;
use model::{NodeId, TaskState};

use crate::State;
use crate::released::level2;
use crate::volumes::location::{has_shared_device, requirements_of};
use crate::volumes::mounts::{self, DataMount};
use crate::volumes::{self, Policy, global};

/// Bounds the ended claims on one copy: a job has a slot for each completion.
const MAX_CLAIMS: usize = 256;

/// An orphan's node may have started it unheard. A staged container may be called off unstarted.
fn may_have_run(task: &Task) -> bool {
    (task.status.container.is_some() && !task.is_staged)
        || task.status.running_since.is_some()
        || matches!(
            task.status.state,
            TaskState::Complete | TaskState::Failed | TaskState::Orphaned
        )
}

fn claimed_node(task: &Task) -> Option<NodeId> {
    task.node.filter(|_| !task.is_standby)
}

impl State {
    /// Claims what the slot's next task mounts on the node. The planner calls it on a copy of the
    /// state, so that the tasks of one plan know of each other.
    pub(crate) fn claim_volumes(
        &mut self,
        service: &Service,
        template: &Template,
        slot: Slot,
        node: NodeId,
    ) {
        let (Slot::Replica(number), Some(node)) = (slot, self.node(node).cloned()) else { return };
        for mount in mounts::of(service, template, slot, Some(&*node)) {
            // Any other path may be a file, or on a file server.
            let is_data = !mount.name.is_directory()
                || self.volume(&mount.name, node.id).is_some()
                || if node.description.reports_volumes() {
                    mount.creates
                } else {
                    self.could_start_empty(&mount)
                };
            if is_data {
                self.claim(service, number, &mount, &node);
            }
        }
    }

    /// Restored data is the replica's from then on, also if it has never run.
    pub(super) fn claim_restored(&mut self, replica: &Replica, spec: &OperationSpec) {
        let service = self.service_named(&replica.service).cloned();
        let Some((service, node)) = service.zip(self.node(spec.node).cloned()) else { return };
        let Some(template) = service.templates.get(&service.template) else { return };
        let (slot, now) = (replica.slot, self.clock());
        for mount in mounts::of(&service, template, Slot::Replica(slot), Some(&*node)) {
            let is_new = |it: &Volume| it.claim(&replica.service, slot).is_none();
            let copy = self.volume(&mount.name, node.id);
            if !spec.volumes.contains(&mount.name) || !copy.is_some_and(|it| is_new(it)) {
                continue;
            }
            self.claim(&service, slot, &mount, &node);
            let mut volume = self.volume_or_new(&mount.name, &node);
            for claim in volume.claims.iter_mut().filter(|it| it.is_of(&replica.service, slot)) {
                (claim.in_use, claim.since) = (false, Some(now));
            }
            self.put_volume(volume);
        }
    }

    /// An older agent reports no directories. Its own counts as data if another node would offer
    /// the task a different one.
    fn could_start_empty(&self, mount: &DataMount) -> bool {
        let copies = || self.volumes_named(&mount.name);
        mount.writes
            && (mount.creates || copies().next().is_some())
            && copies().all(|copy| copy.content != VolumeContent::Shared)
    }

    /// A node has reported this directory, which tasks of older agents may be using too.
    pub(super) fn claim_on_old_nodes(&mut self, name: &VolumeName) {
        let before = self.clone();
        let is_data = |mount: &DataMount| mount.name == *name && before.could_start_empty(mount);
        for task in before.old_nodes().flat_map(|node| before.tasks_on(node.id)) {
            let slot = before.tasks_in(task.service, task.slot);
            let last = slot.filter(|it| claimed_node(it).is_some()).last();
            if last.is_some_and(|it| it.id == task.id)
                && mounts::of_task(self, task).iter().any(is_data)
            {
                self.claim_late(task, is_data);
                self.update_claims(task);
            }
        }
    }

    fn claim(&mut self, service: &Service, slot: u64, mount: &DataMount, node: &Node) {
        if has_shared_device(self, mount) {
            return;
        }
        let name = &service.spec.name;
        let mut volume = self.volume_or_new(&mount.name, node);
        let known = volume.claim(name, slot).cloned().unwrap_or_else(|| VolumeClaim {
            service: name.clone(),
            slot,
            initial_replicas: self.initial_replicas(service, mount),
            began_empty: !volume.holds_data(),
            ..VolumeClaim::default()
        });
        let newest = self.claims_of(name, slot).iter().map(|(_, it)| it.generation).max();
        volume.claims.retain(|claim| !claim.is_of(name, slot));
        if volume.claims.len() >= MAX_CLAIMS
            && let Some(oldest) =
                volume.claims.iter().position(|it| !it.in_use && it.service == *name)
        {
            volume.claims.remove(oldest);
        }
        volume.claims.push(VolumeClaim {
            owner: Some(service.id),
            generation: newest.unwrap_or(0) + 1,
            writes: mount.writes,
            in_use: true,
            released: false,
            former: None,
            ..known
        });
        volume.forgotten = false;
        // Its node makes no directory in the place of a known generation.
        if volume.content == VolumeContent::Missing
            && Policy::of(&service.spec.labels).is_some_and(Policy::leaves_data)
        {
            (volume.generation, volume.lacks) = (None, None);
        }
        self.put_volume(volume);
    }

    /// See [`VolumeClaim::initial_replicas`]. Services that write to one new volume stay together.
    fn initial_replicas(&self, service: &Service, mount: &DataMount) -> u64 {
        let mut claims = self.volumes_named(&mount.name).flat_map(|volume| &volume.claims);
        if let Some(sibling) = claims.find(|claim| claim.service == service.spec.name) {
            return sibling.initial_replicas;
        }
        let others = self.services_mounting(&mount.name);
        let is_taken = others.iter().any(|(other, writes)| *writes && other.id != service.id)
            || self
                .volumes_named(&mount.name)
                .any(|it| it.holds_data() || it.claims.iter().any(|claim| claim.writes));
        if is_taken { 0 } else { mounts::replicas(service).unwrap_or(0) }
    }

    /// A task has been stored.
    pub(crate) fn track_volumes(
        &mut self,
        old: Option<&Task>,
        task: &Task,
        template: Option<&Template>,
    ) {
        let template =
            template.filter(|it| it.task.mounts().next().is_some() && level2::has_records(self));
        let (Some(template), Some(node)) = (template, claimed_node(task)) else { return };
        let Some(service) = self.service(task.service).cloned() else { return };
        let old = old.filter(|old| claimed_node(old).is_some());
        if old.is_none() {
            self.claim_volumes(&service, template, task.slot, node);
        }
        let has_created = volumes::has_created(task) && !old.is_some_and(volumes::has_created);
        if has_created {
            self.claim_late(task, |mount| volumes::created_names(task).any(|it| it == mount.name));
        }
        let phase = |it: &Task| (may_have_run(it), it.status.state.is_terminal(), it.leaves);
        if has_created || old.map(phase).unwrap_or_default() != phase(task) {
            self.update_claims(task);
        }
    }

    /// A task's record has been dropped. Its last report may have replaced all earlier ones.
    pub(crate) fn untrack_volumes(&mut self, task: &Task) {
        if !task.status.state.is_terminal() {
            self.record_use(task, true);
        }
    }

    /// No service will have the name of a one-off command again. What it wrote stays on record as data.
    pub(crate) fn drop_one_off_claims(&mut self, service: &Service) {
        if service.one_off.is_none() {
            return;
        }
        let name = &service.spec.name;
        let claimed: Vec<Volume> =
            self.claims_of(name, 0).into_iter().map(|(volume, _)| volume.clone()).collect();
        for mut volume in claimed {
            volume.claims.retain(|claim| claim.service != *name);
            self.put_volume(volume);
        }
    }

    /// Claims those of a placed task's mounts that have turned out to be local data.
    pub(super) fn claim_late(&mut self, task: &Task, is_data: impl Fn(&DataMount) -> bool) {
        let service = self.service(task.service).cloned();
        let node = claimed_node(task).and_then(|id| self.node(id)).cloned();
        let (Some(service), Some(node), Slot::Replica(slot)) = (service, node, task.slot) else {
            return;
        };
        for mount in mounts::of_task(self, task) {
            let claims = self.claims_of(&service.spec.name, slot);
            let is_claimed = claims.iter().any(|(volume, claim)| {
                volume.name == mount.name && (volume.node == node.id || claim.in_use)
            });
            if is_data(&mount) && !is_claimed {
                self.claim(&service, slot, &mount, &node);
            }
        }
    }

    pub(crate) fn update_claims(&mut self, task: &Task) {
        self.record_use(task, may_have_run(task));
    }

    /// A claim on a node that the database has left ends once it has run on one of its present nodes.
    pub(super) fn update_global_claims(&mut self, service: &Service, changed: Option<&Task>) {
        let copies = global::copies(self, service, changed);
        let Some(requirements) = copies.first().and_then(|_| requirements_of(self, service)) else {
            return;
        };
        let (present, left): (Vec<_>, Vec<_>) = copies
            .into_iter()
            .partition(|it| self.node(it.node).is_some_and(|node| requirements.selects(node)));
        for mut copy in left {
            copy.global_claim.take_if(|_| !present.is_empty());
            self.put_volume(copy);
        }
        for copy in present {
            if self.volume(&copy.name, copy.node).is_none_or(|it| **it != copy) {
                self.put_volume(copy);
            }
        }
    }

    fn record_use(&mut self, task: &Task, has_run: bool) {
        let now = self.clock();
        let (Some(service), Some(node)) = (self.service(task.service).cloned(), claimed_node(task))
        else {
            return;
        };
        if service.removed.is_none() {
            self.update_global_claims(&service, Some(task));
        }
        for mount in mounts::of_task(self, task) {
            let Some(known) = self.volume(&mount.name, node) else { continue };
            let mut volume = Volume::clone(known);
            if has_run {
                volume.last_used = Some(now);
            }
            let own = volume.claims.iter_mut().find(|claim| {
                Slot::Replica(claim.slot) == task.slot && claim.service == service.spec.name
            });
            let mut lasting = None;
            if let Some(claim) = own {
                // The claim may have passed to a new service of the same name.
                let owner = claim.owner.unwrap_or(service.id);
                let tasks =
                    self.tasks_in(owner, task.slot).chain(self.tasks_in(service.id, task.slot));
                let here: Vec<_> = tasks.filter(|it| claimed_node(it) == Some(node)).collect();
                claim.in_use = here.iter().any(|it| !it.status.state.is_terminal());
                if here.iter().all(|it| it.meta.version <= task.meta.version) {
                    claim.released = task.leaves;
                }
                if has_run {
                    claim.since = claim.since.or(Some(now));
                    lasting = Some(claim.clone());
                }
            }
            if let Some(claim) = lasting {
                if claim.writes {
                    volume.last_written = Some(now);
                }
                self.supersede(&service, &volume, &claim);
            }
            volume.claims.retain(|claim| claim.in_use || claim.since.is_some());
            self.put_volume(volume);
        }
    }

    /// Ends the slot's older claims on other copies of the volume.
    fn supersede(&mut self, service: &Service, volume: &Volume, claim: &VolumeClaim) {
        let older = self
            .claims_of(&claim.service, claim.slot)
            .into_iter()
            .filter(|(other, it)| other.name == volume.name && it.generation < claim.generation);
        let older: Vec<Volume> = older.map(|(other, _)| other.clone()).collect();
        let policy = Policy::of(&service.spec.labels).unwrap_or_default();
        for mut other in older {
            // Data that was moved by hand has moved for all services.
            let has_moved = claim.writes
                && matches!(policy, Policy::Stay | Policy::Shared)
                && volume.content == VolumeContent::Data
                && volume.copied_at > other.last_written;
            other.claims.retain(|it| {
                if it.service == claim.service {
                    it.slot != claim.slot
                } else {
                    it.in_use || !has_moved
                }
            });
            self.put_volume(other);
        }
    }
}
