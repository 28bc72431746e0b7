//! What the leader asks of agents for moves, backups and restores.
//!
//! Long work is a job, which the leader starts and polls. It survives a change of leader, and ends
//! when nobody has asked for a while. Every job may be repeated.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::api::TransferProgress;
use crate::automation::Retention;
use crate::object::{OperationOutcome, OperationStep, RepositoryAccess};
use crate::spec::Labels;
use crate::storage::VolumeName;
use crate::{ClusterId, Millis, Timestamp};

/// On an agent: takes a [`VolumeCall`].
pub const CALL: &str = "/_swarm/volumes";
/// On the leader, followed by an operation's number: what its node needs from other nodes.
pub const RELAY: &str = "/volume-relay";
/// The subject of the cluster's own snapshots. That of a replica has a dot.
pub const CLUSTER_SUBJECT: &str = "cluster";

/// A request to an agent.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeCall {
    /// Waits briefly for the step's job, which is started if it is given. Returns a [`JobStatus`].
    Job {
        token: String,
        step: OperationStep,
        job: Option<Box<VolumeJob>>,
    },
    /// Returns a [`TransferProgress`], or null.
    Progress {
        token: String,
    },
    /// Returns a [`Survey`], or a [`JobError`].
    Survey {
        volume: VolumeName,
        since: Option<i64>,
        is_final: bool,
    },
    /// Returns the paths of the container's anonymous volumes to which files have been written.
    WrittenImageVolumes {
        container: String,
    },
    /// Returns each [`WrittenMount`] that the host has noted.
    WrittenMounts,
    /// Switches to the raw stream of a read-only rsync daemon.
    Rsync {
        volume: VolumeName,
    },
    /// Creates the repository if there is none, and gives it this second key.
    Initialize {
        access: RepositoryAccess,
        node_password: String,
    },
    Unlock {
        access: RepositoryAccess,
    },
    /// Notes in the repository that the cluster's backups go only to these addresses from now on.
    Retire {
        access: RepositoryAccess,
        cluster: String,
        successors: Vec<String>,
    },
    /// Returns the mount points that lack their disk: of `recorded`, of the host's own list, and
    /// of those that fstab has for the volumes.
    UnmountedDisks {
        volumes: Vec<VolumeName>,
        recorded: Vec<String>,
    },
    /// Returns a list of [`crate::api::BackupSnapshot`], oldest first.
    Snapshots {
        access: RepositoryAccess,
    },
    /// Returns the sealed backup in a snapshot of a cluster, in Base64, and the images that it has loaded.
    Recover {
        access: RepositoryAccess,
        snapshot: String,
        loads_images: bool,
    },
}

/// The work of one step.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeJob {
    Pull(PullJob),
    /// Replaces each volume by what is staged for it.
    Install {
        volumes: Vec<VolumeName>,
        /// Content in one of these fails the job.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        absent: Vec<VolumeName>,
    },
    /// Fails unless the repository can be opened and is not locked.
    Probe {
        access: RepositoryAccess,
    },
    /// Saves a dump on the node, for [`SnapshotContent::SavedDump`].
    Dump {
        dump: DumpCommand,
        timeout: Millis,
    },
    Snapshot {
        series: SnapshotSeries,
        content: SnapshotContent,
    },
    Verify(VerifyJob),
    Complete {
        series: SnapshotSeries,
        outcome: OperationOutcome,
        retention: Retention,
        #[serde(default)]
        is_manual: bool,
        #[serde(default)]
        comparison: Option<Comparison>,
    },
    Fetch(FetchJob),
    Check {
        access: RepositoryAccess,
        /// Chooses the part of the data that is read. Older managers leave that to chance.
        #[serde(default)]
        round: Option<u64>,
        /// Those of which the managers report a good snapshot.
        #[serde(default)]
        subjects: Vec<String>,
    },
    CleanUp {
        volumes: Vec<VolumeName>,
    },
}

/// How a new snapshot is held against the last good one.
#[derive(Debug, Serialize, Deserialize)]
pub struct Comparison {
    /// In percent.
    pub max_shrink: u8,
    /// Volumes with a log that its server compacts, so that only their being emptied counts.
    #[serde(default)]
    pub compacted: Vec<VolumeName>,
    /// The snapshot that takes its place, because the service has gone back to it.
    pub restored: Option<String>,
}

/// Stages copies of the source's volumes.
#[derive(Debug, Serialize, Deserialize)]
pub struct PullJob {
    pub operation: u64,
    pub volumes: Vec<VolumeName>,
    /// The mounted paths inside of them, which have to come along.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inner: Vec<VolumeName>,
    /// Those that may have content here already.
    pub superseded: Vec<VolumeName>,
    pub images: Vec<NeededImage>,
    pub rate: Option<u64>,
    /// The source is unused, and the copies must equal it.
    pub is_final: bool,
}

/// Stages the content of a snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub struct FetchJob {
    pub operation: u64,
    pub access: RepositoryAccess,
    pub snapshot: String,
    /// Each name in the snapshot, and the name that it gets.
    pub volumes: Vec<(VolumeName, VolumeName)>,
    pub images: Vec<NeededImage>,
    pub loader: Option<DumpLoader>,
    /// The names that the managers believe this node lacks. Content there fails the job.
    #[serde(default)]
    pub absent: Vec<VolumeName>,
    /// Without a loader, the volume gets a dump as a file.
    #[serde(default)]
    pub accepts_dump_file: bool,
    #[serde(default)]
    pub database_files: DatabaseFiles,
    /// Directories inside of the volumes that are not taken from the snapshot.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<VolumeName>,
}

