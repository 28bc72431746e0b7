//! Places a task where its local data is, or says why it has to wait.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::NodeId;
use model::object::{Node, Service, Slot, Template, TemplateVersion};
use model::reason::{Objection, Reason};
use model::storage::VolumeName;

use crate::State;
use crate::node_filter::devices;
use crate::released::{level2, level3, task_volumes};
use crate::volumes::location::{self, Location};
use crate::volumes::{Policy, image_volumes, mounts};

/// What one plan knows of volumes beyond the state.
#[derive(Default)]
pub(crate) struct PlannedVolumes {
    /// The state with the claims of the tasks that the plan has placed.
    claimed: Option<State>,
    /// Whether a node has yet to answer the latest scan.
    is_scanning: Option<bool>,
}

impl PlannedVolumes {
    /// Notes that the plan puts a task on the node.
    pub(crate) fn claim(
        &mut self,
        state: &State,
        service: &Service,
        version: TemplateVersion,
        slot: Slot,
        node: NodeId,
    ) {
        if let Some(template) = service.templates.get(&version)
            && template.task.mounts().next().is_some()
        {
            let claimed = self.claimed.get_or_insert_with(|| state.clone());
            claimed.claim_volumes(service, template, slot, node);
        }
    }
}

/// What the planner knows of the nodes, for one task.
pub(crate) trait Room {
    /// This node, whose room is then taken; or why not.
    fn on(&mut self, node: NodeId) -> Result<NodeId, Reason>;
    /// The tasks that the node will have: those of the service, and all.
    fn load(&self, node: NodeId) -> (u32, u32);
    /// The node of each task of the slot that could not start.
    fn refusals(&self) -> Vec<NodeId>;
}

/// The search for a node with the data of one slot.
pub(crate) struct DataPlacement<'a> {
    pub(crate) state: &'a State,
    pub(crate) service: &'a Service,
    pub(crate) template: &'a Template,
    pub(crate) slot: Slot,
    pub(crate) room: &'a mut dyn Room,
}

