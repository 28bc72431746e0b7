//! Commands about networks, secrets and configs, and address allocation.

use std::net::Ipv4Addr;
use std::sync::Arc;

use model::object::{Config, Network, Secret, Service, Subnet, Version};
use model::spec::{ConfigSpec, Driver, NetworkSpec, SecretSpec, ServiceSpec};
use model::{ConfigId, NetworkId, NodeId, SecretId};

use super::State;
use super::cluster::fresh_enough;
use super::pool::AddressPool;
use super::transaction::Transaction;
use crate::check;
use crate::command::{CommandError, CommandResult, ObjectKind, ObjectRef, Response};
use crate::refusal::found;
use crate::released::level3;

/// The first VXLAN identifier we allocate: above those of Docker's swarm mode, so that both can run
/// on the same hosts during a migration.
const FIRST_VNI: u32 = 1 << 20;
/// VXLAN identifiers have 24 bits.
const VNIS: u32 = (1 << 24) - FIRST_VNI;

impl State {
    /// The next subnet of this size in the address pools that overlaps with no network and none of
    /// `besides`, and the next cursor position.
    #[must_use]
    pub fn next_subnet(&self, prefix: u8, besides: &[Subnet]) -> Option<(Subnet, u32)> {
        let cluster = self.cluster.as_ref()?;
        let pools: Vec<Subnet> =
            cluster.address_pools.iter().filter_map(|p| p.parse().ok()).collect();
        let in_pool = |pool: &Subnet| 1u32 << prefix.saturating_sub(pool.prefix).min(31);
        let total: u32 = pools.iter().map(in_pool).fold(0, u32::saturating_add);
        let start = if prefix == cluster.subnet_size { self.cursors.subnet } else { 0 };
        for step in 0..total {
            let number = start.wrapping_add(step) % total;
            let mut rest = number;
            let pool = pools.iter().find(|pool| {
                let here = rest < in_pool(pool);
                if !here {
                    rest -= in_pool(pool);
                }
                here
            })?;
            let address = u32::from(pool.address) + (rest << (32 - u32::from(prefix)));
            let subnet = Subnet { address: Ipv4Addr::from(address), prefix };
            if !self.networks.values().any(|n| n.subnet.overlaps(subnet))
                && !besides.iter().any(|other| other.overlaps(subnet))
            {
                return Some((subnet, number + 1));
            }
        }
        None
    }
}

