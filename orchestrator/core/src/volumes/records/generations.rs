//! Applies the generations that nodes find on their copies, and users' choices among copies.

use std::collections::{BTreeMap, BTreeSet};

use model::NodeId;
use model::object::generation::{Generation, Timeline};
use model::object::{NodeState, Replica, Service, Slot, Volume, VolumeContent};
use model::storage::VolumeName;
use model::wire::inventory::{Inventory, VolumeReport};

use crate::command::{CommandError, CommandResult, Response};
use crate::released::level3;
use crate::volumes::generations::{displaced, is_empty_spare, leaves_data};
use crate::volumes::operations::is_ready;
use crate::volumes::{has_vanished, location, mounts};
use crate::{State, Transaction};

impl State {
    /// Whether a task of this cluster was the last to start on the copy.
    pub(crate) fn is_written_here(&self, generation: &Generation) -> bool {
        self.cluster().is_some_and(|it| it.id == generation.writer.cluster)
    }

    /// Whatever puts other data in a place asks for a scan, so an earlier one is out of date.
    fn counts_generations(&self, inventory: &Inventory) -> bool {
        !level3::omits_generations(self) && inventory.scan == self.volume_scan().number
    }

    /// Those of the inventory that differ from the records, which `reports` may yet create.
    pub(super) fn generation_changes<'a>(
        &'a self,
        node: NodeId,
        inventory: &'a Inventory,
        reports: &'a BTreeMap<VolumeName, VolumeReport>,
    ) -> impl Iterator<Item = (VolumeName, Option<Generation>)> {
        let all = inventory.generations.iter().filter(|_| self.counts_generations(inventory));
        all.filter(move |(name, found)| match self.volume(name, node) {
            Some(known) => known.generation != **found || known.was_stopped,
            None => found.is_some() && reports.contains_key(*name),
        })
        .map(|(name, found)| (name.clone(), found.clone()))
    }

    pub(super) fn record_generations(&mut self, node: NodeId, changes: &Inventory) {
        if !self.counts_generations(changes) {
            return;
        }
        for (name, found) in &changes.generations {
            let Some(known) = self.volume(name, node) else { continue };
            let mut volume =
                Volume { generation: found.clone(), was_stopped: false, ..Volume::clone(known) };
            let timeline = known.generation.as_ref().map(|it| it.timeline.id);
            // Managers whose state has been lost have put data there again.
            if known.superseded
                && found
                    .as_ref()
                    .is_some_and(|it| !it.is_retired && Some(it.timeline.id) != timeline)
                && !self.is_abandoned_copy(known)
            {
                (volume.forgotten, volume.last_written) = (false, None);
            }
            // The former cluster may have gone back to it after its backup.
            if let Some(found) = found.as_ref().filter(|it| !self.is_written_here(it)) {
                volume.dropped_at = found.dropped_at;
            }
            volume.lacks = self.lacked(known, found.as_ref());
            self.put_volume(volume);
        }
    }

    /// The generation that should be in the copy's place, if `found` cannot stand in for it.
    fn lacked(&self, known: &Volume, found: Option<&Generation>) -> Option<Generation> {
        if let Some(retired) = found.filter(|it| it.is_retired) {
            let is_chosen = known.lacks.is_none() && known.generation.as_ref() == found;
            let newest = known.expected().filter(|it| it.includes(retired)).unwrap_or(retired);
            return (!is_chosen).then(|| Generation { is_retired: false, ..newest.clone() });
        }
        let expected = known.expected()?;
        let is_precious = self.is_precious(known);
        // No pipeline replaces what a task has written by nothing, but a fresh clone does.
        let is_wiped =
            known.content == VolumeContent::Empty && (known.is_file || expected.timeline.marks > 0);
        let is_accepted = match found {
            _ if leaves_data(self, known) => true,
            Some(found) if found.is_stale && !expected.is_stale && is_precious => false,
            Some(found) if found.continues(expected) => {
                found.dropped_at == expected.dropped_at || !self.has_missed_drop(known, found)
            }
            // Pipelines replace directories of code and configuration, also with earlier ones.
            Some(found) if found.data == expected.data => {
                known.name.is_directory() && !is_precious && self.may_be_swapped(known)
            }
            _ => {
                let mut services = known.writers().filter_map(|it| self.service_named(&it.service));
                let was_stopped = known.was_stopped || services.all(|it| is_stopped(it));
                (was_stopped && self.may_be_swapped(known))
                    || (!is_precious && known.lacks.is_none() && found.map_or(!is_wiped, |it| self.is_written_here(it)))
                    // Its node has dropped a former cluster's stamp. Had it been emptied, it would be missing.
                    || (known.content == VolumeContent::Empty && known.lacks.is_none() && !known.is_file && !self.is_written_here(expected))
            }
        };
        (!is_accepted).then(|| expected.clone())
    }

    /// Whether it is known to be no code or configuration, which pipelines replace.
    pub(crate) fn is_precious(&self, copy: &Volume) -> bool {
        mounts::is_exclusive(self, copy) || self.can_come_back(copy) || copy.has_sqlite
    }

    /// Whether a service mounts the copy only because its spec is from an earlier backup.
    fn has_missed_drop(&self, copy: &Volume, found: &Generation) -> bool {
        found.dropped_at.is_some_and(|at| {
            self.services_mounting(&copy.name).iter().any(|(service, writes)| {
                *writes && (!self.is_written_here(found) || service.meta.updated_at < at)
            })
        })
    }

    pub(crate) fn is_mounted_writable(&self, name: &VolumeName) -> bool {
        self.services_mounting(name).iter().any(|(_, writes)| *writes)
    }

    /// The service has other mounts now. The hosts note which data it has left, because they may
    /// outlive the managers' state.
    pub(super) fn note_drops(&mut self, service: &Service) {
        let Some(template) = service.templates.get(&service.template) else { return };
        let name = &service.spec.name;
        let claims = self.claiming_slots(name).into_iter().flat_map(|it| self.claims_of(name, it));
        let changed = claims.filter(|(copy, claim)| {
            let node = self.node(copy.node).map(AsRef::as_ref);
            let mut own =
                mounts::of(service, template, Slot::Replica(claim.slot), node).into_iter();
            let is_dropped =
                !self.is_mounted_writable(&copy.name) && own.all(|it| it.name != copy.name);
            claim.writes && copy.generation.is_some() && copy.dropped_at.is_some() != is_dropped
        });
        for mut copy in Vec::from_iter(changed.map(|it| it.0.clone())) {
            // The managers have caught up with what the host knows.
            let found =
                copy.generation.as_ref().filter(|it| it.dropped_at.is_some() && !it.is_retired);
            copy.lacks = copy.lacks.filter(|lacks| found.is_none_or(|it| !it.continues(lacks)));
            copy.dropped_at = copy.dropped_at.is_none().then_some(self.clock());
            self.put_volume(copy);
        }
    }

    /// Whether the data is intact and was last used in this cluster, so that a user knows what is there.
    fn may_be_swapped(&self, copy: &Volume) -> bool {
        copy.lacks.is_none()
            && copy.generation.as_ref().is_some_and(|it| !it.is_retired && self.is_written_here(it))
    }

    /// A service starts that was stopped. Its data may have been swapped since the last scan.
    pub(super) fn accept_swapped(&mut self, service: &Service, names: &[VolumeName]) {
        let copies = names.iter().flat_map(|name| self.volumes_named(name)).filter(|it| {
            self.may_be_swapped(it)
                && it.writers().any(|claim| claim.service == service.spec.name)
                && it.writers().all(|claim| !claim.in_use)
        });
        for copy in Vec::from_iter(copies.cloned()) {
            self.put_volume(Volume { was_stopped: true, ..Volume::clone(&copy) });
        }
    }

    /// Drops the record of a removed node's copy. Should the host return, that copy rivals nothing.
    pub(super) fn give_up(&mut self, copy: &Volume) {
        self.drop_volume(&copy.name, copy.node);
        // The host may have been another node when a task last started there.
        let written = copy.generation.as_ref().filter(|it| !it.is_copied && it.timeline.runs > 0);
        let nodes =
            BTreeSet::from_iter(written.map(|it| it.writer.node).into_iter().chain([copy.node]));
        if !level3::omits_generations(self) {
            self.note_given_up(nodes);
        }
    }

    /// Lets the slots whose copy is gone or old go on with one that descends from it.
    pub(super) fn follow_successors(&mut self, name: &VolumeName) {
        for old in Vec::from_iter(self.volumes_named(name).cloned()) {
            if let Some(new) = self.successor(&old).cloned() {
                self.replace_copies(new, &[&*old]);
            }
        }
        if self.volumes_named(name).any(|it| it.is_intact() && it.writers().next().is_some()) {
            self.shelve_retired(name);
        }
        self.gather_empty(name);
    }

    /// Lets the empty volumes of this one's writers follow their other data. Generations do not
    /// suffice, because hosts drop those that a former cluster has left on empty directories.
    fn gather_empty(&mut self, name: &VolumeName) {
        let writers = self.volumes_named(name).flat_map(|it| it.writers());
        let writers = writers.filter(|it| self.claims_of(&it.service, it.slot).len() > 1);
        let slots = BTreeSet::from_iter(writers.map(|it| (it.service.clone(), it.slot)));
        for (service, slot) in slots {
            for (old, new) in self.empty_apart(&service, slot).unwrap_or_default() {
                self.replace_copies(new, &[&old]);
            }
        }
    }

    /// The slot's empty copies on other nodes than its data, each with the one beside that data.
    fn empty_apart(&self, service: &str, slot: u64) -> Option<Vec<(Volume, Volume)>> {
        let service = self.service_named(service).filter(|_| !level3::omits_generations(self))?;
        let template = service.templates.get(&service.template)?;
        let own = location::own_claims(self, service, template, Slot::Replica(slot));
        let written = own.into_iter().filter(|it| it.1.writes).map(|it| it.0);
        let (empty, others): (Vec<&Volume>, Vec<&Volume>) =
            written.partition(|it| it.content == VolumeContent::Empty);
        let home = others.iter().find(|it| it.is_spare() && it.generation.is_some())?.node;
        let pairs = empty.into_iter().filter_map(|old| {
            let new = self.volume(&old.name, home).filter(|it| it.claims.is_empty())?;
            let is_own =
                new.generation.as_ref().is_some_and(|it| old.is_owned_by(&it.writer.owner));
            // A silent node may have written to it since, and a bare mount point looks empty.
            let is_empty = is_ready(self, old.node) && (old.is_intact() || old.is_retired());
            let fits = new.content == VolumeContent::Empty || (new.is_spare() && is_own);
            // Another service may go on with it where it is.
            let is_shared = old.writers().any(|it| !it.is_of(&service.spec.name, slot));
            (is_empty && fits && !is_shared).then(|| (old.clone(), new.chosen()))
        });
        others.iter().all(|it| it.node == home).then_some(pairs.collect())
    }

    /// No task waits any longer for the data that has replaced the unclaimed retired copies.
    pub(super) fn shelve_retired(&mut self, name: &VolumeName) {
        let retired = self
            .volumes_named(name)
            .filter(|it| it.lacks.is_some() && it.claims.is_empty() && it.is_retired());
        for copy in Vec::from_iter(retired.cloned()) {
            self.mark_superseded(&copy);
        }
    }

    fn successor(&self, old: &Volume) -> Option<&Volume> {
        let is_gone = old.lacks.is_some()
            || has_vanished(self, old)
            || self.node(old.node).is_none_or(|it| it.status.state == NodeState::Disconnected);
        let expected = old.expected().filter(|_| is_gone && !old.forgotten)?;
        let is_unclaimed = old.writers().next().is_none();
        let is_known = |name: &str| self.service_named(name).is_some();
        let heirs = Vec::from_iter(self.volumes_named(&old.name).filter_map(|copy| {
            let found = copy.generation.as_ref()?;
            let is_present = self.node(copy.node)?.status.state != NodeState::Disconnected;
            let is_free = copy.claims.iter().all(|it| old.claim(&it.service, it.slot).is_some());
            // Another cluster may have been a drill, and a plain copy lacks what its source wrote later.
            let is_heir = found.includes(expected)
                && found.writer.cluster == expected.writer.cluster
                && !found.is_copied
                && (is_unclaimed || is_free && old.shares_owner(found, is_known));
            // What has moved may have run empty since, as it may in its place.
            let may_be_empty = self.is_written_here(found)
                && found.timeline.id != expected.timeline.id
                && !self.must_have_data(old);
            let is_usable = copy.is_spare() || (may_be_empty && is_empty_spare(copy));
            (copy.node != old.node && is_present && is_usable && is_heir)
                .then_some((&**copy, found))
        }));
        let newest = heirs.iter().find(|(_, it)| heirs.iter().all(|other| it.includes(other.1)));
        newest.map(|(copy, _)| *copy)
    }

    /// Records on a copy that a user has just chosen which data of the state `before` it displaces.
    /// That of another cluster is left out, because this one may be a drill.
    pub(super) fn note_replaced(&mut self, before: &State, name: &VolumeName, node: NodeId) {
        let Some(copy) = self.volume(name, node) else { return };
        let displaced = before.volumes_named(name).filter(|old| {
            !old.superseded
                && (old.node == node || self.volume(name, old.node).is_none_or(|it| it.superseded))
        });
        let given_up = displaced.filter_map(|it| it.expected());
        let replaces = given_up.filter(|it| self.is_written_here(it)).flat_map(|it| {
            // Its host may yet mark the last writes.
            let last = Timeline { marks: it.timeline.marks + 1, ..it.timeline };
            it.ancestors.iter().copied().chain([last])
        });
        let copy = Volume { replaces: replaces.collect(), ..Volume::clone(copy) };
        self.put_volume(copy);
    }

    /// Makes `new` the valid copy, in the place of the others.
    fn replace_copies(&mut self, mut new: Volume, others: &[&Volume]) {
        for old in others {
            self.hand_over(old, &mut new);
            new.last_used = new.last_used.max(old.last_used);
            new.last_written = new.last_written.max(old.last_written);
        }
        self.put_volume(new);
    }
}

