//! The overlay of a node: one bridge and one VXLAN port for each network, static forwarding.
//!
//! Every network is one stretched layer-2 segment. The agent owns the bridge, the engine is
//! configured to use it; the VXLAN port joins it to the other nodes. Nothing is learned and nothing
//! is flooded: the orders locate every address, and the MAC is derived from the address. Only an
//! attachable network floods and learns, because older agents know no standalone containers.
//!
//! The host's own packets keep their routes: a network's route is in a separate table
//! ([`Table::Overlay`]), for packets that [`super::rules::routing`] or a socket of the ingress
//! marks.
//!
//! [`desired`] computes the desired state, [`diff`] the changes that bring the kernel to it. The
//! changes are idempotent.

mod changes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use model::NetworkId;
use model::object::Subnet;
use model::spec::{DIALECT_LABEL, MTU_OPTION, Mount};
use model::wire::orders::{NetworkOrder, Orders};

pub use changes::{delete_all, diff, diff_remotes, obsolete};

/// Names of bridges begin so.
pub const BRIDGE_PREFIX: &str = "ob";
/// Names of VXLAN ports begin so.
pub const VXLAN_PREFIX: &str = "ov";
/// Characters of the network's id in a link's name; 15 in all is the kernel's limit.
const ID_CHARS: usize = 8;
/// Octets that a VXLAN packet adds over IPv4; 20 more over IPv6.
pub(super) const VXLAN_OVERHEAD_V4: u32 = 50;
const VXLAN_OVERHEAD_V6: u32 = 70;
/// The smallest MTU that IPv4 must carry.
const MIN_MTU: u32 = 576;

/// A hardware address.
pub type Mac = [u8; 6];

/// The host network that carries packets between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Underlay {
    /// This node's address.
    pub local: IpAddr,
    /// The MTU of the link that has the address.
    pub mtu: u32,
    /// UDP port of the tunnels.
    pub port: u16,
}

/// One network on this node, as it should be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    pub network: NetworkId,
    pub bridge: String,
    pub vxlan: String,
    pub vni: u32,
    pub mtu: u32,
    /// This node's address in the mesh, where an encrypted network's tunnel begins.
    pub mesh_source: Option<IpAddr>,
    /// This node's address on the network; also decides the bridge's MAC.
    pub gateway: Ipv4Addr,
    pub prefix: u8,
    /// Nothing is forwarded into or out of it.
    pub internal: bool,
    /// Unknown addresses are flooded to `flood` and learned.
    pub learning: bool,
    /// Every address on another node, and the node's underlay address.
    pub remote: BTreeMap<Ipv4Addr, IpAddr>,
    pub flood: BTreeSet<IpAddr>,
    /// Containers here that a proxy on the host connects to, such as the engine's for published ports.
    /// The host reaches these addresses, and no others, like any of its own.
    pub published: BTreeSet<Ipv4Addr>,
}

impl Segment {
    /// The addresses of the network.
    #[must_use]
    pub fn subnet(&self) -> Subnet {
        let mask = u32::MAX.checked_shl(32 - u32::from(self.prefix)).unwrap_or(0);
        Subnet { address: Ipv4Addr::from(u32::from(self.gateway) & mask), prefix: self.prefix }
    }

    /// All but the addresses on other nodes.
    #[must_use]
    pub fn without_remotes(&self) -> Segment {
        Segment {
            bridge: self.bridge.clone(),
            vxlan: self.vxlan.clone(),
            remote: BTreeMap::new(),
            flood: self.flood.clone(),
            published: self.published.clone(),
            ..*self
        }
    }

    fn routes(&self) -> BTreeSet<OverlayRoute> {
        let alone = |address: &Ipv4Addr| Subnet { address: *address, prefix: 32 };
        let published =
            self.published.iter().map(|a| OverlayRoute { table: Table::Main, to: alone(a) });
        let overlay = [self.subnet(), alone(&self.gateway)];
        published.chain(overlay.map(|to| OverlayRoute { table: Table::Overlay, to })).collect()
    }
}

/// A route over the bridge of a network; one to the host's own address there takes packets in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OverlayRoute {
    pub table: Table,
    pub to: Subnet,
}

