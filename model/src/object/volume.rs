//! One copy of a volume or bind directory on one node, and the slots that use it.

use std::collections::BTreeSet;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::generation::{Generation, Timeline};
use super::{Replica, Revision};
use crate::spec::ServiceSpec;
use crate::storage::VolumeName;
use crate::{NodeId, ServiceId, Timestamp};

/// One copy on one node. It outlives the node's removal, unless that was forced.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[schemars(rename = "VolumeRecord")]
pub struct Volume {
    pub name: VolumeName,
    pub node: NodeId,
    pub hostname: String,
    /// With the host name, it identifies a host that joins again. Empty if unknown.
    pub engine_id: String,
    pub content: VolumeContent,
    /// It is a single file, which is not backed up.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub is_file: bool,
    /// An SQLite database was once seen in this directory.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub has_sqlite: bool,
    /// When a task last started or ended with it.
    pub last_used: Option<Timestamp>,
    /// The same, for replicas that can write to it.
    pub last_written: Option<Timestamp>,
    /// The time of its newest file when it was found, by the host's clock. A missing copy
    /// may keep it from a former node or cluster.
    pub modified: Option<Timestamp>,
    /// Of the files in a directory that no task has written to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<u64>,
    /// When it got content that no task wrote: someone copied data there.
    pub copied_at: Option<Timestamp>,
    /// A user gave it up, so no task waits for it.
    pub forgotten: bool,
    /// Its data was moved or restored elsewhere. It is forgotten too, and no task starts with it.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub superseded: bool,
    pub claims: Vec<VolumeClaim>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub global_claim: Option<GlobalClaim>,
    /// As its node has last reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<Generation>,
    /// The generation that should be there, while something else is. No task starts with it then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacks: Option<Generation>,
    /// What a user has given up for this copy, by a restore or a choice. Its node records that too,
    /// for managers whose state is from before.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaces: Vec<Timeline>,
    /// Its service was stopped until the latest scan, which may therefore find other data there.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub was_stopped: bool,
    /// When its service stopped mounting it, while no other does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dropped_at: Option<Timestamp>,
}

/// What a node last reported of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeContent {
    /// Not reported, or not readable.
    Unknown,
    Empty,
    Data,
    /// It is on a file server, or belongs to a volume plugin.
    Shared,
    /// It has vanished.
    Missing,
}

/// Ties a slot to a copy, from the assignment of its task on.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub struct VolumeClaim {
    /// By name, so that a service that is removed and created again finds its data.
    pub service: String,
    pub slot: u64,
    /// The service whose task was assigned last.
    pub owner: Option<ServiceId>,
    /// Of a slot's claims on one name, the highest counts.
    pub generation: u64,
    pub writes: bool,
    /// Since when a task may have run with it. Without this, the claim ends with its task.
    pub since: Option<Timestamp>,
    /// A task of the slot is on the node and has not ended.
    pub in_use: bool,
    /// The replicas that the service had when no data of this name was known. Each of those slots
    /// may start a copy of its own.
    pub initial_replicas: u64,
    /// The copy held no data when the slot came to it.
    pub began_empty: bool,
    /// A user moved the slot's task off the node.
    pub released: bool,
    /// The service had this slot when it was last stopped, removed or saved in a backup.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub resumes: bool,
    /// Set when the service is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<Arc<FormerService>>,
}

/// Says that a global database has run with a copy. It places no task; admission goes by it.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub struct GlobalClaim {
    pub service: String,
    /// When its first task there was created.
    pub since: Timestamp,
    /// Set when the service is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<Arc<FormerService>>,
}

/// What is kept of a stack's removed service, to tell whether its successor finds its data.
#[derive(Clone, Debug, PartialEq, JsonSchema, Serialize, Deserialize)]
pub struct FormerService {
    /// Only what says where the data is.
    pub spec: ServiceSpec,
    /// The stack has been deployed without it, so only the same program can be this one renamed.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub is_settled: bool,
}

impl Eq for FormerService {}

