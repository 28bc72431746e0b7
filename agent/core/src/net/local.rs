//! Local containers as the data plane sees them, and the mapping from addresses to tasks.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use model::object::{Reservation, Subnet};
use model::wire::orders::{NetworkOrder, Orders, TaskOrder};
use model::{NetworkId, ServiceId, TaskId};
use serde::{Deserialize, Serialize};

use super::overlay::{Mac, mac_of};

/// The running container of a local task: the facts that come from the engine, not the orders.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalContainer {
    pub task: TaskId,
    /// Path of its network namespace (the engine's `SandboxKey`). Found by address when absent.
    pub netns: Option<String>,
    /// Its address on the engine's own default bridge.
    pub engine_address: Option<Ipv4Addr>,
    /// It shares the host's network.
    pub host_network: bool,
}

/// The client behind the queries and connections of one network namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetnsClient {
    /// Its networks, the one whose names win first.
    pub networks: Vec<NetworkId>,
    /// Servers for names that are not ours; empty: those of the host.
    pub nameservers: Vec<IpAddr>,
    /// Its task, with that task's service and stack.
    pub task: Option<TaskId>,
    pub service: Option<ServiceId>,
    pub stack: Option<String>,
    /// All its networks are internal: nothing of it may leave the cluster.
    pub is_isolated: bool,
    /// It is no task. Other names go to the engine's resolver, which knows its local networks.
    pub is_standalone: bool,
}

impl NetnsClient {
    /// Whether its gate may open. A task gives up its addresses when it ends, and a `docker start`
    /// would run it beside its successor.
    #[must_use]
    pub fn may_start(&self) -> bool {
        self.task.is_some() || self.is_standalone
    }
}

/// An interface that a container should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ContainerEndpoint {
    pub network: NetworkId,
    pub address: Ipv4Addr,
    /// Other nodes send to [`mac_of`] its address regardless.
    pub mac: Mac,
}

/// The interfaces of a task on cluster networks, its first network first.
///
/// A MAC address set in the service spec applies to the first interface.
#[must_use]
pub fn endpoints(order: &TaskOrder) -> Vec<ContainerEndpoint> {
    let place = |network: NetworkId| {
        let networks = &order.spec.networks;
        networks.iter().position(|n| n.network() == Some(network)).unwrap_or(networks.len())
    };
    let endpoint = |a: &model::object::Attachment| ContainerEndpoint {
        network: a.network,
        address: a.address,
        mac: mac_of(a.address),
    };
    let mut endpoints: Vec<ContainerEndpoint> = order.attachments.iter().map(endpoint).collect();
    endpoints.sort_by_key(|endpoint| place(endpoint.network));
    let options = order.spec.container_spec.as_ref().and_then(|spec| spec.engine.as_ref());
    let own = options.and_then(|options| parse_mac(&options.mac_address));
    if let (Some(mac), Some(first)) = (own, endpoints.first_mut()) {
        first.mac = mac;
    }
    endpoints
}

/// Reads `02:42:ac:11:00:02`, also with dashes.
#[must_use]
pub fn parse_mac(text: &str) -> Option<Mac> {
    let mut mac = Mac::default();
    let mut octets = text.split([':', '-']);
    for octet in &mut mac {
        let digits = octets.next().filter(|digits| digits.len() == 2)?;
        *octet = u8::from_str_radix(digits, 16).ok()?;
    }
    octets.next().is_none().then_some(mac)
}

/// The addresses that this node holds for standalone containers.
pub fn reservations(
    orders: &Orders,
) -> impl Iterator<Item = (&NetworkOrder, Ipv4Addr, &Reservation)> {
    let all = orders.networks.values().flat_map(|network| {
        network.members.containers.iter().map(move |(address, it)| (network, *address, it))
    });
    all.filter(|(_, _, it)| it.node == orders.node.id)
}

