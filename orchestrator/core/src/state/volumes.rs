//! Stores and indexes the records of volumes. The rules that change them are in `volumes/records`.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use imbl::OrdSet;

use model::object::{Node, Service, Volume, VolumeClaim, VolumeContent, VolumeScan};
use model::storage::VolumeName;
use model::wire::inventory::InventoryOrder;
use model::{Id, NodeId, ServiceId};

use super::index::{keep, mark};
use super::read::with_any_id;
use super::{Map, State};
use crate::released::{level2, level3};
use crate::volumes::{blank_volume, mounts};

/// The name and the node of a copy.
pub(super) type VolumeKey = (VolumeName, NodeId);

const MAX_GIVEN_UP: usize = 256;

/// Sorts before all others.
const FIRST_KEY: VolumeKey = (VolumeName(String::new()), NodeId(Id(0)));

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct VolumeIndex {
    by_node: OrdSet<(NodeId, VolumeName)>,
    by_hostname: OrdSet<(String, VolumeKey)>,
    /// By the service name and slot of each claim.
    by_slot: OrdSet<(String, u64, VolumeKey)>,
    /// Vanished and replaced copies, by the services that wrote to them.
    missing: OrdSet<(ServiceId, VolumeKey)>,
    /// The services that mount a name, and whether they can write to it.
    services: Map<(VolumeName, ServiceId), bool>,
    /// The directories that nodes look for.
    scanned: OrdSet<(VolumeName, ServiceId)>,
    /// The paths of which they only tell whether they exist.
    expected: OrdSet<(String, ServiceId)>,
}

impl VolumeIndex {
    /// Puts a copy in (`up`) or takes it out.
    pub(super) fn volume(&mut self, volume: &Volume, up: bool) {
        let key = || (volume.name.clone(), volume.node);
        mark(&mut self.by_node, (volume.node, volume.name.clone()), up);
        mark(&mut self.by_hostname, (volume.hostname.clone(), key()), up);
        for claim in &volume.claims {
            mark(&mut self.by_slot, (claim.service.clone(), claim.slot, key()), up);
        }
        if !volume.is_intact() {
            for owner in volume.writers().filter_map(|claim| claim.owner) {
                mark(&mut self.missing, (owner, key()), up);
            }
        }
    }

    /// Puts a service in (`up`) or takes it out.
    pub(super) fn service(&mut self, service: &Service, up: bool) {
        for (name, mount) in mounts::of_service(service) {
            if name.is_directory() && mount.is_scanned() {
                mark(&mut self.scanned, (name.clone(), service.id), up);
            }
            keep(&mut self.services, (name, service.id), mount.writes, up);
        }
        for path in mounts::expected(service) {
            mark(&mut self.expected, (path.to_owned(), service.id), up);
        }
    }
}

impl State {
    /// Every copy, by name and node.
    pub fn volumes(&self) -> impl Iterator<Item = &Arc<Volume>> {
        self.volumes.values()
    }

    /// The copy of this name on the node.
    #[must_use]
    pub fn volume(&self, name: &VolumeName, node: NodeId) -> Option<&Arc<Volume>> {
        self.volumes.get(&(name.clone(), node))
    }

