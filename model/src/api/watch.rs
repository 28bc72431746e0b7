//! A resumable stream of changes: `/watch`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One line of `GET /watch?since=REVISION`.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct WatchLine {
    /// All changes up to this revision have been sent once this line has: resume from here. 0 in
    /// a line that is followed by more of the same revision.
    pub revision: u64,
    /// Discard all cached objects: a full snapshot starts with this line.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub reset: bool,
    /// Empty in a line that only carries the revision (the first one, and keep-alives).
    pub changes: Vec<WatchChange>,
}

/// A change to one object.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct WatchChange {
    /// `service`, `task`, `node`, `network`, `secret`, `config`, `cluster`, or a kind in `kinds`.
    pub kind: String,
    #[serde(rename = "ID")]
    pub id: String,
    /// `create`, `update` or `remove`. Each may be delivered more than once.
    pub action: String,
    /// The object as its own endpoint returns it; absent if it was removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object: Option<serde_json::Value>,
}
