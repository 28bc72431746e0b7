//! Reads the state of our networks from the kernel.

use std::collections::BTreeMap;
use std::net::IpAddr;

use agent_core::net::overlay::{
    BRIDGE_PREFIX, LinkKind, Mac, ObservedLink, ObservedNetwork, ObservedNetworks, OverlayRoute,
    Table, VXLAN_PREFIX,
};
use model::object::Subnet;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::AddressAttribute;
use rtnetlink::packet_route::link::{
    InfoData, InfoKind, InfoVxlan, LinkAttribute, LinkFlags, LinkInfo, LinkMessage,
};
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use rtnetlink::packet_route::route::{RouteAddress, RouteAttribute, RouteMessage};

use super::{KernelError, Links, NO_MAC, collect, table_number};

impl Links {
    /// The kernel state of our networks.
    ///
    /// # Errors
    /// When it cannot be read; nothing was changed.
    pub async fn read(&self) -> Result<ObservedNetworks, KernelError> {
        let mut kernel = ObservedNetworks::new();
        let mut foreign_masters = Vec::new();
        for message in collect("reading links", || self.handle.link().dump().execute()).await? {
            let (name, link) = read_link(&message);
            if let Some(id) = our_id(&name, &message, BRIDGE_PREFIX, InfoKind::Bridge) {
                kernel.entry(id).or_default().bridge = Some(link);
            } else if let Some(id) = our_id(&name, &message, VXLAN_PREFIX, InfoKind::Vxlan) {
                kernel.entry(id).or_default().vxlan = Some(link);
            } else {
                foreign_masters.extend(link.master);
            }
        }
        if kernel.is_empty() {
            return Ok(kernel);
        }
        let mut bridges: BTreeMap<_, _> =
            kernel.values_mut().filter_map(|it| Some((it.bridge.as_ref()?.index, it))).collect();
        for master in foreign_masters {
            bridges.entry(master).and_modify(|found| found.other_ports += 1);
        }
        for message in
            collect("reading addresses", || self.handle.address().dump().execute()).await?
        {
            let Some(found) = bridges.get_mut(&message.header.index) else { continue };
            for attribute in message.attributes {
                if let AddressAttribute::Address(IpAddr::V4(address)) = attribute {
                    found.addresses.insert(address);
                }
            }
        }
        for message in self.routes().await? {
            if let Some((index, route)) = read_route(&message)
                && let Some(found) = bridges.get_mut(&index)
            {
                found.routes.insert(route);
            }
        }
        let entries =
            |family| move || self.handle.neighbour().dump().match_family(family).execute();
        for message in collect("reading neighbours", entries(AddressFamily::Inet)).await? {
            if let Some(found) = bridges.get_mut(&message.header.ifindex)
                && message.header.state == NeighbourState::Permanent
                && let Some((mac, Some(IpAddr::V4(address)))) = read_entry(&message)
            {
                found.neighbours.insert(address, mac);
            }
        }
        let mut tunnels: BTreeMap<_, _> =
            kernel.values_mut().filter_map(|it| Some((it.vxlan.as_ref()?.index, it))).collect();
        for message in collect("reading forwarding entries", entries(AddressFamily::Bridge)).await?
        {
            if let Some(found) = tunnels.get_mut(&message.header.ifindex) {
                read_forward(&message, found);
            }
        }
        Ok(kernel)
    }
}

/// The network's part of a link's name, if the link is one of ours of this kind.
fn our_id(name: &str, message: &LinkMessage, prefix: &str, kind: InfoKind) -> Option<String> {
    let (id, kind) = (name.strip_prefix(prefix)?, LinkInfo::Kind(kind));
    let names_kind =
        |it: &LinkAttribute| matches!(it, LinkAttribute::LinkInfo(infos) if infos.contains(&kind));
    let is_id = id.len() == 8 && id.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
    (is_id && message.attributes.iter().any(names_kind)).then(|| id.to_owned())
}

