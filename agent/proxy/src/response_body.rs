//! Observes how a task's response ends after its headers.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::body::{Body, Frame, SizeHint};
use tokio::time::Instant;

/// How a body was when it was dropped.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BodyEnd {
    pub is_broken: bool,
    /// How long the client had been waiting for bytes that the task had announced. A response
    /// without a length may be a stream that has nothing to say.
    pub stall: Option<Duration>,
}

/// A body that reports its end when it is dropped.
pub(crate) struct ResponseBody<B, F: FnMut(BodyEnd)> {
    body: B,
    on_end: F,
    is_broken: bool,
    stalled_since: Option<Instant>,
}

impl<B, F: FnMut(BodyEnd)> ResponseBody<B, F> {
    pub fn new(body: B, on_end: F) -> Self {
        ResponseBody { body, on_end, is_broken: false, stalled_since: None }
    }
}

// Only the body is ever pinned.
impl<B: Unpin, F: FnMut(BodyEnd)> Unpin for ResponseBody<B, F> {}

impl<B: Body + Unpin, F: FnMut(BodyEnd)> Body for ResponseBody<B, F> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        self.is_broken |= matches!(polled, Poll::Ready(Some(Err(_))));
        if polled.is_pending() && self.body.size_hint().lower() > 0 {
            self.stalled_since.get_or_insert_with(Instant::now);
        } else {
            self.stalled_since = None;
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl<B, F: FnMut(BodyEnd)> Drop for ResponseBody<B, F> {
    fn drop(&mut self) {
        let stall = self.stalled_since.map(|it| it.elapsed());
        (self.on_end)(BodyEnd { is_broken: self.is_broken, stall });
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::FutureExt as _;
    use http_body_util::BodyExt as _;

    use super::*;

    struct Silent(Option<u64>);

    impl Body for Silent {
        type Data = Bytes;
        type Error = ();

        fn poll_frame(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, ()>>> {
            Poll::Pending
        }

        fn size_hint(&self) -> SizeHint {
            self.0.map(SizeHint::with_exact).unwrap_or_default()
        }
    }

    #[test]
    fn only_a_wait_for_announced_bytes_is_a_stall() {
        for (length, is_read, stalls) in
            [(Some(9), true, true), (Some(9), false, false), (None, true, false)]
        {
            let mut end = BodyEnd::default();
            let mut body = ResponseBody::new(Silent(length), |it| end = it);
            if is_read {
                assert!(body.frame().now_or_never().is_none());
            }
            drop(body);
            assert_eq!(end.stall.is_some(), stalls);
        }
    }
}