impl Volume {
    /// Whether it is a directory that came with its files, and they have not changed since.
    #[must_use]
    pub fn is_as_given(&self) -> bool {
        self.name.is_directory()
            && !self.is_file
            && self.writers().all(|it| !it.began_empty)
            && self.expected().is_none_or(Generation::is_unchanged)
    }

    /// Whether a task that started elsewhere would miss something.
    #[must_use]
    pub fn holds_data(&self) -> bool {
        !self.forgotten
            && self.content != VolumeContent::Shared
            && (self.content == VolumeContent::Data || self.last_written.is_some())
    }

    /// Whether its node still has the data that the record stands for.
    #[must_use]
    pub fn is_intact(&self) -> bool {
        self.content != VolumeContent::Missing && self.lacks.is_none()
    }

    /// Whether it has content that could take the place of another copy.
    #[must_use]
    pub fn is_spare(&self) -> bool {
        self.content == VolumeContent::Data && self.lacks.is_none() && !self.forgotten
    }

    /// Whether its node has marked it as an old copy.
    #[must_use]
    pub fn is_retired(&self) -> bool {
        self.generation.as_ref().is_some_and(|it| it.is_retired)
    }

    /// The newest generation that is known to have been there.
    #[must_use]
    pub fn expected(&self) -> Option<&Generation> {
        self.lacks.as_ref().or(self.generation.as_ref())
    }

    /// The mount point of the disk that had that generation, unless it was the root disk.
    #[must_use]
    pub fn disk(&self) -> Option<&str> {
        self.expected().map(|it| it.writer.disk.as_str()).filter(|it| !it.is_empty())
    }

    /// The record once a user has chosen this copy as it is. An old copy's node may have retired it
    /// unheard, and takes that back only if the managers know of it.
    #[must_use]
    pub fn chosen(&self) -> Volume {
        let mut generation = self.generation.clone();
        generation.iter_mut().for_each(|it| it.is_retired |= self.superseded);
        Volume { forgotten: false, superseded: false, lacks: None, generation, ..self.clone() }
    }

    /// Whether the replica writes to it.
    #[must_use]
    pub fn is_owned_by(&self, replica: &Replica) -> bool {
        self.writers().any(|it| it.is_of(&replica.service, replica.slot))
    }

    /// Whether an owner of this copy has written `found`, perhaps under a name that is not `is_known`.
    /// Another slot or service may have been filled from this data, and then has its id too.
    #[must_use]
    pub fn shares_owner(&self, found: &Generation, is_known: impl Fn(&str) -> bool) -> bool {
        let owner = &found.writer.owner;
        self.is_owned_by(owner)
            || self.expected().is_some_and(|it| it.data == found.data)
                && self.writers().any(|it| it.slot == owner.slot)
                && !is_known(&owner.service)
    }

    /// The claim of one slot.
    #[must_use]
    pub fn claim(&self, service: &str, slot: u64) -> Option<&VolumeClaim> {
        self.claims.iter().find(|claim| claim.is_of(service, slot))
    }

    /// The claims of the slots that may have written to it, and have not moved on.
    pub fn writers(&self) -> impl Iterator<Item = &VolumeClaim> {
        self.claims.iter().filter(|claim| claim.writes && claim.since.is_some())
    }
}

impl VolumeClaim {
    /// Whether it belongs to this slot.
    #[must_use]
    pub fn is_of(&self, service: &str, slot: u64) -> bool {
        self.slot == slot && self.service == service
    }
}

/// The latest request to all nodes to list their volumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeScan {
    pub number: u64,
    pub at: Timestamp,
}

/// How current the records of a node's volumes are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryStatus {
    pub engine_id: String,
    /// The last [`VolumeScan`] that the node answered.
    pub scan: u64,
    /// The entry with its last report.
    pub revision: Revision,
    /// The single files that services mount writable, and that are no data yet.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub files: BTreeSet<VolumeName>,
    /// The devices and read-only paths that services expect, and that the host lacks.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub missing_paths: BTreeSet<String>,
}