/// Where in each volume the service's database looks. With none of these it would start empty.
pub type DatabaseFiles = BTreeMap<VolumeName, Vec<PathBuf>>;

/// Restores a new snapshot into a scratch volume. Returns `outcome` with its state.
#[derive(Debug, Serialize, Deserialize)]
pub struct VerifyJob {
    pub access: RepositoryAccess,
    pub outcome: OperationOutcome,
    pub loader: Option<DumpLoader>,
    pub check: Option<ContainerCommand>,
    /// The volume whose files a dump has to bring back, if they are older than the time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub original: Option<(VolumeName, crate::Timestamp)>,
    /// `original` is a database's own directory, whose tools decide which files matter. One is enough.
    #[serde(default)]
    pub may_omit: bool,
    /// The names in `original` that the user can do without.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted: Vec<String>,
    #[serde(default)]
    pub database_files: DatabaseFiles,
    /// Nothing is tried if `original` has only what the last verified dump brought back.
    #[serde(default)]
    pub may_skip: bool,
    /// The backup fails if this node cannot try it.
    pub is_required: bool,
    pub timeout: Millis,
}

/// A command that prints a volume's data, and the running container for it.
#[derive(Debug, Serialize, Deserialize)]
pub struct DumpCommand {
    pub volume: VolumeName,
    pub container: String,
    pub command: String,
    /// Goes into [`BackupSnapshot::restore_digest`](crate::api::BackupSnapshot::restore_digest).
    #[serde(default)]
    pub restore_digest: String,
}

/// An image that the node needs before a service is stopped for it.
#[derive(Serialize, Deserialize)]
pub struct NeededImage {
    pub reference: String,
    pub platform: String,
    pub auth: Option<String>,
}

impl std::fmt::Debug for NeededImage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.reference)
    }
}

/// A shell command for a container of its own.
#[derive(Debug, Serialize, Deserialize)]
pub struct ContainerCommand {
    pub image: String,
    pub command: String,
    pub user: String,
    pub env: Vec<String>,
    /// Empty for the image's working directory.
    #[serde(default)]
    pub directory: String,
}

/// The command that fills a volume from a dump.
#[derive(Debug, Serialize, Deserialize)]
pub struct DumpLoader {
    #[serde(flatten)]
    pub run: ContainerCommand,
    pub mount_point: String,
}

/// The snapshots that one retention applies to.
#[derive(Debug, Serialize, Deserialize)]
pub struct SnapshotSeries {
    pub access: RepositoryAccess,
    pub repository: String,
    pub cluster: String,
    pub subject: String,
    /// The replicas of removed services that wrote to the same copies, as before a renaming.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_subjects: Vec<String>,
    /// Where the service has each volume.
    #[serde(default)]
    pub mount_points: BTreeMap<VolumeName, String>,
    /// By mount point, where it has only a part of one.
    #[serde(default)]
    pub subpaths: BTreeMap<String, String>,
    /// For the [`restore_digest`](crate::api::BackupSnapshot::restore_digest) of files.
    #[serde(default)]
    pub files_digest: String,
}

/// What a snapshot is made of.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SnapshotContent {
    Files {
        volumes: Vec<VolumeName>,
        pass: FilePass,
    },
    Dump(DumpCommand),
    SavedDump,
    /// `sealed` is in Base64.
    Cluster {
        operation: u64,
        sealed: String,
        images: Vec<String>,
    },
}

/// When files are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FilePass {
    Live,
    /// Before the services stop, only so that little is left to upload then.
    Preliminary,
    Stopped,
}

/// How far a job is.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobStatus {
    Unknown,
    Running(TransferProgress),
    Done(OperationOutcome),
    Failed(JobError),
}

/// Why a step has not succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobError {
    pub message: String,
    /// Trying again soon may help.
    pub is_transient: bool,
}

impl JobError {
    /// One that is worth another try.
    pub fn transient(message: impl ToString) -> JobError {
        JobError { message: message.to_string(), is_transient: true }
    }

    /// One that ends the operation.
    pub fn permanent(message: impl ToString) -> JobError {
        JobError { message: message.to_string(), is_transient: false }
    }
}

/// A walk through a volume's files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Survey {
    /// When it began: seconds since 1970, by the node's clock.
    pub at: i64,
    pub bytes_on_disk: u64,
    /// The sum of the files' lengths.
    pub bytes: u64,
    pub files: u64,
    /// Of all names, types, owners, modes, lengths, times and links.
    pub digest: u64,
    pub has_hard_links: bool,
    pub has_holes: bool,
    /// It is a single file, not a directory.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub is_file: bool,
    /// Some inode has changed since the time that was asked for.
    pub is_touched: bool,
    /// The regular files among them; `None` if they cannot be listed.
    pub changed: Option<Vec<String>>,
    /// Those of the engine's volume.
    pub labels: Labels,
}

/// The last start of a cluster's task that could write to data without a generation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrittenMount {
    pub service: String,
    pub name: VolumeName,
    pub cluster: ClusterId,
    /// By the host's clock.
    pub at: Timestamp,
}
