//! Offloads TCP connections of published ports to the kernel's NAT.
//!
//! The kernel holds a client's SYN after the host's firewall has accepted it ([`rules`]). The data
//! plane picks a task, creates a conntrack entry with the translation, and sends a copy of the SYN
//! ([`packet`]). If the task answers, the kernel forwards the rest of the connection. Otherwise the
//! entry is deleted and the held SYN goes on to the proxy ([`handshakes`]).
//!
//! For a task on another node, the copy goes to that node's relay port and carries the signed
//! [relay header](super::relay) as payload. That node does the same in turn, and restores the
//! client's address. Another node's HTTP proxy sends such a SYN too; it gets this host's address.

pub mod backoffs;
pub mod handshakes;
pub mod packet;
pub mod rules;
pub mod task_addresses;

use std::net::{IpAddr, SocketAddrV4};

use model::NodeId;

use super::relay::NO_CLIENT;
use super::routes::{BackendLocation, ClientAddress, IngressBackend, IngressRoutes};

/// A TCP connection, by the addresses of its SYN as that arrived on this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow {
    pub source: SocketAddrV4,
    pub destination: SocketAddrV4,
}

/// Where this host forwards an offloaded connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextHop {
    Task(SocketAddrV4),
    Relay(NodeId, SocketAddrV4),
}

impl NextHop {
    /// `None` if only the proxy can connect this client to this task.
    #[must_use]
    pub fn to(
        target: &IngressBackend,
        client: IpAddr,
        routes: &IngressRoutes,
        relay_port: u16,
    ) -> Option<NextHop> {
        if !routes.can_keep(client) && client != NO_CLIENT.ip() {
            return None;
        }
        match target.place {
            BackendLocation::Here(dial) => (dial.source == ClientAddress::Client)
                .then(|| NextHop::Task(SocketAddrV4::new(dial.address, target.port))),
            BackendLocation::Node { node, address: IpAddr::V4(address) } => {
                Some(NextHop::Relay(node, SocketAddrV4::new(address, relay_port)))
            }
            BackendLocation::Node { address: IpAddr::V6(_), .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::names::tests::{THERE, orders};

    fn next_hops(routes: &IngressRoutes, client: &str) -> Vec<Option<NextHop>> {
        let client = client.parse().expect("an address");
        let targets = routes.ports.values().flat_map(|port| &port.targets);
        targets.map(|target| NextHop::to(target, client, routes, 4789)).collect()
    }

    #[test]
    fn only_connections_that_keep_the_clients_address_over_ipv4_are_offloaded() {
        let mut orders = orders();
        let routes = IngressRoutes::new(&orders, &[]);
        let task = NextHop::Task("10.1.0.10:8000".parse().expect("an address"));
        let relay = NextHop::Relay(THERE, "192.0.2.2:4789".parse().expect("an address"));
        assert_eq!(next_hops(&routes, "198.51.100.7"), [Some(task), Some(relay)]);
        assert_eq!(next_hops(&routes, "10.1.0.77"), [None, None]);

        orders.networks.values_mut().for_each(|network| network.internal = true);
        orders.peers.values_mut().for_each(|peer| peer.address = "2001:db8::2".into());
        assert_eq!(next_hops(&IngressRoutes::new(&orders, &[]), "198.51.100.7"), [None, None]);
    }
}
