//! Applies what nodes report of their volumes, and what users give up or restore.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::object::{
    InventoryStatus, Node, NodeState, Service, Volume, VolumeClaim, VolumeContent, VolumeScan,
};
use model::storage::VolumeName;
use model::wire::inventory::{Inventory, VolumeReport};
use model::{NodeId, Timestamp};

use super::generations::is_stopped;
use crate::command::{Command, CommandResult, Force, Response};
use crate::released::{Lower, level2, level3};
use crate::volumes::generations::is_written_since;
use crate::volumes::{mounts, slots, users};
use crate::{State, Transaction};

/// Keeps an entry small. The rest follows in further commands.
const MAX_CHANGES: usize = 1_000;

impl State {
    /// The command that writes what is new in a node's inventory, if anything is.
    pub(crate) fn inventory_changes(&self, node: NodeId, inventory: &Inventory) -> Option<Command> {
        let host = self.node(node).filter(|_| level2::has_records(self))?;
        let status = host.inventory.as_ref();
        // Nothing is known of an engine that has never answered.
        let engine_id = inventory.engine_id.as_ref().or(status.map(|it| &it.engine_id))?;
        let changed = inventory.volumes.iter().filter_map(|(name, report)| {
            let known = self.volume(name, node);
            let digest = report.digest.filter(|_| !level3::omits_generations(self));
            let has_sqlite =
                report.has_sqlite && name.is_directory() && !level3::omits_generations(self);
            let report = &VolumeReport { has_sqlite, ..*report };
            let is_same = |it: &Arc<Volume>| {
                (it.content, it.is_file) == (report.content, report.is_file)
                    && (it.has_sqlite || !has_sqlite)
                    && !self.becomes_newer(it, report.modified)
                    && (it.digest == digest || (it.digest.is_some() && !self.awaits_writer(name)))
            };
            let report = match (known.map(|it| it.content), report.content) {
                // Agents of 0.2.0 took a placeholder for data. It never had more than that.
                (Some(VolumeContent::Data), VolumeContent::Empty)
                    if report.modified.is_some()
                        && known.is_some_and(|it| it.modified == report.modified) =>
                {
                    *report
                }
                (content, VolumeContent::Empty)
                    if known.is_some_and(|it| {
                        (self.must_have_data(it) && !self.is_beside_database(it, inventory))
                            || self.awaits_restore(it, inventory)
                            || self.has_vanished_in_use(it) && !self.is_mounted_writable(name)
                    }) =>
                {
                    (content != Some(VolumeContent::Missing))
                        .then_some(VolumeContent::Missing.into())?
                }
                // What a task has used and the agent cannot read counts as data.
                (Some(VolumeContent::Unknown), VolumeContent::Unknown) => {
                    VolumeContent::Data.into()
                }
                (_, VolumeContent::Unknown | VolumeContent::Missing) => return None,
                _ if known.is_some_and(is_same) => return None,
                _ => VolumeReport { digest, ..*report },
            };
            Some((name.clone(), report))
        });
        let gone = self.volumes_on(node).filter(|it| {
            let was_looked_for = if it.name.is_directory() {
                inventory.scan == self.volume_scan().number
                    && (self.is_scanned(&it.name) || !self.is_remembered(it))
            } else {
                inventory.engine_id.is_some()
            };
            was_looked_for
                && !matches!(it.content, VolumeContent::Unknown | VolumeContent::Missing)
                && !inventory.volumes.contains_key(&it.name)
        });
        let gone = gone.map(|it| (it.name.clone(), VolumeReport::from(VolumeContent::Missing)));
        let volumes: BTreeMap<_, _> = changed.chain(gone).take(MAX_CHANGES).collect();
        let generations = self.generation_changes(node, inventory, &volumes);
        let generations: BTreeMap<_, _> = generations.take(MAX_CHANGES).collect();
        let is_known = volumes.is_empty()
            && generations.is_empty()
            && status.is_some_and(|it| {
                it.scan == inventory.scan
                    && it.engine_id == *engine_id
                    && it.files == inventory.files
                    && it.missing_paths == inventory.missing_paths
            });
        let is_complete = volumes.len().max(generations.len()) < MAX_CHANGES;
        let (scan, engine_id) = (inventory.scan, inventory.engine_id.clone());
        let changes = Box::new(Inventory {
            scan,
            engine_id,
            volumes,
            files: inventory.files.clone(),
            missing_paths: inventory.missing_paths.clone(),
            generations,
        });
        (!is_known).then_some(Command::ReportVolumes { node, changes, is_complete })
    }

