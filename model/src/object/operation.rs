//! Long work that the leader drives: moves, backups and restores of volumes from feature level 3 on,
//! the other kinds from level 4 on.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::apply;

use super::{BackupSubject, Replica, RepositoryAccess, SnapshotState};
use crate::spec::{EncryptionScope, is_zero};
use crate::storage::VolumeName;
use crate::{Millis, NodeId, Timestamp};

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
        /// From level 4 on, if the node's agent has that level too.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        options: Option<BackupOptions>,
    },
    /// With `rehearsal`, into new volumes of that name.
    Restore {
        repository: String,
        replica: Replica,
        snapshot: String,
        rehearsal: Option<String>,
        /// The names in the snapshot, for volumes that had other names.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        saved_as: BTreeMap<VolumeName, VolumeName>,
        /// When the snapshot was made. From level 4 on.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        made: Option<Timestamp>,
    },
    ClusterBackup {
        repository: String,
    },
    Check {
        repository: String,
    },
    /// Moves all data off the nodes, and drains them.
    Drain {
        nodes: Vec<NodeId>,
    },
    Recovery(Box<RecoverySpec>),
    /// Gives a built image to the first of the nodes that takes it.
    ImageCopy {
        image: String,
        to: Vec<NodeId>,
    },
    /// This and the following kinds only report on a change that has its own state machine.
    Deploy(DeploySpec),
    CaRotation {
        issuer: String,
    },
    /// `requests` counts those that users have asked for.
    KeyRotation {
        requests: u64,
    },
    Encryption {
        scope: EncryptionScope,
        #[serde(default)]
        previous: EncryptionScope,
    },
}

/// The deploy or rollback of a stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploySpec {
    pub stack: String,
    pub revision: u64,
    /// By name: the goal, and the task template that the deploy has left.
    pub services: BTreeMap<String, (Goal, u64)>,
    /// A rollback waits for no migration that it finds, even one that has failed.
    pub spares_one_shots: bool,
    /// The revision had served before, so its outcome says nothing about this deploy.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub is_repeated: bool,
    /// The services to which a later change has given another spec.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub replaced: BTreeSet<String>,
    /// For how long its client watches the tasks, if not for their monitor time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify: Option<Millis>,
}

/// What a service is expected to converge to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Goal {
    /// The spec that was just written; a rollback is a failure.
    Spec,
    /// The previous spec.
    Rollback,
    /// The spec of a stack's earlier revision, which older managers roll out as an update.
    Restored,
    /// The current spec: nothing was changed.
    Rest,
    /// The end of a run that was just started.
    Run,
}

/// How a backup is made and judged.
#[apply(_ => #[serde(skip_serializing_if = "is_zero")])]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupOptions {
    pub dumps: bool,
    pub verifies: bool,
    /// The verification is not due, and is skipped unless the volume has files that the last one lacked.
    pub may_skip: bool,
    /// No schedule has begun it.
    pub is_manual: bool,
    /// It counts even if it lacks what the last good one has.
    pub accepts_loss: bool,
}

/// Brings a lost cluster back from a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoverySpec {
    /// Its credentials are erased when the operation ends.
    pub access: RepositoryAccess,
    pub snapshot: String,
    /// False if the cluster has the services already, so that only data is looked for.
    pub creates_objects: bool,
    /// Whether jobs without a schedule are restored, which runs them again.
    pub runs_jobs: bool,
    /// It has ended after it came to the data, so a repeated recovery creates nothing.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub has_objects: bool,
    /// When the cluster's backup was taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved_at: Option<Timestamp>,
    /// A user does without the data that no service waits for.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub accepts_loss: bool,
    /// The volumes whose records it has restored. Services wait for those until a user gives them up.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub awaited: BTreeSet<VolumeName>,
}

/// In their order. Each kind of operation has some of them.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum OperationPhase {
    #[default]
    Queued,
    /// The service's command saves its data on the node.
    Dumping,
    Checking,
    /// While the services run.
    Copying,
    Stopping,
    /// While they are stopped.
    Syncing,
    /// The staged data takes the volumes' place.
    Installing,
    /// The snapshot is restored into a scratch volume, and checked.
    Verifying,
    /// The snapshot is marked as good, and old ones are removed.
    Completing,
    /// A drain moves the data.
    Moving,
    /// It waits for the remaining tasks to leave.
    Draining,
    /// A recovery gives the nodes the saved images.
    Loading,
    /// It creates the services, and what they use.
    Creating,
    /// It restores the data that is gone.
    Restoring,
    /// It waits for the services to converge.
    Starting,
    /// The paths between nodes are tried before traffic is encrypted.
    Probing,
    /// Nodes get new certificates or keys.
    Rotating,
    /// They drop the old CA, or apply the setting of encryption.
    Switching,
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
    /// The size of the snapshot's files, or of what was sent of an image.
    pub bytes: u64,
    /// How many layers of an image were sent.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub layers: u32,
    /// The volumes and directories that have what was replaced.
    pub kept: Vec<String>,
    #[serde(skip_serializing_if = "SnapshotState::is_uploaded")]
    pub state: SnapshotState,
    /// Why the snapshot does not count, or could not be verified.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// An operation and how far it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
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
    /// The client that asked for it or for its parent. Recorded from level 4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
    /// The drain or recovery that it is a part of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<u64>,
}

