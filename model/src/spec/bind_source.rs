//! What a client has found at the sources of a stack's bind mounts. Ours.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ContainerSpec, FileTarget, Mount, Permissions, SecretReference};

/// A file or directory on the client. The managers decide which mounts get a copy of it.
#[derive(Clone, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BindSource {
    /// Relative to the project, such as `./conf`: the same in every checkout.
    pub path: String,
    /// Its archive, in base64; empty if it was not read.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub data: String,
    /// Why it cannot be copied.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub problem: String,
    /// Tells whether a node's path is this very directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inode: Option<u64>,
    /// Only of a writable source that is empty or was read.
    #[serde(skip_serializing_if = "super::is_zero")]
    pub permissions: Permissions,
    pub mounts: Vec<BindUse>,
}

impl std::fmt::Debug for BindSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BindSource").field("path", &self.path).finish_non_exhaustive()
    }
}

/// A bind mount of a service of the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BindUse {
    pub service: String,
    pub target: String,
    pub copy: CopyPolicy,
    /// Compose would mount an empty directory, so a node may make one for a new service.
    #[serde(skip_serializing_if = "super::is_zero")]
    pub is_empty: bool,
    /// Its file and line, for messages.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub location: String,
}

/// Whether a copy of the source replaces the host's path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CopyPolicy {
    /// If possible, and unless the service already runs on the host's path.
    #[default]
    Auto,
    /// As `auto`, but refused where that falls back: uploaded files have no path on the hosts.
    Upload,
    /// `x-copy: true`.
    Always,
    /// `x-copy: false`.
    Never,
    /// No: a service writes to it, or it is no part of the project. A copy fills a path that no
    /// node has.
    Written,
}

impl CopyPolicy {
    /// Whether the mount may get a copy.
    #[must_use]
    pub fn wants_copy(self) -> bool {
        !matches!(self, CopyPolicy::Never | CopyPolicy::Written)
    }
}

impl ContainerSpec {
    /// The bind mounts whose path is filled from an archive, each with its secret.
    pub fn seeds(&self) -> impl Iterator<Item = (&Mount, &SecretReference)> {
        self.mounts.iter().filter(|it| it.r#type == "bind").filter_map(|mount| {
            let is_there = |file: &FileTarget| file.name == mount.target;
            Some((mount, self.secrets.iter().find(|it| it.file.as_ref().is_some_and(is_there))?))
        })
    }

    /// Adds the secret that has the archive of a mount's source. Any but a seed replaces the mount.
    pub fn mount_copy(&mut self, target: &str, secret: &str, is_seed: bool) {
        self.mounts.retain(|mount| mount.target != target || is_seed);
        let (uid, gid) = ("0".to_owned(), "0".to_owned());
        self.secrets.push(SecretReference {
            file: Some(FileTarget { name: target.to_owned(), uid, gid, mode: 0o444 }),
            secret_id: String::new(),
            secret_name: secret.to_owned(),
        });
    }
}
