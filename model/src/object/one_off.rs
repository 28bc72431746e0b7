//! What sets the temporary job of `swarmctl run` apart from other jobs.

use serde::{Deserialize, Serialize};

use crate::spec::{ONE_OFF_LABEL, TaskSpec};
use crate::time::{Millis, Timestamp};

/// A command that runs at most once, in a copy of a service's container. Unless it is detached,
/// it ends with its client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OneOff {
    pub origin: OneOffOrigin,
    /// Its task was ordered to run. No other task ever will be.
    pub is_started: bool,
    /// When the client was last heard from.
    pub renewed_at: Timestamp,
}

/// The service that a one-off command was copied from. It may have been removed since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OneOffOrigin {
    pub service: String,
    /// The replica whose data it uses; `None` for a global service.
    pub slot: Option<u64>,
    /// The job lacks the stack's label, because it is in no revision and must not be pruned.
    pub stack: Option<String>,
}

impl OneOff {
    /// How long a client may be silent before its command is stopped and removed.
    pub const CLIENT_TIMEOUT: Millis = Millis::from_secs(60);
    /// How often a client renews.
    pub const RENEW_INTERVAL: Millis = Millis::from_secs(15);
}

impl TaskSpec {
    /// Whether the container's standard input ends with that of the first client that attaches.
    #[must_use]
    pub fn has_stdin_once(&self) -> bool {
        self.container_spec.iter().any(|it| it.open_stdin && it.labels.contains_key(ONE_OFF_LABEL))
    }
}
