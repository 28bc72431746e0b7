//! `/operations`, `/cluster-volumes/…` and `/swarm/repositories`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Backup, Moment, RestoreReply, Verdict, VolumeUser};
use crate::object::{OperationOutcome, OperationPhase, RepositoryAccess};

/// Asks to move a volume, and those that must stay with it.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MoveRequest {
    pub name: String,
    /// The node that has it; needed if several do.
    pub from: String,
    /// Empty for any suitable node.
    pub to: String,
    /// The ids of nodes that are not to be chosen.
    pub avoid: Vec<String>,
    /// Bytes per second while the services run.
    pub rate: Option<u64>,
    /// Copy nothing, and go back to the target's superseded copy.
    pub use_old_copy: bool,
    pub dry_run: bool,
}

/// Asks to restore a snapshot.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeRestoreRequest {
    /// A service, `SERVICE.SLOT`, or one of its volumes.
    pub name: String,
    /// A prefix of its id; empty for the newest.
    pub snapshot: String,
    /// The cluster whose snapshots are preferred; empty for this one.
    #[serde(rename = "ClusterID")]
    pub cluster_id: String,
    /// Empty for the node that has the data or, if that is gone, any suitable one.
    pub node: String,
    /// The name of a new volume to restore into, which leaves the service alone.
    pub rehearsal: Option<String>,
    /// The service or `SERVICE.SLOT` whose snapshot it is, if that is another or was removed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub from: String,
    /// Restore although the service now has another `restore` command or reads other files, or another
    /// stack writes to its data.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub force: bool,
}

/// Asks to move all data off nodes, and to drain them.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DrainRequest {
    /// Names or ids.
    pub nodes: Vec<String>,
    pub dry_run: bool,
}

/// Asks to bring a lost cluster back from a repository.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RecoveryRequest {
    pub access: RepositoryAccess,
    /// A prefix of the id of the cluster's snapshot; empty for the newest.
    pub snapshot: String,
    /// Also restore jobs without a schedule, which runs them again.
    pub jobs: bool,
    /// Use a repository that is retired or out of date. In a repeated recovery, also do without
    /// the data that no snapshot can have.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub accept_data_loss: bool,
    pub dry_run: bool,
}

/// An operation that has begun, or with `DryRun` would, and what it is expected to do.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct OperationPlan {
    /// Of a recovery: what the snapshot contains.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub summary: String,
    /// Its id is 0 in a dry run.
    pub operation: OperationStatus,
    /// The moves and restores that can be foreseen.
    pub planned: Vec<OperationStatus>,
    /// Of a recovery: the cluster's snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<BackupSnapshot>,
    /// Of a recovery: the objects that it creates, unless the cluster has the services already.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects: Option<RestoreReply>,
    /// Of a recovery: where each service's data comes from.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<RecoveredData>,
    /// Of a recovery: hosts that had data, and have neither joined nor been replaced.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub absent_hosts: Vec<String>,
    /// Of a recovery: the data that would not come back, each with the way out.
    pub problems: Vec<String>,
}

/// What a recovery takes for one volume or directory. Without a node or a snapshot it takes nothing.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RecoveredData {
    pub volume: String,
    /// The first that writes to it, as `SERVICE.SLOT`.
    pub replica: String,
    /// The host whose copy is used.
    pub node: String,
    /// The id of the snapshot that is restored.
    pub snapshot: String,
    /// When the snapshot was made, or the copy was last written to, if that is known.
    pub time: Option<Moment>,
}

/// Names the operation that `POST /swarm/update` has begun, because Docker's response has no body.
pub const OPERATION_HEADER: &str = "swarmctl-operation";

/// Long work that goes on without its client.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct OperationStatus {
    #[serde(rename = "ID")]
    pub id: u64,
    /// `move`, `backup`, `restore`, `check`, `drain`, `recovery`, `image-copy`, `deploy`,
    /// `ca-rotation`, `key-rotation` or `encryption`.
    pub kind: String,
    pub description: String,
    /// Of a deploy.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub stack: String,
    /// Who asked for it; empty if a schedule began it, or that is unknown.
    pub author: String,
    /// The drain or recovery that it is a part of.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<u64>,
    /// The moves or restores that it has begun. Only when a single operation is requested.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub children: Vec<OperationStatus>,
    pub volumes: Vec<String>,
    /// The services that it stops and starts again.
    pub services: Vec<VolumeUser>,
    /// Of a move, backup or restore that is done: whether those services run again, which the
    /// `volume` commands wait for. Only when a single operation is requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub services_verdict: Option<Verdict>,
    /// Host names.
    pub node: String,
    pub source: String,
    /// Here `dumping` counts as `checking`, and `verifying` as `completing`.
    pub phase: OperationPhase,
    /// The exact phase.
    pub step: OperationPhase,
    pub created_at: Moment,
    /// Why it has failed, or what it waits for.
    pub error: String,
    /// What it risks; usually empty.
    pub warning: String,
    /// Of a restore: the service will not start afterwards, for the reason in the warning.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub leaves_service_waiting: bool,
    /// Only when a single operation is requested.
    pub progress: Option<TransferProgress>,
    pub outcome: OperationOutcome,
    /// What a restore has chosen. Only in the response that begins it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<BackupSnapshot>,
}

/// In bytes.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TransferProgress {
    pub done: u64,
    /// 0 if unknown.
    pub total: u64,
}

/// A snapshot that was saved whole.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupSnapshot {
    #[serde(rename = "ID")]
    pub id: String,
    pub time: Moment,
    #[serde(rename = "ClusterID")]
    pub cluster_id: String,
    /// The repository's name in that cluster.
    pub repository: String,
    /// `SERVICE.SLOT`, or `cluster`.
    pub subject: String,
    /// The path in the snapshot, by volume.
    pub volumes: BTreeMap<String, String>,
    /// Of a dump: the user, group and mode of the volume's directory.
    pub dump_owner: Option<Vec<u32>>,
    /// Since 0.3.0, identifies how the service would have read it: for a dump by its `restore`
    /// command, and for files by the place in which its database looked.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub restore_digest: String,
    /// By volume. Snapshots of releases before 0.3.0 have none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub generations: BTreeMap<String, crate::object::generation::Generation>,
    pub bytes: u64,
    pub state: crate::object::SnapshotState,
    /// No schedule has made it. Snapshots of releases before 0.3.0 do not say.
    pub manual: bool,
    /// Where the service had each volume. Those snapshots do not say that either.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub mount_points: BTreeMap<String, String>,
    /// By mount point, where the service had only a part of a volume.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub subpaths: BTreeMap<String, String>,
    /// The bytes of each volume, if it has several.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sizes: BTreeMap<String, u64>,
    /// Of a cluster's snapshot, if the repository was retired since: where backups went from then on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub successors: Option<Vec<String>>,
}

/// A repository, without its credentials.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RepositoryStatus {
    pub name: String,
    #[serde(rename = "URL")]
    pub url: String,
    pub schedule: String,
    pub last_cluster_backup: Option<Moment>,
    pub last_check: Option<Moment>,
    pub error: String,
}

/// A cluster's backup, read from a repository.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Recovery {
    pub snapshot: BackupSnapshot,
    pub backup: Backup,
}
