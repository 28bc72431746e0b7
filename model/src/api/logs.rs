//! The search of stored logs: `/swarm/logs`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::MissingNode;

/// The most lines in one response.
pub const LOG_PAGE: usize = 5_000;

/// The response to `GET /swarm/logs`.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LogPage {
    /// Oldest first.
    pub entries: Vec<LogEntry>,
    /// As `cursor`, it continues in the same direction.
    pub cursor: String,
    /// Another page may have further lines.
    pub more: bool,
    /// Some log of that name is stored, whether or not a line matches.
    pub known: bool,
    pub missing: Vec<MissingNode>,
}

/// One line.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LogEntry {
    /// RFC 3339 with nanoseconds.
    pub time: String,
    pub service: String,
    /// As in the task's name.
    pub slot: String,
    #[serde(rename = "TaskID")]
    pub task_id: String,
    pub node: String,
    pub stderr: bool,
    /// Without its line end.
    pub text: String,
}