/// A routing table of the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Table {
    /// Routes the host's own packets.
    Main,
    /// Consulted first, for local addresses. The kernel adds a bridge's address here, which shadows
    /// another host with that address.
    Local,
    /// Routes container packets.
    Overlay,
}

/// One of our links, as read from the kernel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedLink {
    pub index: u32,
    pub up: bool,
    pub mtu: u32,
    pub mac: Mac,
    /// Index of the bridge it is a port of.
    pub master: Option<u32>,
    pub kind: LinkKind,
}

/// The type of a link.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum LinkKind {
    #[default]
    Bridge,
    Vxlan {
        vni: u32,
        local: Option<IpAddr>,
        port: u16,
        learning: bool,
    },
}

/// The kernel state of one network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedNetwork {
    pub bridge: Option<ObservedLink>,
    pub vxlan: Option<ObservedLink>,
    /// IPv4 addresses of the bridge.
    pub addresses: BTreeSet<Ipv4Addr>,
    /// Routes over the bridge.
    pub routes: BTreeSet<OverlayRoute>,
    /// Links that are ports of the bridge, the VXLAN port not counted.
    pub other_ports: u32,
    /// Static entries of the tunnel: MAC to underlay address.
    pub tunnel: BTreeMap<Mac, IpAddr>,
    /// Static entries of the bridge that point to the tunnel.
    pub forward: BTreeSet<Mac>,
    /// Permanent neighbours on the bridge.
    pub neighbours: BTreeMap<Ipv4Addr, Mac>,
    /// Where the tunnel floods to.
    pub flood: BTreeSet<IpAddr>,
}

/// The kernel state, by link name without its prefix.
pub type ObservedNetworks = BTreeMap<String, ObservedNetwork>;

/// One change of the kernel. Names are link names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KernelChange {
    /// The bridge is up at once.
    AddBridge { bridge: String, mac: Mac, mtu: u32 },
    /// Up, with this MAC and MTU.
    SetBridge { bridge: String, mac: Mac, mtu: u32 },
    /// Without a route to its subnet.
    AddAddress { bridge: String, address: Ipv4Addr, prefix: u8 },
    /// The host's packets on this route carry `source`.
    AddRoute { bridge: String, route: OverlayRoute, source: Ipv4Addr },
    /// Whoever has made it.
    DeleteRoute { bridge: String, route: OverlayRoute },
    /// The tunnel is down until it is enslaved.
    AddVxlan { vxlan: String, vni: u32, local: IpAddr, port: u16, mtu: u32, learning: bool },
    /// Lets a tunnel begin at another address, and keeps its entries.
    SetSource { vxlan: String, local: Ipv4Addr },
    /// Makes the tunnel a port of the bridge, up, with suppression of neighbour requests.
    Enslave { vxlan: String, bridge: String, mtu: u32, learning: bool },
    /// Its addresses, routes and entries go with it.
    DeleteLink { name: String },
    /// Sends the address to a node: tunnel entry, bridge entry and neighbour.
    SetRemote { bridge: String, vxlan: String, address: Ipv4Addr, node: IpAddr },
    /// One of [`ObservedNetwork::tunnel`], not the link.
    DeleteTunnel { vxlan: String, mac: Mac, node: IpAddr },
    /// One of [`ObservedNetwork::forward`].
    DeleteForward { vxlan: String, mac: Mac },
    /// One of [`ObservedNetwork::neighbours`].
    DeleteNeighbour { bridge: String, address: Ipv4Addr },
    /// Frames for unknown addresses go to this node too.
    AddFlood { vxlan: String, node: IpAddr },
    /// One of [`ObservedNetwork::flood`].
    DeleteFlood { vxlan: String, node: IpAddr },
}

impl KernelChange {
    /// Whether it must wait until no traffic uses the old route.
    #[must_use]
    pub fn removes_entry(&self) -> bool {
        matches!(
            self,
            Self::DeleteRoute { .. }
                | Self::DeleteTunnel { .. }
                | Self::DeleteForward { .. }
                | Self::DeleteNeighbour { .. }
                | Self::DeleteFlood { .. }
        )
    }

    /// Whether it leaves the links themselves alone. Such changes do not depend on each other.
    #[must_use]
    pub fn is_entry(&self) -> bool {
        self.removes_entry()
            || matches!(
                self,
                Self::AddRoute { .. } | Self::SetRemote { .. } | Self::AddFlood { .. }
            )
    }
}

