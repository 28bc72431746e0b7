//! The WireGuard mesh as nodes see it: its addresses, ports and members, and what they exchange of it.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use serde::{Deserialize, Serialize};

use super::orders::Orders;
use super::start::DATA_PATH_PORT;
use crate::object::Subnet;
use crate::{NetworkId, NodeId};

pub use crate::api::{MeshPath, PathState};
pub use crate::object::mesh::{
    Coverage, Generation, Implementation, Mesh, MeshOrder, MeshPhase, MeshReport, PublicKey,
};

/// The addresses inside the mesh. They are reserved (RFC 1112), so no provider hands them out.
pub const SUBNET: Subnet = Subnet { address: Ipv4Addr::new(241, 0, 0, 0), prefix: 8 };
/// Names of the mesh's devices begin so.
pub const DEVICE_PREFIX: &str = "swm-";
/// Below the agent's data directory: the private keys, and [`SOCKET`].
pub const DIRECTORY: &str = "mesh";
/// A Unix socket of the data plane. It answers [`PATHS_REQUEST`] with a JSON list of [`MeshPath`].
pub const SOCKET: &str = "control.sock";
pub const PATHS_REQUEST: u8 = b'p';

/// The UDP ports of the mesh, which lie just below the data path port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MeshPorts {
    data_path: u16,
}

impl MeshPorts {
    /// 0 means the default port.
    #[must_use]
    pub fn below(data_path: u16) -> MeshPorts {
        MeshPorts { data_path: if data_path == 0 { DATA_PATH_PORT } else { data_path.max(6) } }
    }

    /// WireGuard between hosts. Only these two have to be open in firewalls.
    #[must_use]
    pub fn direct(self, generation: Generation) -> u16 {
        self.data_path - 2 + generation.parity()
    }

    /// WireGuard through a relay.
    #[must_use]
    pub fn relayed(self, generation: Generation) -> u16 {
        self.direct(generation) - 2
    }

    /// Probes, and a manager's relay.
    #[must_use]
    pub fn control(self) -> u16 {
        self.data_path - 5
    }

    /// All that nodes reach of each other inside the mesh.
    #[must_use]
    pub fn inside(self) -> [u16; 4] {
        [self.control(), self.relayed(Generation(0)), self.relayed(Generation(1)), self.data_path]
    }

    /// Tells an operator how to open them.
    #[must_use]
    pub fn remedy(self) -> String {
        let [low, high] = [0, 1].map(|it| self.direct(Generation(it)));
        format!(
            "Open {low}-{high}/udp on both hosts and at their provider: `ufw allow {low}:{high}/udp`, \
             or `firewall-cmd --add-port={low}-{high}/udp` with and without `--permanent`. Input \
             rules of nftables also need `iifname \"{DEVICE_PREFIX}*\" accept`."
        )
    }

    /// The same where WireGuard works, and a firewall drops what it carries.
    #[must_use]
    pub fn inside_remedy(self) -> String {
        let port = self.data_path;
        format!(
            "Encrypted traffic reaches {port}/tcp and {port}/udp from {SUBNET}. On both hosts, put \
             `iifname \"{DEVICE_PREFIX}*\" accept` first in each input chain that restricts this \
             port; `nft list ruleset` shows them."
        )
    }
}

/// A node of the mesh, as all nodes know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshMember {
    pub hostname: String,
    /// In the first 65,536 addresses of [`SUBNET`].
    pub address: Ipv4Addr,
    /// Its data path address. Behind NAT, only its neighbours reach that.
    pub host: IpAddr,
    pub keys: BTreeMap<Generation, PublicKey>,
    pub is_relay: bool,
    pub alive: bool,
}

/// Whether the address is inside the mesh.
#[must_use]
pub fn is_inside(address: IpAddr) -> bool {
    matches!(address, IpAddr::V4(address) if SUBNET.contains(address))
}

impl Orders {
    /// Whether traffic to a task on these networks goes through the mesh.
    pub fn encrypts(&self, networks: impl IntoIterator<Item = NetworkId>) -> bool {
        self.cluster.mesh.as_ref().is_some_and(|mesh| mesh.encrypted.covers(networks))
    }

    /// Whether a task on these networks accepts other nodes only through the mesh.
    pub fn enforces(&self, networks: impl IntoIterator<Item = NetworkId>) -> bool {
        self.cluster.mesh.as_ref().is_some_and(|mesh| mesh.enforced.covers(networks))
    }

    /// Where to send traffic for a task of `node` on these networks. If that has to be encrypted and
    /// the node has no key, there is no such address.
    pub fn peer_address(
        &self,
        node: NodeId,
        networks: impl IntoIterator<Item = NetworkId>,
    ) -> Option<IpAddr> {
        let peer = self.peers.get(&node)?;
        if self.encrypts(networks) {
            return self.mesh.get(&node).map(|member| member.address.into());
        }
        peer.address.parse().ok()
    }
}
