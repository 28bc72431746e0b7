//! Queries on the state: objects by id, name or id prefix, and their relations.

use std::ops::RangeInclusive;
use std::sync::Arc;

use model::object::{
    Cluster, Network, Node, NodeState, Revision, Service, Slot, StackHistory, Task, Template,
};
use model::spec::Protocol;
use model::wire::session::TaskReport;
use model::{Desired, Id, NetworkId, NodeId, ServiceId, TaskId, TaskState, Timestamp};

use super::index::{self, NodeUse, NodesByLoad, Tally};
use super::pool::AddressPool;
use super::{Map, State, TaskCounts};
use crate::command::{CommandError, ObjectKind, ObjectRef};

/// The result of resolving a user-supplied name or id.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Lookup<'a, T> {
    One(&'a Arc<T>),
    None,
    /// The beginning of several ids, or the name of several nodes.
    Several,
}

impl<'a, T> Lookup<'a, T> {
    /// The one object, if it is one.
    #[must_use]
    pub fn one(self) -> Option<&'a Arc<T>> {
        match self {
            Lookup::One(object) => Some(object),
            Lookup::None | Lookup::Several => None,
        }
    }

    /// Whether nothing matches.
    #[must_use]
    pub fn is_none(&self) -> bool {
        matches!(self, Lookup::None)
    }

    fn of(mut found: impl Iterator<Item = &'a Arc<T>>) -> Self {
        match (found.next(), found.next()) {
            (None, _) => Lookup::None,
            (Some(one), None) => Lookup::One(one),
            (Some(_), Some(_)) => Lookup::Several,
        }
    }
}

impl State {
    /// The cluster's name: its label, or else the host name of its oldest node.
    #[must_use]
    pub fn name(&self) -> String {
        let label =
            self.cluster().and_then(|it| it.spec.labels.get(model::api::CLUSTER_NAME_LABEL));
        let oldest = || {
            self.nodes().min_by_key(|node| node.meta.created_at).map(|n| &n.description.hostname)
        };
        label.or_else(oldest).cloned().unwrap_or_default()
    }

    /// The nodes whose role is manager.
    pub fn managers(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.index.managers.iter().filter_map(|id| self.nodes.get(id))
    }

    pub(crate) fn ready_nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes().filter(|node| node.status.state == NodeState::Ready)
    }

    /// The position of the last entry applied.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The time of the last entry applied.
    #[must_use]
    pub fn clock(&self) -> Timestamp {
        self.clock
    }

    /// Absent until the first entry.
    #[must_use]
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.cluster.as_ref()
    }
}

/// The range of ids with this prefix; ids sort like their string forms.
fn beginning_with(text: &str) -> Option<(Id, Id)> {
    if text.is_empty() || text.len() > 25 {
        return None;
    }
    let first: Id = format!("{text:0<25}").parse().ok()?;
    let last = format!("{text:z<25}").parse().unwrap_or(Id(u128::MAX));
    Some((first, last))
}

/// The keys of an index that pair `first` with any id.
pub(super) fn with_any_id<K: Clone, I: From<Id>>(first: K) -> RangeInclusive<(K, I)> {
    (first.clone(), Id(0).into())..=(first, Id(u128::MAX).into())
}

/// By full id, else by name, else by the beginning of the id.
pub(super) fn find<'a, I, T>(
    map: &'a Map<I, Arc<T>>,
    text: &str,
    named: impl FnOnce() -> Lookup<'a, T>,
    shown: impl Fn(&T) -> bool,
) -> Lookup<'a, T>
where
    I: Ord + From<Id> + Copy,
{
    let exact = text.parse::<Id>().ok().and_then(|id| map.get(&I::from(id)));
    if let Some(object) = exact.filter(|o| shown(o)) {
        return Lookup::One(object);
    }
    if let found @ (Lookup::One(_) | Lookup::Several) = named() {
        return found;
    }
    let Some((first, last)) = beginning_with(text) else { return Lookup::None };
    let range = map.range(I::from(first)..=I::from(last));
    Lookup::of(range.map(|(_, object)| object).filter(|o| shown(o)))
}