/// The MAC address of a standalone container. A requested one that belongs to another address of the
/// subnet was copied from an earlier container, and would take that address's frames.
#[must_use]
pub fn standalone_mac(subnet: Subnet, address: Ipv4Addr, requested: Option<Mac>) -> Mac {
    match requested {
        Some([0x02, 0x42, rest @ ..]) if subnet.contains(rest.into()) => mac_of(address),
        requested => requested.unwrap_or(mac_of(address)),
    }
}

/// The interfaces that should be in a namespace in which `addresses` were found.
#[must_use]
pub fn endpoints_behind(orders: &Orders, addresses: &BTreeSet<Ipv4Addr>) -> Vec<ContainerEndpoint> {
    let owns = |task: &&TaskOrder| task.attachments.iter().any(|a| addresses.contains(&a.address));
    let mut all = orders.tasks.values().find(owns).map(endpoints).unwrap_or_default();
    for (network, address, it) in reservations(orders).filter(|it| addresses.contains(&it.1)) {
        let mac = standalone_mac(network.subnet, address, it.mac);
        all.push(ContainerEndpoint { network: network.id, address, mac });
    }
    all
}

/// The owner of a namespace that has `addresses`; `None` if none of them is on a cluster network.
#[must_use]
pub fn netns_client(orders: &Orders, addresses: &BTreeSet<Ipv4Addr>) -> Option<NetnsClient> {
    let mut networks: Vec<NetworkId> = Vec::new();
    let mut nameservers: Vec<IpAddr> = Vec::new();
    let mut owner = None;
    for task in orders.tasks.values() {
        if task.attachments.iter().any(|a| addresses.contains(&a.address)) {
            networks.extend(task.attachments.iter().map(|a| a.network));
            owner = Some(task);
            if let Some(dns) = task.spec.container_spec.as_ref().and_then(|c| c.dns_config.as_ref())
            {
                nameservers.extend(dns.nameservers.iter().filter_map(|n| n.parse::<IpAddr>().ok()));
            }
        }
    }
    let reserved = reservations(orders).find(|it| addresses.contains(&it.1)).map(|it| it.2);
    if let Some(container) = reserved.and_then(|it| it.container.as_ref()) {
        // The engine adds interfaces one by one, and the gate opens after the first.
        let is_same =
            |it: &Reservation| it.container.as_ref().is_some_and(|it| it.id == container.id);
        networks.extend(reservations(orders).filter(|it| is_same(it.2)).map(|it| it.0.id));
    }
    // No longer in the orders: identify the network by its subnet.
    for (id, network) in &orders.networks {
        if addresses.iter().any(|address| network.subnet.contains(*address)) {
            networks.push(*id);
        }
    }
    let mut seen = BTreeSet::new();
    networks.retain(|id| orders.networks.contains_key(id) && seen.insert(*id));
    let mut seen = BTreeSet::new();
    nameservers.retain(|server| seen.insert(*server));
    // A container may also be on networks of its engine alone.
    let internal = |address: &Ipv4Addr| {
        orders.networks.values().any(|n| n.internal && n.subnet.contains(*address))
    };
    (!networks.is_empty()).then(|| NetnsClient {
        networks,
        nameservers,
        task: owner.map(|task| task.id),
        service: owner.map(|task| task.service),
        stack: owner.and_then(|task| task.stack.clone()),
        is_isolated: addresses.iter().all(internal),
        is_standalone: owner.is_none() && reserved.is_some(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mac_address_has_six_octets() {
        assert_eq!(parse_mac("02:42:AC:11:00:02"), Some([2, 0x42, 0xac, 0x11, 0, 2]));
        assert_eq!(parse_mac("02-42-ac-11-00-02"), Some([2, 0x42, 0xac, 0x11, 0, 2]));
        for wrong in
            ["", "02:42:ac:11:00", "02:42:ac:11:00:02:03", "2:42:ac:11:0:2", "02:42:ac:11:00:0g"]
        {
            assert_eq!(parse_mac(wrong), None, "{wrong}");
        }
    }
}
