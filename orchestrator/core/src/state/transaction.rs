//! One entry being applied: objects enter, change and leave the state only here and in `collections`.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::object::{
    AutomationStatus, Cluster, Meta, Network, Node, Revision, Service, Task, Version,
};
use model::spec::ServiceSpec;
use model::{FeatureLevel, Id, NetworkId, ServiceId, TaskId, Timestamp};

use super::State;
use super::index::holds_addresses;
use crate::command::{ChangeKind, ObjectChange, ObjectRef, TaskChange};
use crate::specs::replicas;

/// One entry being applied. Only `state` can construct it.
pub(crate) struct Transaction<'a> {
    pub(crate) state: &'a mut State,
    pub(crate) revision: Revision,
    pub(crate) now: Timestamp,
    /// The level whose rules apply.
    pub(super) level: FeatureLevel,
    /// The API client that requested the entry.
    pub(super) by: Option<&'a str>,
    /// Ids created by this entry so far.
    pub(super) ids_created: u64,
    pub(super) changes: Changes,
}

/// The objects that the entry touched, once each, in order of first access.
#[derive(Default)]
pub(super) struct Changes {
    pub(super) list: Vec<ObjectChange>,
    at: BTreeMap<ObjectRef, usize>,
}

impl Changes {
    pub(super) fn note(&mut self, object: ObjectRef, kind: ChangeKind, name: &str) {
        let name = name.to_owned();
        self.add(ObjectChange { object, kind, name, task: None, is_scaling: false });
    }

    fn note_task(&mut self, id: TaskId, kind: ChangeKind, change: TaskChange) {
        let (object, task) = (ObjectRef::Task(id), Some(change));
        self.add(ObjectChange { object, kind, name: String::new(), task, is_scaling: false });
    }

    fn note_service(&mut self, old: Option<&Service>, new: &Service) {
        self.add(ObjectChange {
            object: ObjectRef::Service(new.id),
            kind: kind(old.is_some()),
            name: new.spec.name.clone(),
            task: None,
            is_scaling: old.is_some_and(|old| is_scaling(old, new)),
        });
    }

    fn add(&mut self, change: ObjectChange) {
        let at = *self.at.entry(change.object).or_insert(self.list.len());
        let Some(known) = self.list.get_mut(at) else { return self.list.push(change) };
        known.is_scaling = false;
        known.kind = match (known.kind, change.kind) {
            (_, ChangeKind::Removed) => ChangeKind::Removed,
            (ChangeKind::Created, _) => ChangeKind::Created,
            (_, kind) => kind,
        };
        if let Some(mut task) = change.task {
            if let Some(earlier) = known.task.take() {
                task.networks.extend(earlier.networks);
                task.before = earlier.before;
            }
            known.task = Some(task);
        }
    }
}

