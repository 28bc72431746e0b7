//! Decides on which nodes a slot's next task finds its data.
//!
//! For each name, the first of these that exists counts: the slot's own copy, the copies that other
//! slots write to, shared storage, copies that no slot has, and copies that are about to be created.

use std::borrow::Cow;
use std::collections::BTreeSet;

use model::NodeId;
use model::object::{
    Node, NodeState, Replica, Service, Slot, Template, Volume, VolumeClaim, VolumeContent,
};
use model::spec::{Availability, DIALECT_LABEL};
use model::storage::VolumeName;

use super::mounts::{self, DataMount};
use super::{Policy, generations};
use crate::State;
use crate::node_filter::TaskRequirements;
use crate::released::level3;

/// Where a slot's data is.
#[derive(Default)]
pub(crate) struct Location<'a> {
    /// The task needs a node that meets all of them.
    pub(crate) required: Vec<Requirement<'a>>,
    /// Tried first if nothing is required.
    pub(crate) preferred: BTreeSet<NodeId>,
    /// Other services that will have to follow the task to a new volume.
    pub(crate) followers: Vec<&'a Service>,
}

/// Where the data of one name is.
pub(crate) struct Requirement<'a> {
    /// Never empty.
    pub(crate) copies: Vec<&'a Volume>,
    /// Empty if the data has vanished, or a user has to choose a copy.
    pub(crate) nodes: BTreeSet<NodeId>,
    pub(crate) is_shared: bool,
}

impl Location<'_> {
    /// The nodes that have all of the data.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        let first = self.required.iter().take(1).flat_map(|it| it.nodes.iter().copied());
        first.filter(move |node| self.required.iter().all(|it| it.nodes.contains(node)))
    }

    /// The node to name while the task waits; `None` if nothing is required.
    pub(crate) fn home(&self, state: &State) -> Option<NodeId> {
        let complete = self.nodes().min_by_key(|node| state.node(*node).is_none());
        complete.or_else(|| Some(self.required.first()?.copies.first()?.node))
    }
}

/// Locates the data of the slot's next task.
pub(crate) fn of<'a>(
    state: &'a State,
    service: &Service,
    template: &Template,
    slot: Slot,
) -> Location<'a> {
    let Slot::Replica(number) = slot else { return Location::default() };
    if template.task.mounts().next().is_none()
        || Policy::of(&service.spec.labels) == Some(Policy::PerNode)
    {
        return Location::default();
    }
    let requirements = TaskRequirements::of(state, template);
    let found = Location::default();
    let mut search = Search { state, service, template, slot: number, requirements, found };
    let mut own = data_claims(state, service, template, slot);
    // A reader follows the writers.
    own.retain(|(_, claim)| claim.writes);
    let mut wanted = mounts::of(service, template, slot, None);
    let all = wanted.clone();
    for mount in all.iter().filter(|_| !level3::lets_data_go(state)) {
        if let Some(copy) = stand_in(state, &service.spec.name, number, mount, &all) {
            // A volume's directory is among the mounts too.
            search.require(Vec::from_iter(mount.device.is_none().then_some(copy)), Vec::new());
            own.retain(|(it, _)| it.name != mount.name);
            wanted.retain(|it| it.name != mount.name);
        }
    }
    for (volume, _) in own.iter().filter(|(_, claim)| !claim.released) {
        search.require(vec![*volume], Vec::new());
        // Once a task has run with it, neither copy has everything, and waiting gains nothing.
        if newer_copy(state, volume).is_some_and(|it| it.modified > volume.last_used)
            && let Some(required) = search.found.required.last_mut()
        {
            required.nodes.remove(&volume.node);
        }
    }
    for mount in wanted {
        if own.iter().all(|(volume, _)| volume.name != mount.name)
            && !has_shared_device(state, &mount)
        {
            search.by_name(&mount);
        }
    }
    if let Some(later) = super::recovery::later_data(state, service, number) {
        let (copies, nodes) = (vec![later], BTreeSet::new());
        search.found.required.push(Requirement { copies, nodes, is_shared: false });
    }
    search.found
}