impl DataPlacement<'_> {
    /// A node with the slot's data, whose room is then taken, or why the task has to wait. `None`:
    /// it may go to any node.
    pub(crate) fn find(&mut self, planned: &mut PlannedVolumes) -> Option<Result<NodeId, Reason>> {
        let DataPlacement { state, service, template, slot, .. } = *self;
        if template.task.mounts().next().is_none() && template.task.devices().next().is_none() {
            return None;
        }
        if !level2::has_records(state) {
            return self.go_home(task_volumes::node_of(state, service, template, slot)?);
        }
        if self.awaits_inventory(&mut planned.is_scanning) {
            return Some(Err(Reason::AWAITS_INVENTORY));
        }
        let state = planned.claimed.as_ref().unwrap_or(state);
        let location = location::of(state, service, template, slot);
        let home = location.home(state);
        let nodes = self.candidates(state, &location);
        if let Some(node) = nodes.iter().find_map(|node| self.room.on(*node).ok()) {
            return Some(Ok(node));
        }
        let home = home?;
        if nodes.contains(&home) {
            return self.go_home(home);
        }
        // The data has vanished, or no node has all of it.
        let reason = Reason::NoSuitableNode { objections: BTreeMap::new(), volumes_on: Some(home) };
        (Policy::of(&service.spec.labels) != Some(Policy::Move)).then_some(Err(reason))
    }

    /// Whether a node that has not answered yet could change where the task belongs.
    fn awaits_inventory(&self, is_scanning: &mut Option<bool>) -> bool {
        let (state, service, slot) = (self.state, self.service, self.slot);
        let mut open = mounts::of(service, self.template, slot, None);
        open.retain(|mount| mount.is_scanned());
        let mut devices =
            self.template.task.devices().next().filter(|_| !level3::lets_data_go(state));
        // The slot was placed with these before, so its failover does not wait.
        for task in state.tasks_in(service.id, slot).filter(|task| task.node.is_some()) {
            let had = mounts::of_task(state, task);
            open.retain(|mount| !had.contains(mount));
            devices.take_if(|_| task.template == service.template);
        }
        (!open.is_empty() || devices.is_some())
            && Policy::of(&service.spec.labels) != Some(Policy::PerNode)
            && *is_scanning.get_or_insert_with(|| state.unlisted_nodes().next().is_some())
    }

    /// The nodes to try, best first. `state` has the claims of the plan.
    fn candidates(&self, state: &State, location: &Location<'_>) -> Vec<NodeId> {
        let (service, refused) = (self.service, self.room.refusals());
        let mut nodes: BTreeSet<NodeId> = location.nodes().collect();
        if location.required.is_empty() {
            let mut partners = Vec::new();
            if location.followers.is_empty() {
                nodes.clone_from(&location.preferred);
            } else {
                partners = location::of_partners(state, service);
                let followers = location.followers.iter();
                let followers: Vec<_> =
                    followers.filter_map(|it| location::requirements_of(state, it)).collect();
                let common =
                    state.nodes().filter(|node| followers.iter().all(|it| it.selects(node)));
                let common = Vec::from_iter(common.map(|node| node.id));
                let all = location.followers.iter().copied().chain([service]);
                let mut paths = Vec::from_iter(all.flat_map(|it| nodes_with_paths(state, it)));
                let required = partners.iter().flat_map(|it| &it.1);
                paths.extend(required.map(|it| it.nodes.clone()).filter(|it| !it.is_empty()));
                let has_paths = |node: &&NodeId| paths.iter().all(|it| it.contains(node));
                nodes.extend(common.iter().filter(has_paths));
                if nodes.is_empty() {
                    nodes.extend(common);
                }
            }
            let all = partners.iter().map(|it| it.0).chain([service]);
            let lacks = |node, path: &str| state.lacks_path(node, path);
            for (_, suitable) in all.clone().flat_map(|it| nodes_with_devices(state, it, lacks)) {
                let common = &nodes & &suitable;
                if !common.is_empty() {
                    nodes = common;
                } else if partners.is_empty() {
                    nodes = suitable;
                }
            }
            for wished in all.clone().flat_map(|it| nodes_with_parents(state, it)) {
                let common = if nodes.is_empty() { wished } else { &nodes & &wished };
                if !common.is_empty() {
                    nodes = common;
                }
            }
            // Only its present node can pass a service's anonymous volumes on.
            let mut present = all.filter_map(|it| image_volumes::node(state, it));
            if let Some(node) = present.find(|it| !partners.is_empty() && nodes.contains(it)) {
                nodes = BTreeSet::from([node]);
            }
            nodes.retain(|node| !refused.contains(node));
        }
        let writes = service.task().mounts().any(|mount| mount.is_writable_data());
        let copies =
            location.required.first().filter(|_| writes).into_iter().flat_map(|it| &it.copies);
        let ranks =
            BTreeMap::from_iter(copies.map(|it| (it.node, level3::rank_by_date(state, it))));
        let mut nodes = Vec::from_iter(nodes);
        nodes.sort_by_cached_key(|node| {
            let (siblings, tasks) = self.room.load(*node);
            (
                refused.iter().filter(|other| *other == node).count(),
                !location.preferred.contains(node),
                siblings,
                Reverse(ranks.get(node).copied().flatten()),
                tasks,
            )
        });
        nodes
    }

    /// Places the task on the node with its data, or decides whether it waits for that node.
    fn go_home(&mut self, home: NodeId) -> Option<Result<NodeId, Reason>> {
        let (state, service, slot) = (self.state, self.service, self.slot);
        let stays = Policy::of(&service.spec.labels) != Some(Policy::Move);
        let objections = match self.room.on(home) {
            Ok(node) => return Some(Ok(node)),
            Err(Reason::NoSuitableNode { objections, .. }) => objections,
            // Another node may need one address less.
            Err(reason) => return stays.then_some(Err(reason)),
        };
        let has_any = |some: [Objection; 3]| some.iter().any(|it| objections.contains_key(it));
        let is_excluded = has_any([Objection::Constraint, Objection::Platform, Objection::Plugin]);
        let is_closed =
            has_any([Objection::NotReady, Objection::NotActive, Objection::NoEncryption]);
        let waits = if is_excluded {
            // Without inventories a copy on another node is unknown, so the spec has to be trusted.
            stays && level2::has_records(state)
        } else {
            // The old task makes room for the new one.
            let mut tasks = state.tasks_in(service.id, slot);
            stays
                || (!is_closed
                    && tasks.any(|t| t.node == Some(home) && !t.status.state.is_terminal()))
        };
        waits.then_some(Err(Reason::NoSuitableNode { objections, volumes_on: Some(home) }))
    }
}

