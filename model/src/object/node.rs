//! A host that has joined.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Meta, NodeTrust, Subnet};
use crate::NodeId;
use crate::spec::{Labels, NodeSpec, Platform, Protocol, Resources};
use crate::time::Timestamp;

/// A host: what is asked of it, what it says of itself, how it is.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Node {
    pub id: NodeId,
    pub meta: Meta,
    pub spec: NodeSpec,
    pub description: NodeDescription,
    pub status: NodeStatus,
    /// Where its manager listens, `host:port`; present once it has been asked to be a manager.
    pub manager_address: Option<String>,
    /// What its manager has said of the certificate that it uses, which may be older than the
    /// agent's for a moment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manager_trust: Option<NodeTrust>,
}

/// What an agent says of its host.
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
    /// What its kernel and engine can do, probed at start: `vxlan`, `nft`, `tproxy` …
    #[serde(default)]
    pub capabilities: Vec<String>,
    /// Of which authority its certificate is; agents before the first rotations do not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust: Option<NodeTrust>,
    /// Published ports that do not lead to their services on this host.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closed_ports: Vec<ClosedPort>,
    /// Where other hosts send the packets of networks, if that is not `address`: an IP address.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub data_path: String,
    /// Where its manager listens, or would, `host:port`. Older agents say it only when they join.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manager_address: Option<String>,
    /// What a person should know of the host, one sentence each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// What the host's own routes name: networks of the cluster keep clear of it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub subnets: Vec<Subnet>,
    /// Nodes that do not answer through the overlay's tunnel though they report; a few where they are many.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub silent_peers: BTreeSet<NodeId>,
    /// What its engine can give to containers that request devices. Older agents do not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub devices: Option<HostDevices>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alerts: Vec<HostAlert>,
}

/// A condition of a host that needs a person. It is text, so that managers can show the alerts of newer
/// agents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostAlert {
    /// Tasks fail because of it, or are about to.
    pub critical: bool,
    /// A clause without a full stop.
    pub summary: String,
    pub remedy: String,
}

/// How an engine can answer requests for devices.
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
    /// Where other hosts send the packets of networks.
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
    /// In the host's own words.
    pub why: String,
}

impl ClosedPort {
    /// What it means for a service that publishes the port, and the way out.
    #[must_use]
    pub fn told(&self, host: &str) -> String {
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

/// How a node is, as the leader judged it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub state: NodeState,
    /// Why, when it is not ready.
    pub message: String,
    /// Since when.
    pub since: Timestamp,
    /// Its agent has stopped gracefully and will be back. Meanwhile the node is ready, and takes no new
    /// task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub absence: Option<Absence>,
}

impl NodeStatus {
    /// The node is ready and its agent is there, so that it can be given something to do.
    #[must_use]
    pub fn takes_orders(&self) -> bool {
        self.state == NodeState::Ready && self.absence.is_none()
    }
}

/// A planned stop of a node's agent, while its containers run on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absence {
    pub since: Timestamp,
    /// From then on the node's silence counts as for any other.
    pub until: Timestamp,
}

/// Whether a node can be relied on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// Has joined; its agent has not been heard of.
    #[default]
    Unknown,
    /// Silent for longer than allowed. Its tasks are given up.
    Down,
    /// Its agent reports.
    Ready,
    /// Its agent said that it leaves.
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