/// The services that will have to run with this one, because they share new volumes with it or with
/// each other, and what each requires.
pub(crate) fn of_partners<'a>(
    state: &'a State,
    service: &'a Service,
) -> Vec<(&'a Service, Vec<Requirement<'a>>)> {
    let (mut seen, mut open, mut all) = (BTreeSet::from([service.id]), vec![service], Vec::new());
    while let Some(next) = open.pop() {
        let Some(template) = next.templates.get(&next.template) else { continue };
        let found = of(state, next, template, Slot::Replica(u64::from(next.job.is_none())));
        all.extend((next.id != service.id).then_some((next, found.required)));
        open.extend(found.followers.into_iter().filter(|it| seen.insert(it.id)));
    }
    all
}

/// The slot's copy that has the mount's data under another name: the directory behind a volume, or
/// one inside or around a directory, which the slot has mounted in its place since.
fn stand_in<'a>(
    state: &'a State,
    service: &str,
    slot: u64,
    mount: &DataMount,
    all: &[DataMount],
) -> Option<&'a Volume> {
    let name = mount.device.as_ref().unwrap_or(&mount.name);
    let related = state.claims_of(service, slot).into_iter().filter(|(it, claim)| {
        let is_former = (it.name.contains(name) || name.contains(&it.name))
            && all.iter().all(|other| other.name != it.name);
        claim.writes && claim.since.is_some() && (it.name == *name || is_former && it.is_intact())
    });
    let (copy, claim) = related.max_by_key(|(_, claim)| claim.generation)?;
    (copy.name != mount.name && !claim.released).then_some(copy)
}

/// A copy that a host brought along when it joined, with files newer than those of `own` and than
/// any use on record. It has no generation, so dates are the only sign that a release without them
/// has moved the data there. They never choose a copy, but make the user do so.
pub(crate) fn newer_copy<'a>(state: &'a State, own: &Volume) -> Option<&'a Volume> {
    let found = own.modified.filter(|_| !own.name.is_directory())?;
    state.volumes_named(&own.name).map(AsRef::as_ref).find(|other: &&Volume| {
        other.holds_data()
            && other.generation.is_none()
            && other.claims.is_empty()
            && other.copied_at.is_none()
            && other.modified > other.last_used.max(Some(found))
    })
}

/// [`own_claims`] without the [tie](mounts::tie), with which a slot follows the other services.
pub(crate) fn data_claims<'a>(
    state: &'a State,
    service: &Service,
    template: &Template,
    slot: Slot,
) -> Vec<(&'a Volume, &'a VolumeClaim)> {
    let (mut claims, tie) =
        (own_claims(state, service, template, slot), mounts::tie(&template.task));
    claims.retain(|(volume, _)| Some(&volume.name) != tie.as_ref());
    claims
}

/// The copies that the services with this tie write to, apart from the tie itself.
fn tied_data<'a>(state: &'a State, tie: &VolumeName) -> Vec<(&'a Service, &'a Volume)> {
    let of_service = |service: &'a Service| {
        let template = service.templates.get(&service.template);
        let claims = template.map(|it| data_claims(state, service, it, Slot::Replica(1)));
        claims.into_iter().flatten().filter(|it| it.1.writes).map(move |it| (service, it.0))
    };
    state.services_mounting(tie).into_iter().flat_map(|it| of_service(it.0)).collect()
}

/// Whether the copy of a tie is on a lost or drained node, where none of its services has data to wait for.
fn is_abandoned(state: &State, tie: &Volume) -> bool {
    let is_left = |it: &Node| {
        it.status.state == NodeState::Down || it.spec.availability == Availability::Drain
    };
    state.node(tie.node).is_none_or(|it| is_left(it))
        && tied_data(state, &tie.name).iter().all(|(_, it)| it.node != tie.node)
}

/// The copy's node, or as much of a removed one as fills in a volume's name.
pub(super) fn host_of<'a>(state: &'a State, copy: &Volume) -> Cow<'a, Node> {
    let removed = || {
        let mut node = Node { id: copy.node, ..Node::default() };
        node.description.hostname.clone_from(&copy.hostname);
        Cow::Owned(node)
    };
    state.node(copy.node).map_or_else(removed, |it| Cow::Borrowed(&**it))
}