impl Transaction<'_> {
    /// Runs a step that may fail midway, and undoes it then. Keep it short: while the earlier state
    /// is held, each write copies its path through a map.
    pub(super) fn or_undo<T, E>(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<T, E>,
    ) -> Result<T, E> {
        let (before, earlier) = (self.state.clone(), std::mem::take(&mut self.changes));
        let result = step(self);
        let own = std::mem::replace(&mut self.changes, earlier);
        match result {
            Ok(_) => own.list.into_iter().for_each(|change| self.changes.add(change)),
            Err(_) => *self.state = before,
        }
        result
    }

    /// A new id.
    pub(super) fn make_id(&mut self) -> Id {
        let seed = self.state.cluster.as_ref().map_or(0, |c| c.seed);
        self.ids_created += 1;
        Id::derive(seed, self.revision.0, self.ids_created)
    }

    /// The metadata of an object created by this entry.
    pub(super) fn fresh(&self) -> Meta {
        Meta { version: Version(self.revision.0), created_at: self.now, updated_at: self.now }
    }

    /// Marks that a client wrote the object.
    pub(super) fn written(&self, meta: &mut Meta) {
        meta.version = Version(self.revision.0);
        meta.updated_at = self.now;
    }

    pub(super) fn put_cluster(&mut self, cluster: Cluster) {
        let kind = kind(self.state.cluster.is_some());
        self.changes.note(ObjectRef::Cluster, kind, "");
        self.state.cluster = Some(Arc::new(cluster));
    }

    /// Does nothing before the cluster has been started.
    pub(super) fn edit_cluster(&mut self, edit: impl FnOnce(&mut Cluster)) {
        let Some(mut cluster) = self.state.cluster.as_deref().cloned() else { return };
        edit(&mut cluster);
        self.put_cluster(cluster);
    }

    pub(crate) fn put_node(&mut self, node: Node) {
        let known = self.state.nodes.contains_key(&node.id);
        let name = &node.description.hostname;
        self.changes.note(ObjectRef::Node(node.id), kind(known), name);
        self.state.index.node(&node, true);
        self.state.nodes.insert(node.id, Arc::new(node));
    }

    /// Not a change of the node: no client, order or running task depends on it.
    pub(crate) fn put_inventory_status(&mut self, node: &Node) {
        self.state.nodes.insert(node.id, Arc::new(node.clone()));
    }

    /// Lists the node's live tasks as changed, because they have become reachable or unreachable.
    pub(super) fn touch_tasks_on(&mut self, node: model::NodeId) {
        for task in self.state.tasks_on(node).filter(|task| !task.status.state.is_terminal()) {
            let (before, after) = (Some(task.clone()), Some(task.clone()));
            let mut change = TaskChange { before, after, ..place(task) };
            change.networks.clear();
            self.changes.note_task(task.id, ChangeKind::Updated, change);
        }
    }

    pub(super) fn drop_node(&mut self, node: &Node) {
        let name = &node.description.hostname;
        self.changes.note(ObjectRef::Node(node.id), ChangeKind::Removed, name);
        self.state.index.node(node, false);
        self.state.nodes.remove(&node.id);
    }

    /// Stores a service. A template that is neither current nor a task's is removed.
    pub(crate) fn put_service(&mut self, mut service: Service) {
        let (id, current) = (service.id, service.template);
        let users = &self.state.index.template_users;
        service.templates.retain(|v, _| *v == current || users.contains_key(&(id, *v)));
        let old = self.state.services.get(&id).cloned();
        if let Some(old) = &old {
            self.state.index.service(old, false);
        }
        self.state.index.service(&service, true);
        self.changes.note_service(old.as_deref(), &service);
        let service = Arc::new(service);
        self.state.services.insert(id, service.clone());
        self.state.track_service_volumes(old.as_deref(), &service);
    }

    fn drop_service(&mut self, service: &Service) {
        for (network, address) in &service.endpoint.vips {
            self.give_back(*network, *address);
        }
        let name = &service.spec.name;
        self.changes.note(ObjectRef::Service(service.id), ChangeKind::Removed, name);
        self.state.index.service(service, false);
        self.state.services.remove(&service.id);
        self.state.drop_one_off_claims(service);
        for network in service.endpoint.vips.keys() {
            self.drop_network_if_unused(*network);
        }
    }

    /// Ends the record of a service that is being removed, once its last task has gone.
    pub(super) fn drop_service_if_empty(&mut self, id: ServiceId) {
        let Some(service) = self.state.services.get(&id).cloned() else { return };
        if service.removed.is_some() && self.state.tasks_of(id).next().is_none() {
            self.drop_service(&service);
        }
    }

    /// Stores a task. Addresses are released as soon as nothing on its node can use them any more.
    pub(super) fn put_task(&mut self, mut task: Task) {
        let old = self.state.tasks.get(&task.id).cloned();
        let mut place = place(&task);
        if let Some(old) = &old {
            place.networks.extend(old.attachments.iter().map(|a| a.network));
            let kept = (old.node, &old.attachments) == (task.node, &task.attachments);
            if kept && presence(old) == presence(&task) {
                place.networks.clear();
            }
            if holds_addresses(old) && !holds_addresses(&task) {
                for attachment in std::mem::take(&mut task.attachments) {
                    self.give_back(attachment.network, attachment.address);
                }
            }
        }
        let task = Arc::new(task);
        let template = self.state.template_of(&task).cloned();
        if let Some(duration) = template.as_ref().and_then(|it| model::lease::of(&it.task)) {
            self.acquire_lease(&task, duration);
        }
        match &old {
            Some(old) => self.state.index.replace_task(old, &task, template.as_deref()),
            None => self.state.index.task(&task, template.as_deref(), true),
        }
        (place.before, place.after) = (old.clone(), Some(task.clone()));
        self.changes.note_task(task.id, kind(old.is_some()), place);
        self.state.tasks.insert(task.id, task.clone());
        self.state.track_volumes(old.as_deref(), &task, template.as_deref());
        for attachment in old.iter().flat_map(|old| &old.attachments) {
            self.drop_network_if_unused(attachment.network);
        }
    }

    /// Ends the record of a task, and of the template that only it still had.
    pub(super) fn drop_task(&mut self, id: TaskId) {
        let Some(task) = self.state.tasks.get(&id).cloned() else { return };
        let template = self.state.template_of(&task).cloned();
        self.state.index.task(&task, template.as_deref(), false);
        if holds_addresses(&task) {
            for attachment in &task.attachments {
                self.give_back(attachment.network, attachment.address);
            }
        }
        let place = TaskChange { before: Some(task.clone()), ..place(&task) };
        self.changes.note_task(id, ChangeKind::Removed, place);
        self.state.tasks.remove(&id);
        for attachment in &task.attachments {
            self.drop_network_if_unused(attachment.network);
        }
        let key = (task.service, task.template);
        self.remember_volumes(&task);
        self.state.untrack_volumes(&task);
        if !self.state.index.template_users.contains_key(&key)
            && let Some(service) = self.state.services.get(&task.service).cloned()
            && service.template != task.template
        {
            self.put_service((*service).clone());
        }
        self.drop_service_if_empty(task.service);
    }

    pub(super) fn put_network(&mut self, network: Network) {
        let old = self.state.networks.get(&network.id).cloned();
        if let Some(old) = &old {
            self.state.index.network(old, false);
        }
        self.state.index.network(&network, true);
        let object = ObjectRef::Network(network.id);
        self.changes.note(object, kind(old.is_some()), &network.spec.name);
        self.state.networks.insert(network.id, Arc::new(network));
    }

    /// Ends the record of a network that is being removed, once nothing holds an address of it.
    pub(super) fn drop_network_if_unused(&mut self, id: NetworkId) {
        let Some(network) = self.state.networks.get(&id).cloned() else { return };
        if network.removed.is_none() || self.state.network_nodes(id).next().is_some() {
            return;
        }
        // A service that is being removed keeps its virtual address until its last task has gone.
        if self.state.services.values().any(|s| s.endpoint.vips.contains_key(&id)) {
            return;
        }
        let name = &network.spec.name;
        self.changes.note(ObjectRef::Network(id), ChangeKind::Removed, name);
        self.forget_encrypted(id);
        self.state.index.network(&network, false);
        self.state.networks.remove(&id);
        self.state.pools.remove(&id);
    }
}

