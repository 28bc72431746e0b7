//! Explanations of an object's state: `/explain`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Moment;
use crate::reason::Reason;
use crate::spec::{is_zero, nullable};

/// The response to `GET /explain/{kind}/{id}`.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Explanation {
    /// `service`, `task` or `node`.
    pub kind: String,
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    /// True when nothing is left to do.
    pub settled: bool,
    /// One sentence each, most important first.
    #[serde(deserialize_with = "nullable")]
    pub sentences: Vec<String>,
    /// The waiting tasks and their reasons.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub waiting: Vec<WaitingTask>,
}

/// A task that has not reached its desired state.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct WaitingTask {
    #[serde(rename = "TaskID")]
    pub task_id: String,
    pub name: String,
    /// The host's name; empty while it has none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    pub state: String,
    pub since: Moment,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// Its probes keep it out of routing.
    #[serde(skip_serializing_if = "is_zero")]
    pub not_ready: bool,
    /// The reason, or the task's last error, in words.
    pub text: String,
}
