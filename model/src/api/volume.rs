//! `/cluster-volumes`: the local volumes and host directories of all nodes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{MissingNode, Moment};

/// The response to `GET /cluster-volumes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ClusterVolumes {
    /// Sorted by name and node.
    pub volumes: Vec<VolumeCopy>,
    /// Ready nodes that were asked for sizes and gave none.
    pub missing: Vec<MissingNode>,
}

/// The data that one node has under a name. Copies on different nodes are independent.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeCopy {
    /// A volume's name, or the absolute path of a host directory.
    pub name: String,
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// The node's host name.
    pub node: String,
    pub node_state: VolumeNodeState,
    /// Bytes on disk; null if unknown or not requested.
    pub size: Option<u64>,
    /// The tasks that mount it and have not ended.
    pub tasks: Vec<VolumeUser>,
    /// The services that mount it now, or would with their next task.
    pub services: Vec<VolumeUser>,
    /// Null if no task is known to have used it.
    pub last_used: Option<Moment>,
    /// A user has given it up: no task waits for it.
    pub forgotten: bool,
    /// Its node no longer finds it.
    pub vanished: bool,
    /// It is on a file server, or belongs to a volume plugin. Its size is not measured.
    pub shared: bool,
    /// A replica has written to it, and returns to it.
    pub claimed: bool,
    /// An old copy: its data was moved or restored elsewhere.
    pub superseded: bool,
    /// No task starts with it until a user chooses: it is not the data that was there, or another
    /// copy may have writes that it lacks.
    pub in_doubt: bool,
    /// The replica, as `SERVICE.SLOT`, whose backups include it; empty if none do.
    pub backed_up_by: String,
    /// When the last good backup ended.
    pub last_backup: Option<Moment>,
    /// The same for the last one that was also restored and checked.
    pub last_verified: Option<Moment>,
}

/// Whether the node of a copy can be reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum VolumeNodeState {
    #[default]
    Ready,
    Down,
    Removed,
}

/// A task or a service.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeUser {
    pub name: String,
    #[serde(rename = "ID")]
    pub id: String,
}

/// Where a service's slots had their data before this cluster ran them.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeClaims {
    pub slots: Vec<SlotNode>,
}

/// Lets a service run that a takeover has created on hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceRelease {
    /// The only nodes for its tasks, until a release without any.
    pub nodes: std::collections::BTreeSet<crate::NodeId>,
}

/// The node of one slot.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SlotNode {
    pub slot: u64,
    #[serde(rename = "NodeID")]
    pub node_id: crate::NodeId,
}
