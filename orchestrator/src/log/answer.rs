//! The results and errors of log operations.

use std::sync::Arc;

use super::Leader;

/// An entry that took effect.
#[derive(Debug)]
pub struct CommittedEntry<A> {
    /// Its index in the log.
    pub position: u64,
    /// The state machine's response, which may be a rejection.
    pub applied: Arc<A>,
}

/// How far a manager's log has come, in positions; 0 before the first entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogExtent {
    /// The last entry that is here.
    pub last: u64,
    /// The last entry that is in the state.
    pub applied: u64,
    /// The last entry that the newest snapshot has.
    pub snapshot: u64,
}

/// Why a proposal did not take effect, or may not have.
#[derive(Debug, thiserror::Error)]
pub enum LogProposeError {
    /// Nothing written. Retry at the leader named here, or wait for one.
    #[error("this manager does not lead the cluster")]
    NotLeader { leader: Option<Leader> },
    /// Nothing written, and trying again is of no use.
    #[error("the change is refused: {why}")]
    Refused { why: String },
    /// Perhaps written. Read before any retry.
    #[error("no answer from the log after {waited_ms} ms; the change may have been made")]
    Unknown { waited_ms: u64 },
    /// Perhaps written, and then the log has stopped.
    #[error("the manager's log has stopped ({why}); the change may have been made")]
    Stopped { why: String },
}

/// Why the state cannot be read as of now. Trying again is safe.
#[derive(Debug, thiserror::Error)]
pub enum LogReadError {
    #[error("this manager neither leads the cluster nor reaches the manager that does")]
    NoLeader { leader: Option<Leader> },
    #[error("this manager's log has stopped")]
    Stopped,
}
