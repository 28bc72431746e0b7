//! Reads the state of our networks from the kernel.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use agent_core::net::overlay::{
    BRIDGE_PREFIX, LinkKind, Mac, ObservedLink, ObservedNetwork, ObservedNetworks, OverlayRoute,
    Table, VXLAN_PREFIX,
};
use model::object::Subnet;
use rtnetlink::RouteMessageBuilder;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::AddressAttribute;
use rtnetlink::packet_route::link::{
    InfoData, InfoKind, InfoVxlan, LinkAttribute, LinkFlags, LinkInfo, LinkMessage,
};
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use rtnetlink::packet_route::route::{RouteAddress, RouteAttribute, RouteMessage};

use super::{KernelError, Links, NO_MAC, NUD_NOARP, NUD_PERMANENT, collect, table_number};

impl Links {
    /// The kernel state of our networks.
    ///
    /// # Errors
    /// When it cannot be read; nothing was changed.
    pub async fn read(&self) -> Result<ObservedNetworks, KernelError> {
        let mut kernel = ObservedNetworks::new();
        let mut places: BTreeMap<u32, (String, Part)> = BTreeMap::new();
        let mut masters = Vec::new();
        let links = self.handle.link().get().execute();
        for message in collect("reading links", links).await? {
            let (index, name, link) = read_link(&message);
            if let Some(master) = link.master {
                masters.push((index, master));
            }
            let Some((id, part)) = our_name(&name, &message) else { continue };
            let found = kernel.entry(id.clone()).or_default();
            match part {
                Part::Bridge => found.bridge = Some(link),
                Part::Vxlan => found.vxlan = Some(link),
            }
            places.insert(index, (id, part));
        }
        for (index, master) in masters {
            if !places.contains_key(&index)
                && let Some((id, Part::Bridge)) = places.get(&master)
                && let Some(found) = kernel.get_mut(id)
            {
                found.other_ports += 1;
            }
        }
        if kernel.is_empty() {
            return Ok(kernel);
        }
        let addresses = self.handle.address().get().execute();
        for message in collect("reading addresses", addresses).await? {
            let Some((id, Part::Bridge)) = places.get(&message.header.index) else { continue };
            for attribute in &message.attributes {
                if let (AddressAttribute::Address(IpAddr::V4(address)), Some(found)) =
                    (attribute, kernel.get_mut(id))
                {
                    found.addresses.insert(*address);
                }
            }
        }
        let all = RouteMessageBuilder::<Ipv4Addr>::new().build();
        for message in collect("reading routes", self.handle.route().get(all).execute()).await? {
            if let Some((index, route)) = read_route(&message)
                && let Some((id, Part::Bridge)) = places.get(&index)
                && let Some(found) = kernel.get_mut(id)
            {
                found.routes.insert(route);
            }
        }
        let neighbours =
            self.handle.neighbours().get().set_address_family(AddressFamily::Inet).execute();
        for message in collect("reading neighbours", neighbours).await? {
            if let Some((id, Part::Bridge)) = places.get(&message.header.ifindex)
                && let Some(found) = kernel.get_mut(id)
            {
                read_neighbour(&message, found);
            }
        }
        let forwards =
            self.handle.neighbours().get().set_address_family(AddressFamily::Bridge).execute();
        for message in collect("reading forwarding entries", forwards).await? {
            if let Some((id, Part::Vxlan)) = places.get(&message.header.ifindex)
                && let Some(found) = kernel.get_mut(id)
            {
                read_forward(&message, found);
            }
        }
        Ok(kernel)
    }
}

#[derive(Clone, Copy)]
enum Part {
    Bridge,
    Vxlan,
}

/// The network's part of a link's name, if the link is one of ours.
fn our_name(name: &str, message: &LinkMessage) -> Option<(String, Part)> {
    let is = |wanted: &InfoKind| {
        message.attributes.iter().any(|attribute| match attribute {
            LinkAttribute::LinkInfo(infos) => {
                infos.iter().any(|info| matches!(info, LinkInfo::Kind(kind) if kind == wanted))
            }
            _ => false,
        })
    };
    let (id, part) = match name.strip_prefix(BRIDGE_PREFIX) {
        Some(id) if is(&InfoKind::Bridge) => (id, Part::Bridge),
        Some(_) => return None,
        None => (name.strip_prefix(VXLAN_PREFIX).filter(|_| is(&InfoKind::Vxlan))?, Part::Vxlan),
    };
    let ours = id.len() == 8 && id.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
    ours.then(|| (id.to_owned(), part))
}

/// A link's index, name and state.
#[must_use]
pub fn read_link(message: &LinkMessage) -> (u32, String, ObservedLink) {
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
    (message.header.index, name, link)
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

fn read_neighbour(message: &NeighbourMessage, found: &mut ObservedNetwork) {
    if message.header.state != NeighbourState::Permanent {
        return;
    }
    let (mut address, mut mac) = (None, None);
    for attribute in &message.attributes {
        match attribute {
            NeighbourAttribute::Destination(NeighbourAddress::Inet(a)) => address = Some(*a),
            NeighbourAttribute::LinkLayerAddress(bytes) => {
                mac = Mac::try_from(bytes.as_slice()).ok();
            }
            _ => {}
        }
    }
    if let (Some(address), Some(mac)) = (address, mac) {
        found.neighbours.insert(address, mac);
    }
}

/// Entries of the bridge are static (`NUD_NOARP`), entries of the tunnel carry a destination.
fn read_forward(message: &NeighbourMessage, found: &mut ObservedNetwork) {
    let (mut node, mut mac) = (None, None);
    for attribute in &message.attributes {
        match attribute {
            NeighbourAttribute::Destination(NeighbourAddress::Inet(a)) => {
                node = Some(IpAddr::V4(*a));
            }
            NeighbourAttribute::Destination(NeighbourAddress::Inet6(a)) => {
                node = Some(IpAddr::V6(*a));
            }
            // Some versions of the parser return addresses of this family as raw bytes.
            NeighbourAttribute::Destination(NeighbourAddress::Other(bytes)) => {
                node = address_of(bytes);
            }
            NeighbourAttribute::LinkLayerAddress(bytes) => {
                mac = Mac::try_from(bytes.as_slice()).ok();
            }
            _ => {}
        }
    }
    let Some(mac) = mac else { return };
    let fixed = u16::from(message.header.state) & (NUD_NOARP | NUD_PERMANENT) != 0;
    if message.header.flags.contains(NeighbourFlags::Own) {
        if let Some(node) = node.filter(|_| fixed) {
            if mac == NO_MAC {
                found.flood.insert(node);
            } else {
                found.tunnel.insert(mac, node);
            }
        }
    } else if message.header.state == NeighbourState::Noarp {
        found.forward.insert(mac);
    }
}

fn address_of(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(octets) = <[u8; 4]>::try_from(bytes) {
        return Some(IpAddr::from(octets));
    }
    <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from)
}