    /// Whether a write at that time makes the copy newer than a replica's. Only then is it worth an entry.
    fn becomes_newer(&self, copy: &Volume, modified: Option<Timestamp>) -> bool {
        !level3::omits_generations(self)
            && modified > copy.modified
            && self.volumes_named(&copy.name).any(|own| {
                is_written_since(self, own, copy, modified)
                    && !is_written_since(self, own, copy, copy.modified)
            })
    }

    /// Only then is a changed digest worth an entry.
    fn awaits_writer(&self, name: &VolumeName) -> bool {
        self.is_mounted_writable(name)
            && self.volumes_named(name).all(|it| it.writers().next().is_none())
    }

    /// Whether a directory's record stays while no service mounts it. Content that was found anew
    /// beside a service's own copy would pass for that data, moved there by hand.
    fn is_remembered(&self, copy: &Volume) -> bool {
        copy.last_written.is_some()
            || copy.forgotten
            || (!level3::omits_generations(self)
                && copy.content == VolumeContent::Data
                && self.volumes_named(&copy.name).any(|it| it.writers().next().is_some()))
    }

    /// A spool directory may run empty. That of a database has then lost its disk.
    pub(super) fn must_have_data(&self, volume: &Volume) -> bool {
        matches!(volume.content, VolumeContent::Data | VolumeContent::Missing)
            && mounts::is_exclusive(self, volume)
    }

    /// Whether no file was ever seen in a missing copy, and its database has its files in another
    /// volume, as in an image's `VOLUME` below this one.
    fn is_beside_database(&self, volume: &Volume, inventory: &Inventory) -> bool {
        let mut others = volume.writers().flat_map(|it| self.claims_of(&it.service, it.slot));
        !level3::trusts_emptied_volumes(self)
            && (volume.content, volume.modified) == (VolumeContent::Missing, None)
            && !mounts::has_data_directory(self, volume)
            && others.any(|(it, _)| {
                inventory.volumes.get(&it.name).is_some_and(|it| it.content == VolumeContent::Data)
                    && it.dropped_at.is_none()
                    && mounts::is_exclusive(self, it)
            })
    }

    /// An empty place does not stand in for lost data that can come back. It may have been empty all
    /// along only if no file was ever seen in it, and its replica has content in another volume.
    fn awaits_restore(&self, volume: &Volume, inventory: &Inventory) -> bool {
        let has_content = |it: &Volume| {
            inventory.volumes.get(&it.name).is_some_and(|it| it.content == VolumeContent::Data)
        };
        let is_alone = |claim: &VolumeClaim| {
            !self.claims_of(&claim.service, claim.slot).iter().any(|it| has_content(it.0))
        };
        volume.content == VolumeContent::Missing
            && self.can_come_back(volume)
            && (volume.modified.is_some() || volume.writers().any(is_alone))
    }

    /// Whether its data has a backup, or a disk of its own, whose bare mount point looks empty.
    pub(super) fn can_come_back(&self, volume: &Volume) -> bool {
        let mut services = volume.writers().filter_map(|it| self.service_named(&it.service));
        !volume.is_file && services.any(|it| it.settings.backup.is_some())
            || volume.disk() == Some(volume.name.0.as_str())
    }

    /// Whether `node` is the host that had this copy under another id. Cloned machines share their
    /// engine's id, so the host name has to match too, which the caller has checked. Two
    /// nodes that were members together are two hosts, whatever they are called.
    fn is_successor(&self, node: &Node, old: &Volume) -> bool {
        let former = self.node(old.node);
        let has_left = former.is_none_or(|it| it.status.state == NodeState::Disconnected);
        let is_replaced = former.is_some_and(|it| {
            it.meta.created_at < node.meta.created_at
                && it.description.address == node.description.address
        });
        let is_older_and_down = former.is_some_and(|it| {
            it.status.state == NodeState::Down && it.status.since <= node.meta.created_at
        });
        let is_same_engine = !old.engine_id.is_empty()
            && node.inventory.as_ref().is_some_and(|it| it.engine_id == old.engine_id);
        let own = self.volume(&old.name, node.id);
        // A reinstalled host counts once the data has been put back.
        let has_data = own.is_some_and(|it| {
            it.content == VolumeContent::Data
                && it.writers().all(|claim| old.claim(&claim.service, claim.slot).is_some())
        });
        // So does a volume in which no file was ever seen, if its replica's data has been put back.
        let mut others = old.writers().flat_map(|it| self.claims_of(&it.service, it.slot));
        let has_data = has_data
            || !level3::omits_generations(self)
                && old.content == VolumeContent::Empty
                && own.is_some_and(|it| it.content == VolumeContent::Empty)
                && others.any(|(other, _)| {
                    self.volume(&other.name, node.id)
                        .is_some_and(|it| it.content == VolumeContent::Data)
                });
        let was_beside = match former {
            Some(former) => node.meta.created_at < former.status.since,
            None => {
                old.last_used > Some(node.meta.created_at)
                    && old.expected().is_some_and(|it| self.is_written_here(it))
            }
        };
        if was_beside && !is_replaced && !level3::omits_generations(self) {
            false
        } else if has_left || is_replaced {
            is_same_engine || has_data || !node.description.reports_volumes()
        } else {
            is_older_and_down && is_same_engine && has_data
        }
    }

