//! The outgoing half of a session: orders, and a few other frames.
//!
//! Pending orders are merged rather than queued, so a slow agent gets a single delta to the latest
//! revision and memory stays bounded.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures_util::Stream;
use model::wire::frame;
use model::wire::orders::OrdersDelta;
use model::wire::session::FromManager;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Frames besides orders that may wait for a slow agent; beyond it the session is ended.
const MAX_QUEUED_FRAMES: usize = 64;

/// The handle for sending to an agent.
#[derive(Clone, Debug)]
pub struct Outbox(Arc<Shared>);

/// The response body of a session. HTTP/2 polls it only as fast as the agent reads. Dropping it
/// closes the [`Outbox`].
#[derive(Debug)]
pub(super) struct OutboxReader(Outbox);

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<Queue>,
    closed: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    frames: VecDeque<FromManager>,
    /// Full orders or a delta, which follow the other frames.
    orders: Option<FromManager>,
    is_closed: bool,
    reader: Option<Waker>,
}

impl Outbox {
    pub(super) fn new() -> (Outbox, OutboxReader) {
        let outbox = Outbox(Arc::default());
        (outbox.clone(), OutboxReader(outbox))
    }

    /// Sends a frame. An agent that has let [`MAX_QUEUED_FRAMES`] of them pile up loses its
    /// session, and begins a new one when it recovers.
    /// Full orders replace the pending ones, and a delta is merged into them.
    pub fn send(&self, frame: FromManager) {
        self.update(|queue| match frame {
            FromManager::Orders { .. } => queue.orders = Some(frame),
            FromManager::Delta { delta } => queue.merge(delta),
            _ if queue.frames.len() >= MAX_QUEUED_FRAMES => queue.close(),
            _ => queue.frames.push_back(frame),
        });
    }

    /// Ends the session, and discards what has not been sent.
    pub fn close(&self) {
        self.update(Queue::close);
    }

    /// Like [`Outbox::close`], with a last frame.
    pub(super) fn close_with(&self, frame: FromManager) {
        self.update(|queue| {
            queue.close();
            queue.frames.push_back(frame);
        });
    }

    /// Completes when it is closed. For a single waiter.
    pub(super) async fn closed(&self) {
        self.0.closed.notified().await;
    }

    /// Changes the queue unless it is closed.
    fn update(&self, change: impl FnOnce(&mut Queue)) {
        let mut queue = self.0.queue.lock();
        if queue.is_closed {
            return;
        }
        change(&mut queue);
        let (reader, is_closed) = (queue.reader.take(), queue.is_closed);
        drop(queue);
        if let Some(reader) = reader {
            reader.wake();
        }
        if is_closed {
            self.0.closed.notify_one();
        }
    }
}

impl Queue {
    fn close(&mut self) {
        self.frames.clear();
        (self.orders, self.is_closed) = (None, true);
    }

    /// Adds a delta to the previous orders. A gap ends the session.
    fn merge(&mut self, delta: Box<OrdersDelta>) {
        self.orders = match self.orders.take() {
            Some(FromManager::Orders { mut orders }) => {
                orders.take(*delta).ok().map(|()| FromManager::Orders { orders })
            }
            Some(FromManager::Delta { delta: earlier }) => {
                earlier.then(*delta).ok().map(|both| FromManager::Delta { delta: Box::new(both) })
            }
            _ => Some(FromManager::Delta { delta }),
        };
        if self.orders.is_none() {
            self.close();
        }
    }
}

impl Stream for OutboxReader {
    type Item = Bytes;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let mut queue = self.0.0.queue.lock();
        let frame = queue.frames.pop_front().or_else(|| queue.orders.take());
        if frame.is_none() && !queue.is_closed {
            queue.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        drop(queue);
        Poll::Ready(frame.as_ref().and_then(encode))
    }
}

impl Drop for OutboxReader {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// A frame's bytes. One that cannot be written (too large) ends the session; it is logged here.
fn encode(frame: &FromManager) -> Option<Bytes> {
    frame::encode(frame)
        .inspect_err(|error| tracing::error!(%error, "a frame for an agent cannot be written"))
        .map(Bytes::from)
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::{FutureExt as _, StreamExt as _};
    use model::object::Revision;
    use model::wire::frame::Decoder;
    use model::wire::orders::{Fence, Orders};

    fn orders(revision: u64) -> Orders {
        let fence = Fence { term: 1, revision: Revision(revision) };
        Orders { fence, ..Orders::default() }
    }

    async fn frame(inlet: &mut OutboxReader) -> FromManager {
        let mut decoder = Decoder::default();
        decoder.push(&inlet.next().await.expect("open"));
        decoder.next_frame().expect("good").expect("whole")
    }

    #[tokio::test]
    async fn deltas_that_wait_become_one() {
        let (outbox, mut inlet) = Outbox::new();
        outbox.send(FromManager::Orders { orders: Box::new(orders(1)) });
        assert!(matches!(frame(&mut inlet).await, FromManager::Orders { .. }));
        outbox.send(FromManager::Delta { delta: Box::new(orders(1).delta_to(&orders(2))) });
        outbox.send(FromManager::Delta { delta: Box::new(orders(2).delta_to(&orders(3))) });
        let FromManager::Delta { delta } = frame(&mut inlet).await else { panic!("a delta") };
        assert_eq!((delta.from.revision, delta.to.revision), (Revision(1), Revision(3)));
    }

    #[tokio::test]
    async fn a_delta_behind_waiting_orders_is_taken_into_them() {
        let (outbox, mut inlet) = Outbox::new();
        outbox.send(FromManager::Orders { orders: Box::new(orders(1)) });
        outbox.send(FromManager::Delta { delta: Box::new(orders(1).delta_to(&orders(2))) });
        let FromManager::Orders { orders } = frame(&mut inlet).await else { panic!("orders") };
        assert_eq!(orders.fence.revision, Revision(2));
    }

    #[test]
    fn a_dropped_response_ends_the_session() {
        let (outbox, inlet) = Outbox::new();
        assert!(outbox.closed().now_or_never().is_none());
        drop(inlet);
        assert!(outbox.closed().now_or_never().is_some());
    }

    #[tokio::test]
    async fn a_gap_ends_the_session() {
        let (outbox, mut inlet) = Outbox::new();
        outbox.send(FromManager::Orders { orders: Box::new(orders(1)) });
        outbox.send(FromManager::Delta { delta: Box::new(orders(2).delta_to(&orders(3))) });
        assert!(inlet.next().await.is_none());
    }

    #[tokio::test]
    async fn an_agent_that_takes_nothing_loses_its_session() {
        let (outbox, mut inlet) = Outbox::new();
        for seq in 0..=u64::try_from(MAX_QUEUED_FRAMES).expect("small") {
            outbox.send(FromManager::HeartbeatAck { seq });
        }
        assert!(inlet.next().await.is_none());
    }
}
