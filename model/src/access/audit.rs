//! The record of a change, an exec, a backup or a refusal.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::moment::Moment;

/// The most records in one response.
pub const AUDIT_PAGE: usize = 1_000;

/// How a request ended.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum AuditOutcome {
    Ok,
    /// The caller was not authenticated, or lacked a permission.
    Denied,
    Failed,
    /// The client or a manager went away first.
    #[default]
    Unknown,
}

impl fmt::Display for AuditOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// One request. Of its body it has only names.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AuditRecord {
    /// Rises by one with each record.
    pub sequence: u64,
    /// Random; with the time it identifies the request when a record is sent again.
    #[serde(rename = "RequestID")]
    pub request_id: u32,
    pub time: Moment,
    /// Empty if the caller was not authenticated.
    pub user: String,
    /// The client's IP address, or `socket`.
    pub source: String,
    /// The host that received it.
    pub node: String,
    /// Method and path.
    pub request: String,
    /// Such as `service update`.
    pub action: String,
    /// The name of what it was about.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub object: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub stack: String,
    pub outcome: AuditOutcome,
    /// Why it was denied, the HTTP status of a failure, or the access that was changed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub detail: String,
}

impl AuditRecord {
    /// With texts cut to their limits and without control characters, since clients choose them.
    #[must_use]
    pub fn bounded(mut self) -> AuditRecord {
        let AuditRecord { user, source, node, request, action, object, stack, detail, .. } =
            &mut self;
        let names = [user, source, node, action, object, stack].map(|text| (text, 128));
        for (text, limit) in names.into_iter().chain([(request, 256), (detail, 512)]) {
            text.retain(|c| !c.is_control());
            text.truncate(text.floor_char_boundary(limit));
            text.shrink_to_fit();
        }
        self
    }
}

/// The response to `GET /audit`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AuditPage {
    /// Oldest first.
    pub records: Vec<AuditRecord>,
    /// The value of `after` for the next page.
    pub next: u64,
    pub more: bool,
}