impl OperationKind {
    /// Those between `Queued` and `Done`.
    #[must_use]
    pub fn phases(&self) -> &'static [OperationPhase] {
        use OperationPhase::{
            Checking, Completing, Copying, Creating, Draining, Dumping, Installing, Loading,
            Moving, Probing, Restoring, Rotating, Starting, Stopping, Switching, Syncing,
            Verifying,
        };
        let BackupOptions { dumps, verifies, .. } = self.backup_options().unwrap_or_default();
        match self {
            Self::Move { .. } => &[Copying, Stopping, Syncing, Installing],
            Self::Revert => &[Stopping],
            Self::Backup { stops: true, .. } if verifies => {
                &[Checking, Copying, Stopping, Syncing, Verifying, Completing]
            }
            Self::Backup { stops: true, .. } => &[Checking, Copying, Stopping, Syncing, Completing],
            Self::Backup { .. } if verifies => {
                &[Dumping, Checking, Copying, Verifying, Completing][usize::from(!dumps)..]
            }
            Self::Backup { .. } if dumps => &[Dumping, Checking, Copying, Completing],
            Self::Backup { .. } | Self::ClusterBackup { .. } => &[Checking, Copying, Completing],
            Self::Restore { rehearsal: None, .. } => &[Copying, Stopping, Installing],
            Self::Restore { .. } => &[Copying, Installing],
            Self::Check { .. } => &[Checking],
            Self::Drain { .. } => &[Moving, Draining],
            Self::Recovery(it) if it.creates_objects => &[Loading, Creating, Restoring, Starting],
            Self::Recovery(_) => &[Restoring, Starting],
            Self::ImageCopy { .. } => &[Copying],
            Self::Deploy(_) => &[Starting],
            Self::CaRotation { .. } => &[Rotating, Switching],
            Self::KeyRotation { .. } => &[Rotating],
            Self::Encryption { .. } => &[Probing, Switching],
        }
    }

    /// The phase that follows this one.
    #[must_use]
    pub fn phase_after(&self, phase: OperationPhase) -> OperationPhase {
        self.phases().iter().copied().find(|it| *it > phase).unwrap_or(OperationPhase::Done)
    }

    /// Those of a replica's backup.
    #[must_use]
    pub fn backup_options(&self) -> Option<BackupOptions> {
        if let Self::Backup { options, .. } = self { *options } else { None }
    }

    /// Whether it works through child operations, and gives its node no job.
    #[must_use]
    pub fn is_composite(&self) -> bool {
        matches!(self, Self::Drain { .. } | Self::Recovery(_))
    }

    /// Whether it follows an update of the cluster's settings.
    #[must_use]
    pub fn follows_settings(&self) -> bool {
        matches!(self, Self::CaRotation { .. } | Self::KeyRotation { .. } | Self::Encryption { .. })
    }

    /// Whether it works on volumes or backups. The others queue for nothing and leave nothing behind.
    #[must_use]
    pub fn concerns_data(&self) -> bool {
        !self.follows_settings() && !matches!(self, Self::Deploy(_) | Self::ImageCopy { .. })
    }

    /// As users read it.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Move { .. } | Self::Revert => "move",
            Self::Backup { .. } | Self::ClusterBackup { .. } => "backup",
            Self::Restore { .. } => "restore",
            Self::Check { .. } => "check",
            Self::Drain { .. } => "drain",
            Self::Recovery(_) => "recovery",
            Self::ImageCopy { .. } => "image-copy",
            Self::Deploy(_) => "deploy",
            Self::CaRotation { .. } => "ca-rotation",
            Self::KeyRotation { .. } => "key-rotation",
            Self::Encryption { .. } => "encryption",
        }
    }

    /// The repository that it uses.
    #[must_use]
    pub fn repository(&self) -> Option<&str> {
        match self {
            Self::Backup { repository, .. }
            | Self::Restore { repository, .. }
            | Self::ClusterBackup { repository }
            | Self::Check { repository } => Some(repository),
            _ => None,
        }
    }

    /// The record that its end updates.
    #[must_use]
    pub fn subject(&self) -> Option<BackupSubject> {
        match self {
            Self::Backup { replica, .. } => Some(BackupSubject::Replica(replica.clone())),
            Self::ClusterBackup { .. } => Some(BackupSubject::Cluster),
            Self::Check { .. } => Some(BackupSubject::Check),
            _ => None,
        }
    }

    /// Whether its success makes the node's copies the valid ones.
    #[must_use]
    pub fn relocates(&self) -> bool {
        matches!(self, Self::Move { .. } | Self::Revert | Self::Restore { rehearsal: None, .. })
    }
}

/// For the kinds that have no node of their own.
impl From<OperationKind> for OperationSpec {
    fn from(kind: OperationKind) -> OperationSpec {
        OperationSpec { kind, node: NodeId::default(), source: None, volumes: Vec::new() }
    }
}

impl OperationSpec {
    /// The nodes that it drains.
    #[must_use]
    pub fn drained(&self) -> &[NodeId] {
        if let OperationKind::Drain { nodes } = &self.kind { nodes } else { &[] }
    }

    /// The node whose copies are the valid ones until it has ended.
    #[must_use]
    pub fn origin(&self) -> NodeId {
        self.source.unwrap_or(self.node)
    }

    /// The node, and the source if there is one.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        self.source.into_iter().chain([self.node])
    }
}

impl Operation {
    /// Whether it is a restore that no user has chosen, and that therefore replaces no data.
    #[must_use]
    pub fn is_recovery_restore(&self) -> bool {
        self.parent.is_some() && matches!(self.spec.kind, OperationKind::Restore { .. })
    }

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
