//! The backends of each published port, and the relayed connections that this node accepts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use model::object::Subnet;
use model::spec::{PortConfig, Protocol};
use model::wire::mesh::is_inside;
use model::wire::orders::{Backend, Orders, TaskOrder};
use model::{NodeId, ServiceId, TaskId};
use serde::{Deserialize, Serialize};

use super::local::LocalContainer;

/// The transport protocol of a published port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Transport {
    Tcp,
    Udp,
}

impl Transport {
    pub(super) fn name(self) -> &'static str {
        match self {
            Transport::Tcp => "tcp",
            Transport::Udp => "udp",
        }
    }
}

/// A port that this node has open for the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PublishedPort {
    pub transport: Transport,
    pub port: u16,
}

impl std::fmt::Display for PublishedPort {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.port, self.transport.name())
    }
}

/// All that ingress and relay of this node need to know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IngressRoutes {
    pub ports: BTreeMap<PublishedPort, Port>,
    /// The ports of the HTTP ingress, and whether each is for TLS.
    pub http: BTreeMap<PublishedPort, bool>,
    /// Local tasks, the targets of relayed connections. Includes those that get no new traffic,
    /// because another node's routes may be stale.
    pub local: BTreeMap<TaskId, LocalBackend>,
    /// The container ports that published ports and HTTP routes lead to.
    relayed: BTreeSet<(ServiceId, (Transport, u16))>,
    /// Local tasks that accept relayed connections only through the mesh.
    encrypted: BTreeSet<TaskId>,
    /// Addresses of containers: a client from there cannot keep its address, because the reply
    /// would take a shorter route.
    pub subnets: Vec<Subnet>,
}

/// One published port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Port {
    pub service: ServiceId,
    pub service_name: String,
    /// The addresses that it is open on, if this node has them; empty: every address of the node.
    pub only_on: Vec<IpAddr>,
    /// Tasks that get new connections, ordered by ID.
    pub targets: Vec<IngressBackend>,
    /// An update is replacing the service's tasks.
    pub is_updating: bool,
}

impl Port {
    /// `None` if this task gets no new connections.
    #[must_use]
    pub fn target(&self, task: TaskId) -> Option<&IngressBackend> {
        self.targets.get(self.targets.binary_search_by_key(&task, |target| target.task).ok()?)
    }
}

/// One task behind a published port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IngressBackend {
    pub task: TaskId,
    pub place: BackendLocation,
    /// Inside the container.
    pub port: u16,
}

/// Where a task is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackendLocation {
    Here(Dial),
    /// Reached through its node's relay.
    Node {
        node: NodeId,
        address: IpAddr,
    },
}

/// How a task of this node is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dial {
    pub address: Ipv4Addr,
    pub source: ClientAddress,
}

/// The source address of a connection to a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAddress {
    /// The client's own: its replies return through this host.
    Client,
    /// This host's.
    Host,
}

/// A task of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalBackend {
    pub dial: Dial,
    pub service: ServiceId,
}

impl IngressRoutes {
    /// The routes that hold under `orders` with these containers here.
    #[must_use]
    pub fn new(orders: &Orders, local: &[LocalContainer]) -> IngressRoutes {
        let local = orders.tasks.values().filter_map(|task| {
            let dial = dial(task, orders, local)?;
            Some((task.id, LocalBackend { service: task.service, dial }))
        });
        let encrypted = orders
            .tasks
            .values()
            .filter(|task| orders.enforces(task.attachments.iter().map(|it| it.network)));
        let mut routes = IngressRoutes {
            encrypted: encrypted.map(|task| task.id).collect(),
            local: local.collect(),
            subnets: orders.networks.values().map(|network| network.subnet).collect(),
            ..IngressRoutes::default()
        };
        for service in orders.services.values() {
            let published = service.ports.iter().filter(|port| !port.publish_mode.is_host());
            for port in published {
                let Some(transport) = transport(port) else { continue };
                routes.allow_relay(service.id, (transport, port.target_port));
                let Some(number) = port.ordered_number() else { continue };
                let targets = service
                    .serving()
                    .filter_map(|(task, backend)| {
                        let place = routes.locate(orders, *task, backend)?;
                        Some(IngressBackend { task: *task, place, port: port.target_port })
                    })
                    .collect();
                let key = PublishedPort { transport, port: number };
                routes.ports.entry(key).or_insert_with(|| Port {
                    service: service.id,
                    service_name: service.name.clone(),
                    only_on: port.addresses(),
                    targets,
                    is_updating: service.updating,
                });
            }
        }
        routes
    }

