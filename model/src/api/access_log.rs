//! The access log of the HTTP ingress: `/ingress/logs`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{MissingNode, Moment};

/// The most entries in one response.
pub const ACCESS_LOG_PAGE: usize = 1_000;

/// The response to `GET /ingress/logs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AccessLogPage {
    /// Whether new requests are recorded.
    pub enabled: bool,
    /// Oldest first.
    pub entries: Vec<AccessLogEntry>,
    /// As `cursor`, it selects the entries after these.
    pub cursor: String,
    /// Entries after the given cursor that were overwritten before they were read.
    pub dropped: u64,
    pub missing: Vec<MissingNode>,
}

/// One request.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AccessLogEntry {
    /// When the response ended.
    pub time: Moment,
    /// The node that accepted it.
    pub node: String,
    #[serde(rename = "RequestID")]
    pub request_id: String,
    pub client: String,
    pub method: String,
    #[serde(rename = "TLS")]
    pub tls: bool,
    pub host: String,
    /// Without the query and path parameters, which may hold credentials.
    pub path: String,
    pub user_agent: String,
    /// 499 if the client left before the response began.
    pub status: u16,
    /// Of the response's body.
    pub bytes: u64,
    pub duration_ms: u64,
    /// Empty without a route.
    pub service: String,
    /// Empty if no task responded.
    #[serde(rename = "TaskID")]
    pub task_id: String,
}
