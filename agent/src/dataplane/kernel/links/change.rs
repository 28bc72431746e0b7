//! Applies the overlay's changes to links, routes and forwarding entries.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use agent_core::net::overlay::{KernelChange, Mac, OverlayRoute, Table, mac_of};
use futures_util::{StreamExt, stream};
use netlink_packet_core::{
    NLM_F_ACK, NLM_F_APPEND, NLM_F_CREATE, NLM_F_REPLACE, NLM_F_REQUEST, NetlinkMessage,
    NetlinkPayload,
};
use rtnetlink::packet_route::address::{AddressAttribute, AddressFlags};
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use rtnetlink::packet_route::route::{RouteProtocol, RouteScope, RouteType};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::{
    LinkBridge, LinkBridgePort, LinkMessageBuilder, LinkUnspec, LinkVxlan, RouteMessageBuilder,
};

use super::observe::read_link;
use super::{
    EXISTS, GONE, KernelError, Links, NO_MAC, NUD_NOARP, collect, done, forgiving, table_number,
};
use crate::dataplane::kernel::sysctl;

/// The maximum number of forwarding entry requests in flight.
const MAX_CONCURRENT: usize = 64;
/// Routers that a tunnel packet may pass.
const TUNNEL_TTL: u8 = 64;
/// A state of a neighbour, as a bit (`linux/neighbour.h`).
const NUD_REACHABLE: u16 = 0x02;

