//! What the leader asks about a node's volumes, and what the agent answers.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::object::VolumeContent;
use crate::storage::VolumeName;

/// Asks for an [`Inventory`]. Managers that do not send it cannot read one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryOrder {
    /// Rises when the node has to look again.
    pub scan: u64,
    /// The bind directories that services name.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub directories: BTreeSet<VolumeName>,
}

/// A node's named volumes, and those of the ordered directories that exist.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// That of the order.
    pub scan: u64,
    /// `None` if the engine did not answer: only directories are listed then.
    pub engine_id: Option<String>,
    pub volumes: BTreeMap<VolumeName, VolumeReport>,
}

/// One volume or directory, as its node sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeReport {
    pub content: VolumeContent,
    /// The time of its newest top-level entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub modified: Option<Timestamp>,
}

impl From<VolumeContent> for VolumeReport {
    fn from(content: VolumeContent) -> VolumeReport {
        VolumeReport { content, modified: None }
    }
}
