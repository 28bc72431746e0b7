//! What the leader asks about a node's volumes, and what the agent answers.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::object::generation::{Generation, Timeline};
use crate::object::{Replica, VolumeContent};
use crate::storage::VolumeName;
use crate::{Id, Timestamp};

/// Asks for an [`Inventory`]. Managers that do not send it cannot read one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryOrder {
    /// Rises when the node has to look again.
    pub scan: u64,
    /// The bind directories that services name.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub directories: BTreeSet<VolumeName>,
    /// Those that turn out to be single files are listed too, once a task has written to them.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub lists_files: bool,
    /// The managers' state may have been set back, so it may lack directories of this cluster too.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub lists_all_written: bool,
    /// The [paths that services expect](crate::spec::TaskSpec::expected_paths).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub expected_paths: BTreeSet<String>,
}

/// What a node is to do with one of its copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyOrder {
    /// It is a replica's data.
    Keep {
        owner: Replica,
        /// What the managers have last heard of it.
        known: Option<Timeline>,
        /// A task may have written to it.
        is_written: bool,
        /// A user has chosen it, although it was retired.
        is_chosen: bool,
        /// What [`Generation::dropped_at`] should be.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        dropped_at: Option<Timestamp>,
        /// For [`Generation::replacing`].
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        replaces: Vec<Timeline>,
    },
    /// Mark it as an old copy, if it is still on this timeline.
    Retire { timeline: Option<Id> },
    /// It is not the data that should be there.
    Refuse,
}

/// A node's named volumes, the ordered directories that exist, and those that a former cluster left.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// That of the order.
    pub scan: u64,
    /// `None` if the engine did not answer: only directories are listed then.
    pub engine_id: Option<String>,
    pub volumes: BTreeMap<VolumeName, VolumeReport>,
    /// The ordered paths that are single files to which no task has written.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub files: BTreeSet<VolumeName>,
    /// The expected paths that the host lacks.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub missing_paths: BTreeSet<String>,
    /// `None` for a directory that has none. Those that cannot be read are left out.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub generations: BTreeMap<VolumeName, Option<Generation>>,
}

/// One volume or directory, as its node sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeReport {
    pub content: VolumeContent,
    /// The time of its newest top-level entry. In a copy that no replica has, deeper ones count too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub modified: Option<Timestamp>,
    /// Of the files in a directory that no task has written to, unless they are too many.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<u64>,
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub is_file: bool,
    /// There is an SQLite database near its top.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub has_sqlite: bool,
}

impl From<VolumeContent> for VolumeReport {
    fn from(content: VolumeContent) -> VolumeReport {
        VolumeReport { content, modified: None, digest: None, is_file: false, has_sqlite: false }
    }
}
