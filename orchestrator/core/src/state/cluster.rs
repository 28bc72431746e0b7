//! Commands about the cluster and its nodes.

mod mesh;

use model::lifecycle::{Desired, Owner};
use model::object::{
    Absence, Cluster, Node, NodeDescription, NodeState, NodeStatus, OperationKind, Version,
};
use model::spec::{ClusterSpec, EncryptionScope, NetworkSpec, NodeSpec, Role};
use model::{ClusterId, Id, Millis, NodeId, TaskState};

use super::rotation::change_root;
use super::transaction::Transaction;
use super::unreachable::is_down;
use crate::command::{
    Bootstrap, CommandError, CommandResult, DEFAULT_POOLS, DEFAULT_SUBNET_SIZE, Force, JoinNode,
    NewUnlockKey, ObjectKind, Response, RootChange, first_node,
};
use crate::refusal::found;

/// The name that the network has, at first, which services with published ports and no network of
/// their own get.
pub const INGRESS: &str = "ingress";

/// Prefix length of the ingress network's subnet: every service with a published port may have its
/// tasks here, so it is larger than others (65,534 addresses).
const INGRESS_SIZE: u8 = 16;

impl Transaction<'_> {
    pub(super) fn bootstrap(&mut self, start: &Bootstrap) -> CommandResult {
        if self.state.cluster.is_some() {
            let message = "this cluster has been started before".to_owned();
            return Err(CommandError::Unavailable { message });
        }
        let mut address_pools = start.address_pools.clone();
        if address_pools.is_empty() {
            address_pools.extend(DEFAULT_POOLS.iter().map(ToString::to_string));
        }
        let subnet_size =
            if start.subnet_size == 0 { DEFAULT_SUBNET_SIZE } else { start.subnet_size };
        let mut spec = start.spec.clone();
        if spec.name.is_empty() {
            "default".clone_into(&mut spec.name);
        }
        self.state.level = self.level;
        self.put_cluster(Cluster {
            id: ClusterId(Id::derive(start.seed, 0, 1)),
            meta: self.fresh(),
            spec,
            seed: start.seed,
            incarnation: 0,
            mesh: None,
            ca: start.ca.clone(),
            trust: None,
            rotation: None,
            tokens: start.tokens.clone(),
            address_pools,
            subnet_size,
            data_path_port: start.data_path_port,
            relay_key: start.relay_key.clone(),
            unlock_key: start.unlock_key.clone(),
            volumes: std::collections::BTreeMap::new(),
            volume_scan: model::object::VolumeScan::default(),
            given_up_nodes: Vec::new(),
            acme: model::object::AcmeState::default(),
            notifications: model::object::Notifications::default(),
        });
        if start.spec.network_encryption.is_some_and(|it| it.scope == EncryptionScope::All) {
            self.encrypt_new(|coverage| coverage.everything = true);
        }
        let ingress = NetworkSpec {
            name: INGRESS.to_owned(),
            driver: "overlay".to_owned(),
            scope: "swarm".to_owned(),
            ingress: true,
            ..NetworkSpec::default()
        };
        self.add_network(&ingress, self.ingress_size())?;
        let node = first_node(start.seed);
        self.add_node(node, &start.node);
        Ok(Response::Joined { node })
    }

    /// The default prefix length of an ingress network.
    pub(super) fn ingress_size(&self) -> u8 {
        let pools = self.state.cluster.iter().flat_map(|cluster| &cluster.address_pools);
        let subnets = pools.filter_map(|pool| pool.parse::<model::object::Subnet>().ok());
        let largest = subnets.map(|pool| pool.prefix).min().unwrap_or(INGRESS_SIZE);
        INGRESS_SIZE.max(largest + 4).min(28)
    }

    /// A forced start: `manager` is the only one of which anything is known.
    pub(super) fn begin_history(&mut self, incarnation: u64, manager: NodeId) -> CommandResult {
        let Some(cluster) = &self.state.cluster else { return Ok(Response::Done) };
        if cluster.incarnation == incarnation {
            return Ok(Response::Done);
        }
        let mut cluster = (**cluster).clone();
        // Ids come from positions in the log, which those who are left behind have filled with something else.
        cluster.seed ^= incarnation;
        cluster.incarnation = incarnation;
        self.put_cluster(cluster);
        let ready = self.state.managers().filter(|node| node.status.state == NodeState::Ready);
        for id in Vec::from_iter(ready.map(|node| node.id).filter(|id| *id != manager)) {
            // Until its agent connects; so one that is lost can be removed at once.
            self.node_status(id, NodeState::Unknown, "", None)?;
        }
        Ok(Response::Done)
    }

    pub(super) fn join_node(&mut self, join: &JoinNode) -> CommandResult {
        let node = NodeId(self.make_id());
        self.add_node(node, join);
        Ok(Response::Joined { node })
    }

    fn add_node(&mut self, id: NodeId, join: &JoinNode) {
        self.put_node(Node {
            id,
            meta: self.fresh(),
            spec: NodeSpec {
                role: join.role,
                availability: join.availability,
                ..NodeSpec::default()
            },
            description: NodeDescription { mesh: None, ..join.description.clone() },
            status: NodeStatus { since: self.now, ..NodeStatus::default() },
            manager_address: join.manager_address.clone(),
            manager_trust: None,
            inventory: None,
            mesh_address: None,
        });
    }

    pub(crate) fn known_node(&self, id: NodeId) -> Result<Node, CommandError> {
        found(ObjectKind::Node, id, self.state.node(id)).cloned()
    }

    pub(super) fn describe_node(
        &mut self,
        id: NodeId,
        description: &NodeDescription,
    ) -> CommandResult {
        let mut node = self.known_node(id)?;
        if node.description != *description {
            node.description = description.clone();
            if let Some(address) = &description.manager_address {
                node.manager_address = Some(address.clone());
            }
            node.meta.updated_at = self.now;
            if description.mesh.is_some() && node.mesh_address.is_none() {
                node.mesh_address = self.state.free_mesh_address(id);
            }
            self.state.relabel_volumes(&node);
            self.put_node(node);
            self.advance_mesh();
        }
        Ok(Response::Done)
    }

    pub(super) fn node_status(
        &mut self,
        id: NodeId,
        state: NodeState,
        message: &str,
        back_within: Option<Millis>,
    ) -> CommandResult {
        let mut node = self.known_node(id)?;
        let absence = back_within.map(|time| Absence { since: self.now, until: self.now + time });
        let since = if node.status.state == state { node.status.since } else { self.now };
        let status = NodeStatus { state, message: message.to_owned(), since, absence };
        if node.status != status {
            let was_down = is_down(node.status.state);
            node.status = status;
            self.put_node(node);
            if was_down != is_down(state) {
                self.touch_tasks_on(id);
            }
            self.advance_mesh();
        }
        Ok(Response::Done)
    }

    pub(super) fn update_node(
        &mut self,
        id: NodeId,
        version: Version,
        spec: &NodeSpec,
    ) -> CommandResult {
        let mut node = self.known_node(id)?;
        fresh_enough(ObjectKind::Node, version, node.meta.version)?;
        let demoted = node.spec.role == Role::Manager && spec.role == Role::Worker;
        if demoted && self.state.managers().count() == 1 {
            let message = "attempting to demote the last manager of the swarm";
            return Err(CommandError::precondition(message));
        }
        let promoted = node.spec.role == Role::Worker && spec.role == Role::Manager;
        if promoted && node.manager_address.is_none() {
            let message =
                format!("node {id} has not reported an address on which its manager would listen");
            return Err(CommandError::precondition(message));
        }
        node.spec = spec.clone();
        if node.spec.role == Role::Worker {
            // Its process ends; one that starts later reports again which certificate it uses.
            node.manager_trust = None;
        }
        self.written(&mut node.meta);
        self.put_node(node);
        Ok(Response::Updated { warnings: Vec::new() })
    }

    pub(super) fn remove_node(&mut self, id: NodeId, force: Force) -> CommandResult {
        let node = self.known_node(id)?;
        // A permanently lost manager cannot be demoted first. It loses its Raft vote because its
        // node is gone.
        let lost = self.state.managers().count() > 1
            && matches!(node.status.state, NodeState::Down | NodeState::Unknown);
        if node.spec.role == Role::Manager && !(lost && force == Force::Yes) {
            let message = format!(
                "node {id} is a cluster manager and is a member of the raft cluster. It must be \
                 demoted to worker before removal"
            );
            return Err(CommandError::precondition(message));
        }
        if node.status.state == NodeState::Ready && force == Force::No {
            let message = format!("node {id} is not down and can't be removed");
            return Err(CommandError::precondition(message));
        }
        self.drop_node(&node);
        let tasks: Vec<_> = self.state.tasks_on(id).cloned().collect();
        for task in tasks {
            let mut task = (*task).clone();
            if task.status.state.may_become(TaskState::Orphaned, Owner::Planner) {
                task.status.orphan(self.now, "its node was removed");
            }
            // The node can no longer be contacted, so its resources are freed immediately.
            for attachment in std::mem::take(&mut task.attachments) {
                self.give_back(attachment.network, attachment.address);
            }
            let (task_id, desired) = (task.id, task.desired);
            self.put_task(task);
            if desired == Desired::Remove {
                self.drop_task(task_id);
            }
        }
        self.drop_reservations(id);
        self.drop_gateways(id);
        self.state.release_volumes(id, force);
        self.advance_mesh();
        Ok(Response::Done)
    }

    pub(super) fn update_cluster(
        &mut self,
        version: Version,
        spec: &ClusterSpec,
        worker_token: Option<&str>,
        manager_token: Option<&str>,
        unlock_key: Option<&NewUnlockKey>,
        root: Option<&RootChange>,
    ) -> CommandResult {
        let Some(cluster) = &self.state.cluster else { return Ok(Response::Done) };
        let mut cluster = (**cluster).clone();
        fresh_enough(ObjectKind::Cluster, version, cluster.meta.version)?;
        let rotations = cluster.spec.ca_config.force_rotate;
        let encryption = cluster.spec.network_encryption;
        cluster.spec = spec.clone();
        cluster.spec.network_encryption = spec.network_encryption.or(encryption);
        // A client that is unaware of an earlier request must not trigger it again.
        let requested = root.map_or(0, |_| spec.ca_config.force_rotate);
        cluster.spec.ca_config.force_rotate = rotations.max(requested);
        // The authority itself is never in the spec: its key would be shown.
        cluster.spec.ca_config.signing_ca_cert.clear();
        cluster.spec.ca_config.signing_ca_key.clear();
        if let Some(change) = root {
            change_root(&mut cluster, change);
        }
        if cluster.spec.name.is_empty() {
            "default".clone_into(&mut cluster.spec.name);
        }
        if let Some(token) = worker_token {
            token.clone_into(&mut cluster.tokens.worker);
        }
        if let Some(token) = manager_token {
            token.clone_into(&mut cluster.tokens.manager);
        }
        let locked = spec.encryption_config.auto_lock_managers;
        let old = cluster.unlock_key.take().filter(|_| locked);
        cluster.unlock_key = match unlock_key.filter(|_| locked) {
            Some(new) if new.rotate || old.is_none() => Some(new.key.clone()),
            Some(_) | None => old,
        };
        self.written(&mut cluster.meta);
        self.put_cluster(cluster);
        self.configure_mesh(encryption.unwrap_or_default());
        if let Some(RootChange::Rotate(to)) = root {
            self.report_through(OperationKind::CaRotation { issuer: to.wanted.issuer.clone() });
        }
        Ok(Response::Updated { warnings: Vec::new() })
    }
}

/// Refuses a write that does not build on the object's last one.
pub(crate) fn fresh_enough(
    kind: ObjectKind,
    expected: Version,
    found: Version,
) -> Result<(), CommandError> {
    if expected == found { Ok(()) } else { Err(CommandError::Stale { kind, expected, found }) }
}