/// The part of a network's link names that identifies the network.
#[must_use]
pub fn link_id(network: NetworkId) -> String {
    // The first digit carries little; the last ones are as good as any.
    let text = network.to_string();
    text[text.len() - ID_CHARS..].to_owned()
}

/// The name of a network's bridge.
#[must_use]
pub fn bridge_name(network: NetworkId) -> String {
    format!("{BRIDGE_PREFIX}{}", link_id(network))
}

/// The MAC address that belongs to an address; see [`model::object::mac_of`].
#[must_use]
pub fn mac_of(address: Ipv4Addr) -> Mac {
    let [a, b, c, d] = address.octets();
    [0x02, 0x42, a, b, c, d]
}

/// The MTU of a network's containers: the configured one, else the underlay's minus the overhead.
#[must_use]
pub fn mtu(order: &NetworkOrder, underlay: &Underlay) -> u32 {
    let overhead = if underlay.local.is_ipv4() { VXLAN_OVERHEAD_V4 } else { VXLAN_OVERHEAD_V6 };
    let fits = underlay.mtu.saturating_sub(overhead).max(MIN_MTU);
    match order.options.get(MTU_OPTION).and_then(|text| text.parse::<u32>().ok()) {
        Some(requested) if requested >= MIN_MTU => requested,
        Some(_) | None => fits,
    }
}

/// The desired segments of this node.
#[must_use]
pub fn desired(orders: &Orders, underlay: &Underlay) -> Vec<Segment> {
    orders.networks.values().map(|order| segment(order, orders, underlay)).collect()
}

/// The desired state of one network.
#[must_use]
pub fn segment(order: &NetworkOrder, orders: &Orders, underlay: &Underlay) -> Segment {
    let node_address = |node: &model::NodeId| orders.peer_address(*node, [order.id]);
    let own = orders.mesh.get(&orders.node.id).filter(|_| orders.encrypts([order.id]));
    let mesh_source = own.map(|own| IpAddr::V4(own.address));
    let local = mesh_source.unwrap_or(underlay.local);
    // This node is not its own peer: local addresses need no tunnel destination.
    let remote: BTreeMap<Ipv4Addr, IpAddr> = order
        .members
        .tasks
        .iter()
        .chain(&order.members.gateways)
        .chain(order.members.containers.iter().map(|(address, it)| (address, &it.node)))
        .filter(|(address, node)| **address != order.gateway && **node != orders.node.id)
        .filter_map(|(address, node)| Some((*address, node_address(node)?)))
        .filter(|(_, node)| node.is_ipv4() == local.is_ipv4() && *node != local)
        .collect();
    let flood = if order.attachable { remote.values().copied().collect() } else { BTreeSet::new() };
    let has_proxy = has_discovering_proxy(orders);
    let published = orders
        .tasks
        .values()
        .filter(|task| !task.host_ports.is_empty() || has_proxy)
        .flat_map(|task| &task.attachments)
        .filter(|attachment| attachment.network == order.id)
        .map(|attachment| attachment.address)
        .collect();
    let id = link_id(order.id);
    Segment {
        network: order.id,
        bridge: format!("{BRIDGE_PREFIX}{id}"),
        vxlan: format!("{VXLAN_PREFIX}{id}"),
        vni: order.vni,
        mtu: mtu(order, underlay),
        mesh_source,
        gateway: order.gateway,
        prefix: order.subnet.prefix,
        internal: order.internal,
        learning: order.attachable,
        remote,
        flood,
        published,
    }
}

/// Whether a task may connect from the host to addresses that the engine names, as Traefik does under
/// Compose. It may ask through its stack's socket proxy. Without such a task, those routes could only
/// hide hosts that have the same addresses.
fn has_discovering_proxy(orders: &Orders) -> bool {
    let plain = || orders.tasks.values().filter(|it| it.labels.contains_key(DIALECT_LABEL));
    plain().filter(|it| it.spec.has_host_network()).any(|proxy| {
        plain().any(|it| it.stack == proxy.stack && it.spec.mounts().any(Mount::is_docker_socket))
    })
}

#[cfg(test)]
mod tests;
