//! Accepts connections in spite of errors.

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::time::Duration;

use crate::backoff::Backoff;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_secs(1));

/// The next connection from `accept`; `listener` names it in the log. Cancel safe if `accept` is.
///
/// A process that is out of file descriptors or memory goes on serving its open connections, whose
/// end frees some.
pub async fn accept<T, F>(listener: impl Display, mut accept: impl FnMut() -> F) -> T
where
    F: Future<Output = io::Result<T>>,
{
    let mut backoff = BACKOFF;
    loop {
        match accept().await {
            Ok(accepted) => return accepted,
            Err(error) if concerns_one_client(&error) => continue,
            Err(error) => tracing::warn!(%listener, %error, "cannot accept a connection"),
        }
        backoff.pause().await;
    }
}

fn concerns_one_client(error: &io::Error) -> bool {
    use ErrorKind::{ConnectionAborted, ConnectionReset, Interrupted};
    matches!(error.kind(), ConnectionAborted | ConnectionReset | Interrupted)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    async fn accept_after(errors: &[ErrorKind]) -> &'static str {
        let mut errors = errors.iter();
        let mut next = || errors.next().map_or(Ok("client"), |kind| Err((*kind).into()));
        accept("test", || std::future::ready(next())).await
    }

    #[tokio::test]
    async fn a_lack_of_resources_is_waited_out_and_a_lost_client_is_skipped() {
        let lost = [ErrorKind::ConnectionAborted; 3];
        assert_eq!(accept_after(&lost).now_or_never(), Some("client"));
        let began = std::time::Instant::now();
        assert_eq!(accept_after(&[ErrorKind::OutOfMemory; 3]).await, "client");
        assert!(began.elapsed() >= Duration::from_millis(5 + 10 + 20));
    }
}
