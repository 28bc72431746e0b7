//! The WireGuard mesh on one node: its devices, their peers, and which device carries what.
//!
//! A WireGuard device has one key, and one endpoint for each peer. So that another key or endpoint
//! can be tried while traffic flows, each has its own [`Device`]. Probes test the path to each node
//! on each device, and a route selects the best ([`Paths`]). Nodes receive on all devices, so the
//! two ends need not agree.
//!
//! Read next: `path` (probes and attempts), [`relay`] (through a manager), [`rules`] (no clear text),
//! [`data_port`] (whether traffic gets through).

pub mod data_port;
mod path;
mod paths;
mod peer;
pub mod relay;
pub mod rules;
#[cfg(test)]
mod tests;

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use model::NodeId;
use model::wire::mesh::{DEVICE_PREFIX, Generation, MeshOrder, MeshPorts, PublicKey};
use serde::{Deserialize, Serialize};

pub use paths::Paths;

use super::overlay::VXLAN_OVERHEAD_V4;

/// What WireGuard adds over IPv6, in bytes. Over IPv4 that leaves 20 for PPPoE and the like.
const OVERHEAD: u32 = 80;
/// Jumbo frames do not cross the internet.
const INTERNET_MTU: u32 = 1_500;

/// One WireGuard device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Device {
    pub generation: Generation,
    pub kind: DeviceKind,
}

/// Where a device sends its encrypted packets, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DeviceKind {
    /// To a manager, inside a direct device.
    Relayed,
    Direct,
}

impl Device {
    /// The two devices of a generation.
    #[must_use]
    pub fn pair(generation: Generation) -> [Device; 2] {
        [DeviceKind::Direct, DeviceKind::Relayed].map(|kind| Device { generation, kind })
    }

    /// Those that a step needs.
    pub fn all(order: &MeshOrder) -> impl Iterator<Item = Device> + use<> {
        order.generations().flat_map(Device::pair)
    }

    /// Its link's name. Every second generation has the same.
    #[must_use]
    pub fn name(self) -> String {
        let kind = match self.kind {
            DeviceKind::Direct => "direct",
            DeviceKind::Relayed => "relayed",
        };
        format!("{DEVICE_PREFIX}{kind}{}", self.generation.parity())
    }

    #[must_use]
    pub fn port(self, ports: MeshPorts) -> u16 {
        match self.kind {
            DeviceKind::Direct => ports.direct(self.generation),
            DeviceKind::Relayed => ports.relayed(self.generation),
        }
    }
}

/// A probe or its reply. It travels inside WireGuard, so its source address proves who sent it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    pub is_reply: bool,
    /// By the clock of the node that asks.
    pub sent_at: Duration,
    /// The size to which the request's IP packet is padded.
    pub size: u32,
    /// Where managers see the sender, if it is behind NAT.
    pub public: Option<SocketAddr>,
    /// Where the sender sees the receiver.
    pub observed: Option<SocketAddr>,
    /// The sender's traffic does not reach the receiver, whose `doctor` could not tell otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_filtered: bool,
}

/// What the shell is to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Forget a peer's sessions, so that the next packet starts a handshake at once.
    Reset {
        device: Device,
        key: PublicKey,
    },
    SetEndpoint {
        device: Device,
        key: PublicKey,
        endpoint: SocketAddr,
    },
    Send {
        device: Device,
        to: Ipv4Addr,
        probe: Probe,
    },
}

/// Where packets for some addresses of the mesh go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    Through {
        device: Device,
        mtu: u32,
    },
    /// To this node's relay.
    Local,
}

/// A path that has worked. It is saved, because only so can a new process reach a node behind NAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownPath {
    pub node: NodeId,
    pub device: Device,
    pub endpoint: SocketAddr,
    pub is_selected: bool,
}

/// The MTU of the devices on a host whose network has this one.
#[must_use]
pub fn device_mtu(underlay: u32) -> u32 {
    underlay.min(INTERNET_MTU).saturating_sub(OVERHEAD)
}

/// The largest packet that a container with this MTU may send on an encrypted network.
#[must_use]
pub fn container_mtu(link: u32) -> u32 {
    device_mtu(link.saturating_add(VXLAN_OVERHEAD_V4)).saturating_sub(VXLAN_OVERHEAD_V4)
}
