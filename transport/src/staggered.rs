//! Races several attempts with staggered starts; the first success wins.

use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::time::timeout;

/// Starts the next attempt when one fails or has had its head start; running attempts continue.
///
/// # Errors
/// Every attempt's error, in the order in which they came.
pub async fn first_success<T, E, F>(attempts: Vec<F>, head_start: Duration) -> Result<T, Vec<E>>
where
    F: Future<Output = Result<T, E>>,
{
    let mut attempts = attempts.into_iter();
    let mut running = FuturesUnordered::new();
    let mut failed = Vec::new();
    loop {
        running.extend(attempts.next());
        if running.is_empty() {
            return Err(failed);
        }
        let ended = if attempts.len() > 0 {
            timeout(head_start, running.next()).await.unwrap_or(None)
        } else {
            running.next().await
        };
        match ended {
            Some(Ok(value)) => return Ok(value),
            Some(Err(error)) => failed.push(error),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures_util::future::BoxFuture;
    use tokio::sync::oneshot;

    use super::*;

    const NEVER: Duration = Duration::from_secs(3_600);
    const SOON: Duration = Duration::from_millis(5);

    type Attempts = Vec<BoxFuture<'static, Result<&'static str, &'static str>>>;

    #[tokio::test]
    async fn a_failure_begins_the_next_attempt_at_once() {
        let attempts: Attempts = vec![
            Box::pin(async { Err("first") }),
            Box::pin(async { Ok("second") }),
            Box::pin(async { unreachable!("not needed any more") }),
        ];
        assert_eq!(first_success(attempts, NEVER).await, Ok("second"));
        let attempts: Attempts =
            vec![Box::pin(async { Err("first") }), Box::pin(async { Err("second") })];
        assert_eq!(first_success(attempts, NEVER).await, Err(vec!["first", "second"]));
        assert_eq!(first_success(Attempts::new(), NEVER).await, Err(Vec::new()));
    }

    #[tokio::test]
    async fn a_slow_attempt_goes_on_beside_the_next() {
        let attempts: Attempts = vec![Box::pin(pending()), Box::pin(async { Ok("second") })];
        assert_eq!(first_success(attempts, SOON).await, Ok("second"));
        let (begun, seen) = oneshot::channel();
        let first = async { seen.await.map(|()| "first").map_err(|_| "not begun") };
        let second = async {
            begun.send(()).expect("the first waits");
            pending().await
        };
        let attempts: Attempts = vec![Box::pin(first), Box::pin(second)];
        assert_eq!(first_success(attempts, SOON).await, Ok("first"));
    }
}
