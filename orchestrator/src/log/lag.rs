//! Replication lag: the number of entries older than a second that a manager lacks.
//!
//! Newer entries are normally still in flight, so they do not count.

use std::sync::Weak;
use std::time::Duration;

use parking_lot::Mutex;

use super::LogInner;
use super::state_machine::StateMachine;
use super::time::sleep;

/// The interval between samples of the last log index.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The last log index at the two latest samples.
#[derive(Default)]
pub(super) struct Lag(Mutex<[u64; 2]>);

impl Lag {
    /// Returns whether both samples are the same now.
    fn note(&self, last: u64) -> bool {
        let mut ends = self.0.lock();
        *ends = [last, ends[0]];
        ends[0] == ends[1]
    }

    /// The lag of a manager whose log matches up to `matched`.
    pub(super) fn of(&self, matched: u64) -> u64 {
        self.0.lock()[1].saturating_sub(matched)
    }
}

/// Samples the last log index while it changes, until the log closes.
pub(super) async fn watch<M: StateMachine>(log: Weak<LogInner<M>>) {
    while let Some(inner) = log.upgrade() {
        let last = inner.metrics.borrow().last_log_index;
        let (is_steady, mut metrics) = (inner.lag.note(last.unwrap_or(0)), inner.raft.metrics());
        drop(inner);
        if !is_steady {
            sleep(SAMPLE_INTERVAL).await;
            continue;
        }
        while metrics.borrow().last_log_index == last {
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_ignores_entries_since_last_check() {
        let lag = Lag::default();
        assert_eq!(lag.of(0), 0);
        lag.note(80);
        assert_eq!(lag.of(65), 0);
        lag.note(100);
        assert_eq!((lag.of(65), lag.of(80)), (15, 0));
    }
}