    /// Moves a record to the node, which knows better what the copy contains.
    fn take_over(&mut self, node: &Node, old: &Volume) {
        let mut volume = self.volume_or_new(&old.name, node);
        self.drop_volume(&old.name, old.node);
        if volume.content == VolumeContent::Unknown
            && old.content != VolumeContent::Unknown
            && node.inventory.is_some()
            && self.is_scanned(&old.name)
        {
            volume.content = VolumeContent::Missing;
        }
        if matches!(volume.content, VolumeContent::Unknown | VolumeContent::Missing) {
            volume.is_file = old.is_file;
        }
        if volume.content == VolumeContent::Empty && self.must_have_data(old) {
            volume.content = VolumeContent::Missing;
        }
        if !level3::trusts_emptied_volumes(self) {
            // A backup's record may be from before the first file.
            let may_have_had_files =
                old.content != VolumeContent::Empty || self.node(old.node).is_none();
            if volume.content == VolumeContent::Empty
                && may_have_had_files
                && self.can_come_back(old)
            {
                volume.content = VolumeContent::Missing;
            }
            if volume.content == VolumeContent::Missing {
                let seen = (old.content == VolumeContent::Data).then_some(self.clock());
                volume.modified =
                    old.modified.filter(|_| old.content != VolumeContent::Empty).or(seen);
            }
        }
        // The next report is held against it. The node starts nothing on other data meanwhile.
        // A place that was wiped before would pass for one that has run empty, and a record forgets
        // that while its service has yet to be restored.
        let wiped = old.lacks.clone().filter(|_| old.content == VolumeContent::Empty);
        if let Some(expected) = old.expected()
            && (wiped.is_some() || volume.writers().next().is_none())
        {
            (volume.generation, volume.lacks) = (Some(expected.clone()), wiped);
            self.request_scan();
        }
        volume.forgotten = old.forgotten && volume.claims.is_empty();
        (volume.superseded, volume.dropped_at) = (old.superseded, old.dropped_at);
        volume.copied_at = None;
        volume.has_sqlite |= old.has_sqlite;
        volume.global_claim = old.global_claim.clone().or(volume.global_claim);
        volume.last_used = volume.last_used.max(old.last_used);
        volume.last_written = volume.last_written.max(old.last_written);
        for mut claim in old.claims.iter().cloned() {
            // No report will say whether a task of the former node has run.
            if claim.in_use && claim.writes {
                volume.last_written = Some(self.clock());
            }
            claim.since = claim.since.or(Some(self.clock()));
            claim.in_use = false;
            // A recovery tells by it whether data has survived, or is from a deploy that came first.
            claim.began_empty &= !level3::trusts_emptied_volumes(self);
            match volume.claims.iter_mut().find(|it| it.is_of(&claim.service, claim.slot)) {
                Some(own) => {
                    own.owner = own.owner.or(claim.owner);
                    own.since = own.since.or(claim.since);
                }
                None => volume.claims.push(claim),
            }
        }
        self.put_volume(volume);
    }

