//! The WireGuard mesh between nodes: what the cluster keeps of it, orders, and hears back.
//!
//! Every change is a series of numbered steps. A step begins when all nodes have acknowledged the
//! one before, so no node stops accepting what another still sends.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::orders::Orders;
use super::start::DATA_PATH_PORT;
use crate::object::Subnet;
use crate::{NetworkId, NodeId, Timestamp};

/// The addresses inside the mesh. They are reserved (RFC 1112), so no provider hands them out.
pub const SUBNET: Subnet = Subnet { address: Ipv4Addr::new(241, 0, 0, 0), prefix: 8 };
/// Names of the mesh's devices begin so.
pub const DEVICE_PREFIX: &str = "swm-";
/// Below the agent's data directory: the private keys, and [`SOCKET`].
pub const DIRECTORY: &str = "mesh";
/// A Unix socket of the data plane. It answers [`PATHS_REQUEST`] with a JSON list of [`MeshPath`].
pub const SOCKET: &str = "control.sock";
pub const PATHS_REQUEST: u8 = b'p';

/// Counts the rotations of the nodes' keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Generation(pub u64);

impl Generation {
    #[must_use]
    pub fn next(self) -> Generation {
        Generation(self.0 + 1)
    }

    /// 0 or 1. Successive generations run side by side, each with its own devices and ports.
    #[must_use]
    pub fn parity(self) -> u16 {
        u16::from(self.0 % 2 == 1)
    }
}

/// A Curve25519 public key.
pub type PublicKey = [u8; 32];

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
}

/// A part of the traffic between nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Coverage {
    pub everything: bool,
    /// These networks, and the ingress to their tasks.
    pub networks: BTreeSet<NetworkId>,
}

impl Coverage {
    /// Whether it includes the traffic of a task that is on these networks.
    pub fn covers(&self, networks: impl IntoIterator<Item = NetworkId>) -> bool {
        self.everything || networks.into_iter().any(|id| self.networks.contains(&id))
    }

    #[must_use]
    pub fn includes(&self, other: &Coverage) -> bool {
        self.everything || (!other.everything && self.networks.is_superset(&other.networks))
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.everything && self.networks.is_empty()
    }
}

/// The mesh in the cluster's state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mesh {
    pub order: MeshOrder,
    /// What the steps lead to.
    pub wanted: Coverage,
    /// Another rotation is to follow the current step.
    pub wants_rotation: bool,
    /// All nodes have acknowledged the last step, and none follows.
    pub is_settled: bool,
    pub stepped_at: Timestamp,
    pub rotated_at: Timestamp,
}

/// The current step, the same for all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshOrder {
    pub step: u64,
    pub generation: Generation,
    pub phase: MeshPhase,
    /// What nodes send through the mesh.
    pub encrypted: Coverage,
    /// What they accept only from it. Never more than `encrypted`.
    pub enforced: Coverage,
}

impl MeshOrder {
    /// Those for which nodes have keys, oldest first.
    pub fn generations(&self) -> impl Iterator<Item = Generation> + use<> {
        let next = (self.phase != MeshPhase::Steady).then(|| self.generation.next());
        std::iter::once(self.generation).chain(next)
    }
}

/// What a node has to see before it acknowledges a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MeshPhase {
    /// Only that it has applied the step.
    #[default]
    Steady,
    /// That every live node answers with the keys of this generation and the next, so on both ports.
    Checking,
    /// That the keys of the next generation reach every node that those of this one reach.
    Rotating,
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

/// What a node says of its part of the mesh. It is written to the log, so it holds no measurements.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MeshReport {
    /// The last step that it has completed.
    pub step: u64,
    pub keys: BTreeMap<Generation, PublicKey>,
    pub implementation: Option<Implementation>,
    /// Why its devices do not work.
    pub error: Option<String>,
    /// A manager sees it at another address than its own.
    pub is_behind_nat: bool,
    /// Live nodes to which it has no path; truncated if there are many.
    pub unreachable: BTreeSet<NodeId>,
    /// Those that it reaches, though a port between them is closed; truncated too.
    pub blocked: BTreeSet<NodeId>,
}

/// Whose WireGuard a node uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Implementation {
    Kernel,
    Userspace,
}

/// How one node reaches another through WireGuard.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MeshPath {
    pub hostname: String,
    pub state: PathState,
    /// The other node's address and port, or the name of the manager that relays.
    pub via: String,
    pub round_trip_micros: u64,
    /// The largest packet of a container that arrives.
    #[serde(rename = "MTU")]
    pub mtu: u32,
}

/// The kind of a path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PathState {
    #[default]
    Unreachable,
    Direct,
    Relayed,
}

impl std::fmt::Display for MeshPath {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let MeshPath { hostname, state, via, round_trip_micros: micros, mtu } = self;
        match state {
            PathState::Unreachable => return write!(f, "{hostname} does not answer"),
            PathState::Direct => write!(f, "{hostname} directly at {via}")?,
            PathState::Relayed => write!(f, "{hostname} relayed by {via}")?,
        }
        write!(f, ", {}.{} ms, MTU {mtu}", micros / 1_000, micros % 1_000 / 100)
    }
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
