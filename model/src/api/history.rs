//! What happened in the cluster, and who requested it: `/history`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Moment;

/// One line of `GET /history`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HistoryRecord {
    pub time: Moment,
    /// The log position of the change.
    pub revision: u64,
    /// One of [`HISTORY_KINDS`].
    pub kind: String,
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    /// One word for programs, such as `created` or `failed`.
    pub action: String,
    pub level: HistoryLevel,
    /// For people; follows the name.
    pub message: String,
    /// Who requested it. Empty if the cluster acted by itself.
    pub by: String,
    /// The host name, service and stack that it concerns; each may be empty.
    pub node: String,
    pub service: String,
    pub stack: String,
}

/// The kinds of objects that have a history.
pub const HISTORY_KINDS: [&str; 18] = [
    "task",
    "service",
    "stack",
    "node",
    "network",
    "secret",
    "config",
    "cluster",
    "volume",
    "operation",
    "stack_data",
    "lease",
    "incident",
    "grants",
    "repository",
    "token",
    "provider",
    "channel",
];

/// The kinds that only admins see, in the history and in a watch.
pub const ADMIN_KINDS: [&str; 4] = ["repository", "token", "provider", "channel"];

/// How serious a record is.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum HistoryLevel {
    #[default]
    Info,
    Warning,
    Error,
}
