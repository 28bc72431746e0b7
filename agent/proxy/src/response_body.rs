//! Observes how a task's response goes on after its headers.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::body::{Body, Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep_until};

/// What happens to a body. One that is sent promptly only ends.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BodyEvent {
    /// The client is ready for more, and the task has been silent for a while.
    Stalled,
    /// Bytes arrive after a stall, or for the first time long after the headers.
    Flowing,
    /// It was dropped, perhaps during a stall of this length.
    Ended { is_broken: bool, stall: Option<Duration> },
}

/// A body that reports its events.
pub(crate) struct ResponseBody<B, F: FnMut(BodyEvent)> {
    body: B,
    report: F,
    /// The silence that makes a stall. Without it only the end is reported.
    patience: Option<Duration>,
    /// From then on the next frame is reported.
    flows_at: Option<Instant>,
    silent_since: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
    is_stalled: bool,
    is_broken: bool,
}

impl<B, F: FnMut(BodyEvent)> ResponseBody<B, F> {
    pub fn new(body: B, patience: Option<Duration>, report: F) -> Self {
        ResponseBody {
            body,
            report,
            patience,
            flows_at: patience.map(|it| Instant::now() + it),
            silent_since: None,
            timer: None,
            is_stalled: false,
            is_broken: false,
        }
    }

    /// Only a poll after the deadline proves a stall: nobody polls while a slow client is behind.
    fn note_silence(&mut self, context: &mut Context<'_>) {
        let Some(patience) = self.patience.filter(|_| !self.is_stalled) else { return };
        let deadline = *self.silent_since.get_or_insert_with(Instant::now) + patience;
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        if timer.deadline() != deadline {
            timer.as_mut().reset(deadline);
        }
        if timer.as_mut().poll(context).is_ready() {
            (self.is_stalled, self.flows_at) = (true, Some(deadline));
            (self.report)(BodyEvent::Stalled);
        }
    }

    fn note_frame(&mut self) {
        (self.silent_since, self.is_stalled) = (None, false);
        if self.flows_at.take_if(|at| *at <= Instant::now()).is_some() {
            (self.report)(BodyEvent::Flowing);
        }
    }
}

// Only the body is ever pinned.
impl<B: Unpin, F: FnMut(BodyEvent)> Unpin for ResponseBody<B, F> {}

impl<B: Body + Unpin, F: FnMut(BodyEvent)> Body for ResponseBody<B, F> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        match &polled {
            Poll::Pending => self.note_silence(context),
            Poll::Ready(Some(Err(_))) => self.is_broken = true,
            Poll::Ready(_) => self.note_frame(),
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

impl<B, F: FnMut(BodyEvent)> Drop for ResponseBody<B, F> {
    fn drop(&mut self) {
        let stall = self.silent_since.filter(|_| self.is_stalled).map(|it| it.elapsed());
        (self.report)(BodyEvent::Ended { is_broken: self.is_broken, stall });
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::{FutureExt as _, stream};
    use http_body_util::{BodyExt as _, StreamBody};

    use super::*;

    #[tokio::test]
    async fn silence_is_no_stall_while_the_client_does_not_read() {
        let silent = StreamBody::new(stream::pending::<Result<Frame<Bytes>, ()>>());
        let mut events = Vec::new();
        let mut body =
            ResponseBody::new(silent, Some(Duration::from_secs(60)), |it| events.push(it));
        assert!(body.frame().now_or_never().is_none());
        drop(body);
        assert!(matches!(events[..], [BodyEvent::Ended { is_broken: false, stall: None }]));
    }
}
