//! Networks, secrets and configs as the cluster keeps them.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use derive_more::Display;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::{Meta, Revision};
use crate::spec::{ConfigSpec, NetworkSpec, SecretSpec};
use crate::time::Timestamp;
use crate::{ConfigId, NetworkId, NodeId, SecretId};

/// An overlay network.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Network {
    pub id: NetworkId,
    pub meta: Meta,
    pub spec: Arc<NetworkSpec>,
    /// The stack that it was named after when it was created, unless it had that stack's label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// VXLAN network identifier, unique in the cluster.
    pub vni: u32,
    pub subnet: Subnet,
    /// The gateway address of each node that has, or recently had, a task here.
    pub gateways: BTreeMap<NodeId, Ipv4Addr>,
    /// Removal was accepted; is removed when its last task has gone.
    pub removed: Option<Timestamp>,
    /// Empty below feature level 3.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub containers: Reservations,
}

/// The addresses of a network's standalone containers.
pub type Reservations = OrdMap<Ipv4Addr, Reservation>;

/// An address that a node holds for standalone containers. Several may be configured with it, as
/// while Compose replaces one; the node's engine runs one of them at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    pub node: NodeId,
    /// When it was last requested. A report must name it, so that a late one frees no address that
    /// is in use again.
    pub revision: Revision,
    /// Set if the user chose one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mac: Option<[u8; 6]>,
    /// `None` until the node has seen the container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<AttachedContainer>,
}

/// A standalone container on one network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttachedContainer {
    pub id: String,
    pub name: String,
    /// The names that resolve to it, the one for reverse lookups first. Empty while it is stopped.
    pub dns_names: Vec<String>,
}

impl AttachedContainer {
    pub const MAX_NAMES: usize = 128;
    /// The limit of DNS.
    pub const MAX_NAME_LENGTH: usize = 253;

    /// Whether it is small enough to be stored and sent to every node of its network.
    #[must_use]
    pub fn is_within_limits(&self) -> bool {
        let mut texts = self.dns_names.iter().chain([&self.id, &self.name]);
        self.dns_names.len() <= Self::MAX_NAMES && texts.all(|it| it.len() <= Self::MAX_NAME_LENGTH)
    }
}

/// An IPv4 network: `address` with the host bits zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Display)]
#[display("{address}/{prefix}")]
pub struct Subnet {
    pub address: Ipv4Addr,
    /// 8 to 30.
    pub prefix: u8,
}

impl Subnet {
    /// The number of addresses, network and broadcast address included.
    #[must_use]
    pub fn size(self) -> u32 {
        1 << (32 - u32::from(self.prefix.clamp(1, 32)))
    }

    /// The address `offset` places after the network address, if it is in the subnet.
    #[must_use]
    pub fn nth(self, offset: u32) -> Option<Ipv4Addr> {
        (offset < self.size()).then(|| Ipv4Addr::from(u32::from(self.address) + offset))
    }

    /// Whether `address` is in the subnet.
    #[must_use]
    pub fn contains(self, address: Ipv4Addr) -> bool {
        u32::from(address).wrapping_sub(u32::from(self.address)) < self.size()
    }

    /// Whether `address` is in the subnet, and neither its first nor its last.
    #[must_use]
    pub fn has_host(self, address: Ipv4Addr) -> bool {
        self.contains(address)
            && address != self.address
            && Some(address) != self.nth(self.size() - 1)
    }

    /// Whether the two share an address.
    #[must_use]
    pub fn overlaps(self, other: Subnet) -> bool {
        self.contains(other.address) || other.contains(self.address)
    }
}

impl std::str::FromStr for Subnet {
    type Err = ParseSubnetError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let wrong = || ParseSubnetError(text.to_owned());
        let (address, prefix) = text.split_once('/').ok_or_else(wrong)?;
        let address: Ipv4Addr = address.parse().map_err(|_| wrong())?;
        let prefix: u8 = prefix.parse().map_err(|_| wrong())?;
        if !(8..=30).contains(&prefix) {
            return Err(wrong());
        }
        let mask = u32::MAX << (32 - u32::from(prefix));
        Ok(Subnet { address: Ipv4Addr::from(u32::from(address) & mask), prefix })
    }
}

/// A string that is not a subnet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an IPv4 subnet in CIDR form with a prefix of 8 to 30")]
pub struct ParseSubnetError(pub String);

/// The MAC address that belongs to an address: `02:42` and its four bytes, so that an address that
/// changes hands keeps its MAC and no peer's neighbour table goes stale.
#[must_use]
pub fn mac_of(address: Ipv4Addr) -> String {
    let [a, b, c, d] = address.octets();
    format!("02:42:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
}

/// A secret.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Secret {
    pub id: SecretId,
    pub meta: Meta,
    pub spec: Arc<SecretSpec>,
    /// The stack that it was named after when it was created, unless it had that stack's label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
}

/// A config.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Config {
    pub id: ConfigId,
    pub meta: Meta,
    pub spec: Arc<ConfigSpec>,
    /// The stack that it was named after when it was created, unless it had that stack's label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
}
