//! Decides whether a failed request may be retried: only if no leader was found and certainly
//! nothing was written.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use crate::log::{CommittedEntry, LogProposeError, LogReadError};

/// No leader was found for a read or a write.
const NO_LEADER: u8 = 1;
/// Something was written, or may have been.
const WRITTEN: u8 = 2;

tokio::task_local! {
    static SEEN: Arc<AtomicU8>;
}

/// Runs a request. Returns true if it may be retried.
pub async fn follow<F: Future>(request: F) -> (F::Output, bool) {
    let seen = Arc::new(AtomicU8::new(0));
    let output = SEEN.scope(seen.clone(), request).await;
    (output, seen.load(Ordering::Relaxed) == NO_LEADER)
}

/// The request that runs here has read, or found no leader to read from.
pub fn note_read<S>(outcome: &Result<S, LogReadError>) {
    if outcome.is_err() {
        note(NO_LEADER);
    }
}

/// The request that runs here has written, or tried to.
pub fn note_write<A>(outcome: &Result<CommittedEntry<A>, LogProposeError>) {
    match outcome {
        Err(LogProposeError::NotLeader { .. }) => note(NO_LEADER),
        Err(LogProposeError::Refused { .. }) => {}
        Ok(_) | Err(LogProposeError::Unknown { .. } | LogProposeError::Stopped { .. }) => {
            note(WRITTEN)
        }
    }
}

fn note(what: u8) {
    // Not every write belongs to a request.
    let _ = SEEN.try_with(|seen| seen.fetch_or(what, Ordering::Relaxed));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_what_met_no_leader_and_wrote_nothing_may_be_asked_again() {
        assert!(!follow(async {}).await.1);
        let no_leader =
            || Err::<CommittedEntry<()>, _>(LogProposeError::NotLeader { leader: None });
        assert!(follow(async { note_write(&no_leader()) }).await.1);
        let both = async {
            note_write::<()>(&Err(LogProposeError::Unknown { waited_ms: 1 }));
            note_write(&no_leader());
        };
        assert!(!follow(both).await.1);
    }
}
