//! Secondary indexes, updated as objects change.
//!
//! Every index is a function of the objects alone: [`Index::of`] rebuilds it, and the tests
//! compare. Objects are inserted and removed as a unit, so no count is kept by hand.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdSet;

use model::lifecycle::Desired;
use model::object::{
    Network, Node, RolloutState, Secret, Service, Slot, Task, Template, TemplateVersion,
};
use model::routing::{IngressSecret, is_routed};
use model::spec::{ModeKind, Protocol, Role, TaskSpec};
use model::{Id, NetworkId, NodeId, SecretId, ServiceId, TaskId, TaskState};

use super::collections::NameIndex;
use super::disruption::BudgetGroup;
use super::volumes::VolumeIndex;
use super::{Map, State, TaskCounts};
use crate::command::ObjectRef;
use crate::specs::{config_ids, secret_ids};

type Set<T> = OrdSet<T>;

/// Every node, by the number of its tasks that have not ended.
pub(crate) type NodesByLoad = Set<(u32, NodeId)>;

/// The resources that a node's tasks use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeUse {
    /// Billionths of a CPU.
    pub nano_cpus: i64,
    pub memory_bytes: i64,
    /// Kind to number.
    pub generic: BTreeMap<String, i64>,
    /// Host-mode ports, and how many tasks hold each.
    pub host_ports: BTreeMap<(Protocol, u16), u32>,
    /// Tasks that have not ended.
    pub tasks: u32,
}

/// The tasks of one service on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Wanted and not ended.
    pub live: u32,
    /// Failed or rejected ones that are still on record.
    pub failed: u32,
}

/// The resources that one task claims on its node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    pub nano_cpus: i64,
    pub memory_bytes: i64,
    pub generic: Vec<(String, i64)>,
    pub host_ports: Vec<(Protocol, u16)>,
}

impl Claim {
    /// The claim of a task of this template.
    #[must_use]
    pub fn of(template: &Template) -> Claim {
        let reserved = template.task.resources.as_ref().and_then(|r| r.reservations.as_ref());
        Claim {
            nano_cpus: reserved.map_or(0, |r| r.nano_cpus),
            memory_bytes: reserved.map_or(0, |r| r.memory_bytes),
            generic: reserved
                .map(|r| r.generic_resources.iter().filter_map(generic).collect())
                .unwrap_or_default(),
            host_ports: template
                .host_ports
                .iter()
                .filter(|p| p.published_port != 0)
                .map(|p| (p.protocol.effective(), p.published_port))
                .collect(),
        }
    }
}

/// Kind and number of a generic resource; a named one is one of its kind.
pub(crate) fn generic(resource: &model::spec::GenericResource) -> Option<(String, i64)> {
    match (&resource.discrete_resource_spec, &resource.named_resource_spec) {
        (Some(discrete), _) => Some((discrete.kind.clone(), discrete.value)),
        (None, Some(named)) => Some((named.kind.clone(), 1)),
        (None, None) => None,
    }
}

impl NodeUse {
    /// Adds the claim of one more task.
    pub fn add(&mut self, claim: &Claim) {
        self.tasks += 1;
        self.nano_cpus += claim.nano_cpus;
        self.memory_bytes += claim.memory_bytes;
        for (kind, number) in &claim.generic {
            *self.generic.entry(kind.clone()).or_default() += number;
        }
        for port in &claim.host_ports {
            *self.host_ports.entry(*port).or_default() += 1;
        }
    }

    pub(crate) fn remove(&mut self, claim: &Claim) {
        self.tasks = self.tasks.saturating_sub(1);
        self.nano_cpus -= claim.nano_cpus;
        self.memory_bytes -= claim.memory_bytes;
        for (kind, number) in &claim.generic {
            *self.generic.entry(kind.clone()).or_default() -= number;
        }
        self.generic.retain(|_, number| *number != 0);
        for port in &claim.host_ports {
            *self.host_ports.entry(*port).or_default() -= 1;
        }
        self.host_ports.retain(|_, holders| *holders != 0);
    }
}