/// The slot's newest claim on each name that the template mounts.
pub(crate) fn own_claims<'a>(
    state: &'a State,
    service: &Service,
    template: &Template,
    slot: Slot,
) -> Vec<(&'a Volume, &'a VolumeClaim)> {
    let Slot::Replica(number) = slot else { return Vec::new() };
    // A one-off command works on the data of its service.
    let origin =
        service.one_off.as_ref().and_then(|it| Some((&it.origin.service, it.origin.slot?)));
    let (name, number) = origin.unwrap_or((&service.spec.name, number));
    let mut claims = state.claims_of(name, number);
    claims.retain(|(volume, _)| {
        mounts::of(service, template, slot, Some(&host_of(state, volume)))
            .iter()
            .any(|it| it.name == volume.name)
    });
    // A name that depends on the node is superseded by a claim of any name on another node.
    let fixed = super::names(service, template, slot, None);
    let all = claims.clone();
    claims.retain(|(volume, claim)| {
        !all.iter().any(|(other, newer)| {
            newer.generation > claim.generation
                && other.node != volume.node
                && (other.name == volume.name || !fixed.contains(&volume.name))
        })
    });
    claims
}

/// The directories that any service writes to, and that contain this one.
pub(crate) fn written_around<'a>(
    state: &'a State,
    name: &VolumeName,
) -> impl Iterator<Item = &'a Volume> {
    state.nested_volumes(name).filter(move |it| {
        it.name.contains(name)
            && it.is_intact()
            && it.writers().next().is_some()
            && !state.services_mounting(&it.name).is_empty()
    })
}

/// Those that services write to in the same parent. A file for one host expects them in one tree,
/// which a later service may mount whole.
fn written_beside<'a>(state: &'a State, name: &VolumeName) -> impl Iterator<Item = &'a Volume> {
    let parent = name.0.rsplit_once('/').and_then(|it| mounts::directory(it.0));
    let inside = parent.into_iter().flat_map(move |parent| {
        Vec::from_iter(state.nested_volumes(&parent).filter(|it| parent.contains(&it.name)))
    });
    inside.filter(|it| it.claims.iter().any(|it| it.writes) && state.is_mounted_writable(&it.name))
}

/// Whether the volume is only a name for a directory on a file server.
pub(crate) fn has_shared_device(state: &State, mount: &DataMount) -> bool {
    let is_shared = |device: &VolumeName| {
        state.volumes_named(device).any(|volume| volume.content == VolumeContent::Shared)
    };
    mount.device.as_ref().is_some_and(is_shared)
}

/// The requirements of a service's next tasks.
pub(crate) fn requirements_of(state: &State, service: &Service) -> Option<TaskRequirements> {
    service.templates.get(&service.template).map(|template| TaskRequirements::of(state, template))
}

struct Search<'a, 's> {
    state: &'a State,
    service: &'s Service,
    template: &'s Template,
    slot: u64,
    requirements: TaskRequirements,
    found: Location<'a>,
}

