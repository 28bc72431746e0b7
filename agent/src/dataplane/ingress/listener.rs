//! The listening sockets of ingress, and how each is opened.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use agent_core::net::routes::{PublishedPort, Transport};
use serde::{Deserialize, Serialize};
use socket2::{Domain, Socket, Type};

use super::udp;

/// Connections that wait to be taken, for one port.
const BACKLOG: i32 = 4_096;

/// One listening socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ListenerKey {
    Published {
        port: PublishedPort,
        family: IpFamily,
        /// Absent: every address.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        address: Option<IpAddr>,
    },
    /// Where other agents hand over connections.
    Relay { address: IpAddr, port: u16 },
}

impl std::fmt::Display for ListenerKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ListenerKey::Published { port, family, address } => {
                let address = address.map_or_else(|| format!("IP{family:?}"), |it| it.to_string());
                write!(f, "{port} ({})", address.to_lowercase())
            }
            ListenerKey::Relay { address, port } => write!(f, "{port}/tcp (relay on {address})"),
        }
    }
}

/// The version of IP of a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum IpFamily {
    V4,
    V6,
}

impl ListenerKey {
    /// The sockets of a port that is open on these addresses only, or on all.
    pub(super) fn of(port: PublishedPort, only_on: &[IpAddr]) -> Vec<ListenerKey> {
        let key = |family, address| ListenerKey::Published { port, family, address };
        if only_on.is_empty() {
            return vec![key(IpFamily::V4, None), key(IpFamily::V6, None)];
        }
        let family = |address: &IpAddr| if address.is_ipv4() { IpFamily::V4 } else { IpFamily::V6 };
        let one = |address: &IpAddr| (!address.is_unspecified()).then_some(*address);
        only_on.iter().map(|address| key(family(address), one(address))).collect()
    }

    /// True for the companion of an IPv4 socket, and for an address that only some nodes have.
    pub(super) fn may_be_missing(self) -> bool {
        match self {
            ListenerKey::Published { family, address, .. } => {
                address.map_or(family == IpFamily::V6, |address| !address.is_loopback())
            }
            ListenerKey::Relay { .. } => false,
        }
    }
}

/// A socket that listens.
pub(super) fn listen(listener_key: ListenerKey) -> io::Result<Socket> {
    let (transport, address) = match listener_key {
        ListenerKey::Published { port, family, address } => {
            let any = match family {
                IpFamily::V4 => Ipv4Addr::UNSPECIFIED.into(),
                IpFamily::V6 => Ipv6Addr::UNSPECIFIED.into(),
            };
            (port.transport, SocketAddr::new(address.unwrap_or(any), port.port))
        }
        ListenerKey::Relay { address, port } => (Transport::Tcp, SocketAddr::new(address, port)),
    };
    let kind = if transport == Transport::Tcp { Type::STREAM } else { Type::DGRAM };
    let socket = Socket::new(Domain::for_address(address), kind.nonblocking(), None)?;
    if model::wire::mesh::is_inside(address.ip()) {
        // WireGuard's devices may not have the address yet.
        socket.set_freebind_v4(true)?;
    }
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    match transport {
        Transport::Tcp => {
            socket.set_reuse_address(true)?;
            socket.bind(&address.into())?;
            socket.listen(BACKLOG)?;
        }
        Transport::Udp => {
            udp::prepare(&socket, address)?;
            socket.bind(&address.into())?;
        }
    }
    Ok(socket)
}

/// Whether the host lacks the address, or its version of IP.
pub(super) fn is_unsupported(error: &io::Error) -> bool {
    [Some(nix::libc::EAFNOSUPPORT), Some(nix::libc::EADDRNOTAVAIL)].contains(&error.raw_os_error())
}