    /// A service has been stored. Files change without any event, so the nodes look again whenever
    /// its tasks may need another place.
    pub(crate) fn track_service_volumes(&mut self, old: Option<&Service>, new: &Service) {
        if !level2::has_records(self) {
            return;
        }
        let scanned = |it: &Service| -> Vec<VolumeName> {
            let all = mounts::of_service(it).into_values();
            all.filter(|mount| mount.is_scanned()).map(|mount| mount.name).collect()
        };
        let (before, after) = (old.map(scanned).unwrap_or_default(), scanned(new));
        let needs_scan = if after.is_empty() {
            before.iter().any(VolumeName::is_directory)
        } else {
            before != after
                || old.is_some_and(|old| {
                    old.spec.task_template.placement != new.spec.task_template.placement
                        || (is_stopped(old) && !is_stopped(new))
                })
        };
        let expects_others = old.map(mounts::expected).unwrap_or_default() != mounts::expected(new);
        if needs_scan || expects_others && !level3::lets_data_go(self) {
            self.request_scan();
        }
        if before != after && new.removed.is_none() {
            self.note_drops(new);
        }
        if old.is_none_or(is_stopped) && !is_stopped(new) {
            self.accept_swapped(new, &after);
        }
        let runs = |it: &Service| it.removed.is_none() && mounts::replicas(it) > Some(0);
        if old.is_some_and(runs) && !runs(new) && new.job.is_none() && !level3::lets_data_go(self) {
            let numbers = self.claiming_slots(&new.spec.name).into_iter();
            let claims = numbers.flat_map(|it| self.claims_of(&new.spec.name, it));
            let copies = BTreeMap::from_iter(claims.map(|(it, _)| ((&it.name, it.node), it)));
            let noted = copies.into_values().map(|it| slots::noted(self, it, |id| id == new.id));
            Vec::from_iter(noted).into_iter().for_each(|it| self.put_volume(it));
        }
        if new.removed.is_some() {
            if old.is_some_and(|it| it.removed.is_none()) && !level3::lets_data_go(self) {
                self.note_former(new);
            }
            for volume in self.missing_volumes(new.id).cloned().collect::<Vec<_>>() {
                self.put_volume(volume);
            }
        }
    }

    /// The node's host name or engine may have changed.
    pub(crate) fn relabel_volumes(&mut self, node: &Node) {
        let hostname = &node.description.hostname;
        let engine_id = node.inventory.as_ref().map_or("", |it| &it.engine_id);
        let outdated = self
            .volumes_on(node.id)
            .filter(|it| it.hostname != *hostname || it.engine_id != engine_id);
        for old in outdated.cloned().collect::<Vec<_>>() {
            let (hostname, engine_id) = (hostname.clone(), engine_id.to_owned());
            self.put_volume(Volume { hostname, engine_id, ..Volume::clone(&old) });
        }
    }

    /// A node has been removed. Only force gives its data up.
    pub(crate) fn release_volumes(&mut self, node: NodeId, force: Force) {
        for volume in self.volumes_on(node).cloned().collect::<Vec<_>>() {
            if force == Force::Yes || !volume.holds_data() {
                self.give_up(&volume);
            }
        }
    }
}

