//! A node as clients see it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::apply;

use super::{Index, Moment};
use crate::object::ClosedPort;
use crate::object::mesh::Implementation;
use crate::spec::{Labels, NodeSpec, Platform, Resources, is_zero, nullable};

/// Docker's `Node`.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Node {
    #[serde(rename = "ID")]
    pub id: String,
    pub version: Index,
    pub created_at: Moment,
    pub updated_at: Moment,
    pub spec: NodeSpec,
    pub description: NodeDescription,
    pub status: NodeStatus,
    /// Only for managers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manager_status: Option<ManagerStatus>,
    /// Ours: present while the cluster uses WireGuard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption: Option<NodeEncryption>,
}

/// A node's part in the encryption between nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeEncryption {
    /// Its address inside WireGuard; empty until it has a key.
    pub address: String,
    /// The newest, in base64.
    pub public_key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub implementation: Option<Implementation>,
    #[serde(rename = "BehindNAT")]
    pub behind_nat: bool,
    /// The current change waits for this node.
    pub pending: bool,
    pub problems: Vec<super::ClusterProblem>,
    /// Measured by the node. Absent in lists, and if it does not answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paths: Option<Vec<MeshPath>>,
}

/// What a node reports about itself.
#[apply(Vec => #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeDescription {
    pub hostname: String,
    pub platform: Platform,
    pub resources: Resources,
    pub engine: Engine,
    #[serde(rename = "TLSInfo")]
    pub tls_info: TlsInfo,
    /// Ours: the version of the agent.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub agent_version: String,
    /// Ours: the capabilities of the kernel and the engine.
    pub capabilities: Vec<String>,
    /// Ours: published ports that the node could not open.
    pub closed_ports: Vec<ClosedPort>,
    /// Ours: warnings about the host.
    pub warnings: Vec<String>,
}

/// The engine of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Engine {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub engine_version: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Labels::is_empty")]
    pub labels: Labels,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub plugins: Vec<Plugin>,
}

/// A plugin of an engine.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "PascalCase", default)]
pub struct Plugin {
    /// `Log`, `Network` or `Volume`.
    pub r#type: String,
    pub name: String,
}

/// The certificate authority that a node trusts.
#[apply(_ => #[serde(skip_serializing_if = "String::is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TlsInfo {
    /// PEM.
    pub trust_root: String,
    /// Base64 of the DER name.
    pub cert_issuer_subject: String,
    /// Base64 of the DER `SubjectPublicKeyInfo`.
    pub cert_issuer_public_key: String,
}

/// The status of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeStatus {
    /// `unknown`, `down`, `ready` or `disconnected`.
    pub state: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub addr: String,
}

/// The status of a manager.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ManagerStatus {
    #[serde(skip_serializing_if = "is_zero")]
    pub leader: bool,
    /// `unknown`, `unreachable` or `reachable`.
    pub reachability: String,
    /// `host:port`.
    pub addr: String,
    /// Ours: the number of Raft log entries that it has been missing for more than a second.
    #[serde(skip_serializing_if = "is_zero")]
    pub behind: u64,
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
    /// It is unreachable because the data path port is closed inside WireGuard, in either direction.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub filtered: bool,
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
        let MeshPath { hostname, state, via, round_trip_micros: micros, mtu, filtered } = self;
        match state {
            PathState::Unreachable if *filtered => {
                return write!(f, "{hostname} answers, but traffic to or from it is dropped");
            }
            PathState::Unreachable => return write!(f, "{hostname} does not answer"),
            PathState::Direct => write!(f, "{hostname} directly at {via}")?,
            PathState::Relayed => write!(f, "{hostname} relayed by {via}")?,
        }
        write!(f, ", {}.{} ms, MTU {mtu}", micros / 1_000, micros % 1_000 / 100)
    }
}
