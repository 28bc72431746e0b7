//! Reads a whole netlink dump, also while the engine adds and removes links.

use std::time::Duration;

use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use nix::libc::EBUSY;
use rtnetlink::Error;
use rtnetlink::proto::NetlinkProtoError;

use super::KernelError;

/// The pauses double from one millisecond, so these take half a second.
const MAX_RETRIES: u32 = 9;

/// Starts again if the kernel reports that its list changed meanwhile.
pub(super) async fn collect<T, S: Stream<Item = Result<T, Error>>>(
    what: &str,
    dump: impl Fn() -> S,
) -> Result<Vec<T>, KernelError> {
    let mut retries = 0;
    loop {
        let parsed = dump().filter(|item| std::future::ready(!is_malformed(item)));
        match parsed.try_collect().await {
            Ok(all) => return Ok(all),
            Err(error) if retries < MAX_RETRIES && is_interrupted(&error) => {}
            Err(error) => return Err(KernelError::refused(what, error)),
        }
        tokio::time::sleep(Duration::from_millis(1 << retries)).await;
        retries += 1;
    }
}

/// The socket is busy until the rest of an interrupted dump has been read.
fn is_interrupted(error: &Error) -> bool {
    match error {
        Error::NetlinkError(error) => error.code == -EBUSY,
        other => matches!(other, Error::IncompleteDump),
    }
}

/// Another program's link of a kind that the library cannot parse must not hide ours.
fn is_malformed<T>(item: &Result<T, Error>) -> bool {
    matches!(item, Err(Error::NetlinkProtoError(NetlinkProtoError::MalformedMessage { .. })))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::stream;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_interrupted_dump_is_read_again_but_not_for_ever() {
        for (interruptions, expected) in [(3, Some(vec![1, 2])), (u32::MAX, None)] {
            let dumps = Cell::new(0);
            let dump = || {
                let is_whole = dumps.replace(dumps.get() + 1) >= interruptions;
                stream::iter([Ok(1), is_whole.then_some(2).ok_or(Error::IncompleteDump)])
            };
            assert_eq!(collect("reading links", dump).await.ok(), expected);
        }
    }
}
