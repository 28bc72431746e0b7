//! Moves, backups and restores of volumes. Stored from feature level 3 on.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{BackupSubject, Replica};
use crate::storage::VolumeName;
use crate::{NodeId, Timestamp};

/// What is to be done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationSpec {
    pub kind: OperationKind,
    /// The node that does the work, and has the data afterwards.
    pub node: NodeId,
    /// Another node whose copies are superseded at the end.
    pub source: Option<NodeId>,
    pub volumes: Vec<VolumeName>,
}

/// The kinds of operations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OperationKind {
    /// `rate` is in bytes per second.
    Move {
        rate: Option<u64>,
    },
    /// Goes back to superseded copies.
    Revert,
    Backup {
        repository: String,
        replica: Replica,
        stops: bool,
    },
    /// With `rehearsal`, into new volumes of that name.
    Restore {
        repository: String,
        replica: Replica,
        snapshot: String,
        rehearsal: Option<String>,
    },
    ClusterBackup {
        repository: String,
    },
    Check {
        repository: String,
    },
}

/// In their order. Each kind of operation has some of them.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum OperationPhase {
    #[default]
    Queued,
    Checking,
    /// While the services run.
    Copying,
    Stopping,
    /// While they are stopped.
    Syncing,
    /// The staged data takes the volumes' place.
    Installing,
    /// The snapshot is marked as good, and old ones are removed.
    Completing,
    Done,
    Failed,
    Cancelled,
}

impl OperationPhase {
    /// Whether the operation has ended.
    #[must_use]
    pub fn is_final(self) -> bool {
        self >= OperationPhase::Done
    }
}

/// Identifies one phase of one attempt. Later ones are greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OperationStep {
    pub attempt: u32,
    pub phase: OperationPhase,
}

/// What the work has produced.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct OperationOutcome {
    pub snapshot: String,
    /// The size of the snapshot's files.
    pub bytes: u64,
    /// The volumes and directories that have what was replaced.
    pub kept: Vec<String>,
}

/// An operation and how far it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeOperation {
    pub number: u64,
    /// Names its files on hosts, where those of an earlier cluster may still be.
    pub token: String,
    pub spec: OperationSpec,
    pub step: OperationStep,
    pub created_at: Timestamp,
    /// When the step began.
    pub since: Timestamp,
    /// Why it has failed, or what the step waits for.
    pub error: Option<String>,
    pub outcome: OperationOutcome,
    /// The node may have the data under its real names, even if the operation has failed.
    pub may_have_installed: bool,
    pub is_cleaned_up: bool,
}

impl OperationKind {
    /// Those between `Queued` and `Done`.
    #[must_use]
    pub fn phases(&self) -> &'static [OperationPhase] {
        use OperationPhase::{Checking, Completing, Copying, Installing, Stopping, Syncing};
        match self {
            Self::Move { .. } => &[Copying, Stopping, Syncing, Installing],
            Self::Revert => &[Stopping],
            Self::Backup { stops: true, .. } => &[Checking, Copying, Stopping, Syncing, Completing],
            Self::Backup { .. } | Self::ClusterBackup { .. } => &[Checking, Copying, Completing],
            Self::Restore { rehearsal: None, .. } => &[Copying, Stopping, Installing],
            Self::Restore { .. } => &[Copying, Installing],
            Self::Check { .. } => &[Checking],
        }
    }

    /// As users read it.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Move { .. } | Self::Revert => "move",
            Self::Backup { .. } | Self::ClusterBackup { .. } => "backup",
            Self::Restore { .. } => "restore",
            Self::Check { .. } => "check",
        }
    }

    /// The repository that it uses.
    #[must_use]
    pub fn repository(&self) -> Option<&str> {
        match self {
            Self::Move { .. } | Self::Revert => None,
            Self::Backup { repository, .. }
            | Self::Restore { repository, .. }
            | Self::ClusterBackup { repository }
            | Self::Check { repository } => Some(repository),
        }
    }

    /// The record that its end updates.
    #[must_use]
    pub fn subject(&self) -> Option<BackupSubject> {
        match self {
            Self::Backup { replica, .. } => Some(BackupSubject::Replica(replica.clone())),
            Self::ClusterBackup { .. } => Some(BackupSubject::Cluster),
            Self::Check { .. } => Some(BackupSubject::Check),
            Self::Move { .. } | Self::Revert | Self::Restore { .. } => None,
        }
    }

    /// Whether its success makes the node's copies the valid ones.
    #[must_use]
    pub fn relocates(&self) -> bool {
        matches!(self, Self::Move { .. } | Self::Revert | Self::Restore { rehearsal: None, .. })
    }
}

impl OperationSpec {
    /// The node, and the source if there is one.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        self.source.into_iter().chain([self.node])
    }
}

impl VolumeOperation {
    /// Whether no task may use its volumes now.
    #[must_use]
    pub fn holds_volumes(&self) -> bool {
        (OperationPhase::Stopping..=OperationPhase::Installing).contains(&self.step.phase)
            && self.spec.kind.phases().contains(&OperationPhase::Stopping)
    }

    /// Only some of the volumes may have been replaced, so it must not be given up.
    #[must_use]
    pub fn is_replacing(&self) -> bool {
        self.step.phase == OperationPhase::Installing
            && self.spec.kind.relocates()
            && self.spec.source.is_none()
    }
}
