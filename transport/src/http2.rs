//! Keeps the streams of a shared HTTP/2 connection from harming each other.
//!
//! Unread data counts against its stream's window and against the connection's, so a few slow
//! readers can stall all other streams. The `h2` crate also closes a connection that has received
//! 100 empty frames, or whose unread frames of less than 256 bytes outweigh half of its window. A
//! container's log arrives in such frames.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use hyper::body::{Body, Frame, SizeHint};

/// The largest connection window of the protocol. Buffers are then bounded by the streams' windows
/// and their number alone, so it is for trusted peers.
pub const MAX_WINDOW: u32 = (1 << 31) - 1;

/// The protocol's default frame size: joining more would gain nothing.
const MAX_JOINED: usize = 16 << 10;

type Polled<E> = Option<Result<Frame<Bytes>, E>>;

/// A body without empty data frames, in which small ones are joined. It never waits for more data.
pub struct Coalesced<B: Body> {
    body: B,
    /// What followed the data that was returned last.
    next: Option<Polled<B::Error>>,
}

impl<B: Body> Coalesced<B> {
    pub fn new(body: B) -> Coalesced<B> {
        Coalesced { body, next: None }
    }
}

impl<B: Body<Data = Bytes, Error: Unpin> + Unpin> Body for Coalesced<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Polled<B::Error>> {
        let mut joined = Bytes::new();
        loop {
            let polled = match self.next.take() {
                Some(next) => next,
                None => match Pin::new(&mut self.body).poll_frame(context) {
                    Poll::Ready(polled) => polled,
                    Poll::Pending if joined.is_empty() => return Poll::Pending,
                    Poll::Pending => break,
                },
            };
            let data = polled.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
            match data {
                Some(data) if joined.is_empty() => joined = data.clone(),
                Some(data) if joined.len() + data.len() <= MAX_JOINED => {
                    let mut buffer = BytesMut::from(joined);
                    buffer.extend_from_slice(data);
                    joined = buffer.freeze();
                }
                None if joined.is_empty() => return Poll::Ready(polled),
                Some(_) | None => {
                    self.next = Some(polled);
                    break;
                }
            }
            if joined.len() >= MAX_JOINED {
                break;
            }
        }
        Poll::Ready(Some(Ok(Frame::data(joined))))
    }

    fn is_end_stream(&self) -> bool {
        self.next.as_ref().map_or_else(|| self.body.is_end_stream(), Option::is_none)
    }

    fn size_hint(&self) -> SizeHint {
        if self.next.is_none() { self.body.size_hint() } else { SizeHint::new() }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt as _, StreamExt as _, stream};
    use http_body_util::{BodyExt as _, StreamBody};

    use super::*;

    /// The lengths of the frames that are ready, for a body that sends these and then stalls. `None`
    /// stands for an error.
    fn ready(lengths: &[Option<usize>]) -> Vec<Option<usize>> {
        let frame = |length: &Option<usize>| Ok(Frame::data(vec![7; length.ok_or(())?].into()));
        let frames = stream::iter(lengths.iter().map(frame)).chain(stream::pending());
        let mut body = Coalesced::new(StreamBody::new(frames));
        let length = |frame: Result<Frame<Bytes>, ()>| Some(frame.ok()?.data_ref()?.len());
        std::iter::from_fn(|| body.frame().now_or_never()?).map(length).collect()
    }

    #[test]
    fn small_frames_are_joined_and_empty_ones_dropped() {
        assert_eq!(ready(&[Some(0), Some(0)]), []);
        assert_eq!(ready(&[Some(0), Some(1), Some(0), Some(2)]), [Some(3)]);
        assert_eq!(ready(&[Some(1_000); 20]), [Some(16_000), Some(4_000)]);
        assert_eq!(ready(&[Some(1), Some(99_999), Some(1)]), [Some(1), Some(99_999), Some(1)]);
    }

    #[test]
    fn an_error_follows_the_data_before_it() {
        assert_eq!(ready(&[Some(1), Some(2), None]), [Some(3), None]);
    }

    #[test]
    fn a_whole_body_keeps_its_length_and_ends_with_its_data() {
        let mut body = Coalesced::new(crate::client::full("abc"));
        assert_eq!(body.size_hint().exact(), Some(3));
        assert!(body.frame().now_or_never().flatten().is_some() && body.is_end_stream());
    }
}
