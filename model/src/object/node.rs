//! A host that has joined.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::apply;

use super::{InventoryStatus, Meta, NodeTrust, Subnet};
use crate::spec::{Labels, NodeSpec, Platform, Protocol, Resources};
use crate::time::Timestamp;
use crate::{FeatureLevel, NodeId};

/// A host: its spec, its reported description and its status.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Node {
    pub id: NodeId,
    pub meta: Meta,
    pub spec: NodeSpec,
    pub description: NodeDescription,
    pub status: NodeStatus,
    /// Where its manager listens, `host:port`; present once it has been given the manager role.
    pub manager_address: Option<String>,
    /// The trust that its manager reported, which may briefly lag behind the agent's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manager_trust: Option<NodeTrust>,
    /// Absent until its agent has listed its volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inventory: Option<InventoryStatus>,
    /// Given with its first WireGuard key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mesh_address: Option<std::net::Ipv4Addr>,
}

/// Among the capabilities of a node whose agent lists its volumes.
pub const INVENTORY_CAPABILITY: &str = "volume-inventory";

/// An agent's description of its host.
#[apply(Option => #[serde(default, skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeDescription {
    pub hostname: String,
    pub platform: Platform,
    pub resources: Resources,
    pub engine: EngineDescription,
    /// Where other hosts reach it (overlay, relay): an IP address.
    pub address: String,
    /// The version of our agent.
    pub agent_version: String,
    /// See [`NodeDescription::supported_level`].
    pub level: Option<FeatureLevel>,
    /// What its kernel and engine can do, probed at start: `vxlan`, `nft`, `tproxy` …
    #[serde(default)]
    pub capabilities: Vec<String>,
    /// The issuer of its certificate. Agents that predate CA rotation do not report it.
    pub trust: Option<NodeTrust>,
    /// Published ports that this host could not open.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closed_ports: Vec<ClosedPort>,
    /// The IP address for overlay traffic, if it differs from `address`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub data_path: String,
    /// Where its manager listens, or would, `host:port`. Older agents report it only when they
    /// join.
    pub manager_address: Option<String>,
    /// Warnings about the host, one sentence each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The subnets in the host's routing table, which cluster networks avoid.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub subnets: Vec<Subnet>,
    /// The addresses of its interfaces, without loopback. Empty if unknown: they are reported and
    /// stored from feature level 4 on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<IpAddr>,
    /// Live nodes that do not respond through the overlay tunnel; truncated if there are many.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub silent_peers: BTreeSet<NodeId>,
    /// The devices that its engine offers to containers. Older agents do not report them.
    pub devices: Option<HostDevices>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alerts: Vec<HostAlert>,
    /// Stored from feature level 3 on.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub conditions: HostConditions,
    /// Present once it has been ordered to run WireGuard.
    pub mesh: Option<Box<super::mesh::MeshReport>>,
}

/// What managers act on. Each also has an alert.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostConditions {
    pub engine_down: bool,
    /// Unneeded images go early.
    pub disk_pressure: bool,
    /// The engine has no room for another container.
    pub disk_full: bool,
}

/// A condition of a host that needs an operator. It is text, so that managers can show the alerts
/// of newer agents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostAlert {
    /// Tasks fail because of it, or are about to.
    pub critical: bool,
    /// A clause without a full stop.
    pub summary: String,
    pub remedy: String,
}

impl HostAlert {
    /// Begins the alert about closed relays, in all releases. The names of the hosts follow.
    pub const CLOSED_RELAYS: &str = "published ports and routes do not reach the tasks on ";

    /// The hosts whose relays it reports as closed.
    pub fn closed_relays(&self) -> impl Iterator<Item = &str> {
        self.summary.strip_prefix(Self::CLOSED_RELAYS).into_iter().flat_map(|it| it.split(", "))
    }
}

/// An engine's support for device requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostDevices {
    /// Its drivers for GPUs: `nvidia`, `amd`.
    pub gpu_drivers: BTreeSet<String>,
    /// Names in the container device interface, such as `nvidia.com/gpu=0`; absent where the engine
    /// does not list them.
    pub cdi: Option<BTreeSet<String>>,
}

impl NodeDescription {
    /// The highest feature level that the host's programs support. Those of levels 1 and 2 do not
    /// report it, but only the latter report their manager's address.
    #[must_use]
    pub fn supported_level(&self) -> FeatureLevel {
        match (self.level, &self.manager_address) {
            (Some(level), _) => level,
            (None, Some(_)) => FeatureLevel::V2,
            (None, None) => FeatureLevel::V1,
        }
    }

    /// Whether its agent lists its volumes when asked.
    #[must_use]
    pub fn reports_volumes(&self) -> bool {
        self.capabilities.iter().any(|it| it == INVENTORY_CAPABILITY)
    }

    /// Whether it is known not to have this address.
    #[must_use]
    pub fn lacks(&self, address: IpAddr) -> bool {
        !self.addresses.is_empty() && !self.addresses.contains(&address)
    }

    /// Whether its release has WireGuard.
    #[must_use]
    pub fn supports_mesh(&self) -> bool {
        self.supported_level() >= FeatureLevel::V3
    }

    /// The nodes to which its probes find no path, with or without WireGuard.
    pub fn unreached_peers(&self) -> impl Iterator<Item = NodeId> {
        self.silent_peers.iter().chain(self.mesh.iter().flat_map(|it| &it.unreachable)).copied()
    }

    /// The address for overlay traffic.
    #[must_use]
    pub fn data_address(&self) -> &str {
        if self.data_path.is_empty() { &self.address } else { &self.data_path }
    }
}

/// A published port that a host could not open: another program listens on it.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "PascalCase")]
pub struct ClosedPort {
    pub protocol: Protocol,
    pub port: u16,
    /// The host's error message.
    pub why: String,
}

impl ClosedPort {
    /// Describes the effect on a service that publishes the port, and the remedy.
    #[must_use]
    pub fn message(&self, host: &str) -> String {
        let ClosedPort { protocol, port, why } = self;
        format!(
            "published port {port}/{} cannot be opened on {host} ({why}): connections to it there do not \
             reach the service; end the program that uses it on {host}, or publish another port",
            protocol.name()
        )
    }
}

/// The engine of a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EngineDescription {
    pub version: String,
    pub labels: Labels,
    /// Type (`Network`, `Volume`, `Log`) to names.
    pub plugins: BTreeMap<String, Vec<String>>,
}

/// A node's status, as determined by the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub state: NodeState,
    /// Why, when it is not ready.
    pub message: String,
    /// When the node entered this state.
    pub since: Timestamp,
    /// Its agent has stopped gracefully and will be back. Meanwhile the node is ready, and takes no new
    /// task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub absence: Option<Absence>,
}

impl NodeStatus {
    /// Whether the node is ready and its agent is present, so that it can accept work.
    #[must_use]
    pub fn takes_orders(&self) -> bool {
        self.state == NodeState::Ready && self.absence.is_none()
    }
}

/// A planned stop of a node's agent, while its containers keep running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absence {
    pub since: Timestamp,
    /// After this time the normal heartbeat timeout applies.
    pub until: Timestamp,
}

/// Whether a node can be relied on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// Joined, but its agent has not reported yet.
    #[default]
    Unknown,
    /// Its heartbeat timed out. Its tasks are considered lost.
    Down,
    /// Its agent reports.
    Ready,
    /// Its agent announced that it is leaving.
    Disconnected,
}

impl NodeState {
    /// The lower-case name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            NodeState::Unknown => "unknown",
            NodeState::Down => "down",
            NodeState::Ready => "ready",
            NodeState::Disconnected => "disconnected",
        }
    }
}
