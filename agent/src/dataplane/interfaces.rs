//! Lists the interfaces in a container's network namespace and corrects their MAC addresses and MTUs.
//!
//! Everything here works in the namespace of the calling thread.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;

use agent_core::net::overlay::Mac;
use model::object::Subnet;
use nix::ifaddrs::getifaddrs;
use nix::libc::NETLINK_ROUTE;
use rtnetlink::packet_core::{
    Emitable as _, NLM_F_ACK, NLM_F_REPLACE, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload,
};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::route::{RouteAttribute, RouteMetric, RouteProtocol, RouteScope};
use rtnetlink::sys::Socket;
use rtnetlink::{LinkUnspec, RouteMessageBuilder};

/// An interface that has an IPv4 address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interface {
    pub name: String,
    pub index: u32,
    pub mac: Mac,
}

/// The interfaces here by their IPv4 addresses, loopback aside.
///
/// # Errors
/// The kernel rejected the request.
pub fn read() -> io::Result<BTreeMap<Ipv4Addr, Interface>> {
    let mut links: BTreeMap<String, Interface> = BTreeMap::new();
    let mut addresses = Vec::new();
    for entry in getifaddrs()? {
        let Some(address) = entry.address else { continue };
        if let Some(link) = address.as_link_addr() {
            let index = u32::try_from(link.ifindex()).unwrap_or_default();
            let mac = link.addr().unwrap_or_default();
            let name = entry.interface_name;
            links.insert(name.clone(), Interface { name, index, mac });
        } else if let Some(address) = address.as_sockaddr_in()
            && !address.ip().is_loopback()
        {
            addresses.push((address.ip(), entry.interface_name));
        }
    }
    let interface = |name: &String| links.get(name).cloned().unwrap_or_default();
    Ok(addresses.into_iter().map(|(address, name)| (address, interface(&name))).collect())
}

/// Sets an interface's MAC address.
///
/// # Errors
/// The kernel rejected the request.
pub fn set_mac(index: u32, mac: Mac) -> io::Result<()> {
    let link = LinkUnspec::new_with_ifindex(index).address(mac.to_vec()).build();
    request(RouteNetlinkMessage::SetLink(link), 0)
}

/// Limits the packets that are sent to an interface's subnet, or lifts the limit. Unlike a lower MTU
/// of the link, it lets larger packets of other containers in.
///
/// # Errors
/// The interface is not up yet.
pub fn set_route_mtu(
    index: u32,
    address: Ipv4Addr,
    subnet: Subnet,
    mtu: Option<u32>,
) -> io::Result<()> {
    let mut route = RouteMessageBuilder::<Ipv4Addr>::new_static()
        .destination_prefix(subnet.address, subnet.prefix)
        .output_interface(index)
        .pref_source(address)
        .protocol(RouteProtocol::Kernel)
        .scope(RouteScope::Link)
        .build();
    route.attributes.extend(mtu.map(|mtu| RouteAttribute::Metrics(vec![RouteMetric::Mtu(mtu)])));
    request(RouteNetlinkMessage::NewRoute(route), NLM_F_REPLACE)
}

fn request(message: RouteNetlinkMessage, flags: u16) -> io::Result<()> {
    let mut request = NetlinkMessage::from(message);
    request.header.flags = NLM_F_REQUEST | NLM_F_ACK | flags;
    let mut bytes = Vec::new();
    request.emit(&mut bytes).map_err(io::Error::other)?;
    let socket = Socket::new(NETLINK_ROUTE)?;
    socket.bind_auto()?;
    socket.send(&bytes, 0)?;
    let (answer, _) = socket.recv_from_full()?;
    let answer = NetlinkMessage::<RouteNetlinkMessage>::deserialize(&answer);
    match answer.map_err(io::Error::other)?.payload {
        NetlinkPayload::Error(error) if !error.is_ack() => Err(error.to_io()),
        _ => Ok(()),
    }
}
