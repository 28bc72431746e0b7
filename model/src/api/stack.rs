//! Stacks deployed by the server: `/stacks`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::apply;

use super::{Impact, Moment};
pub use crate::spec::StackRequest;
use crate::spec::{BindOptions, nullable};

/// The response: what was, or with `dryRun` would be, done.
#[apply(Option => #[serde(skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackReply {
    pub name: String,
    /// Nothing was changed.
    pub dry_run: bool,
    /// The stack's newest revision, after what was done; absent when none is kept.
    pub revision: Option<u64>,
    /// The operation that has the verdict. Absent below feature level 4, and if nothing was changed
    /// and everything has converged.
    pub operation: Option<u64>,
    /// In execution order.
    pub changes: Vec<StackChange>,
    #[serde(deserialize_with = "nullable")]
    pub warnings: Vec<String>,
    /// Only in a dry run: the services that would be down or parted from their data.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub impacts: Vec<Impact>,
    /// By relative path: the hosts' paths that are mounted instead of this checkout's. Absent from
    /// managers before 0.3.0.
    pub kept_paths: Option<BTreeMap<String, String>>,
}

/// One object of the stack.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackChange {
    pub action: StackAction,
    /// `network`, `secret`, `config` or `service`.
    pub kind: String,
    pub name: String,
    /// For a new version of a secret or config: the name of the original.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub version_of: String,
    /// Absent in a dry run that would create it.
    #[serde(rename = "ID", skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// For an update: the fields of the spec that change, as dotted paths.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<String>,
    /// For a service update: ids of the tasks that are replaced. Absent from managers that do not
    /// report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_tasks: Option<Vec<String>>,
    /// For a service that `BindSources` names: the secret that replaces each copied mount, by target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<BTreeMap<String, String>>,
    /// The targets among those whose mounts stay, and are filled from the secret.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub seeds: Vec<String>,
    /// For a service update: the options that its bind mounts get, by target.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub bind_options: BTreeMap<String, BindOptions>,
}

/// What happens to an object of a stack.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum StackAction {
    Create,
    Update,
    Remove,
    /// Already up to date.
    #[default]
    Keep,
}

/// One stack in the list.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackSummary {
    pub name: String,
    pub services: u64,
    pub networks: u64,
    pub secrets: u64,
    pub configs: u64,
}

/// One revision of a stack in the list of them.
#[apply(Option => #[serde(skip_serializing_if = "Option::is_none")])]
#[apply(Vec => #[serde(deserialize_with = "nullable")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackRevisionSummary {
    pub revision: u64,
    pub created_at: Moment,
    /// The target revision, if this was a rollback.
    pub rollback_to: Option<u64>,
    /// Whether this is the latest revision.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub newest: bool,
    /// Who deployed it, if that is known.
    pub author: Option<String>,
    /// Absent if it was deployed below feature level 3.
    pub outcome: Option<crate::object::DeployOutcome>,
    /// It is `served`, but a service did nothing but crash or answer with errors until it was replaced.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub only_failed: bool,
    /// Whether a rollback goes here by default.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub rollback_target: bool,
    pub services: u64,
    /// Service names, compared with the previous revision; empty in the oldest.
    pub added: Vec<String>,
    pub changed: Vec<String>,
    pub removed: Vec<String>,
}

/// One revision of a stack: the deploy request, without the values of secrets.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackRevisionBody {
    pub name: String,
    pub revision: u64,
    pub created_at: Moment,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback_to: Option<u64>,
    pub request: StackRequest,
}

/// The body of `POST /compose`: a project's files, for clients that cannot read Compose files themselves.
#[derive(Clone, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ComposeProject {
    pub stack: String,
    /// Which of the files are Compose files; later ones override earlier ones.
    pub compose_files: Vec<String>,
    /// Contents in Base64, by relative path.
    pub files: BTreeMap<String, String>,
    /// Variables for interpolation.
    pub environment: BTreeMap<String, String>,
    /// The revision whose files were edited, which must be the newest. Variables, builds and files
    /// that are not sent keep their deployed values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
}

/// The response to `POST /compose`.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ComposeReply {
    /// The body for `POST /stacks/{name}`.
    pub request: StackRequest,
    /// Preformatted text; may be empty.
    pub warnings: String,
}

/// How one object differs between two revisions of a stack.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ObjectDiff {
    /// `network`, `secret`, `config` or `service`.
    pub kind: String,
    pub name: String,
    pub action: StackAction,
    pub fields: Vec<FieldDiff>,
}

/// How one field differs. Values of environment variables are hidden.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct FieldDiff {
    pub path: String,
    /// Null if the field was added.
    pub old: serde_json::Value,
    /// Null if the field was removed.
    pub new: serde_json::Value,
}
