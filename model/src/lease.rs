//! "At most one": the lease that a task must hold to run, and the messages that renew it.
//!
//! The option is a container label, because every client keeps labels, and because a task is bound
//! by the template that it was started with, whatever its service says later.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::spec::TaskSpec;
use crate::{Millis, TaskId, Timestamp, duration};

/// `true`, `false`, or the duration of the lease.
pub const LABEL: &str = "swarmctl.at-most-one";

/// The exit code of a container whose lease has expired. Neither shells nor signals produce it.
pub const EXPIRED_EXIT_CODE: u8 = 222;

const DEFAULT: Millis = Millis::from_secs(30);
/// A shorter lease would not outlast an election.
const MIN: Millis = Millis::from_secs(10);
const MAX: Millis = Millis::from_secs(3_600);

/// The right to run, which one task of a service name has at a time. It outlives the records of
/// its task, its service and its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    pub holder: TaskId,
    pub duration: Millis,
}

/// An agent's request to renew leases, and the part of it that the leader grants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    /// The host's uptime before the request was sent. The leases count from then.
    pub sent_at: Timestamp,
    pub tasks: BTreeSet<TaskId>,
}

/// A value of [`LABEL`] that is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a lease; use true, false, or a duration from 10s to 1h")]
pub struct LeaseError(String);

/// Reads a value of [`LABEL`].
///
/// # Errors
/// See [`LeaseError`].
pub fn parse(value: &str) -> Result<Option<Millis>, LeaseError> {
    match value {
        "true" => Ok(Some(DEFAULT)),
        "false" => Ok(None),
        _ => match duration::parse(value).map(Millis::from_nanos) {
            Ok(lease) if (MIN..=MAX).contains(&lease) => Ok(Some(lease)),
            Ok(_) | Err(_) => Err(LeaseError(value.to_owned())),
        },
    }
}

/// The duration of the task's lease, if it needs one. A label that is not valid counts as `true`.
#[must_use]
pub fn of(task: &TaskSpec) -> Option<Millis> {
    parse(task.container_spec.as_ref()?.labels.get(LABEL)?).unwrap_or(Some(DEFAULT))
}

/// Whether this exit code means that the task's lease has expired.
#[must_use]
pub fn has_expired(task: &TaskSpec, exit_code: i64) -> bool {
    exit_code == i64::from(EXPIRED_EXIT_CODE) && of(task).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_is_boolean_or_bounded_duration() {
        assert_eq!(parse("true"), Ok(Some(DEFAULT)));
        assert_eq!(parse("false"), Ok(None));
        assert_eq!(parse("2m"), Ok(Some(Millis::from_secs(120))));
        for wrong in ["", "yes", "9s", "2h", "-30s"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