/// For each path that the service needs and only some nodes have, those nodes.
fn nodes_with_paths(state: &State, service: &Service) -> Vec<BTreeSet<NodeId>> {
    let needed = mounts::of_service(service).into_values().filter(|it| !it.creates);
    let found = needed.map(|mount| {
        let has_it = state.nodes().filter(|node| {
            state.volume(&mount.name, node.id).is_some_and(|it| it.is_intact())
                || node.inventory.as_ref().is_some_and(|it| it.files.contains(&mount.name))
        });
        BTreeSet::from_iter(has_it.map(|node| node.id))
    });
    found.filter(|it| !it.is_empty()).collect()
}

/// For each GPU or expected path of it that only some nodes have, its name and those nodes.
pub(crate) fn nodes_with_devices<'a>(
    state: &State,
    service: &'a Service,
    lacks: impl Fn(NodeId, &str) -> bool,
) -> Vec<(&'a str, BTreeSet<NodeId>)> {
    let having =
        |has: &dyn Fn(&Node) -> bool| state.nodes().filter(|it| has(it)).map(|it| it.id).collect();
    let paths =
        service.task().expected_paths().map(|path| (path, having(&|it| !lacks(it.id, path))));
    let requests =
        service.templates.get(&service.template).into_iter().flat_map(|it| devices::requests(it));
    let gpus = requests.map(|gpu| ("a GPU", having(&|it| devices::can_give(&it.description, gpu))));
    let is_rare = |it: &(_, BTreeSet<NodeId>)| (1..state.nodes().count()).contains(&it.1.len());
    paths.chain(gpus).filter(is_rare).collect()
}

/// The paths of the service's directories that no node is known to have.
fn new_directories<'a>(state: &State, service: &'a Service) -> impl Iterator<Item = &'a str> {
    let all = mounts::made_directories(service);
    all.filter(move |it| state.volumes_named(&it.0).next().is_none()).map(|it| it.1)
}

/// For each new directory inside of one that other services mount, that one and their nodes. It has
/// no record if they only read it.
pub(crate) fn nodes_mounting_parents<'a>(
    state: &State,
    service: &'a Service,
) -> Vec<(&'a str, BTreeSet<NodeId>)> {
    let nodes = |path: &str| {
        let others = state.services_mounting(&VolumeName(path.to_owned())).into_iter();
        let others = others.filter(|it| it.0.id != service.id);
        others.flat_map(|it| state.wanted_tasks(it.0.id)).filter_map(|it| it.node).collect()
    };
    let found = new_directories(state, service).filter_map(|path| {
        let mut all = mounts::parents(path).map(|it| (it, nodes(it)));
        all.find(|it: &(_, BTreeSet<NodeId>)| !it.1.is_empty())
    });
    found.collect()
}

/// Where each of the service's new directories is best made, the strongest reason first.
fn nodes_with_parents(state: &State, service: &Service) -> Vec<BTreeSet<NodeId>> {
    // A tree that nobody uses is not worth the service's anonymous volumes.
    let is_free = image_volumes::node(state, service).is_none();
    let parents = new_directories(state, service).filter_map(|it| mounts::parents(it).next());
    let present = parents.filter(|_| is_free).map(|parent| {
        state.nodes().map(|it| it.id).filter(|it| !state.lacks_path(*it, parent)).collect()
    });
    let mounted = nodes_mounting_parents(state, service).into_iter().map(|it| it.1);
    let is_rare = |it: &BTreeSet<NodeId>| (1..state.nodes().count()).contains(&it.len());
    mounted.chain(present).filter(is_rare).collect()
}
