//! Opens the WireGuard devices, keeps their peers as they should be, and removes them.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use agent_core::net::mesh::Device;
use model::object::Subnet;
use model::wire::mesh::{Generation, Implementation, PublicKey};
use tracing::{debug, info};
use wireguard::{Endpoints, PeerChange, Settings};

use crate::dataplane::kernel::links::Links;

pub(super) struct OpenDevice {
    device: wireguard::Device,
    pub implementation: Implementation,
    /// Its peers and their addresses; none for a peer that this process has not set.
    peers: BTreeMap<PublicKey, Vec<Subnet>>,
}

impl OpenDevice {
    /// The kernel's if possible. A link that an earlier process has left is used as it is.
    pub async fn open(links: &Links, settings: Settings) -> io::Result<OpenDevice> {
        let (name, port) = (settings.name.clone(), settings.port);
        let kernel = async {
            links.add_wireguard(&name).await.map_err(io::Error::other)?;
            wireguard::Device::kernel(settings.clone()).await
        };
        let (device, implementation) = match kernel.await {
            Ok(device) => (device, Implementation::Kernel),
            Err(error) => {
                debug!(name, %error, "cannot use the kernel's WireGuard");
                let device = wireguard::Device::userspace(settings).map_err(|error| {
                    io::Error::other(format!("opening {name} on {port}/udp: {error}"))
                })?;
                (device, Implementation::Userspace)
            }
        };
        info!(name, port, ?implementation, "WireGuard device open");
        Ok(OpenDevice { device, implementation, peers: BTreeMap::new() })
    }

    /// Reads the peers, so that the next [`OpenDevice::set_peers`] repairs them.
    pub async fn observe(&mut self) -> io::Result<Endpoints> {
        let endpoints = self.device.endpoints().await?;
        self.peers = endpoints
            .keys()
            .map(|key| (*key, self.peers.remove(key).unwrap_or_default()))
            .collect();
        Ok(endpoints)
    }

    /// Changes only the peers that differ.
    pub async fn set_peers(&mut self, wanted: BTreeMap<PublicKey, Vec<Subnet>>) -> io::Result<()> {
        for key in self.peers.keys().filter(|key| !wanted.contains_key(*key)) {
            self.device.change(PeerChange::Remove(*key)).await?;
        }
        for (key, allowed) in wanted.iter().filter(|(key, it)| self.peers.get(*key) != Some(it)) {
            self.device.change(set(*key, allowed, None)).await?;
        }
        self.peers = wanted;
        Ok(())
    }

    pub async fn set_endpoint(&mut self, key: PublicKey, endpoint: SocketAddr) -> io::Result<()> {
        let Some(allowed) = self.peers.get(&key) else { return Ok(()) };
        self.device.change(set(key, allowed, Some(endpoint))).await
    }

    pub async fn reset(&mut self, key: PublicKey) -> io::Result<()> {
        let Some(allowed) = self.peers.get(&key) else { return Ok(()) };
        self.device.change(PeerChange::Remove(key)).await?;
        self.device.change(set(key, allowed, None)).await
    }

    pub async fn close(self) {
        self.device.close().await;
    }
}

/// Deletes the links that none of `kept` has.
pub(super) async fn remove_others(links: &Links, kept: &[Device]) -> io::Result<()> {
    let names = [Generation(0), Generation(1)].into_iter().flat_map(Device::pair).map(Device::name);
    for name in names.filter(|name| !kept.iter().any(|device| device.name() == *name)) {
        links.delete_mesh_link(&name).await.map_err(io::Error::other)?;
    }
    Ok(())
}

/// Deletes all links and routes.
pub(super) async fn remove_all(links: &Links) -> io::Result<()> {
    remove_others(links, &[]).await?;
    links.prune_mesh_routes(|_, _| false).await.map_err(io::Error::other)
}

fn set(key: PublicKey, allowed: &[Subnet], endpoint: Option<SocketAddr>) -> PeerChange {
    let allowed = allowed.iter().map(|it| (it.address, it.prefix)).collect();
    PeerChange::Set { key, allowed, endpoint }
}