/// All indexes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Index {
    pub(super) managers: Set<NodeId>,
    /// Nodes of release 0.1.0.
    pub(super) old_nodes: Set<NodeId>,
    pub(super) nodes_by_load: NodesByLoad,
    /// Nodes that are down or have left.
    pub(super) down_nodes: Set<NodeId>,
    /// Their tasks that have not ended.
    pub(super) unreachable: Set<(ServiceId, TaskId)>,
    /// Global services and global jobs.
    pub(super) global: Set<ServiceId>,
    /// Services with valid settings for autoscaling.
    pub(super) autoscaled: Set<ServiceId>,
    pub(super) budget_groups: Set<(BudgetGroup, ServiceId)>,
    pub(super) service_names: Map<String, ServiceId>,
    pub(super) network_names: Map<String, NetworkId>,
    /// At most one.
    pub(super) ingress_networks: Set<NetworkId>,
    pub(super) names: NameIndex,
    pub(super) volumes: VolumeIndex,
    /// Service, slot, birth, task: a service's tasks by slot, oldest first.
    pub(super) slots: Map<(ServiceId, Slot, u64, TaskId), Arc<Task>>,
    pub(super) on_node: Map<(NodeId, TaskId), Arc<Task>>,
    /// The tasks that have had a container, by the first digits of its id.
    pub(super) containers: Set<(u64, TaskId)>,
    /// By service and job iteration.
    pub(super) task_counts: Map<(ServiceId, u64), TaskCounts>,
    pub(super) tallies: Map<(ServiceId, NodeId), Tally>,
    pub(super) node_use: Map<NodeId, Arc<NodeUse>>,
    pub(super) template_users: Map<(ServiceId, TemplateVersion), u32>,
    /// Tasks and standalone containers that hold an address of the network on the node.
    pub(super) network_users: Map<(NetworkId, NodeId), u32>,
    /// The networks on which each node has standalone containers.
    pub(super) attached: Set<(NodeId, NetworkId)>,
    /// Running tasks that are being stopped.
    pub(super) draining: Set<TaskId>,
    /// Wanted tasks without a node.
    pub(super) unplaced: Set<(ServiceId, TaskId)>,
    /// Ingress ports.
    pub(super) ports: Map<(Protocol, u16), ServiceId>,
    /// Services with labels for the HTTP ingress, ours or Traefik's.
    pub(super) routed: Set<ServiceId>,
    /// Services whose rollout is running.
    pub(super) updating: Set<ServiceId>,
    pub(super) ingress_secrets: Set<SecretId>,
    /// Networks, secrets and configs to the services whose spec names them.
    pub(super) users: Set<(ObjectRef, ServiceId)>,
    /// Service names to the services that depend on them.
    pub(super) dependents: Set<(String, ServiceId)>,
    /// Stacks to their services, including those that are being removed.
    pub(super) stack_services: Set<(String, ServiceId)>,
    /// The services that are being removed, by name.
    pub(super) removed_services: Set<(String, ServiceId)>,
}

/// Whether a task's reservation on its node is in force.
fn is_live_on_node(task: &Task) -> bool {
    task.node.is_some() && !task.status.state.is_terminal()
}

/// Whether a task's addresses may still be in use: also those of an orphan, whose node may run on.
pub(super) fn holds_addresses(task: &Task) -> bool {
    !task.status.state.is_terminal() || task.status.state == TaskState::Orphaned
}

/// The containers' ids that begin with `id`, as a range of their first 16 digits; none when it is not
/// written in hexadecimal digits.
pub(super) fn container_range(id: &str) -> Option<(u64, u64)> {
    let first = id.get(..id.len().min(16))?;
    let is_digit = |b: u8| b.is_ascii_digit() || (b'a'..=b'f').contains(&b);
    if first.is_empty() || !first.bytes().all(is_digit) {
        return None;
    }
    let value = u64::from_str_radix(first, 16).ok()?;
    let open = 4 * (16 - u32::try_from(first.len()).ok()?);
    let low = value << open;
    Some((low, low | ((1 << open) - 1)))
}

fn container_key(task: &Task) -> Option<u64> {
    Some(container_range(&task.status.container.as_ref()?.id)?.0)
}

fn count<K: Ord + Clone>(map: &mut Map<K, u32>, key: K, up: bool) {
    let now = map.get(&key).copied().unwrap_or(0);
    let next = if up { now + 1 } else { now.saturating_sub(1) };
    keep(map, key, next, next > 0);
}

pub(super) fn keep<K: Ord + Clone, V: Clone>(map: &mut Map<K, V>, key: K, value: V, up: bool) {
    if up {
        map.insert(key, value);
    } else {
        map.remove(&key);
    }
}

pub(super) fn mark<T: Ord + Clone>(set: &mut Set<T>, key: T, up: bool) {
    if up {
        set.insert(key);
    } else {
        set.remove(&key);
    }
}

