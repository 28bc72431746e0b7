//! Raw streams between a client and a node, after an HTTP upgrade: exec, attach, port forwarding.

use std::io;

use bytes::{Bytes, BytesMut};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, stream};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::backend::NodeStream;

/// The largest chunk sent to an engine, in bytes.
const CHUNK_SIZE: usize = 32 << 10;
/// The length of a frame's header: the stream's number, three zeros, and the payload's length.
const HEADER: usize = 8;
/// Docker's clients fail with the payload of a frame of this stream.
const SYSTEM_ERROR: u8 = 3;
const LOST: &str = "the connection to the container's host was lost; the output is incomplete";

type Output = BoxStream<'static, io::Result<Bytes>>;

/// Copies bytes between client and engine in both directions, supporting half-close.
pub(super) async fn copy_both_ways(client: hyper::upgrade::OnUpgrade, stream: NodeStream) {
    let NodeStream { input, body: mut output, .. } = stream;
    // The client may have disconnected before the upgrade.
    let Ok(client) = client.await else { return };
    let (mut from_client, mut to_client) = tokio::io::split(TokioIo::new(client));
    let inward = async {
        loop {
            let mut buffer = bytes::BytesMut::with_capacity(CHUNK_SIZE);
            match from_client.read_buf(&mut buffer).await {
                Ok(0) => break,
                Ok(_) if input.send(buffer.freeze()).await.is_ok() => {}
                // A broken connection is not an EOF: it closes both directions.
                Ok(_) | Err(_) => return,
            }
        }
        drop(input);
        std::future::pending::<()>().await;
    };
    let outward = async {
        while let Some(Ok(bytes)) = output.next().await {
            if to_client.write_all(&bytes).await.is_err() {
                return;
            }
        }
        // The client may have closed it already.
        let _ = to_client.shutdown().await;
    };
    // The engine's EOF ends the stream: an exec is over when its command exits.
    tokio::select! {
        () = inward => {}
        () = outward => {}
    }
}

/// Ends a container's output with an error frame if it breaks off. A raw stream has no other way to
/// fail, and `docker exec` exits with 0 after any end of it.
///
/// Incomplete frames are held back, so that the error begins at a boundary. A terminal's output has
/// no frames and passes unchanged.
pub(super) fn reporting_loss(output: Output) -> Output {
    let next = |(mut output, mut held): (Output, BytesMut)| async move {
        loop {
            let last = match output.next().await {
                Some(Ok(bytes)) => {
                    held.extend_from_slice(&bytes);
                    match complete_frames(&held) {
                        Some(0) => continue,
                        Some(length) => {
                            let frames = held.split_to(length).freeze();
                            return (once(frames), Some((output, held)));
                        }
                        None => once(held.freeze()).chain(output).boxed(),
                    }
                }
                Some(Err(_)) => {
                    let header = [SYSTEM_ERROR, 0, 0, 0, 0, 0, 0, LOST.len() as u8];
                    once([&header, LOST.as_bytes()].concat().into())
                }
                None => once(held.freeze()),
            };
            return (last, None);
        }
    };
    let start = Some((output, BytesMut::new()));
    stream::unfold(start, move |state| async move { Some(next(state?).await) }).flatten().boxed()
}

fn once(bytes: Bytes) -> Output {
    stream::iter([Ok(bytes)]).boxed()
}

/// The length of the complete frames at the start; `None` if these bytes are not frames.
fn complete_frames(bytes: &[u8]) -> Option<usize> {
    let mut rest = bytes;
    while let [stream, after @ ..] = rest {
        // Engines write at most 32 KiB at once, so the length's first byte is zero as well.
        if *stream > SYSTEM_ERROR || after.iter().take(4).any(|byte| *byte != 0) {
            return None;
        }
        let Some(([.., a, b, c, d], payload)) = rest.split_first_chunk::<HEADER>() else { break };
        let Some(next) = payload.get(u32::from_be_bytes([*a, *b, *c, *d]) as usize..) else {
            break;
        };
        rest = next;
    }
    Some(bytes.len() - rest.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FRAMES: &[u8] = b"\x01\0\0\0\0\0\0\x02ab\x02\0\0\0\0\0\0\x01c";

    /// What the client gets of these bytes, which arrive one by one.
    async fn passed(bytes: &[u8], breaks: bool) -> Vec<u8> {
        let parts: Vec<_> = bytes.iter().map(|byte| Ok(Bytes::from(vec![*byte]))).collect();
        let end = breaks.then(|| Err(io::Error::other("reset")));
        let output = reporting_loss(stream::iter(parts.into_iter().chain(end)).boxed());
        output.map(|part| part.unwrap_or_default().to_vec()).concat().await
    }

    #[tokio::test]
    async fn a_break_becomes_an_error_frame_after_the_last_complete_one() {
        assert_eq!(passed(FRAMES, false).await, FRAMES);
        for cut in 0..FRAMES.len() {
            let got = passed(&FRAMES[..cut], true).await;
            let (whole, error) = got.split_at(if cut < 10 { 0 } else { 10 });
            assert!(FRAMES.starts_with(whole) && complete_frames(&got) == Some(got.len()));
            assert_eq!((error[0], &error[HEADER..]), (SYSTEM_ERROR, LOST.as_bytes()));
        }
    }

    #[tokio::test]
    async fn a_terminals_prompt_is_not_held_back() {
        let prompt = once(Bytes::from("$ ")).chain(stream::pending()).boxed();
        assert_eq!(reporting_loss(prompt).next().await.expect("output").expect("bytes"), "$ ");
        assert_eq!(passed(b"$ \x01\0", true).await, b"$ \x01\0");
    }
}
