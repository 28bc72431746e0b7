//! Timestamps for log entries: wall-clock time that never goes backwards.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use model::{Millis, Timestamp};

/// Wall-clock time taken once, at start, and counted on by the monotonic clock: a clock that is set
/// while we run neither ends grace periods early nor holds anything up.
#[derive(Debug)]
pub struct Clock {
    began: Instant,
    began_at: u64,
    /// How far earlier leaders' clocks were ahead of this one.
    ahead: AtomicU64,
    last: AtomicU64,
}

impl Default for Clock {
    fn default() -> Self {
        let Timestamp(began_at) = SystemTime::now().into();
        Clock { began: Instant::now(), began_at, ahead: AtomicU64::new(0), last: AtomicU64::new(0) }
    }
}

impl Clock {
    /// Now.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        let Millis(passed) = self.began.elapsed().into();
        let ahead = self.ahead.load(Ordering::Relaxed);
        let now = self.began_at.saturating_add(passed).saturating_add(ahead);
        Timestamp(self.last.fetch_max(now, Ordering::Relaxed).max(now))
    }

    /// Advances to `at` if an earlier leader's clock was ahead. Otherwise the deadlines in the log
    /// (back-off, drain, monitor) would block everything until our clock caught up.
    pub fn catch_up(&self, at: Timestamp) {
        let behind = at.since(self.now()).0;
        self.ahead.fetch_add(behind, Ordering::Relaxed);
    }

    /// The time until `at`; unlimited if there is none.
    #[must_use]
    pub fn until(&self, at: Option<Timestamp>) -> Duration {
        at.map_or(Duration::MAX, |at| Duration::from_millis(at.since(self.now()).0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_goes_on_from_its_predecessors_time() {
        let clock = Clock::default();
        let ahead = clock.now() + model::Millis::from_secs(600);
        clock.catch_up(ahead);
        assert!(clock.now() >= ahead);
        clock.catch_up(Timestamp(1));
        assert!(clock.now().since(ahead) < model::Millis::from_secs(60));
    }
}