    pub(crate) fn allow_relay(&mut self, service: ServiceId, port: (Transport, u16)) {
        self.relayed.insert((service, port));
    }

    /// Whether any published TCP port or HTTP route leads to a service.
    #[must_use]
    pub fn has_tcp(&self) -> bool {
        self.relayed.iter().any(|(_, (transport, _))| *transport == Transport::Tcp)
    }

    /// The way to a local task for a relayed connection, if the ingress leads to that port.
    #[must_use]
    pub fn relay_to(&self, task: TaskId, port: (Transport, u16)) -> Option<Dial> {
        let task = self.local.get(&task)?;
        self.relayed.contains(&(task.service, port)).then_some(task.dial)
    }

    /// Whether a relayed connection to a local task may come from this address. Replies to an address
    /// of the mesh go only into the mesh, so a forged one gets no connection.
    #[must_use]
    pub fn admits(&self, task: TaskId, from: IpAddr) -> bool {
        is_inside(from) || !self.encrypted.contains(&task)
    }

    /// `None` while the task cannot be reached.
    pub(crate) fn locate(
        &self,
        orders: &Orders,
        task: TaskId,
        backend: &Backend,
    ) -> Option<BackendLocation> {
        if backend.node == orders.node.id {
            return Some(BackendLocation::Here(self.local.get(&task)?.dial));
        }
        orders.peers.get(&backend.node).filter(|peer| peer.alive)?;
        let address = orders.peer_address(backend.node, backend.addresses.keys().copied())?;
        Some(BackendLocation::Node { node: backend.node, address })
    }

    /// Whether a connection to a container may carry this client's address.
    #[must_use]
    pub fn can_keep(&self, client: IpAddr) -> bool {
        match client {
            IpAddr::V4(address) => {
                !address.is_loopback()
                    && !address.is_unspecified()
                    && !self.subnets.iter().any(|subnet| subnet.contains(address))
            }
            IpAddr::V6(_) => false,
        }
    }
}

/// The ports that nodes have open to others under these orders.
#[must_use]
pub fn published(orders: &Orders) -> BTreeSet<PublishedPort> {
    let ports = orders.services.values().flat_map(|service| &service.ports);
    ports
        .filter(|port| !port.publish_mode.is_host() && !port.is_on_loopback())
        .filter_map(|port| {
            Some(PublishedPort { transport: transport(port)?, port: port.ordered_number()? })
        })
        .collect()
}

fn transport(port: &PortConfig) -> Option<Transport> {
    match port.protocol.effective() {
        Protocol::Udp => Some(Transport::Udp),
        Protocol::Tcp | Protocol::Unset => Some(Transport::Tcp),
        // Rejected by the managers; the proxy does not support it.
        Protocol::Sctp => None,
    }
}

/// Prefer a non-internal network, so that replies to a client's address return to this host.
#[must_use]
pub fn dial(task: &TaskOrder, orders: &Orders, local: &[LocalContainer]) -> Option<Dial> {
    let leads_out = |a: &&model::object::Attachment| {
        orders.networks.get(&a.network).is_some_and(|network| !network.internal)
    };
    if let Some(attachment) = task.attachments.iter().find(leads_out) {
        return Some(Dial { address: attachment.address, source: ClientAddress::Client });
    }
    if let Some(attachment) = task.attachments.first() {
        return Some(Dial { address: attachment.address, source: ClientAddress::Host });
    }
    let container = local.iter().find(|container| container.task == task.id)?;
    if let Some(address) = container.engine_address {
        return Some(Dial { address, source: ClientAddress::Client });
    }
    container
        .host_network
        .then_some(Dial { address: Ipv4Addr::LOCALHOST, source: ClientAddress::Host })
}

#[cfg(test)]
mod tests {
    use model::Id;

    use super::*;
    use crate::net::names::tests::{HERE, NET_A, NET_B, THERE, orders};

    const WEB: PublishedPort = PublishedPort { transport: Transport::Tcp, port: 80 };

    fn places(routes: &IngressRoutes) -> Vec<BackendLocation> {
        routes.ports[&WEB].targets.iter().map(|target| target.place).collect()
    }

