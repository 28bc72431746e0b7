//! WireGuard devices with one interface: the kernel's ([`Device::kernel`]), or gotatun over TUN
//! ([`Device::userspace`]).
//!
//! It is a crate of its own so that every build optimises it. Deliberately absent: links' addresses
//! and routes, and any decision about peers.

mod kernel;
mod tun;
mod udp;
mod userspace;

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use gotatun::x25519;

/// A Curve25519 public key.
pub type PublicKey = [u8; 32];

/// The peers of a device, each with the address to which it sends now, and the bytes that it has sent.
pub type Endpoints = BTreeMap<PublicKey, (Option<SocketAddr>, u64)>;

/// A private key. It has no `Debug`, so that it cannot reach a log, and is wiped when dropped.
#[derive(Clone)]
pub struct PrivateKey {
    secret: x25519::StaticSecret,
    public: PublicKey,
}

impl PrivateKey {
    /// # Errors
    /// The host gives no random numbers.
    pub fn generate() -> io::Result<PrivateKey> {
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
        Ok(PrivateKey::from_bytes(bytes))
    }

    #[must_use]
    pub fn from_bytes(bytes: [u8; 32]) -> PrivateKey {
        let secret = x25519::StaticSecret::from(bytes);
        PrivateKey { public: x25519::PublicKey::from(&secret).to_bytes(), secret }
    }

    #[must_use]
    pub fn as_bytes(&self) -> &[u8; 32] {
        self.secret.as_bytes()
    }

    #[must_use]
    pub fn public(&self) -> PublicKey {
        self.public
    }
}

/// What a device is opened with.
#[derive(Clone)]
pub struct Settings {
    pub name: String,
    pub key: PrivateKey,
    pub port: u16,
    /// The link's, beyond which no packet is padded.
    pub mtu: u16,
}

/// A change of one peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerChange {
    /// Adds or updates it. An existing peer keeps its sessions, and its endpoint unless one is given.
    Set {
        key: PublicKey,
        allowed: Vec<(Ipv4Addr, u8)>,
        endpoint: Option<SocketAddr>,
    },
    Remove(PublicKey),
}

/// A running device. Its link outlives it, but only the kernel's goes on carrying packets.
pub struct Device(Implementation);

enum Implementation {
    Kernel(kernel::Device),
    Userspace(userspace::Device),
}

impl Device {
    /// Configures an existing link of the kind `wireguard`, and leaves its peers as they are.
    ///
    /// # Errors
    /// There is no such link, or the port is in use.
    pub async fn kernel(settings: Settings) -> io::Result<Device> {
        Ok(Device(Implementation::Kernel(kernel::Device::open(settings).await?)))
    }

    /// Creates a TUN link, or takes over an unused one of that name.
    ///
    /// # Errors
    /// The host has no TUN, or the link or the port is in use.
    pub fn userspace(settings: Settings) -> io::Result<Device> {
        Ok(Device(Implementation::Userspace(userspace::Device::open(settings)?)))
    }

    /// # Errors
    /// The device has gone.
    pub async fn change(&mut self, change: PeerChange) -> io::Result<()> {
        match &mut self.0 {
            Implementation::Kernel(device) => device.change(change).await,
            Implementation::Userspace(device) => device.change(change).await,
        }
    }

    /// # Errors
    /// The device has gone.
    pub async fn endpoints(&mut self) -> io::Result<Endpoints> {
        match &mut self.0 {
            Implementation::Kernel(device) => device.endpoints().await,
            Implementation::Userspace(device) => device.endpoints().await,
        }
    }

    /// Returns when another device can take the link and the port.
    pub async fn close(self) {
        if let Implementation::Userspace(device) = self.0 {
            device.close().await;
        }
    }
}