impl<'a> Search<'a, '_> {
    /// Locates a name of which the slot has no copy of its own.
    fn by_name(&mut self, mount: &DataMount) {
        let (state, service, slot) = (self.state, self.service, self.slot);
        let mut all: Vec<&'a Volume> =
            state.volumes_named(&mount.name).map(|it| &**it).filter(|it| !it.forgotten).collect();
        if mounts::tie(&self.template.task).as_ref() == Some(&mount.name) {
            all.retain(|it| !is_abandoned(state, it));
            // An idle tie may be a leftover, as after a recovery. Only data says where they belong.
            let mut data = tied_data(state, &mount.name);
            data.retain(|it| !Policy::of(&it.0.spec.labels).is_some_and(Policy::leaves_data));
            if let Some(&(owner, copy)) = data.first()
                && all.iter().flat_map(|it| &it.claims).all(|it| !it.in_use)
            {
                return self
                    .require(Vec::from_iter((owner.id != service.id).then_some(copy)), Vec::new());
            }
        }
        let written = select(&all, |it| it.writers().next().is_some());
        let shared = select(&all, |it| it.content == VolumeContent::Shared);
        if written.is_empty() && !shared.is_empty() {
            return self.require_any(mount, shared, true);
        }
        if written.is_empty() && mount.name.is_directory() && !level3::lets_data_go(state) {
            let nested = self.nested_in_stack(&mount.name);
            let around = select(&nested, |it| {
                it.name.contains(&mount.name) && it.claims.iter().any(|it| it.writes)
            });
            if !mount.writes && !around.is_empty() {
                return self.require(around, Vec::new());
            }
            // A service that mounts a directory around it expects all that is inside on one node.
            let siblings = self.outermost(&mount.name).map(|it| self.nested_in_stack(&it));
            let family = if nested.is_empty() { siblings.unwrap_or_default() } else { nested };
            let nodes = family.iter().map(|it| it.node).filter(|it| state.node(*it).is_some());
            self.found.preferred.extend(nodes);
            self.found.preferred.extend(written_around(state, &mount.name).map(|it| it.node));
            // Its anonymous volumes weigh more than an empty directory's neighbours.
            if self.found.preferred.is_empty()
                && service.spec.labels.contains_key(DIALECT_LABEL)
                && super::image_volumes::node(state, service).is_none()
            {
                self.found.preferred.extend(written_beside(state, &mount.name).map(|it| it.node));
            }
        }
        let claims = all.iter().flat_map(|it| &it.claims);
        let siblings = claims.filter(|it| it.service == service.spec.name && it.slot != slot);
        let initial_replicas = siblings.map(|it| it.initial_replicas).max();
        let spare = select(&all, |it| it.holds_data() && it.last_written.is_none());
        if mount.writes && initial_replicas.is_some_and(|count| self.may_add_copy(count)) {
            let free = spare.iter().filter(|it| it.claims.iter().all(|claim| !claim.writes));
            return self.found.preferred.extend(free.map(|it| it.node));
        }
        if !written.is_empty() {
            let filled = select(&written, |it| it.content != VolumeContent::Empty);
            let mut copies = last_written(if filled.is_empty() { &written } else { &filled });
            if mount.writes && initial_replicas.is_some() {
                copies.extend(&spare);
            }
            // A path may mean other data on another host; constraints then say which is meant.
            return self.require(copies, select(&spare, |it| it.name.is_directory()));
        }
        let unclaimed = select(&all, Volume::holds_data);
        if !unclaimed.is_empty() {
            let owner = Replica { service: service.spec.name.clone(), slot };
            let newest = last_written(&unclaimed);
            let own =
                select(&newest, |it| it.expected().is_some_and(|it| it.writer.owner == owner));
            return self.require_any(mount, if own.is_empty() { newest } else { own }, false);
        }
        let planned = select(&all, |it| {
            it.claims.iter().any(|claim| claim.writes && !(mount.writes && self.is_apart(claim)))
        });
        if !planned.is_empty() {
            return self.require(planned, Vec::new());
        }
        let others = state.services_mounting(&mount.name).into_iter();
        let others = others.filter(|(it, writes)| it.id != service.id && (*writes || mount.writes));
        let followers: Vec<&'a Service> = others.map(|(other, _)| other).collect();
        if initial_replicas.is_none() || !followers.is_empty() {
            let read = select(&all, |it| !it.claims.is_empty());
            let existing = if read.is_empty() { all } else { read };
            self.found.preferred.extend(existing.iter().map(|it| it.node));
        }
        // Of a path that no node has as a directory nothing is left behind: it is a file.
        if mount.creates || !self.found.preferred.is_empty() {
            // Its writer will also want to be where its other volumes are read.
            let others = followers.iter().flat_map(|it| it.task().mounts());
            for other in others.filter(|_| !mount.writes && !level3::lets_data_go(state)) {
                let name = VolumeName(other.source.clone());
                let used = state
                    .volumes_named(&name)
                    .filter(|it| other.is_writable_data() && !it.claims.is_empty());
                self.found.preferred.extend(used.map(|it| it.node));
            }
            self.found.followers.extend(followers);
        }
    }

    /// The widest directory around this one that a service of the stack mounts.
    fn outermost(&self, name: &VolumeName) -> Option<VolumeName> {
        let services = self.state.stack_services(self.service.spec.stack()?);
        let all = services.flat_map(|it| mounts::of_service(it).into_keys());
        all.filter(|it| it != name && it.contains(name)).min()
    }

    /// The directories inside or around this one that the stack's other services use, on nodes where
    /// the task may run. Those of a lost node may be restored on any.
    fn nested_in_stack(&self, name: &VolumeName) -> Vec<&'a Volume> {
        let (state, stack) = (self.state, self.service.spec.stack());
        let is_of_stack = |claim: &VolumeClaim| {
            let other = state.service_named(&claim.service).filter(|it| it.id != self.service.id);
            stack.is_some() && other.is_some_and(|it| it.spec.stack() == stack)
        };
        let nested = state.nested_volumes(name).filter(|it| {
            !state.services_mounting(&it.name).is_empty()
                && it.claims.iter().any(is_of_stack)
                && state.node(it.node).is_none_or(|node| self.requirements.selects(node))
        });
        nested.collect()
    }

    /// Whether the slot may start a copy beside those of the service's other slots.
    fn may_add_copy(&self, initial_replicas: u64) -> bool {
        let position = self.slot + u64::from(self.service.job.is_some());
        // Under Compose all replicas have the same volume.
        ((position <= initial_replicas || self.template.spreads_by_port())
            && !self.service.spec.labels.contains_key(DIALECT_LABEL))
            || self.template.task.placement.as_ref().is_some_and(|it| it.max_replicas > 0)
            || Policy::of(&self.service.spec.labels) == Some(Policy::Move)
    }

    /// Whether constraints keep the claim's service and this one on different nodes.
    fn is_apart(&self, claim: &VolumeClaim) -> bool {
        let other = claim.owner.filter(|id| *id != self.service.id);
        let other = other.and_then(|id| requirements_of(self.state, self.state.service(id)?));
        other.is_some_and(|other| {
            !self.state.nodes().any(|node| other.selects(node) && self.requirements.selects(node))
        })
    }

    /// Requires one of the copies. If the task can never run with any, `others` will do, and so
    /// will a copy that someone has made of them.
    fn require(&mut self, copies: Vec<&'a Volume>, mut others: Vec<&'a Volume>) {
        let Some(&first) = copies.first() else { return };
        let state = self.state;
        let is_usable = |it: &Volume| {
            it.is_intact()
                && state.node(it.node).is_some_and(|node| self.requirements.selects(node))
        };
        let mut usable = select(&copies, is_usable);
        if usable.is_empty() {
            let all = state.volumes_named(&first.name).map(|it| &**it);
            others.extend(all.filter(|it| copies.iter().all(|of| self.is_copy(it, of))));
            usable = select(&others, is_usable);
        }
        let copies = if usable.is_empty() { copies } else { usable };
        let present =
            copies.iter().filter(|it| it.is_intact() && generations::rivals(state, it).is_empty());
        let nodes = present.map(|it| it.node).collect();
        self.found.required.push(Requirement { copies, nodes, is_shared: false });
    }

    /// Requires one of several equal copies. Older agents do not report directories, but reject a
    /// task whose directory they lack.
    fn require_any(&mut self, mount: &DataMount, copies: Vec<&'a Volume>, is_shared: bool) {
        self.require(copies, Vec::new());
        let Some(last) = self.found.required.last_mut() else { return };
        last.is_shared = is_shared;
        if !mount.creates {
            last.nodes.extend(self.state.old_nodes().map(|node| node.id));
        }
    }

    /// Whether it was filled after the last write to `source`. The service must have been updated
    /// since, or a waiting task would start while the files are still being copied.
    /// These are times of the log. They cannot tell what it was filled with, but a generation can.
    fn is_copy(&self, volume: &Volume, source: &Volume) -> bool {
        let both = volume.generation.as_ref().zip(source.expected());
        volume.holds_data()
            && both.is_none_or(|(found, expected)| found.continues(expected))
            && !source.claims.iter().any(|claim| claim.writes && claim.in_use)
            && volume.copied_at > source.last_written
            && volume.copied_at <= Some(self.service.meta.updated_at)
    }
}

fn select<'a>(copies: &[&'a Volume], keep: impl Fn(&Volume) -> bool) -> Vec<&'a Volume> {
    copies.iter().copied().filter(|volume| keep(volume)).collect()
}

/// Those that are being written to, or else those that were last.
fn last_written<'a>(copies: &[&'a Volume]) -> Vec<&'a Volume> {
    let rank = |volume: &Volume| {
        let is_in_use = volume.writers().any(|claim| claim.in_use);
        (is_in_use, volume.last_written.filter(|_| !is_in_use))
    };
    let best = copies.iter().copied().map(rank).max();
    select(copies, |volume| Some(rank(volume)) == best)
}
