//! The links and routes of the WireGuard mesh.

use std::net::Ipv4Addr;

use agent_core::net::mesh::Route;
use model::object::Subnet;
use model::wire::mesh::SUBNET;
use rtnetlink::packet_route::link::LinkAttribute;
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteMetric, RouteProtocol, RouteScope, RouteType,
};
use rtnetlink::{LinkUnspec, LinkWireguard, RouteMessageBuilder};

use super::{EXISTS, GONE, KernelError, LOCAL_TABLE, LOOPBACK, Links, done, forgiving, link_index};
use crate::dataplane::kernel::sysctl;

/// Packets that wait for a userspace device. The default of 500 overflows within a time slice.
const QUEUE_LENGTH: u32 = 4_096;

impl Links {
    /// Creates a link for the kernel's WireGuard, unless one has the name.
    ///
    /// # Errors
    /// The kernel has no WireGuard.
    pub async fn add_wireguard(&self, name: &str) -> Result<(), KernelError> {
        let added = self.handle.link().add(LinkWireguard::new(name).build()).execute().await;
        forgiving(|| format!("creating {name}"), added, &[EXISTS])
    }

    /// Sets a device's link up, and returns its index.
    ///
    /// # Errors
    /// It is missing, or the kernel's WireGuard finds its port in use.
    pub async fn ensure_mesh_link(
        &self,
        name: &str,
        mtu: u32,
        address: Option<Ipv4Addr>,
    ) -> Result<u32, KernelError> {
        let (what, index) = (|| format!("setting up {name}"), link_index(name)?);
        sysctl::prepare_mesh_device(name);
        let mut link = LinkUnspec::new_with_ifindex(index).mtu(mtu).up().build();
        link.attributes.push(LinkAttribute::TxQueueLen(QUEUE_LENGTH));
        done(what, self.handle.link().set(link).execute().await)?;
        if let Some(address) = address {
            let added = self.handle.address().add_ip(index, address.into(), 32).execute().await;
            forgiving(what, added, &[EXISTS])?;
        }
        Ok(index)
    }

    /// # Errors
    /// The link exists and cannot be deleted.
    pub async fn delete_mesh_link(&self, name: &str) -> Result<(), KernelError> {
        let Ok(index) = link_index(name) else { return Ok(()) };
        let deleted = self.handle.link().del_ifindex(index).execute().await;
        forgiving(|| format!("deleting {name}"), deleted, &GONE)
    }

    /// Keeps packets for the mesh off the default route when their device is missing.
    ///
    /// # Errors
    /// The kernel rejected the route.
    pub async fn ensure_mesh_unreachable(&self) -> Result<(), KernelError> {
        let route = route_to(SUBNET).kind(RouteType::Unreachable).build();
        let added = self.handle.route().add(route).execute().await;
        forgiving(|| format!("the route for {SUBNET}"), added, &[EXISTS])
    }

    /// Adds a route, or replaces it in one step.
    ///
    /// # Errors
    /// Its device is missing or down.
    pub async fn set_mesh_route(&self, to: Subnet, route: Route) -> Result<(), KernelError> {
        let message = match route {
            Route::Local => {
                let local = route_to(to).kind(RouteType::Local).scope(RouteScope::Host);
                local.output_interface(LOOPBACK).table_id(LOCAL_TABLE).build()
            }
            Route::Through { device, mtu } => {
                let link = route_to(to).scope(RouteScope::Link);
                let mut message = link.output_interface(link_index(&device.name())?).build();
                message.attributes.push(RouteAttribute::Metrics(vec![RouteMetric::Mtu(mtu)]));
                message
            }
        };
        let added = self.handle.route().replace(message).execute().await;
        done(|| format!("the route to {to}"), added)
    }

    /// Deletes our routes into the mesh, except those that are kept.
    ///
    /// # Errors
    /// The routes cannot be read, or one cannot be deleted.
    pub async fn prune_mesh_routes(
        &self,
        keep: impl Fn(Subnet, RouteType) -> bool,
    ) -> Result<(), KernelError> {
        for message in self.routes().await? {
            if let Some(to) = own_destination(&message).filter(|to| !keep(*to, message.header.kind))
            {
                let deleted = self.handle.route().del(message).execute().await;
                forgiving(|| format!("deleting the route to {to}"), deleted, &GONE)?;
            }
        }
        Ok(())
    }
}

/// systemd-networkd deletes all routes that it does not know, except the kernel's.
fn route_to(to: Subnet) -> RouteMessageBuilder<Ipv4Addr> {
    let route = RouteMessageBuilder::<Ipv4Addr>::new_static().protocol(RouteProtocol::Kernel);
    route.destination_prefix(to.address, to.prefix)
}

/// The routes that the kernel itself makes for an address name it as their source; ours name none.
fn own_destination(message: &RouteMessage) -> Option<Subnet> {
    let address = message.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Destination(RouteAddress::Inet(to)) => Some(*to),
        _ => None,
    })?;
    let is_ours = SUBNET.contains(address)
        && message.header.protocol == RouteProtocol::Kernel
        && !message.attributes.iter().any(|it| matches!(it, RouteAttribute::PrefSource(_)));
    is_ours.then_some(Subnet { address, prefix: message.header.destination_prefix_length })
}