    #[test]
    fn a_port_leads_to_every_live_task_wherever_it_is() {
        let mut orders = orders();
        let routes = IngressRoutes::new(&orders, &[]);
        let here = BackendLocation::Here(Dial {
            address: Ipv4Addr::new(10, 1, 0, 10),
            source: ClientAddress::Client,
        });
        let there = "192.0.2.2".parse().expect("an address");
        assert_eq!(places(&routes), [here, BackendLocation::Node { node: THERE, address: there }]);
        assert_eq!(routes.ports[&WEB].targets[0].port, 8000);
        assert_eq!(published(&orders), routes.ports.keys().copied().collect());
        for peer in orders.peers.values_mut() {
            peer.alive = false;
        }
        assert_eq!(places(&IngressRoutes::new(&orders, &[])), [here]);
    }

    #[test]
    fn a_port_of_loopback_is_open_to_nobody_else() {
        let mut orders = orders();
        for service in orders.services.values_mut() {
            for port in &mut std::sync::Arc::make_mut(service).ports {
                "127.0.0.1".clone_into(&mut port.host_ip);
            }
        }
        let routes = IngressRoutes::new(&orders, &[]);
        assert_eq!(routes.ports[&WEB].only_on, [IpAddr::V4(Ipv4Addr::LOCALHOST)]);
        assert_eq!(places(&routes).len(), 2, "from there it leads to every task");
        assert_eq!(published(&orders), BTreeSet::new());
    }

    #[test]
    fn a_port_with_the_address_of_a_host_is_open_only_there() {
        let mut orders = orders();
        for service in orders.services.values_mut() {
            for port in &mut std::sync::Arc::make_mut(service).ports {
                "10.0.0.5".clone_into(&mut port.host_ip);
                *port = port.ordered();
            }
        }
        let routes = IngressRoutes::new(&orders, &[]);
        assert_eq!(routes.ports[&WEB].only_on, [IpAddr::V4(Ipv4Addr::new(10, 0, 0, 5))]);
        assert!(published(&orders).contains(&WEB), "the host's firewall applies to it");
    }

    #[test]
    fn a_task_that_gets_no_new_traffic_still_takes_relayed_connections() {
        let mut orders = orders();
        for service in orders.services.values_mut() {
            let service = std::sync::Arc::make_mut(service);
            let backends = service.backends.clone().into_iter();
            service.backends = backends.filter(|(_, backend)| backend.node != HERE).collect();
        }
        let routes = IngressRoutes::new(&orders, &[]);
        assert_eq!(places(&routes).len(), 1);
        assert!(routes.relay_to(TaskId(Id(100)), (Transport::Tcp, 8000)).is_some());
        assert_eq!(routes.relay_to(TaskId(Id(100)), (Transport::Tcp, 22)), None);
    }

    #[test]
    fn a_task_is_dialled_on_a_network_that_leads_out() {
        let mut orders = orders();
        let task = TaskId(Id(100));
        let dial = |orders: &Orders, local: &[LocalContainer]| {
            IngressRoutes::new(orders, local).local.get(&task).map(|local| local.dial)
        };
        if let Some(network) = orders.networks.get_mut(&NET_A) {
            network.internal = true;
        }
        let out = Dial { address: Ipv4Addr::new(10, 2, 0, 10), source: ClientAddress::Client };
        assert_eq!(dial(&orders, &[]), Some(out));
        if let Some(network) = orders.networks.get_mut(&NET_B) {
            network.internal = true;
        }
        let inside = Dial { address: Ipv4Addr::new(10, 1, 0, 10), source: ClientAddress::Host };
        assert_eq!(dial(&orders, &[]), Some(inside));
        if let Some(task) = orders.tasks.get_mut(&task) {
            task.attachments.clear();
        }
        assert_eq!(dial(&orders, &[]), None);
        let mut container = LocalContainer { task, ..Default::default() };
        container.host_network = true;
        let host = Dial { address: Ipv4Addr::LOCALHOST, source: ClientAddress::Host };
        assert_eq!(dial(&orders, &[container.clone()]), Some(host));
        container.engine_address = Some(Ipv4Addr::new(172, 17, 0, 2));
        let bridge = Dial { address: Ipv4Addr::new(172, 17, 0, 2), source: ClientAddress::Client };
        assert_eq!(dial(&orders, &[container]), Some(bridge));
    }

    #[test]
    fn clients_among_the_containers_cannot_keep_their_address() {
        let routes = IngressRoutes::new(&orders(), &[]);
        for (client, kept) in [
            ("198.51.100.7", true),
            ("127.0.0.1", false),
            ("10.1.0.77", false),
            ("2001:db8::1", false),
        ] {
            assert_eq!(routes.can_keep(client.parse().expect("an address")), kept, "{client}");
        }
    }
}