/// Whether a user has scaled the service to 0.
pub(super) fn is_stopped(service: &Service) -> bool {
    mounts::replicas(service) == Some(0) && service.settings.autoscale.is_none()
}

impl Transaction<'_> {
    pub(crate) fn use_volume(&mut self, name: &VolumeName, node: NodeId) -> CommandResult {
        let before = self.state.clone();
        let copy = before.volume(name, node);
        let copy = copy.ok_or_else(|| CommandError::Outdated { what: name.to_string() })?;
        let others = displaced(&before, copy);
        let chosen = Volume { last_written: Some(self.now), ..copy.chosen() };
        // A directory that no replica wrote to may be its host's own, which other tasks still mount.
        let (unrelated, old): (Vec<&Volume>, Vec<&Volume>) =
            others.iter().copied().partition(|it| {
                it.name.is_directory() && it.generation.is_none() && it.writers().next().is_none()
            });
        for other in unrelated {
            self.forget_volume(name, other.node)?;
        }
        // The backups of a copy that has other writes do not stand for this one.
        let is_other = |it: &&&Volume| {
            let both = copy.generation.as_ref().zip(it.expected());
            both.is_some_and(|(new, old)| !new.has_writes_of(old))
        };
        for claim in old.iter().filter(is_other).flat_map(|it| it.writers()) {
            let replica = Replica { service: claim.service.clone(), slot: claim.slot };
            self.change_record(&replica, |it| {
                (it.last_success, it.inherited) = (None, None);
                (it.last_verified, it.inherited_verified) = (None, None);
            });
        }
        self.state.replace_copies(chosen, &old);
        self.state.note_replaced(&before, name, node);
        self.state.gather_empty(name);
        self.state.request_scan();
        others.iter().for_each(|it| self.replan_node(it.node));
        Ok(Response::Done)
    }
}