impl State {
    /// The node that a user means: by full id, else host name, else the beginning of its id.
    #[must_use]
    pub fn find_node(&self, text: &str) -> Lookup<'_, Node> {
        let has_name = |n: &&Arc<Node>| {
            n.description.hostname == text || (!n.spec.name.is_empty() && n.spec.name == text)
        };
        find(&self.nodes, text, || Lookup::of(self.nodes.values().filter(has_name)), |_| true)
    }

    /// Finds a service by full id, else name, else id prefix. Skips services being removed.
    #[must_use]
    pub fn find_service(&self, text: &str) -> Lookup<'_, Service> {
        let named = || Lookup::of(self.service_named(text).into_iter());
        find(&self.services, text, named, |s| s.removed.is_none())
    }

    /// The task that a user means: by full id, else the beginning of its id.
    #[must_use]
    pub fn find_task(&self, text: &str) -> Lookup<'_, Task> {
        find(&self.tasks, text, || Lookup::None, |_| true)
    }

    /// Finds a network by full id, else name, else id prefix. Skips networks being removed.
    #[must_use]
    pub fn find_network(&self, text: &str) -> Lookup<'_, Network> {
        let named = || Lookup::of(self.network_named(text).into_iter());
        find(&self.networks, text, named, |n| n.removed.is_none())
    }

    /// The services that are not being removed.
    pub fn live_services(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.services().filter(|service| service.removed.is_none())
    }

    /// The service, unless it is being removed.
    #[must_use]
    pub fn live_service(&self, id: ServiceId) -> Option<&Arc<Service>> {
        self.service(id).filter(|service| service.removed.is_none())
    }

    /// The same for a service that a command names.
    pub(crate) fn existing_service(&self, id: ServiceId) -> Result<&Arc<Service>, CommandError> {
        self.live_service(id).ok_or_else(|| CommandError::not_found(ObjectKind::Service, id))
    }

    /// The networks that are not being removed.
    pub fn live_networks(&self) -> impl Iterator<Item = &Arc<Network>> {
        self.networks().filter(|network| network.removed.is_none())
    }

    /// The service of this name that is not being removed.
    #[must_use]
    pub fn service_named(&self, name: &str) -> Option<&Arc<Service>> {
        self.services.get(self.index.service_names.get(name)?)
    }

    /// The network of this name that is not being removed.
    #[must_use]
    pub fn network_named(&self, name: &str) -> Option<&Arc<Network>> {
        self.networks.get(self.index.network_names.get(name)?)
    }

    /// The network that services with published ports and no network of their own are on.
    #[must_use]
    pub fn ingress_network(&self) -> Option<&Arc<Network>> {
        self.networks.get(self.index.ingress_networks.get_min()?)
    }

    /// The revision history of this stack.
    #[must_use]
    pub fn stack(&self, name: &str) -> Option<&Arc<StackHistory>> {
        self.stacks.get(name)
    }

    /// Every stack of which revisions are kept, by name.
    pub fn stacks(&self) -> impl ExactSizeIterator<Item = &Arc<StackHistory>> {
        self.stacks.values()
    }

    /// A service's tasks by slot, oldest first in each.
    pub fn tasks_of(&self, service: ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        let first = (service, Slot::Replica(0), 0, TaskId(Id(0)));
        let last = (service, Slot::Node(NodeId(Id(u128::MAX))), u64::MAX, TaskId(Id(u128::MAX)));
        self.index.slots.range(first..=last).map(|(_, task)| task)
    }

    /// Those of them that are not told to stop, whether or not they have ended.
    pub fn wanted_tasks(&self, service: ServiceId) -> impl Iterator<Item = &Task> {
        self.tasks_of(service).map(Arc::as_ref).filter(|task| task.desired <= Desired::Running)
    }

    /// The service's task that has ended last without being told to, also with exit code 0.
    pub(crate) fn last_exit(&self, service: ServiceId) -> Option<&Arc<Task>> {
        let completed = self.tasks_of(service).filter(|it| it.status.state == TaskState::Complete);
        completed.chain(self.last_failure(service)).max_by_key(|it| it.status.since)
    }

    /// The service's task that has failed or was rejected last.
    pub(crate) fn last_failure(&self, service: ServiceId) -> Option<&Arc<Task>> {
        let has_failed = |state| matches!(state, TaskState::Failed | TaskState::Rejected);
        let failed = self.tasks_of(service).filter(|task| has_failed(task.status.state));
        failed.max_by_key(|task| task.status.since)
    }

    pub(crate) fn node_of(&self, task: &Task) -> Option<&Arc<Node>> {
        self.node(task.node?)
    }

    pub(crate) fn template_of(&self, task: &Task) -> Option<&Arc<Template>> {
        self.service(task.service)?.templates.get(&task.template)
    }

    /// The tasks of one slot, oldest first.
    pub fn tasks_in(&self, service: ServiceId, slot: Slot) -> impl Iterator<Item = &Arc<Task>> {
        let first = (service, slot, 0, TaskId(Id(0)));
        let last = (service, slot, u64::MAX, TaskId(Id(u128::MAX)));
        self.index.slots.range(first..=last).map(|(_, task)| task)
    }

    /// The tasks that have this node, also ended ones, by id.
    pub fn tasks_on(&self, node: NodeId) -> impl Iterator<Item = &Arc<Task>> {
        self.index.on_node.range(with_any_id(node)).map(|(_, task)| task)
    }

    /// The tasks whose container's id begins with `id`.
    pub fn tasks_with_container(&self, id: &str) -> impl Iterator<Item = &Arc<Task>> {
        let (low, high) = index::container_range(id).unwrap_or((1, 0));
        let range = (low, TaskId(Id(0)))..=(high, TaskId(Id(u128::MAX)));
        let near = (low <= high).then(|| self.index.containers.range(range));
        near.into_iter().flatten().filter_map(|key| self.tasks.get(&key.1)).filter(move |task| {
            task.status.container.as_ref().is_some_and(|c| c.id.starts_with(id))
        })
    }

    /// Whether a report is redundant, so that it need not be written: the state has it already, or
    /// has no record of the task any more.
    #[must_use]
    pub fn knows(&self, report: &TaskReport) -> bool {
        let Some(task) = self.task(report.task) else { return true };
        let status = &task.status;
        let report = model::legacy_status::stored_report(report, self.level());
        if status.state == TaskState::Orphaned && report.state != TaskState::Remove {
            return task.attachments.is_empty() && status.container == report.container;
        }
        report.state != TaskState::Remove
            && status.state == report.state
            && status.message == report.message
            && status.not_ready == report.not_ready
            && status.error == report.error
            && status.container == report.container
            && status.ports == report.ports
    }

    /// The tasks that are draining.
    pub fn draining(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.index.draining.iter().filter_map(|id| self.tasks.get(id))
    }

    /// A service's wanted tasks without a node.
    pub fn unplaced(&self, service: ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        self.index.unplaced.range(with_any_id(service)).filter_map(|key| self.tasks.get(&key.1))
    }

    /// The services that have a wanted task without a node.
    pub fn services_waiting_for_room(&self) -> impl Iterator<Item = ServiceId> {
        let mut last = None;
        self.index.unplaced.iter().filter_map(move |(service, _)| {
            (last.replace(*service) != Some(*service)).then_some(*service)
        })
    }

    /// The resources that a node's tasks use.
    #[must_use]
    pub fn node_use(&self, node: NodeId) -> Arc<NodeUse> {
        self.index.node_use.get(&node).cloned().unwrap_or_default()
    }

    pub(crate) fn nodes_by_load(&self) -> &NodesByLoad {
        &self.index.nodes_by_load
    }

    /// The global services and global jobs that are not being removed.
    pub(crate) fn global_services(&self) -> impl Iterator<Item = ServiceId> {
        self.index.global.iter().copied()
    }

    /// The services that scale with their load, and are not being removed.
    pub fn autoscaled_services(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.index.autoscaled.iter().filter_map(|id| self.service(*id))
    }

    /// The tasks of a service but the unreachable ones, counted; for a job, those of its current run.
    #[must_use]
    pub fn task_counts(&self, service: &Service) -> TaskCounts {
        let key = (service.id, service.iteration());
        let all = self.index.task_counts.get(&key).copied().unwrap_or_default();
        let unreachable = self.unreachable_tasks(service.id).filter(|t| t.job_iteration == key.1);
        unreachable
            .fold(all, |rest, task| rest.replace(TaskCounts::of(task), TaskCounts::default()))
    }

    /// The tasks of a service on a node, counted.
    #[must_use]
    pub fn tally(&self, service: ServiceId, node: NodeId) -> Tally {
        self.index.tallies.get(&(service, node)).copied().unwrap_or_default()
    }

    /// The service that publishes this port on every node.
    #[must_use]
    pub fn port_user(&self, port: (Protocol, u16)) -> Option<ServiceId> {
        self.index.ports.get(&port).copied()
    }

    /// The services that publish a port on every node, one for each port.
    pub fn publishers(&self) -> impl Iterator<Item = ServiceId> {
        self.index.ports.values().copied()
    }

    /// Whether all secrets and configs of a template exist. Those of a service's earlier templates
    /// can be removed while tasks still have them, as in Docker.
    pub fn has_files_of(&self, template: &Template) -> bool {
        let Some(container) = &template.task.container_spec else { return true };
        let mut secrets = container.secrets.iter().map(|it| self.secret(it.secret()?));
        let mut configs = container.configs.iter().map(|it| self.config(it.config()?));
        secrets.all(|it| it.is_some()) && configs.all(|it| it.is_some())
    }

    /// The services whose spec names this network, secret or config.
    pub fn users_of(&self, object: ObjectRef) -> impl Iterator<Item = ServiceId> {
        self.index.users.range(with_any_id(object)).map(|(_, service)| *service)
    }

    /// The services that depend on the service of this name.
    pub fn dependents(&self, name: &str) -> impl Iterator<Item = ServiceId> {
        self.index.dependents.range(with_any_id(name.to_owned())).map(|(_, service)| *service)
    }

    /// The services of a stack, including those that are being removed.
    pub(crate) fn stack_services(&self, stack: &str) -> impl Iterator<Item = &Arc<Service>> {
        let ids = self.index.stack_services.range(with_any_id(stack.to_owned()));
        ids.filter_map(move |(_, id)| self.service(*id))
    }

    /// The services of this name that are being removed.
    pub fn removed_services(&self, name: &str) -> impl Iterator<Item = ServiceId> {
        self.index.removed_services.range(with_any_id(name.to_owned())).map(|(_, service)| *service)
    }

    /// The nodes where a task holds an address of the network.
    pub fn network_nodes(&self, network: NetworkId) -> impl Iterator<Item = NodeId> {
        self.index.network_users.range(with_any_id(network)).map(|((_, node), _)| *node)
    }

    /// Whether a task of the node holds an address of the network: its gateway there is in use.
    pub(crate) fn has_address_on(&self, network: NetworkId, node: NodeId) -> bool {
        self.index.network_users.contains_key(&(network, node))
    }

    /// The nodes that have a gateway address of the network and no task there any more.
    pub(super) fn idle_gateways(&self, network: NetworkId) -> Vec<NodeId> {
        let Some(known) = self.network(network) else { return Vec::new() };
        let nodes = known.gateways.keys().copied();
        nodes.filter(|node| !self.has_address_on(network, *node)).collect()
    }

    /// The number of allocatable addresses, including those of idle gateways.
    #[must_use]
    pub fn free_addresses(&self, network: NetworkId) -> usize {
        self.pool(network).map_or(0, AddressPool::free) + self.idle_gateways(network).len()
    }

    /// The addresses of a network.
    #[must_use]
    pub fn pool(&self, network: NetworkId) -> Option<&AddressPool> {
        self.pools.get(&network).map(|pool| &**pool)
    }
}
