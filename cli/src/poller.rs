//! The one loop of commands that wait for the cluster: it outlasts lost connections and elections.

use std::time::{Duration, Instant};

use transport::backoff::Backoff;

use crate::client::CallError;

/// How long the managers may be away, for commands that have no timeout of their own.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(120);
/// A leader change takes about a second, so its end is noticed soon enough.
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// A longer silence is explained.
const QUIET_PERIOD: Duration = Duration::from_secs(5);

/// Spaces the polls of one wait.
pub(crate) struct Poller {
    interval: Duration,
    has_polled: bool,
}

impl Poller {
    pub(crate) const fn new(interval: Duration) -> Poller {
        Poller { interval, has_polled: false }
    }

    /// Makes the next call: the first at once, later ones after the interval. Transient errors are
    /// retried with growing pauses, until they have lasted for `retry_timeout`.
    pub(crate) async fn poll<T>(
        &mut self,
        retry_timeout: Duration,
        mut call: impl AsyncFnMut() -> Result<T, CallError>,
    ) -> Result<T, CallError> {
        if std::mem::replace(&mut self.has_polled, true) {
            tokio::time::sleep(self.interval).await;
        }
        let (began, mut backoff) = (Instant::now(), Backoff::new(self.interval, MAX_PAUSE));
        let mut is_quiet = true;
        loop {
            match call().await {
                Err(error) if error.is_transient() && began.elapsed() < retry_timeout => {
                    if began.elapsed() >= QUIET_PERIOD && std::mem::take(&mut is_quiet) {
                        eprintln!("the cluster does not answer; still waiting");
                    }
                    backoff.pause().await;
                }
                result => return result,
            }
        }
    }
}

/// One call that is safe to repeat.
pub(crate) async fn retry<T>(
    call: impl AsyncFnMut() -> Result<T, CallError>,
) -> Result<T, CallError> {
    Poller::new(Duration::from_millis(200)).poll(RETRY_TIMEOUT, call).await
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::*;

    #[tokio::test]
    async fn only_transient_errors_are_retried_until_the_timeout() {
        let (down, missing) = (StatusCode::SERVICE_UNAVAILABLE, StatusCode::NOT_FOUND);
        for (status, retry_timeout, expected) in
            [(down, RETRY_TIMEOUT, 3), (down, Duration::ZERO, 1), (missing, RETRY_TIMEOUT, 1)]
        {
            let (mut poller, mut calls) = (Poller::new(Duration::ZERO), 0);
            let call = async || {
                calls += 1;
                if calls < 3 {
                    Err(CallError::Refused { status, message: String::new() })
                } else {
                    Ok(())
                }
            };
            let result = poller.poll(retry_timeout, call).await;
            assert_eq!((calls, result.is_ok()), (expected, expected == 3));
        }
    }
}