impl Index {
    /// The indexes of these objects.
    pub(super) fn of(state: &State) -> Index {
        let mut index = Index::default();
        for node in state.nodes.values() {
            index.node(node, true);
        }
        for service in state.services.values() {
            index.service(service, true);
        }
        for task in state.tasks.values() {
            let service = state.services.get(&task.service);
            let template = service.and_then(|it| it.templates.get(&task.template));
            index.task(task, template.map(Arc::as_ref), true);
        }
        for network in state.networks.values() {
            index.network(network, true);
        }
        for volume in state.volumes.values() {
            index.volumes.volume(volume, true);
        }
        index.add_plain_objects(state);
        index
    }

    /// Puts a node in (`up`) or takes it out.
    pub(super) fn node(&mut self, node: &Node, up: bool) {
        mark(&mut self.old_nodes, node.id, up && super::released::is_old_node(node));
        mark(&mut self.managers, node.id, up && node.spec.role == Role::Manager);
        let tasks = self.node_use.get(&node.id).map_or(0, |used| used.tasks);
        mark(&mut self.nodes_by_load, (tasks, node.id), up);
        let is_down = up && super::unreachable::is_down(node.status.state);
        if is_down != self.down_nodes.contains(&node.id) {
            mark(&mut self.down_nodes, node.id, is_down);
            let range = (node.id, TaskId(Id(0)))..=(node.id, TaskId(Id(u128::MAX)));
            for (_, task) in self.on_node.range(range).filter(|(_, task)| is_live_on_node(task)) {
                mark(&mut self.unreachable, (task.service, task.id), is_down);
            }
        }
    }

    /// Puts a service in (`up`) or takes it out.
    pub(super) fn service(&mut self, service: &Service, up: bool) {
        if let Some(stack) = service.spec.stack() {
            mark(&mut self.stack_services, (stack.to_owned(), service.id), up);
        }
        if service.removed.is_some() {
            mark(&mut self.removed_services, (service.spec.name.clone(), service.id), up);
            return;
        }
        keep(&mut self.service_names, service.spec.name.clone(), service.id, up);
        for port in service.endpoint.ports.iter().filter(|p| !p.publish_mode.is_host()) {
            let key = (port.protocol.effective(), port.published_port);
            keep(&mut self.ports, key, service.id, up);
        }
        let is_global = matches!(service.spec.mode.kind(), ModeKind::Global | ModeKind::GlobalJob);
        mark(&mut self.global, service.id, up && is_global);
        mark(&mut self.autoscaled, service.id, up && service.settings.autoscale.is_some());
        let is_updating =
            service.rollout.as_ref().is_some_and(|it| it.state == RolloutState::Running);
        mark(&mut self.updating, service.id, up && is_updating);
        mark(&mut self.routed, service.id, up && is_routed(&service.spec.labels, true));
        if let Some(group) = BudgetGroup::of(service) {
            mark(&mut self.budget_groups, (group, service.id), up);
        }
        self.volumes.service(service, up);
        for object in references(service.task()) {
            mark(&mut self.users, (object, service.id), up);
        }
        for dependency in &service.spec.depends_on {
            mark(&mut self.dependents, (dependency.service.clone(), service.id), up);
        }
    }

    /// Puts a task in (`up`) or takes it out.
    pub(super) fn task(&mut self, task: &Arc<Task>, template: Option<&Template>, up: bool) {
        self.locate(task, up);
        self.container(task, up);
        count(&mut self.template_users, (task.service, task.template), up);
        self.account(task, template, up);
        let (none, one) = (TaskCounts::default(), TaskCounts::of(task));
        let (old, new) = if up { (none, one) } else { (one, none) };
        self.recount(task, old, new);
    }

    fn recount(&mut self, task: &Task, old: TaskCounts, new: TaskCounts) {
        if old == new {
            return;
        }
        let key = (task.service, task.job_iteration);
        let counts = self.task_counts.get(&key).copied().unwrap_or_default().replace(old, new);
        keep(&mut self.task_counts, key, counts, counts != TaskCounts::default());
    }

    /// Replaces a task with its next version. Most are reports, which change no count.
    pub(super) fn replace_task(
        &mut self,
        old: &Task,
        new: &Arc<Task>,
        template: Option<&Template>,
    ) {
        // A task keeps its slot and, once it has one, its node: these overwrite the old entries.
        self.locate(new, true);
        self.recount(new, TaskCounts::of(old), TaskCounts::of(new));
        if container_key(old) != container_key(new) {
            self.container(old, false);
            self.container(new, true);
        }
        let counted = |task: &Task| {
            let state = task.status.state;
            (task.node, task.desired, state.is_terminal().then_some(state))
        };
        if counted(old) != counted(new) || old.attachments != new.attachments {
            self.account(old, template, false);
            self.account(new, template, true);
        }
    }

