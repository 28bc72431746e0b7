//! The API's response types, written by the managers and read by the CLI.
//!
//! Docker's objects have Docker's field names, presence and order; specs inside them are those of
//! [`crate::spec`]. Read from any engine: unknown fields are ignored, absent and null fields are
//! the type's default, ids are plain strings (an engine's own networks have ids of another form).
//!
//! Deliberately absent: how a response is built from the cluster's objects (the orchestrator's
//! `api::render`), and anything that could leak: registry credentials, secret data.

mod access_log;
mod backup;
mod event;
mod explain;
mod history;
mod impact;
mod ingress;
mod logs;
mod network;
mod node;
mod notifications;
mod one_off;
mod operation;
mod progress;
mod rebalance;
mod secret;
mod service;
mod stack;
mod status;
mod swarm;
mod task;
mod traffic;
mod upgrade;
mod usage;
mod volume;
mod watch;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use crate::moment::{Moment, ParseMomentError};
pub use access_log::*;
pub use backup::*;
pub use event::*;
pub use explain::*;
pub use history::*;
pub use impact::*;
pub use ingress::*;
pub use logs::*;
pub use network::*;
pub use node::*;
pub use notifications::*;
pub use one_off::*;
pub use operation::*;
pub use progress::*;
pub use rebalance::*;
pub use secret::*;
pub use service::*;
pub use stack::*;
pub use status::*;
pub use swarm::*;
pub use task::*;
pub use traffic::*;
pub use upgrade::*;
pub use usage::*;
pub use volume::*;
pub use watch::*;

use crate::object::Version;

/// The newest supported Docker API version.
pub const API_VERSION: &str = "1.51";

/// The oldest supported Docker API version.
pub const MIN_API_VERSION: &str = "1.24";

/// A client of our own sends this header, with any value, to see states that Docker lacks
/// (`draining`) under their own names.
pub const EXACT_STATES_HEADER: &str = "x-swarmctl-states";

/// Who made a request. The agent that authenticates the client sets it, whatever the client sent.
pub const USER_HEADER: &str = "x-swarmctl-user";

/// Present if the client has read-only access. Informational: the agent enforces the limit.
pub const READ_ONLY_HEADER: &str = "x-swarmctl-read-only";

/// Begins a line that a manager inserts into a task's log, with the manager's time. Docker's log
/// frames have no field for that, and released clients match it, so it must not change.
pub const MISSING_LOG_MARKER: &str = "(no log of ";

/// Docker's form of a version: `{"Index": 7}`; zero writes as `{}`.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "PascalCase", default)]
pub struct Index {
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub index: u64,
}

impl From<Version> for Index {
    fn from(version: Version) -> Self {
        Index { index: version.0 }
    }
}

/// The body of every error response.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(default)]
pub struct ErrorBody {
    pub message: String,
}

/// The response to a create request, except for networks ([`NetworkCreated`]).
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Created {
    #[serde(rename = "ID")]
    pub id: String,
    /// Settings that were accepted but will not take full effect.
    #[serde(deserialize_with = "crate::spec::nullable", skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The response to a service update.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceUpdated {
    /// Null when there are no warnings.
    pub warnings: Option<Vec<String>>,
}