fn is_scaling(old: &Service, new: &Service) -> bool {
    let scaled = || Service {
        meta: new.meta,
        spec: Arc::new(ServiceSpec { mode: new.spec.mode.clone(), ..(*old.spec).clone() }),
        previous_spec: new.previous_spec.clone(),
        outcomes: new.outcomes.clone(),
        automation: new.automation.clone(),
        ..old.clone()
    };
    let trial = |it: &Service| {
        let status = AutomationStatus::of(it);
        (status.trial, status.trial_end)
    };
    old.spec.mode != new.spec.mode
        && trial(old) == trial(new)
        && replicas(&old.spec).and(replicas(&new.spec)).is_some()
        && scaled() == *new
}

pub(super) fn kind(known: bool) -> ChangeKind {
    if known { ChangeKind::Updated } else { ChangeKind::Created }
}

/// A task's state as visible on its networks: whether it is reachable, and whether it holds its addresses.
fn presence(task: &Task) -> (bool, bool) {
    (task.status.state.is_terminal(), holds_addresses(task))
}

fn place(task: &Task) -> TaskChange {
    TaskChange {
        before: None,
        after: None,
        service: task.service,
        slot: task.slot,
        node: task.node,
        networks: task.attachments.iter().map(|a| a.network).collect(),
    }
}
