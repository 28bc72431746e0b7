//! The one loop of commands that wait for the cluster: it outlasts lost connections and elections.

use std::time::{Duration, Instant};

use transport::backoff::Backoff;

use crate::client::{CallError, is_transient};

const INTERVAL: Duration = Duration::from_millis(250);
/// How long the managers may be away, for commands that have no timeout of their own.
const RETRY_TIMEOUT: Duration = Duration::from_secs(120);
/// A leader change takes about a second, so its end is noticed soon enough.
const BACKOFF: Backoff = Backoff::new(INTERVAL, Duration::from_secs(2));
/// A longer silence is explained.
const QUIET_PERIOD: Duration = Duration::from_secs(5);

/// One wait. Its polls may change the timeout and the interval.
pub(crate) struct Waiter {
    began: Instant,
    pub timeout: Option<Duration>,
    pub interval: Duration,
    shown: String,
}

impl Waiter {
    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    pub fn is_late(&self) -> bool {
        self.timeout.is_some_and(|timeout| self.elapsed() >= timeout)
    }

    /// Prints the progress, if it has changed.
    pub fn show(&mut self, progress: String) {
        if progress != self.shown {
            eprintln!("{}", progress.trim_end());
            self.shown = progress;
        }
    }
}

/// Polls until there is a result. A transient error ends the wait only when the time is up.
///
/// Otherwise `poll` decides what a timeout means, because it knows what is still missing.
pub(crate) async fn until<T>(
    timeout: Option<Duration>,
    mut poll: impl AsyncFnMut(&mut Waiter) -> anyhow::Result<Option<T>>,
) -> anyhow::Result<T> {
    let mut waiter =
        Waiter { began: Instant::now(), timeout, interval: INTERVAL, shown: String::new() };
    loop {
        let limit = waiter.timeout.map_or(RETRY_TIMEOUT, |it| it.saturating_sub(waiter.elapsed()));
        if let Some(result) = outlast(limit, is_transient, async || poll(&mut waiter).await).await?
        {
            return Ok(result);
        }
        tokio::time::sleep(waiter.interval).await;
    }
}

/// One call that is safe to repeat.
pub(crate) async fn retry<T>(
    call: impl AsyncFnMut() -> Result<T, CallError>,
) -> Result<T, CallError> {
    outlast(RETRY_TIMEOUT, CallError::is_transient, call).await
}

/// Retries transient errors with growing pauses, until they have lasted for `limit`.
async fn outlast<T, E>(
    limit: Duration,
    is_transient: fn(&E) -> bool,
    mut call: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, E> {
    let (began, mut backoff, mut is_quiet) = (Instant::now(), BACKOFF, true);
    loop {
        // Boxed, to keep the deeply nested futures of commands small.
        match Box::pin(call()).await {
            Err(error) if is_transient(&error) && began.elapsed() < limit => {
                if began.elapsed() >= QUIET_PERIOD && std::mem::take(&mut is_quiet) {
                    eprintln!("the cluster does not answer; still waiting");
                }
                backoff.pause().await;
            }
            result => return result,
        }
    }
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
            let mut calls = 0;
            let call = async |_: &mut Waiter| {
                calls += 1;
                if calls < 3 {
                    Err(CallError::Refused { status, message: String::new() }.into())
                } else {
                    Ok(Some(()))
                }
            };
            let result = until(Some(retry_timeout), call).await;
            assert_eq!((calls, result.is_ok()), (expected, expected == 3));
        }
    }
}