impl Transaction<'_> {
    pub(super) fn create_network(&mut self, spec: &NetworkSpec) -> CommandResult {
        let spec = check::logged::network(self.state, spec)?;
        let size = self.state.cluster.as_ref().map_or(24, |c| c.subnet_size);
        let size = if spec.ingress { self.ingress_size() } else { size };
        let id = self.add_network(&spec, size)?;
        Ok(Response::Created { id: id.0, warnings: Vec::new() })
    }

    pub(super) fn add_network(
        &mut self,
        spec: &NetworkSpec,
        prefix: u8,
    ) -> Result<NetworkId, CommandError> {
        let given = spec.ipam.as_ref().and_then(|ipam| ipam.config.first());
        let subnet = match given.filter(|c| !c.subnet.is_empty()) {
            Some(config) => config.subnet.parse::<Subnet>().map_err(CommandError::invalid)?,
            None => self.take_subnet(prefix).ok_or_else(|| CommandError::Precondition {
                message: "could not find an available, non-overlapping IPv4 address pool among \
                          the defaults to assign to the network"
                    .to_owned(),
            })?,
        };
        let id = NetworkId(self.make_id());
        let pool = AddressPool::new(subnet, spec);
        self.state.pools.insert(id, Arc::new(pool));
        let vni = self.next_vni();
        self.put_network(Network {
            id,
            meta: self.fresh(),
            spec: Arc::new(spec.clone()),
            owner: self.owner_of(&spec.name, &spec.labels),
            vni,
            subnet,
            gateways: std::collections::BTreeMap::new(),
            removed: None,
            containers: model::object::Reservations::new(),
        });
        if spec.requests_encryption() {
            self.encrypt_new(|coverage| coverage.networks.extend([id]));
        }
        Ok(id)
    }

    fn take_subnet(&mut self, prefix: u8) -> Option<Subnet> {
        let (subnet, cursor) = self.state.next_subnet(prefix, &[])?;
        if self.state.cluster.as_ref().is_some_and(|cluster| cluster.subnet_size == prefix) {
            self.state.cursors.subnet = cursor;
        }
        Some(subnet)
    }

    fn next_vni(&mut self) -> u32 {
        loop {
            let vni = FIRST_VNI + self.state.cursors.vni % VNIS;
            self.state.cursors.vni = self.state.cursors.vni.wrapping_add(1);
            if !self.state.networks.values().any(|n| n.vni == vni) {
                return vni;
            }
        }
    }

    pub(super) fn remove_network(&mut self, id: NetworkId) -> CommandResult {
        let missing = || CommandError::not_found(ObjectKind::Network, id);
        let network = self.state.network(id).filter(|n| n.removed.is_none()).ok_or_else(missing)?;
        if let Some(user) = self.state.users_of(ObjectRef::Network(id)).next() {
            if network.spec.ingress {
                let message = format!(
                    "ingress network cannot be removed because service {user} depends on it"
                );
                return Err(CommandError::precondition(message));
            }
            let message = format!("network {id} is in use by service {user}");
            return Err(CommandError::InUse { message });
        }
        if let Some(containers) = self.state.attached_containers(network) {
            let name = &network.spec.name;
            let message = format!(
                "network {name} is in use by {containers}; remove or disconnect containers first, stopped ones too"
            );
            return Err(CommandError::InUse { message });
        }
        let mut network = (**network).clone();
        network.removed = Some(self.now);
        network.meta.updated_at = self.now;
        self.put_network(network);
        self.drop_network_if_unused(id);
        Ok(Response::Done)
    }

    /// Allocates the next address of a network. When none is left, gateways of nodes that no longer
    /// have a task there are reclaimed first, but not that of the node which gets one (`to`).
    pub(super) fn take_address(&mut self, id: NetworkId, to: Option<NodeId>) -> Option<Ipv4Addr> {
        let now = self.now;
        let pool = Arc::make_mut(self.state.pools.get_mut(&id)?);
        if let Some(address) = pool.take(now) {
            return Some(address);
        }
        let mut idle = self.state.idle_gateways(id);
        idle.retain(|node| Some(*node) != to);
        if idle.is_empty() {
            return None;
        }
        let mut network = self.state.network(id).map(|n| (**n).clone())?;
        for node in idle {
            if let Some(address) = network.gateways.remove(&node) {
                self.give_back(id, address);
            }
        }
        self.put_network(network);
        Arc::make_mut(self.state.pools.get_mut(&id)?).take(now)
    }

    /// Takes the virtual address that the spec asks for, if it is free. Admission refuses one that
    /// is not, but a rollback or a restore must not fail for it.
    pub(super) fn take_static_address(
        &mut self,
        id: NetworkId,
        spec: &ServiceSpec,
    ) -> Option<Ipv4Addr> {
        if level3::omits_static_addresses(self) {
            return None;
        }
        let network = self.state.network(id)?;
        let address: Ipv4Addr = spec.static_address(&network.spec.name)?.parse().ok()?;
        let is_host = network.subnet.has_host(address);
        let pool = self.state.pools.get_mut(&id)?;
        (is_host && Arc::make_mut(pool).take_static(address)).then_some(address)
    }

    /// A proxy of another stack may have looked the service's name up once, and outlive it.
    pub(super) fn remember_addresses(&mut self, service: &Service) {
        if level3::omits_static_addresses(self) {
            return;
        }
        for (network, address) in &service.endpoint.vips {
            // The file may give a static one to another service.
            let name = self.state.network(*network).map_or("", |it| &it.spec.name);
            if service.spec.static_address(name).is_none()
                && let Some(pool) = self.state.pools.get_mut(network)
            {
                Arc::make_mut(pool).remember(*address, &service.spec.name);
            }
        }
    }

    /// The address of a removed service of that name, whose last tasks may still be stopping.
    pub(super) fn take_former_address(&mut self, id: NetworkId, name: &str) -> Option<Ipv4Addr> {
        let pool = Arc::make_mut(self.state.pools.get_mut(&id)?);
        let address = pool.recall(name)?;
        if !pool.take_exact(address) {
            let holds =
                |it: &Service| it.removed.is_some() && it.endpoint.vips.get(&id) == Some(&address);
            let mut holder = Service::clone(self.state.services().find(|it| holds(it))?);
            holder.endpoint.vips.remove(&id);
            self.put_service(holder);
        }
        Some(address)
    }

    /// Takes an address back; it rests before it is given again.
    pub(super) fn give_back(&mut self, id: NetworkId, address: Ipv4Addr) {
        let now = self.now;
        if let Some(pool) = self.state.pools.get_mut(&id) {
            Arc::make_mut(pool).give_back_exact(address, now);
        }
    }

    /// Sees to it that the node has a gateway address on the network.
    pub(super) fn ensure_gateway(&mut self, id: NetworkId, node: NodeId) -> Option<()> {
        let network = self.state.network(id)?;
        if network.gateways.contains_key(&node) {
            return Some(());
        }
        let address = self.take_address(id, Some(node))?;
        let mut network = self.state.network(id).map(|n| (**n).clone())?;
        network.gateways.insert(node, address);
        self.put_network(network);
        Some(())
    }

    /// The node is gone permanently: its gateway addresses are free.
    pub(super) fn drop_gateways(&mut self, node: NodeId) {
        let of_node = self.state.networks().filter(|it| it.gateways.contains_key(&node));
        for network in Vec::from_iter(of_node.cloned()) {
            let mut network = (*network).clone();
            if let Some(address) = network.gateways.remove(&node) {
                self.give_back(network.id, address);
            }
            self.put_network(network);
        }
    }

    pub(super) fn create_secret(&mut self, spec: &SecretSpec) -> CommandResult {
        check::logged::unique(self.state.secret_named(&spec.name), ObjectKind::Secret, &spec.name)?;
        let id = SecretId(self.make_id());
        let owner = self.owner_of(&spec.name, &spec.labels);
        self.put_secret(Secret { id, meta: self.fresh(), spec: Arc::new(spec.clone()), owner });
        Ok(Response::Created { id: id.0, warnings: Vec::new() })
    }

    pub(super) fn update_secret(
        &mut self,
        id: SecretId,
        version: Version,
        spec: &SecretSpec,
    ) -> CommandResult {
        let mut secret = found(ObjectKind::Secret, id, self.state.secret(id))?.clone();
        fresh_enough(ObjectKind::Secret, version, secret.meta.version)?;
        let [new, old] = [spec, &*secret.spec].map(|it| (&*it.name, &*it.data, &it.templating));
        only_labels(new, old)?;
        Arc::make_mut(&mut secret.spec).labels.clone_from(&spec.labels);
        self.written(&mut secret.meta);
        self.put_secret(secret);
        Ok(Response::Updated { warnings: Vec::new() })
    }

    pub(super) fn remove_secret(&mut self, id: SecretId) -> CommandResult {
        let secret = found(ObjectKind::Secret, id, self.state.secret(id))?.clone();
        self.unused(ObjectRef::Secret(id), &secret.spec.name)?;
        self.drop_secret(&secret);
        Ok(Response::Done)
    }

    pub(super) fn create_config(&mut self, spec: &ConfigSpec) -> CommandResult {
        check::logged::unique(self.state.config_named(&spec.name), ObjectKind::Config, &spec.name)?;
        let id = ConfigId(self.make_id());
        let owner = self.owner_of(&spec.name, &spec.labels);
        self.put_config(Config { id, meta: self.fresh(), spec: Arc::new(spec.clone()), owner });
        Ok(Response::Created { id: id.0, warnings: Vec::new() })
    }

    pub(super) fn update_config(
        &mut self,
        id: ConfigId,
        version: Version,
        spec: &ConfigSpec,
    ) -> CommandResult {
        let mut config = found(ObjectKind::Config, id, self.state.config(id))?.clone();
        fresh_enough(ObjectKind::Config, version, config.meta.version)?;
        let [new, old] = [spec, &*config.spec].map(|it| (&*it.name, &*it.data, &it.templating));
        only_labels(new, old)?;
        Arc::make_mut(&mut config.spec).labels.clone_from(&spec.labels);
        self.written(&mut config.meta);
        self.put_config(config);
        Ok(Response::Updated { warnings: Vec::new() })
    }

    pub(super) fn remove_config(&mut self, id: ConfigId) -> CommandResult {
        let config = found(ObjectKind::Config, id, self.state.config(id))?.clone();
        self.unused(ObjectRef::Config(id), &config.spec.name)?;
        self.drop_config(&config);
        Ok(Response::Done)
    }

    /// Refuses to remove an object that a service uses, naming every user as Docker does.
    fn unused(&self, object: ObjectRef, name: &str) -> Result<(), CommandError> {
        let users = self.state.users_of(object).filter_map(|id| self.state.service(id));
        let users: Vec<&str> = users.map(|it| it.spec.name.as_str()).collect();
        if users.is_empty() {
            return Ok(());
        }
        let s = if users.len() == 1 { "" } else { "s" };
        let kind = object.kind();
        let users = users.join(", ");
        let message = format!("{kind} '{name}' is in use by the following service{s}: {users}");
        Err(CommandError::InUse { message })
    }
}

/// Docker's rule: an update may repeat name and data, and change labels.
fn only_labels(
    (name, data, templating): (&str, &str, &Option<Driver>),
    (old_name, old_data, old_templating): (&str, &str, &Option<Driver>),
) -> Result<(), CommandError> {
    let same = |new: &str, old: &str| new.is_empty() || new == old;
    if same(name, old_name) && same(data, old_data) && [&None, old_templating].contains(&templating)
    {
        return Ok(());
    }
    Err(CommandError::invalid("only updates to Labels are allowed"))
}
