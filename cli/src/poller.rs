//! The pauses of a command that polls the cluster until a change is complete.

use std::time::Duration;

use transport::backoff::Backoff;

/// A leader change takes about a second, so its end is noticed soon enough.
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// Pauses for a fixed interval while polls succeed, and longer after each one that fails.
pub(crate) struct Poller(Backoff);

impl Poller {
    pub(crate) const fn new(interval: Duration) -> Poller {
        Poller(Backoff::new(interval, MAX_PAUSE))
    }

    /// Waits until the next poll is due.
    pub(crate) async fn pause(&mut self, has_succeeded: bool) {
        tokio::time::sleep(self.next_delay(has_succeeded)).await;
    }

    fn next_delay(&mut self, has_succeeded: bool) -> Duration {
        if has_succeeded {
            self.0.reset();
        }
        self.0.next_delay()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_only_while_polls_fail() {
        let mut poller = Poller::new(Duration::from_millis(300));
        let polls = [true, true, false, false, false, false, true];
        let pauses = polls.map(|has_succeeded| poller.next_delay(has_succeeded).as_millis());
        assert_eq!(pauses, [300, 300, 600, 1_200, 2_000, 2_000, 300]);
    }
}