/// A link's name and state.
#[must_use]
pub fn read_link(message: &LinkMessage) -> (String, ObservedLink) {
    let mut name = String::new();
    let mut link = ObservedLink {
        index: message.header.index,
        up: message.header.flags.contains(LinkFlags::Up),
        ..ObservedLink::default()
    };
    for attribute in &message.attributes {
        match attribute {
            LinkAttribute::IfName(text) => name.clone_from(text),
            LinkAttribute::Mtu(mtu) => link.mtu = *mtu,
            LinkAttribute::Controller(master) => link.master = Some(*master),
            LinkAttribute::Address(bytes) => {
                link.mac = bytes.as_slice().try_into().unwrap_or_default();
            }
            LinkAttribute::LinkInfo(infos) => {
                for info in infos {
                    if let LinkInfo::Data(InfoData::Vxlan(data)) = info {
                        link.kind = read_vxlan(data);
                    }
                }
            }
            _ => {}
        }
    }
    (name, link)
}

fn read_vxlan(data: &[InfoVxlan]) -> LinkKind {
    let (mut vni, mut local, mut port, mut learning) = (0, None, 0, false);
    for info in data {
        match info {
            InfoVxlan::Id(id) => vni = *id,
            InfoVxlan::Local(address) => local = Some(IpAddr::V4(*address)),
            InfoVxlan::Local6(address) => local = Some(IpAddr::V6(*address)),
            InfoVxlan::Port(number) => port = *number,
            InfoVxlan::Learning(on) => learning = *on,
            _ => {}
        }
    }
    LinkKind::Vxlan { vni, local, port, learning }
}

/// Index of the link, and the route; nothing for those of other tables.
fn read_route(message: &RouteMessage) -> Option<(u32, OverlayRoute)> {
    let (mut index, mut address) = (None, None);
    let mut number = u32::from(message.header.table);
    for attribute in &message.attributes {
        match attribute {
            RouteAttribute::Oif(oif) => index = Some(*oif),
            RouteAttribute::Table(table) => number = *table,
            RouteAttribute::Destination(RouteAddress::Inet(to)) => address = Some(*to),
            _ => {}
        }
    }
    let known = [Table::Main, Table::Local, Table::Overlay];
    let table = known.into_iter().find(|table| table_number(*table) == number)?;
    let to = Subnet { address: address?, prefix: message.header.destination_prefix_length };
    Some((index?, OverlayRoute { table, to }))
}

/// The MAC address of a neighbour or a forwarding entry, and its destination.
fn read_entry(message: &NeighbourMessage) -> Option<(Mac, Option<IpAddr>)> {
    let (mut mac, mut destination) = (None, None);
    for attribute in &message.attributes {
        match attribute {
            NeighbourAttribute::Destination(address) => destination = address_of(address),
            NeighbourAttribute::LinkLayerAddress(bytes) => mac = bytes.as_array().copied(),
            _ => {}
        }
    }
    Some((mac?, destination))
}

/// Entries of the bridge are static (`NUD_NOARP`), entries of the tunnel carry a destination.
fn read_forward(message: &NeighbourMessage, found: &mut ObservedNetwork) {
    let Some((mac, node)) = read_entry(message) else { return };
    let fixed = message.header.state.intersects(NeighbourState::NoArp | NeighbourState::Permanent);
    if message.header.flags.contains(NeighbourFlags::Own) {
        if let Some(node) = node.filter(|_| fixed) {
            if mac == NO_MAC {
                found.flood.insert(node);
            } else {
                found.tunnel.insert(mac, node);
            }
        }
    } else if message.header.state == NeighbourState::NoArp {
        found.forward.insert(mac);
    }
}

fn address_of(address: &NeighbourAddress) -> Option<IpAddr> {
    match address {
        NeighbourAddress::Inet(address) => Some(IpAddr::V4(*address)),
        NeighbourAddress::Inet6(address) => Some(IpAddr::V6(*address)),
        // Some versions of the parser return the addresses of forwarding entries as raw bytes.
        NeighbourAddress::Other(bytes) if bytes.len() == 4 => {
            Some((*bytes.as_array::<4>()?).into())
        }
        NeighbourAddress::Other(bytes) => Some((*bytes.as_array::<16>()?).into()),
        _ => None,
    }
}
