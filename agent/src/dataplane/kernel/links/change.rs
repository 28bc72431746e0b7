//! Applies the overlay's changes to links, routes and forwarding entries.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use agent_core::net::overlay::{KernelChange, Mac, OverlayRoute, Table, mac_of};
use futures_util::{FutureExt, StreamExt, stream};
use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_APPEND, NLM_F_CREATE, NLM_F_REPLACE, NLM_F_REQUEST};
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::AddressFlags;
use rtnetlink::packet_route::neighbour::{
    NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use rtnetlink::packet_route::route::{RouteProtocol, RouteScope, RouteType};
use rtnetlink::{
    AddressMessageBuilder, LinkBridge, LinkBridgePort, LinkMessageBuilder, LinkUnspec, LinkVxlan,
    RouteMessageBuilder,
};

use super::observe::read_link;
use super::{
    Ack, EXISTS, GONE, KernelError, Links, NO_MAC, collect, done, forgiving, link_index,
    table_number,
};
use crate::dataplane::kernel::sysctl;

/// The maximum number of forwarding entry requests in flight.
const MAX_CONCURRENT: usize = 64;
/// Routers that a tunnel packet may pass.
const TUNNEL_TTL: u8 = 64;

/// Those of the links, by name.
type Indexes = BTreeMap<String, u32>;

impl Links {
    /// Does steps in their order; entries of the same kind go side by side.
    ///
    /// # Errors
    /// The first that failed. The others of its kind are done, later ones are not.
    pub async fn perform(&self, steps: &[KernelChange]) -> Result<(), KernelError> {
        let links = collect("reading links", || self.handle.link().dump().execute()).await?;
        let mut indexes: Indexes =
            links.iter().map(read_link).map(|(name, link)| (name, link.index)).collect();
        for chunk in steps.chunk_by(|a, b| a.is_entry() && b.is_entry()) {
            let changes: Vec<_> = chunk.iter().map(|step| self.change(step, &indexes)).collect();
            let outcomes: Vec<_> =
                stream::iter(changes).buffer_unordered(MAX_CONCURRENT).collect().await;
            outcomes.into_iter().collect::<Result<(), _>>()?;
            match &chunk[0] {
                KernelChange::AddBridge { bridge: name, .. }
                | KernelChange::AddVxlan { vxlan: name, .. } => {
                    indexes.insert(name.clone(), link_index(name)?);
                }
                KernelChange::DeleteLink { name } => _ = indexes.remove(name),
                _ => {}
            }
        }
        Ok(())
    }

    async fn change(&self, step: &KernelChange, indexes: &Indexes) -> Result<(), KernelError> {
        let what = || format!("{step:?}");
        let index = |name: &str| {
            let missing = || KernelError::refused(format!("link {name}"), "is not there");
            indexes.get(name).copied().ok_or_else(missing)
        };
        let add =
            |entry, flags| self.add_entry(entry, flags).map(|ack| forgiving(what, ack, &[EXISTS]));
        let delete = |entry| {
            self.handle.neighbour().del(entry).execute().map(|ack| forgiving(what, ack, &GONE))
        };
        match step {
            KernelChange::AddBridge { bridge, mac, mtu } => {
                let message = LinkBridge::new(bridge).mtu(*mtu).address(mac.to_vec()).up().build();
                done(what, self.handle.link().add(message).execute().await)?;
                sysctl::prepare_bridge(bridge);
                Ok(())
            }
            KernelChange::SetBridge { bridge, mac, mtu } => {
                let link = LinkUnspec::new_with_ifindex(index(bridge)?);
                let message = link.mtu(*mtu).address(mac.to_vec()).up().build();
                done(what, self.handle.link().set(message).execute().await)?;
                sysctl::prepare_bridge(bridge);
                Ok(())
            }
            KernelChange::AddAddress { bridge, address, prefix } => {
                let message = AddressMessageBuilder::<Ipv4Addr>::new()
                    .ifindex(index(bridge)?)
                    .address(*address, *prefix)
                    // Otherwise the kernel adds the entire subnet to the host's routes.
                    .flags(AddressFlags::NoPrefixRoute);
                done(what, self.handle.address().replace(message.build()).execute().await)
            }
            KernelChange::AddVxlan { vxlan, vni, local, port, mtu, learning } => {
                let link = LinkVxlan::new(vxlan, *vni).port(*port).learning(*learning);
                let link = link.ttl(TUNNEL_TTL).mtu(*mtu);
                let link = match local {
                    IpAddr::V4(address) => link.local(*address),
                    IpAddr::V6(address) => link.local6(*address),
                };
                done(what, self.handle.link().add(link.build()).execute().await)
            }
            KernelChange::SetSource { vxlan, local } => {
                let message = LinkMessageBuilder::<LinkVxlan>::new(vxlan).local(*local).build();
                done(what, self.handle.link().change(message).execute().await)
            }
            KernelChange::Enslave { vxlan, bridge, mtu, learning } => {
                let port = index(vxlan)?;
                let link = LinkUnspec::new_with_ifindex(port).mtu(*mtu).controller(index(bridge)?);
                done(what, self.handle.link().set(link.up().build()).execute().await)?;
                // Settings of a port are part of `RTM_NEWLINK` only.
                let settings = LinkBridgePort::new(port).learning(*learning).neigh_suppress(true);
                done(what, self.handle.link().change(settings.build()).execute().await)
            }
            KernelChange::DeleteLink { name } => {
                let Some(index) = indexes.get(name) else { return Ok(()) };
                forgiving(what, self.handle.link().del_ifindex(*index).execute().await, &GONE)
            }
            KernelChange::AddRoute { bridge, route, source } => {
                let to_this_host = route.to.prefix == 32 && route.to.address == *source;
                let (kind, scope) = if to_this_host {
                    (RouteType::Local, RouteScope::Host)
                } else {
                    (RouteType::Unicast, RouteScope::Link)
                };
                let mut message = route_over(index(bridge)?, *route).kind(kind).scope(scope);
                if route.table == Table::Overlay {
                    // In the main table the kernel takes only what `Table::Local` has, and chooses the bridge's
                    // address by itself.
                    message = message.pref_source(*source);
                }
                forgiving(what, self.handle.route().add(message.build()).execute().await, &[EXISTS])
            }
            KernelChange::DeleteRoute { bridge, route } => {
                // Regardless of its creator: the kernel, an engine or an earlier build.
                let message = route_over(index(bridge)?, *route)
                    .kind(RouteType::Unspec)
                    .scope(RouteScope::Nowhere)
                    .protocol(RouteProtocol::Unspec)
                    .build();
                forgiving(what, self.handle.route().del(message).execute().await, &GONE)
            }
            KernelChange::SetRemote { bridge, vxlan, address, node } => {
                let (port, mac) = (index(vxlan)?, mac_of(*address));
                add(tunnel_entry(port, mac, *node), NLM_F_REPLACE).await?;
                add(forward_entry(port, mac), NLM_F_REPLACE).await?;
                add(neighbour_entry(index(bridge)?, *address), NLM_F_REPLACE).await
            }
            KernelChange::DeleteTunnel { vxlan, mac, node } => {
                delete(tunnel_entry(index(vxlan)?, *mac, *node)).await
            }
            KernelChange::DeleteForward { vxlan, mac } => {
                delete(forward_entry(index(vxlan)?, *mac)).await
            }
            KernelChange::DeleteNeighbour { bridge, address } => {
                delete(neighbour_entry(index(bridge)?, *address)).await
            }
            KernelChange::AddFlood { vxlan, node } => {
                add(tunnel_entry(index(vxlan)?, NO_MAC, *node), NLM_F_APPEND).await
            }
            KernelChange::DeleteFlood { vxlan, node } => {
                delete(tunnel_entry(index(vxlan)?, NO_MAC, *node)).await
            }
        }
    }

    async fn add_entry(&self, entry: NeighbourMessage, flags: u16) -> Ack {
        let flags = NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE | flags;
        self.handle.neighbour().add(entry).set_flags(flags).execute().await
    }
}

fn route_over(bridge: u32, route: OverlayRoute) -> RouteMessageBuilder<Ipv4Addr> {
    RouteMessageBuilder::<Ipv4Addr>::new_static()
        .destination_prefix(route.to.address, route.to.prefix)
        .output_interface(bridge)
        .table_id(table_number(route.table))
}

fn tunnel_entry(index: u32, mac: Mac, node: IpAddr) -> NeighbourMessage {
    // A tunnel takes nothing that is neither permanent nor reachable.
    let state = if mac == NO_MAC {
        NeighbourState::Permanent
    } else {
        NeighbourState::NoArp | NeighbourState::Reachable
    };
    let mut entry = entry_of(AddressFamily::Bridge, index, mac, state);
    entry.header.flags = NeighbourFlags::Own;
    entry.attributes.push(NeighbourAttribute::Destination(node.into()));
    entry
}

fn forward_entry(index: u32, mac: Mac) -> NeighbourMessage {
    let mut entry = entry_of(AddressFamily::Bridge, index, mac, NeighbourState::NoArp);
    entry.header.flags = NeighbourFlags::Controller;
    entry
}

fn neighbour_entry(index: u32, address: Ipv4Addr) -> NeighbourMessage {
    let mut entry =
        entry_of(AddressFamily::Inet, index, mac_of(address), NeighbourState::Permanent);
    entry.attributes.push(NeighbourAttribute::Destination(address.into()));
    entry
}

fn entry_of(
    family: AddressFamily,
    index: u32,
    mac: Mac,
    state: NeighbourState,
) -> NeighbourMessage {
    let mut entry = NeighbourMessage::default();
    entry.header.family = family;
    entry.header.ifindex = index;
    entry.header.state = state;
    entry.attributes.push(NeighbourAttribute::LinkLayerAddress(mac.to_vec()));
    entry
}