    fn locate(&mut self, task: &Arc<Task>, up: bool) {
        let key = (task.service, task.slot, task.meta.version.0, task.id);
        keep(&mut self.slots, key, task.clone(), up);
        if let Some(node) = task.node {
            keep(&mut self.on_node, (node, task.id), task.clone(), up);
        }
    }

    fn container(&mut self, task: &Task, up: bool) {
        if let Some(key) = container_key(task) {
            mark(&mut self.containers, (key, task.id), up);
        }
    }

    /// The indexes that depend on the task's node, its addresses, its desired state and its end.
    fn account(&mut self, task: &Task, template: Option<&Template>, up: bool) {
        let state = task.status.state;
        let wanted = task.desired <= Desired::Running;
        if task.desired == Desired::Draining && !state.is_terminal() {
            mark(&mut self.draining, task.id, up);
        }
        let Some(node) = task.node else {
            if wanted && !state.is_terminal() {
                mark(&mut self.unplaced, (task.service, task.id), up);
            }
            return;
        };
        self.tally(task, node, wanted, up);
        if is_live_on_node(task) {
            if self.down_nodes.contains(&node) {
                mark(&mut self.unreachable, (task.service, task.id), up);
            }
            let claim = template.map(Claim::of).unwrap_or_default();
            let mut used = self.node_use.get(&node).map(|u| (**u).clone()).unwrap_or_default();
            // Tasks may outlive their node.
            let has_node = self.nodes_by_load.remove(&(used.tasks, node)).is_some();
            if up {
                used.add(&claim);
            } else {
                used.remove(&claim);
            }
            if has_node {
                self.nodes_by_load.insert((used.tasks, node));
            }
            let is_used = used != NodeUse::default();
            keep(&mut self.node_use, node, Arc::new(used), is_used);
        }
        if holds_addresses(task) {
            for attachment in &task.attachments {
                count(&mut self.network_users, (attachment.network, node), up);
            }
        }
    }

    fn tally(&mut self, task: &Task, node: NodeId, wanted: bool, up: bool) {
        let state = task.status.state;
        let live = wanted && !state.is_terminal();
        let failed = matches!(state, TaskState::Failed | TaskState::Rejected);
        if !live && !failed {
            return;
        }
        let key = (task.service, node);
        let mut tally = self.tallies.get(&key).copied().unwrap_or_default();
        let field = if live { &mut tally.live } else { &mut tally.failed };
        *field = if up { *field + 1 } else { field.saturating_sub(1) };
        keep(&mut self.tallies, key, tally, tally != Tally::default());
    }

    pub(super) fn network(&mut self, network: &Network, up: bool) {
        if network.removed.is_some() {
            return;
        }
        for reservation in network.containers.values() {
            count(&mut self.network_users, (network.id, reservation.node), up);
            mark(&mut self.attached, (reservation.node, network.id), up);
        }
        mark(&mut self.ingress_networks, network.id, up && network.spec.ingress);
        keep(&mut self.network_names, network.spec.name.clone(), network.id, up);
    }

    pub(super) fn ingress_secret(&mut self, secret: &Secret, up: bool) {
        let is_labelled = IngressSecret::of(&secret.spec.labels).is_some();
        mark(&mut self.ingress_secrets, secret.id, up && is_labelled);
    }
}

/// The networks, secrets and configs that a task's spec names.
pub(crate) fn references(task: &TaskSpec) -> impl Iterator<Item = ObjectRef> {
    let networks = task.networks.iter().filter_map(|it| it.network()).map(ObjectRef::Network);
    let secrets = secret_ids(task).map(ObjectRef::Secret);
    networks.chain(secrets).chain(config_ids(task).map(ObjectRef::Config))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_beginning_of_a_containers_id_is_a_range() {
        assert_eq!(container_range("0"), Some((0, 0x0fff_ffff_ffff_ffff)));
        assert_eq!(container_range("ab"), Some((0xab00_0000_0000_0000, 0xabff_ffff_ffff_ffff)));
        let whole = "f".repeat(64);
        assert_eq!(container_range(&whole), Some((u64::MAX, u64::MAX)));
        assert_eq!(container_range(&whole[..15]), Some((u64::MAX - 15, u64::MAX)));
        for not_one in ["", "web", "AB", "+1", "é", "0123456789abcdeé"] {
            assert_eq!(container_range(not_one), None, "{not_one}");
        }
    }
}
