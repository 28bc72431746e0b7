//! Reports deleted routing rules, routes and neighbours, and changed settings of IPv4.

use std::io;
use std::net::Ipv4Addr;

use agent_core::net::overlay::{BRIDGE_PREFIX, VXLAN_PREFIX};
use futures_util::{FutureExt as _, StreamExt as _};
use nix::libc::NETLINK_ROUTE;
use rtnetlink::MulticastGroup;
use rtnetlink::packet_core::NetlinkPayload;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourMessage, NeighbourState,
};
use rtnetlink::packet_route::route::{RouteAddress, RouteAttribute};
use rtnetlink::sys::{AsyncSocket as _, AsyncSocketExt as _, SocketAddr, TokioSocket};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::kernel::forwarding;
use super::kernel::links::{OVERLAY_TABLE, TRANSPARENT_TABLE, is_own_rule};

/// `RTNLGRP_IPV4_NETCONF`, the 24th group, as a bit. Our netlink library cannot parse its messages.
const NETCONF_GROUP: u32 = 1 << 23;
const QUEUE: usize = 256;

/// What the kernel has lost. The data plane's own removals are reported too.
#[derive(Clone, Copy, Debug)]
pub enum Loss {
    /// A routing rule, or the route for transparent sockets.
    Policy,
    Forwarding,
    /// Some link has other settings.
    Settings,
    /// The route to this subnet.
    Route(Ipv4Addr),
    /// The neighbour or forwarding entry of this address.
    Remote(Ipv4Addr),
}

/// Watches for as long as `tasks` lives.
///
/// # Errors
/// A socket cannot be opened.
pub fn losses(tasks: &mut JoinSet<()>) -> io::Result<mpsc::Receiver<Loss>> {
    let groups = [MulticastGroup::Ipv4Rule, MulticastGroup::Ipv4Route, MulticastGroup::Neigh];
    let (connection, _, mut messages) = rtnetlink::new_multicast_connection(&groups)?;
    let settings = TokioSocket::new(NETLINK_ROUTE)?;
    settings.socket_ref().bind(&SocketAddr::new(0, NETCONF_GROUP))?;
    let (sender, receiver) = mpsc::channel(QUEUE);
    tasks.spawn(connection.map(drop));
    tasks.spawn(async move {
        let mut was_off = forwarding::is_off();
        loop {
            let loss = tokio::select! {
                Some(Ok((message, _))) = messages.next() => loss(message.payload),
                Ok(_) = settings.recv_from_full() => {
                    let was_on = !std::mem::replace(&mut was_off, forwarding::is_off());
                    Some(if was_on && was_off { Loss::Forwarding } else { Loss::Settings })
                }
                else => return,
            };
            // What is dropped here is found by the next whole pass.
            let _ = loss.map(|loss| sender.try_send(loss));
        }
    });
    Ok(receiver)
}

fn loss(payload: NetlinkPayload<RouteNetlinkMessage>) -> Option<Loss> {
    let NetlinkPayload::InnerMessage(message) = payload else { return None };
    match message {
        RouteNetlinkMessage::DelRule(rule) => is_own_rule(&rule).then_some(Loss::Policy),
        RouteNetlinkMessage::DelRoute(route) => {
            let is_overlay = route.attributes.contains(&RouteAttribute::Table(OVERLAY_TABLE));
            route.attributes.iter().find_map(|attribute| match attribute {
                RouteAttribute::Table(TRANSPARENT_TABLE) => Some(Loss::Policy),
                RouteAttribute::Destination(RouteAddress::Inet(to)) if is_overlay => {
                    Some(Loss::Route(*to))
                }
                _ => None,
            })
        }
        RouteNetlinkMessage::DelNeighbour(entry) if is_ours(&entry) => {
            entry.attributes.iter().find_map(|attribute| match attribute {
                NeighbourAttribute::Destination(NeighbourAddress::Inet(address)) => {
                    Some(Loss::Remote(*address))
                }
                NeighbourAttribute::LinkLayerAddress(mac) => {
                    Some(Loss::Remote((*mac.last_chunk::<4>()?).into()))
                }
                _ => None,
            })
        }
        _ => None,
    }
}

/// What the kernel has learnt by itself expires as stale.
fn is_ours(entry: &NeighbourMessage) -> bool {
    let link = nix::net::if_::if_indextoname(entry.header.ifindex).unwrap_or_default();
    entry.header.state != NeighbourState::Stale
        && [BRIDGE_PREFIX, VXLAN_PREFIX].iter().any(|it| link.to_bytes().starts_with(it.as_bytes()))
}
