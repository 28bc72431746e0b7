//! Lists the interfaces in a container's network namespace and corrects their MAC addresses.
//!
//! Everything here works in the namespace of the calling thread.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;

use agent_core::net::overlay::Mac;
use netlink_packet_core::{NLM_F_ACK, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use nix::ifaddrs::getifaddrs;
use rtnetlink::LinkUnspec;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_ROUTE;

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
    let link = LinkUnspec::new_with_index(index).address(mac.to_vec()).build();
    let mut request = NetlinkMessage::from(RouteNetlinkMessage::SetLink(link));
    request.header.flags = NLM_F_REQUEST | NLM_F_ACK;
    request.finalize();
    let mut bytes = vec![0; request.buffer_len()];
    request.serialize(&mut bytes);
    let mut socket = Socket::new(NETLINK_ROUTE)?;
    socket.bind_auto()?;
    socket.send(&bytes, 0)?;
    let (answer, _) = socket.recv_from_full()?;
    let answer = NetlinkMessage::<RouteNetlinkMessage>::deserialize(&answer);
    match answer.map_err(io::Error::other)?.payload {
        NetlinkPayload::Error(error) if error.code.is_some() => Err(error.to_io()),
        _ => Ok(()),
    }
}
