//! A circuit breaker: decides whether a failing dependency may be called again.
//!
//! Input: outcomes and the time. Output: proceed, or retry later. Nothing here waits or calls.
//! Closed: everything passes. After [`FAILURE_THRESHOLD`] failures in a row: open, nothing passes for
//! [`OPEN_PERIOD`]. Then one trial passes; its outcome closes the breaker or opens it again.

use std::time::{Duration, Instant};

/// Failures in a row that open the breaker: more than one request's retries, so that a single lost
/// packet does not.
pub const FAILURE_THRESHOLD: u32 = 5;

/// How long nothing passes: short enough that a service that came back is noticed at once.
pub const OPEN_PERIOD: Duration = Duration::from_secs(2);

/// How long a trial may stay unanswered before another is let through (its caller may have gone).
const TRIAL_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub struct Breaker {
    failures: u32,
    shut_until: Option<Instant>,
    last_error: String,
}

/// Not now.
#[derive(Debug, PartialEq, Eq)]
pub struct Open {
    pub retry_after: Duration,
    pub failures: u32,
    pub last_error: String,
}

impl Breaker {
    /// Requests permission for one call. A caller that gets `Ok` must report the outcome.
    ///
    /// # Errors
    /// [`Open`] while the dependency is left alone.
    pub fn permit(&mut self, now: Instant) -> Result<(), Open> {
        match self.shut_until {
            Some(until) if now < until => Err(Open {
                retry_after: until - now,
                failures: self.failures,
                last_error: self.last_error.clone(),
            }),
            Some(_) => {
                // This caller is the trial; the others keep waiting for its outcome.
                self.shut_until = Some(now + TRIAL_TIMEOUT);
                Ok(())
            }
            None => Ok(()),
        }
    }

    pub fn succeeded(&mut self) {
        *self = Self::default();
    }

    pub fn failed(&mut self, now: Instant, error: &str) {
        self.failures = self.failures.saturating_add(1);
        error.clone_into(&mut self.last_error);
        if self.failures >= FAILURE_THRESHOLD {
            self.shut_until = Some(now + OPEN_PERIOD);
        }
    }

    pub fn is_open(&self) -> bool {
        self.shut_until.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opened(at: Instant) -> Breaker {
        let mut breaker = Breaker::default();
        for _ in 0..FAILURE_THRESHOLD {
            assert_eq!(breaker.permit(at), Ok(()));
            breaker.failed(at, "refused");
        }
        breaker
    }

    #[test]
    fn a_success_forgets_the_failures_before_it() {
        let now = Instant::now();
        let mut breaker = Breaker::default();
        for _ in 0..10 {
            for _ in 0..FAILURE_THRESHOLD - 1 {
                breaker.failed(now, "refused");
            }
            breaker.succeeded();
        }
        assert!(!breaker.is_open());
    }

    #[test]
    fn failures_in_a_row_open_it_and_the_caller_learns_why_and_for_how_long() {
        let now = Instant::now();
        let open = opened(now).permit(now + OPEN_PERIOD / 4).expect_err("just opened");
        let wanted = Open {
            retry_after: OPEN_PERIOD * 3 / 4,
            failures: FAILURE_THRESHOLD,
            last_error: "refused".into(),
        };
        assert_eq!(open, wanted);
    }

    #[test]
    fn after_the_pause_one_trial_passes_and_decides() {
        let start = Instant::now();
        let later = start + OPEN_PERIOD;
        let mut breaker = opened(start);
        assert_eq!(breaker.permit(later), Ok(()));
        assert!(breaker.permit(later).is_err(), "a second caller waits for the trial");
        breaker.failed(later, "refused");
        assert!(breaker.permit(later + OPEN_PERIOD / 2).is_err(), "a failed trial opens it again");

        assert_eq!(breaker.permit(later + OPEN_PERIOD), Ok(()));
        breaker.succeeded();
        assert_eq!(breaker.permit(later + OPEN_PERIOD), Ok(()));
        assert!(!breaker.is_open());
    }

    #[test]
    fn a_trial_that_never_reports_does_not_block_for_ever() {
        let start = Instant::now();
        let mut breaker = opened(start);
        assert_eq!(breaker.permit(start + OPEN_PERIOD), Ok(()));
        assert!(breaker.permit(start + OPEN_PERIOD + TRIAL_TIMEOUT / 2).is_err());
        assert_eq!(breaker.permit(start + OPEN_PERIOD + TRIAL_TIMEOUT), Ok(()));
    }
}