    /// The copies of this name, by node.
    pub fn volumes_named<'a>(
        &'a self,
        name: &VolumeName,
    ) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        self.volumes.range(with_any_id(name.clone())).map(|(_, volume)| volume)
    }

    /// The copies of the directories around this one and inside of it.
    pub(crate) fn nested_volumes<'a>(
        &'a self,
        name: &VolumeName,
    ) -> impl Iterator<Item = &'a Volume> {
        let parents = name.0.match_indices('/').map(|(at, _)| VolumeName(name.0[..at].to_owned()));
        let inside = self.volumes.range(keys_inside(name)).map(|(_, it)| it);
        parents.flat_map(|it| self.volumes_named(&it)).chain(inside).map(AsRef::as_ref)
    }

    /// The copies on a node, by name.
    pub fn volumes_on(&self, node: NodeId) -> impl Iterator<Item = &Arc<Volume>> {
        let keys = self.index.volumes.by_node.range((node, VolumeName(String::new()))..);
        keys.take_while(move |key| key.0 == node).filter_map(move |key| self.volume(&key.1, node))
    }

    /// The copies on all nodes that have had this host name.
    pub(crate) fn volumes_of_host(&self, hostname: &str) -> Vec<Arc<Volume>> {
        let keys = self.index.volumes.by_hostname.range((hostname.to_owned(), FIRST_KEY)..);
        let keys = keys.take_while(|key| key.0 == hostname);
        keys.filter_map(|key| self.volumes.get(&key.1)).cloned().collect()
    }

    /// The name of each copy that begins so.
    pub(crate) fn volume_names(&self, prefix: String) -> impl Iterator<Item = &String> {
        let records = self.volumes.range((VolumeName(prefix.clone()), FIRST_KEY.1)..);
        records.map(|(key, _)| &key.0.0).take_while(move |it| it.starts_with(&prefix))
    }

    /// The claims of a slot, each with its copy.
    pub(crate) fn claims_of(&self, service: &str, slot: u64) -> Vec<(&Volume, &VolumeClaim)> {
        let keys = self.index.volumes.by_slot.range((service.to_owned(), slot, FIRST_KEY)..);
        let keys = keys.take_while(|key| key.0 == service && key.1 == slot);
        let volumes = keys.filter_map(|key| self.volumes.get(&key.2));
        volumes.filter_map(|volume| Some((&**volume, volume.claim(service, slot)?))).collect()
    }

    /// The service's slots that have a claim.
    pub(crate) fn claiming_slots(&self, service: &str) -> BTreeSet<u64> {
        let keys = self.index.volumes.by_slot.range((service.to_owned(), 0, FIRST_KEY)..);
        keys.take_while(|key| key.0 == service).map(|key| key.1).collect()
    }

    /// The vanished and replaced copies that the service wrote to.
    pub(crate) fn missing_volumes(&self, service: ServiceId) -> impl Iterator<Item = &Volume> {
        let keys = self.index.volumes.missing.range((service, FIRST_KEY)..);
        let keys = keys.take_while(move |key| key.0 == service);
        keys.filter_map(move |key| self.volumes.get(&key.1)).map(|volume| &**volume)
    }

    /// The replicated services and jobs that mount a name, and whether each can write to it.
    pub(crate) fn services_mounting(&self, name: &VolumeName) -> Vec<(&Service, bool)> {
        let found = self.index.volumes.services.range(with_any_id(name.clone()));
        found.filter_map(|(key, writes)| Some((&**self.service(key.1)?, *writes))).collect()
    }

    /// The paths inside of a directory that services mount, once for each service.
    pub(crate) fn mounted_inside<'a>(
        &'a self,
        name: &VolumeName,
    ) -> impl Iterator<Item = &'a VolumeName> + use<'a> {
        self.index.volumes.services.range(keys_inside(name)).map(|(key, _)| &key.0)
    }

    /// Whether nodes report this name if they have it.
    pub(crate) fn is_scanned(&self, name: &VolumeName) -> bool {
        !name.is_directory()
            || self.index.volumes.scanned.range(with_any_id(name.clone())).next().is_some()
    }

    pub(crate) fn volume_scan(&self) -> VolumeScan {
        self.cluster.as_ref().map(|cluster| cluster.volume_scan).unwrap_or_default()
    }

    /// What every node is asked about its volumes.
    pub(crate) fn inventory_order(&self) -> Option<InventoryOrder> {
        let expected = self.index.volumes.expected.iter().map(|key| key.0.clone());
        level2::has_records(self).then(|| InventoryOrder {
            scan: self.volume_scan().number,
            directories: self.index.volumes.scanned.iter().map(|key| key.0.clone()).collect(),
            lists_files: !level3::lets_data_go(self),
            lists_all_written: !level3::lets_data_go(self)
                && self.cluster().is_some_and(|it| it.incarnation != 0),
            expected_paths: expected.filter(|_| !level3::lets_data_go(self)).collect(),
        })
    }

    /// The nodes that can answer the latest scan, and have not yet.
    pub(crate) fn unlisted_nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes().filter(|node| self.owes_scan(node) && node.status.takes_orders())
    }

    /// Whether the node has looked for the path in vain.
    pub(crate) fn lacks_path(&self, node: NodeId, path: &str) -> bool {
        let inventory = self.node(node).and_then(|it| it.inventory.as_ref());
        inventory.is_some_and(|it| it.missing_paths.contains(path))
    }

    /// A path for whose lack the task's node will reject it.
    pub(crate) fn lacking_path<'a>(&'a self, task: &model::object::Task) -> Option<&'a str> {
        let node = task.node.filter(|_| task.status.running_since.is_none())?;
        let spec = &self.template_of(task)?.task;
        let is_required = |path: &&str| {
            spec.required_devices().any(|it| it == *path) || spec.devices().all(|it| it != *path)
        };
        spec.expected_paths().filter(is_required).find(|it| self.lacks_path(node, it))
    }

    /// Whether the node, which may be down, has yet to answer the latest scan.
    pub(crate) fn owes_scan(&self, node: &Node) -> bool {
        node.inventory.as_ref().is_none_or(|status| status.scan < self.volume_scan().number)
            && node.description.reports_volumes()
    }

    pub(crate) fn request_scan(&mut self) {
        let scan = VolumeScan { number: self.volume_scan().number + 1, at: self.clock };
        if let Some(cluster) = &mut self.cluster {
            Arc::make_mut(cluster).volume_scan = scan;
        }
    }

    /// See `Cluster::given_up_nodes`.
    pub(crate) fn note_given_up(&mut self, nodes: BTreeSet<NodeId>) {
        if let Some(cluster) = &mut self.cluster {
            let all = &mut Arc::make_mut(cluster).given_up_nodes;
            all.retain(|it| !nodes.contains(it));
            all.extend(nodes);
            all.drain(..all.len().saturating_sub(MAX_GIVEN_UP));
        }
    }

    /// The node's record of this name, or a blank one.
    pub(crate) fn volume_or_new(&self, name: &VolumeName, node: &Node) -> Volume {
        self.volume(name, node.id).map_or_else(|| blank_volume(name, node), |it| Volume::clone(it))
    }

    /// Whether it vanished under a stack's service. Removing and deploying that again is a common
    /// reaction to its wait, and gives up no data.
    pub(crate) fn has_vanished_in_use(&self, volume: &Volume) -> bool {
        let is_of_stack = |claim: &VolumeClaim| {
            let spec = claim.owner.and_then(|it| self.service(it)).map(|it| &*it.spec);
            spec.or(claim.former.as_ref().map(|it| &it.spec)).is_some_and(|it| it.stack().is_some())
        };
        volume.content == VolumeContent::Missing
            && !volume.forgotten
            && !level3::lets_data_go(self)
            && volume.writers().any(is_of_stack)
    }

    /// Stores a record, or drops it if it says nothing any more.
    pub(crate) fn put_volume(&mut self, mut volume: Volume) {
        let is_awaited =
            self.volume(&volume.name, volume.node).is_some_and(|it| self.has_vanished_in_use(it));
        self.drop_volume(&volume.name, volume.node);
        let exists = |id| self.live_service(id).is_some();
        // Deleting the data of a removed service is the usual way to start afresh.
        let is_needed = volume.writers().filter_map(|claim| claim.owner).any(exists)
            || is_awaited && self.has_vanished_in_use(&volume);
        if volume.content == VolumeContent::Missing && !is_needed {
            (volume.generation, volume.lacks, volume.global_claim) = (None, None, None);
            volume.claims.retain(|claim| claim.in_use);
            (volume.content, volume.last_written) = (VolumeContent::Unknown, None);
            (volume.copied_at, volume.forgotten) = (None, false);
        }
        volume.dropped_at = volume.dropped_at.filter(|_| !self.is_mounted_writable(&volume.name));
        let is_retired = volume.is_retired();
        if volume.forgotten || !(is_needed || is_retired || volume.content == VolumeContent::Data) {
            volume.lacks = None;
        }
        volume.superseded = volume.forgotten && (volume.superseded || is_retired);
        if volume.content == VolumeContent::Shared {
            volume.claims.clear();
            (volume.last_written, volume.global_claim) = (None, None);
        }
        let is_blank = volume.content == VolumeContent::Unknown
            && volume.claims.is_empty()
            && volume.global_claim.is_none()
            && volume.last_written.is_none();
        if !is_blank {
            self.index.volumes.volume(&volume, true);
            self.volumes.insert((volume.name.clone(), volume.node), Arc::new(volume));
        }
    }

    pub(crate) fn drop_volume(&mut self, name: &VolumeName, node: NodeId) {
        if let Some(old) = self.volumes.remove(&(name.clone(), node)) {
            self.index.volumes.volume(&old, false);
        }
    }
}

/// The keys of an index that pair a path inside of this directory with any id.
fn keys_inside<I: From<Id>>(name: &VolumeName) -> Range<(VolumeName, I)> {
    // `0` is the character after the slash.
    let [first, end] = ["/", "0"].map(|it| (VolumeName([&name.0, it].concat()), Id(0).into()));
    first..end
}
