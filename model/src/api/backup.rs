//! A backup of the cluster's desired state.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::apply;

use super::{Moment, StackChange};
use crate::Timestamp;
use crate::object::{StackData, StackHistory, Volume};
use crate::spec::{
    Availability, ClusterSpec, ConfigSpec, Labels, NetworkSpec, Role, SecretSpec, ServiceSpec,
    nullable,
};
use crate::storage::VolumeName;

/// The backup format that this program writes and reads.
pub const BACKUP_FORMAT: u32 = 1;

/// The path at which a manager serves its own disk as an archive, even if it is not the leader.
pub const DISK_PATH: &str = "/_swarm/disk";

/// A header of that response: the last log entry applied before the archive was taken.
pub const LOG_INDEX_HEADER: &str = "swarmctl-log-index";

/// Everything that clients have written, at one revision. Specs name networks, secrets and configs
/// by their names, so that they mean the same in another cluster.
///
/// Values of secrets and credentials of registries are in it, in the clear. Tasks, the certificate
/// authority and join tokens are not: hosts join the new cluster again.
#[apply(Vec => #[serde(deserialize_with = "nullable")])]
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Backup {
    /// [`BACKUP_FORMAT`].
    pub format: u32,
    #[serde(rename = "ClusterID")]
    pub cluster_id: String,
    pub created_at: Moment,
    pub revision: u64,
    /// The version of the program that wrote it.
    pub program: String,
    pub spec: ClusterSpec,
    pub nodes: Vec<BackupNode>,
    pub networks: Vec<NetworkSpec>,
    pub secrets: Vec<SecretSpec>,
    pub configs: Vec<ConfigSpec>,
    pub services: Vec<BackupService>,
    pub stacks: Vec<StackHistory>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stack_data: Vec<StackData>,
    /// The hosts on which services have written data; not the data itself.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<Volume>,
    /// The other data that services had. Only a backup in a repository lists it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unsaved: Vec<UnsavedData>,
    /// By `SERVICE.SLOT`, for those without a good backup since their last restore.
    #[serde(skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub restored: std::collections::BTreeMap<String, crate::object::RestoredSnapshot>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notification_channels: Vec<crate::object::ChannelSpec>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub repositories: Vec<crate::object::RepositorySpec>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub identity_providers: Vec<crate::access::IdentityProvider>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<crate::access::StackGrants>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub records: Vec<BackupRecord>,
}

/// What the cluster has recorded of an object, and its spec does not say.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(tag = "Kind", rename_all = "snake_case", rename_all_fields = "PascalCase")]
pub enum BackupRecord {
    /// The stack of a secret without that label.
    SecretOwner { name: String, stack: String },
    /// The stack of a config without that label.
    ConfigOwner { name: String, stack: String },
    /// The stack of a network without that label.
    NetworkOwner { name: String, stack: String },
    /// The service shares a database's volume, as it did before that became exclusive.
    SidecarMount { service: String, target: String },
}

/// Content that a service had on a host, and that no snapshot includes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UnsavedData {
    pub service: String,
    pub hostname: String,
    /// A volume or a path of the host. Of an anonymous volume, its path in the container.
    pub name: VolumeName,
    pub kind: UnsavedKind,
    /// When the file or directory itself was created, which tells it from a new one in its place.
    pub created: Option<Timestamp>,
    /// The time of its newest file.
    pub last_write: Option<Timestamp>,
}

/// How a service had mounted unsaved data.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum UnsavedKind {
    Read,
    Written,
    Anonymous,
}

/// A node's settings in a backup.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupNode {
    pub hostname: String,
    pub role: Role,
    pub availability: Availability,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
}

/// A service and its registry credentials.
#[derive(Clone, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupService {
    pub spec: ServiceSpec,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registry_auth: Option<String>,
}

impl std::fmt::Debug for BackupService {
    /// Omits the credentials.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupService").field("spec", &self.spec).finish_non_exhaustive()
    }
}

/// The response to a restore: what was, or with `dryRun` would be, done.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RestoreReply {
    /// Nothing was changed.
    pub dry_run: bool,
    /// In execution order.
    #[serde(deserialize_with = "nullable")]
    pub changes: Vec<StackChange>,
    #[serde(deserialize_with = "nullable")]
    pub warnings: Vec<String>,
}

impl Backup {
    /// What it contains, in one line.
    #[must_use]
    pub fn summary(&self) -> String {
        let some = |number: usize, word: &str| {
            format!("{number} {word}{}", if number == 1 { "" } else { "s" })
        };
        format!(
            "cluster {} at revision {}: {}, {}, {} with their values, {}, {}, revisions of {}",
            self.cluster_id,
            self.revision,
            some(self.services.len(), "service"),
            some(self.networks.len(), "network"),
            some(self.secrets.len(), "secret"),
            some(self.configs.len(), "config"),
            some(self.nodes.len(), "host"),
            some(self.stacks.len(), "stack"),
        )
    }
}