impl Transaction<'_> {
    pub(crate) fn report_volumes(
        &mut self,
        id: NodeId,
        changes: &Inventory,
        is_complete: bool,
    ) -> CommandResult {
        let mut node = self.known_node(id)?;
        let (before, scan) = (node.inventory.clone(), self.state.volume_scan());
        let is_answer = before.as_ref().is_none_or(|it| it.scan < scan.number);
        // What a scan finds was there when it was requested. A first inventory shows no change.
        let copied_at = before.as_ref().map(|_| if is_answer { scan.at } else { self.now });
        if is_complete {
            let engine_id = changes.engine_id.clone().or(before.map(|it| it.engine_id));
            let (engine_id, revision) = (engine_id.unwrap_or_default(), self.revision);
            node.inventory = Some(InventoryStatus {
                engine_id,
                scan: changes.scan,
                revision,
                files: changes.files.clone(),
                missing_paths: changes.missing_paths.clone(),
            });
            self.put_inventory_status(&node);
            self.state.relabel_volumes(&node);
        }
        for (name, report) in &changes.volumes {
            let is_new = self.state.volume(name, id).is_none();
            let mut volume = self.state.volume_or_new(name, &node);
            let tasks: Vec<_> = users(self.state, &volume).into_iter().cloned().collect();
            if volume.content != report.content {
                let is_unused = tasks.is_empty() && volume.last_used.is_none();
                volume.copied_at =
                    copied_at.filter(|_| is_unused && report.content == VolumeContent::Data);
            }
            // The record of a database has to show that it had files.
            let has_lost_files = !level3::trusts_emptied_volumes(self.state)
                && (volume.content, report.content)
                    == (VolumeContent::Data, VolumeContent::Missing)
                && self.state.must_have_data(&volume);
            volume.modified = report.modified.or(has_lost_files.then_some(self.now));
            volume.content = report.content;
            volume.digest = report.digest;
            volume.has_sqlite |= report.has_sqlite;
            if report.content != VolumeContent::Missing {
                volume.is_file = report.is_file;
            }
            if self.state.is_abandoned_copy(&volume) {
                (volume.forgotten, volume.superseded) = (true, true);
            }
            self.state.put_volume(volume);
            for task in tasks.iter().filter(|_| is_new && report.content != VolumeContent::Missing)
            {
                self.state.claim_late(task, |mount| mount.name == *name);
                self.state.update_claims(task);
            }
            if is_new && name.is_directory() {
                self.state.claim_on_old_nodes(name);
            }
        }
        self.state.record_generations(id, changes);
        if is_complete {
            self.adopt_volumes(&node);
            if is_answer && changes.scan == scan.number && changes.engine_id.is_some() {
                self.drop_uncreated(id, scan);
            }
        }
        for name in changes.volumes.keys().chain(changes.generations.keys()) {
            self.state.follow_successors(name);
        }
        Ok(Response::Done)
    }

    /// Drops the copies that ended tasks were assumed to have created, and the scan did not find.
    fn drop_uncreated(&mut self, node: NodeId, scan: VolumeScan) {
        for volume in self.state.volumes_on(node).cloned().collect::<Vec<_>>() {
            if volume.content == VolumeContent::Unknown
                && volume.last_used <= Some(scan.at)
                && volume.claims.iter().all(|claim| !claim.in_use)
                && self.state.is_scanned(&volume.name)
            {
                if self.state.is_installed(&volume) {
                    self.state.put_volume(Volume {
                        content: VolumeContent::Missing,
                        ..Volume::clone(&volume)
                    });
                } else {
                    self.state.drop_volume(&volume.name, node);
                }
            }
        }
    }

    /// Gives a host the records that it had as another node, or in another cluster.
    fn adopt_volumes(&mut self, node: &Node) {
        let mut own = self.state.volumes_of_host(&node.description.hostname);
        own.retain(|it| it.node != node.id && self.state.is_successor(node, it));
        for old in own {
            self.state.take_over(node, &old);
            self.replan_node(old.node);
        }
    }

    /// The tasks of a silent node may have been kept only because their data was there.
    pub(super) fn replan_node(&mut self, id: NodeId) {
        if let Ok(node) = self.known_node(id) {
            self.put_node(node);
        }
    }

    /// Succeeds without a record too: the report of a deleted volume may have come first.
    pub(crate) fn forget_volume(&mut self, name: &VolumeName, node: NodeId) -> CommandResult {
        let Some(old) = self.state.volume(name, node).cloned() else { return Ok(Response::Done) };
        if self.state.node(node).is_some() {
            let mut volume = Volume {
                forgotten: true,
                claims: Vec::new(),
                global_claim: None,
                ..Volume::clone(&old)
            };
            // No report would ever say that such a copy has been deleted.
            volume.superseded &= old.content != VolumeContent::Unknown;
            self.state.put_volume(volume);
            self.replan_node(node);
        } else {
            self.state.give_up(&old);
        }
        self.state.shelve_retired(name);
        Ok(Response::Done)
    }

    pub(crate) fn restore_volumes(&mut self, volumes: &[Volume]) -> CommandResult {
        self.note_awaited(volumes);
        for saved in volumes {
            let mut volume =
                Volume { was_stopped: false, digest: None, ..saved.clone() }.lowered(self.state);
            volume.claims.retain(|claim| claim.since.is_some());
            for claim in &mut volume.claims {
                claim.owner = self.state.service_named(&claim.service).map(|service| service.id);
                if std::mem::take(&mut claim.in_use) && claim.writes {
                    volume.last_written = Some(self.now);
                }
            }
            match self.known_node(volume.node) {
                Ok(node) => self.state.take_over(&node, &volume),
                Err(_) => self.state.put_volume(volume),
            }
        }
        let hostnames: BTreeSet<&String> = volumes.iter().map(|it| &it.hostname).collect();
        let hosts = self.state.nodes().filter(|it| hostnames.contains(&it.description.hostname));
        let hosts: Vec<Arc<Node>> = hosts.cloned().collect();
        for node in hosts {
            self.adopt_volumes(&node);
        }
        volumes.iter().for_each(|it| self.state.follow_successors(&it.name));
        Ok(Response::Done)
    }
}