impl Links {
    /// Does steps in their order; entries of the same kind go side by side.
    ///
    /// # Errors
    /// The first that failed. The others of its kind are done, later ones are not.
    pub async fn perform(&self, steps: &[KernelChange]) -> Result<(), KernelError> {
        let mut indexes: BTreeMap<String, u32> = BTreeMap::new();
        for message in collect("reading links", self.handle.link().get().execute()).await? {
            let (index, name, _) = read_link(&message);
            indexes.insert(name, index);
        }
        for chunk in steps.chunk_by(|a, b| !is_link_step(a) && !is_link_step(b)) {
            if let [step] = chunk
                && is_link_step(step)
            {
                self.perform_link(step, &mut indexes).await?;
                continue;
            }
            let entries: Vec<_> =
                chunk.iter().map(|step| self.perform_entry(step, &indexes)).collect();
            let outcomes: Vec<Result<(), KernelError>> =
                stream::iter(entries).buffer_unordered(MAX_CONCURRENT).collect().await;
            outcomes.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(())
    }

    async fn perform_link(
        &self,
        step: &KernelChange,
        indexes: &mut BTreeMap<String, u32>,
    ) -> Result<(), KernelError> {
        let what = || format!("{step:?}");
        match step {
            KernelChange::AddBridge { bridge, mac, mtu } => {
                let message = LinkBridge::new(bridge).mtu(*mtu).address(mac.to_vec()).up().build();
                done(what, self.handle.link().add(message).execute().await)?;
                let index = self.index_of(bridge).await?;
                indexes.insert(bridge.clone(), index);
                sysctl::prepare_bridge(bridge);
            }
            KernelChange::SetBridge { bridge, mac, mtu } => {
                let message = LinkUnspec::new_with_index(index(indexes, bridge)?)
                    .mtu(*mtu)
                    .address(mac.to_vec())
                    .up()
                    .build();
                done(what, self.handle.link().set(message).execute().await)?;
                sysctl::prepare_bridge(bridge);
            }
            KernelChange::AddAddress { bridge, address, prefix } => {
                let mut request = self.handle.address().add(
                    index(indexes, bridge)?,
                    IpAddr::V4(*address),
                    *prefix,
                );
                // Otherwise the kernel adds the entire subnet to the host's routes.
                let flags = AddressAttribute::Flags(AddressFlags::Noprefixroute);
                request.message_mut().attributes.push(flags);
                done(what, request.replace().execute().await)?;
            }
            KernelChange::AddVxlan { vxlan, vni, local, port, mtu, learning } => {
                let mut builder = LinkVxlan::new(vxlan, *vni)
                    .port(*port)
                    .learning(*learning)
                    .ttl(TUNNEL_TTL)
                    .mtu(*mtu);
                builder = match local {
                    IpAddr::V4(address) => builder.local(*address),
                    IpAddr::V6(address) => builder.local6(*address),
                };
                done(what, self.handle.link().add(builder.build()).execute().await)?;
                let index = self.index_of(vxlan).await?;
                indexes.insert(vxlan.clone(), index);
            }
            KernelChange::SetSource { vxlan, local } => {
                let message = LinkMessageBuilder::<LinkVxlan>::new(vxlan).local(*local).build();
                done(what, self.handle.link().change(message).execute().await)?;
            }
            KernelChange::Enslave { vxlan, bridge, mtu, learning } => {
                let port = index(indexes, vxlan)?;
                let message = LinkUnspec::new_with_index(port)
                    .mtu(*mtu)
                    .controller(index(indexes, bridge)?)
                    .up()
                    .build();
                done(what, self.handle.link().set(message).execute().await)?;
                // Settings of a port are part of `RTM_NEWLINK` only.
                let message =
                    LinkBridgePort::new(port).learning(*learning).neigh_suppress(true).build();
                done(what, self.handle.link().change(message).execute().await)?;
            }
            KernelChange::DeleteLink { name } => {
                if let Some(index) = indexes.remove(name) {
                    forgiving(what, self.handle.link().del(index).execute().await, &GONE)?;
                }
            }
            KernelChange::AddRoute { .. }
            | KernelChange::DeleteRoute { .. }
            | KernelChange::SetRemote { .. }
            | KernelChange::DeleteTunnel { .. }
            | KernelChange::DeleteForward { .. }
            | KernelChange::DeleteNeighbour { .. }
            | KernelChange::AddFlood { .. }
            | KernelChange::DeleteFlood { .. } => self.perform_entry(step, indexes).await?,
        }
        Ok(())
    }

    async fn perform_entry(
        &self,
        step: &KernelChange,
        indexes: &BTreeMap<String, u32>,
    ) -> Result<(), KernelError> {
        let what = || format!("{step:?}");
        match step {
            KernelChange::AddRoute { bridge, route, source } => {
                let to_this_host = route.to.prefix == 32 && route.to.address == *source;
                let (kind, scope) = if to_this_host {
                    (RouteType::Local, RouteScope::Host)
                } else {
                    (RouteType::Unicast, RouteScope::Link)
                };
                let mut message =
                    route_over(index(indexes, bridge)?, *route).kind(kind).scope(scope);
                if route.table == Table::Overlay {
                    // In the main table the kernel takes only what `Table::Local` has, and chooses the bridge's
                    // address by itself.
                    message = message.pref_source(*source);
                }
                let message = message.build();
                forgiving(what, self.handle.route().add(message).execute().await, &[EXISTS])
            }
            KernelChange::DeleteRoute { bridge, route } => {
                // Regardless of its creator: the kernel, an engine or an earlier build.
                let message = route_over(index(indexes, bridge)?, *route)
                    .kind(RouteType::Unspec)
                    .scope(RouteScope::NoWhere)
                    .protocol(RouteProtocol::Unspec)
                    .build();
                forgiving(what, self.handle.route().del(message).execute().await, &GONE)
            }
            KernelChange::SetRemote { bridge, vxlan, address, node } => {
                let mac = mac_of(*address);
                let port = index(indexes, vxlan)?;
                let tunnel = tunnel_entry(port, mac, *node);
                self.neighbour_request(what, New::Replace, tunnel).await?;
                self.neighbour_request(what, New::Replace, forward_entry(port, mac)).await?;
                let neighbour = neighbour_entry(index(indexes, bridge)?, *address, mac);
                self.neighbour_request(what, New::Replace, neighbour).await
            }
            KernelChange::DeleteTunnel { vxlan, mac, node } => {
                self.delete_neighbour(what, tunnel_entry(index(indexes, vxlan)?, *mac, *node)).await
            }
            KernelChange::DeleteForward { vxlan, mac } => {
                self.delete_neighbour(what, forward_entry(index(indexes, vxlan)?, *mac)).await
            }
            KernelChange::DeleteNeighbour { bridge, address } => {
                let entry = neighbour_entry(index(indexes, bridge)?, *address, mac_of(*address));
                self.delete_neighbour(what, entry).await
            }
            KernelChange::AddFlood { vxlan, node } => {
                let entry = tunnel_entry(index(indexes, vxlan)?, NO_MAC, *node);
                self.neighbour_request(what, New::Append, entry).await
            }
            KernelChange::DeleteFlood { vxlan, node } => {
                let entry = tunnel_entry(index(indexes, vxlan)?, NO_MAC, *node);
                self.delete_neighbour(what, entry).await
            }
            KernelChange::AddBridge { .. }
            | KernelChange::SetBridge { .. }
            | KernelChange::AddAddress { .. }
            | KernelChange::AddVxlan { .. }
            | KernelChange::SetSource { .. }
            | KernelChange::Enslave { .. }
            | KernelChange::DeleteLink { .. } => Ok(()),
        }
    }

    async fn index_of(&self, name: &str) -> Result<u32, KernelError> {
        let links = self.handle.link().get().match_name(name.to_owned()).execute();
        let found = collect("reading a new link", links).await?;
        found.first().map(|message| message.header.index).ok_or_else(|| KernelError::Netlink {
            what: format!("link {name}"),
            message: "vanished at once".into(),
        })
    }

    async fn neighbour_request(
        &self,
        what: impl Fn() -> String,
        new: New,
        entry: NeighbourMessage,
    ) -> Result<(), KernelError> {
        let mut request = NetlinkMessage::from(RouteNetlinkMessage::NewNeighbour(entry));
        request.header.flags = NLM_F_REQUEST
            | NLM_F_ACK
            | NLM_F_CREATE
            | match new {
                New::Replace => NLM_F_REPLACE,
                New::Append => NLM_F_APPEND,
            };
        let mut handle = self.handle.clone();
        let mut answers = match handle.request(request) {
            Ok(answers) => answers,
            Err(error) => return done(what, Err(error)),
        };
        while let Some(answer) = answers.next().await {
            if let NetlinkPayload::Error(error) = answer.payload {
                let outcome = Err(rtnetlink::Error::NetlinkError(error));
                return forgiving(what, outcome, &[EXISTS]);
            }
        }
        Ok(())
    }

    async fn delete_neighbour(
        &self,
        what: impl Fn() -> String,
        entry: NeighbourMessage,
    ) -> Result<(), KernelError> {
        forgiving(what, self.handle.neighbours().del(entry).execute().await, &GONE)
    }
}

#[derive(Clone, Copy)]
enum New {
    Replace,
    Append,
}

fn is_link_step(step: &KernelChange) -> bool {
    match step {
        KernelChange::AddBridge { .. }
        | KernelChange::SetBridge { .. }
        | KernelChange::AddAddress { .. }
        | KernelChange::AddVxlan { .. }
        | KernelChange::SetSource { .. }
        | KernelChange::Enslave { .. }
        | KernelChange::DeleteLink { .. } => true,
        KernelChange::AddRoute { .. }
        | KernelChange::DeleteRoute { .. }
        | KernelChange::SetRemote { .. }
        | KernelChange::DeleteTunnel { .. }
        | KernelChange::DeleteForward { .. }
        | KernelChange::DeleteNeighbour { .. }
        | KernelChange::AddFlood { .. }
        | KernelChange::DeleteFlood { .. } => false,
    }
}

fn route_over(bridge: u32, route: OverlayRoute) -> RouteMessageBuilder<Ipv4Addr> {
    RouteMessageBuilder::<Ipv4Addr>::new()
        .destination_prefix(route.to.address, route.to.prefix)
        .output_interface(bridge)
        .table_id(table_number(route.table))
}

fn tunnel_entry(index: u32, mac: Mac, node: IpAddr) -> NeighbourMessage {
    let destination = match node {
        IpAddr::V4(address) => NeighbourAddress::Inet(address),
        IpAddr::V6(address) => NeighbourAddress::Inet6(address),
    };
    // A tunnel takes nothing that is neither permanent nor reachable.
    let state = if mac == NO_MAC {
        NeighbourState::Permanent
    } else {
        NeighbourState::Other(NUD_NOARP | NUD_REACHABLE)
    };
    let mut entry = bridge_entry(index, mac, state, NeighbourFlags::Own);
    entry.attributes.push(NeighbourAttribute::Destination(destination));
    entry
}

fn forward_entry(index: u32, mac: Mac) -> NeighbourMessage {
    bridge_entry(index, mac, NeighbourState::Noarp, NeighbourFlags::Controller)
}

fn bridge_entry(
    index: u32,
    mac: Mac,
    state: NeighbourState,
    flags: NeighbourFlags,
) -> NeighbourMessage {
    let mut entry = NeighbourMessage::default();
    entry.header.family = AddressFamily::Bridge;
    entry.header.ifindex = index;
    entry.header.state = state;
    entry.header.flags = flags;
    entry.attributes.push(NeighbourAttribute::LinkLayerAddress(mac.to_vec()));
    entry
}

fn neighbour_entry(index: u32, address: Ipv4Addr, mac: Mac) -> NeighbourMessage {
    let mut entry = NeighbourMessage::default();
    entry.header.family = AddressFamily::Inet;
    entry.header.ifindex = index;
    entry.header.state = NeighbourState::Permanent;
    entry.attributes.push(NeighbourAttribute::Destination(NeighbourAddress::Inet(address)));
    entry.attributes.push(NeighbourAttribute::LinkLayerAddress(mac.to_vec()));
    entry
}

fn index(indexes: &BTreeMap<String, u32>, name: &str) -> Result<u32, KernelError> {
    indexes.get(name).copied().ok_or_else(|| KernelError::Netlink {
        what: format!("link {name}"),
        message: "is not there".into(),
    })
}
