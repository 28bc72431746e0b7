//! The queue of events from all sessions to the leader loop.
//!
//! [Routine](Priority) events wait until the loop wakes for another reason.

use std::sync::Arc;
use std::time::{Duration, Instant};

use model::NodeId;
use model::object::Revision;
use orchestrator_core::leader::heartbeats::Priority;
use tokio::sync::{Notify, mpsc, oneshot};

use super::SessionEvent;

/// How many events may wait before sessions stop reading.
const CAPACITY: usize = 4096;

/// The maximum number of events handled before planning and sending orders.
const MAX_BATCH: usize = 256;

/// This many events wake the loop even if none is urgent. Less than a batch, so that it takes all.
const MAX_DEFERRED: usize = MAX_BATCH / 2;

/// An event, and its arrival time if it did not wake the loop.
type Queued = (SessionEvent, Option<Instant>);

/// Asks which nodes have not applied a revision.
type LagQuery = (Revision, oneshot::Sender<Vec<NodeId>>);

/// How many such queries may wait.
const MAX_QUERIES: usize = 16;

/// The leader loop's end.
pub struct Inbox {
    events: mpsc::Receiver<Queued>,
    queries: mpsc::Receiver<LagQuery>,
    wake: Arc<Notify>,
}

/// The sessions' end.
pub(super) struct InboxSender {
    events: mpsc::Sender<Queued>,
    queries: mpsc::Sender<LagQuery>,
    wake: Arc<Notify>,
}

pub(super) fn channel() -> (InboxSender, Inbox) {
    let ((sender, events), wake) = (mpsc::channel(CAPACITY), Arc::new(Notify::new()));
    let (asker, queries) = mpsc::channel(MAX_QUERIES);
    (
        InboxSender { events: sender, queries: asker, wake: wake.clone() },
        Inbox { events, queries, wake },
    )
}

impl InboxSender {
    pub(super) async fn lagging_nodes(&self, revision: Revision) -> Option<Vec<NodeId>> {
        let (reply, answer) = oneshot::channel();
        self.queries.send((revision, reply)).await.ok()?;
        self.wake.notify_one();
        answer.await.ok()
    }

    /// Returns false if the loop has stopped.
    pub(super) async fn send(&self, event: SessionEvent, priority: Priority) -> bool {
        let Ok(slot) = self.events.reserve().await else { return false };
        slot.send((event, (priority == Priority::Routine).then(Instant::now)));
        if priority == Priority::Urgent || CAPACITY - self.events.capacity() >= MAX_DEFERRED {
            self.wake.notify_one();
        }
        true
    }
}

impl Inbox {
    /// Completes when events should be taken.
    pub async fn ready(&self) {
        self.wake.notified().await;
    }

    /// The next events, each with how long it was deferred. That time is zero while there is a
    /// backlog, which may hold newer heartbeats of the same nodes.
    pub fn take(&mut self) -> Vec<(SessionEvent, Duration)> {
        let all = std::iter::from_fn(|| self.events.try_recv().ok());
        let batch: Vec<Queued> = all.take(MAX_BATCH).collect();
        let has_backlog = batch.len() == MAX_BATCH;
        if has_backlog {
            self.wake.notify_one();
        }
        let age = |at: Option<Instant>| at.filter(|_| !has_backlog).map(|at| at.elapsed());
        batch.into_iter().map(|(event, at)| (event, age(at).unwrap_or_default())).collect()
    }

    /// Answers the waiting queries for lagging nodes.
    pub fn answer(&mut self, lagging: impl Fn(Revision) -> Vec<NodeId>) {
        for (revision, reply) in
            std::iter::from_fn(|| self.queries.try_recv().ok()).take(MAX_QUERIES)
        {
            // The client may have left.
            let _ = reply.send(lagging(revision));
        }
    }

    /// Discards all events and queries.
    pub fn clear(&mut self) {
        while self.queries.try_recv().is_ok() {}
        while self.events.try_recv().is_ok() {}
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::sessions::SessionEventKind;

    async fn send(sender: &InboxSender, count: usize, priority: Priority) {
        for _ in 0..count {
            let (node, what) = (model::NodeId::default(), SessionEventKind::Ended);
            assert!(sender.send(SessionEvent { node, session: 1, what }, priority).await);
        }
    }

    fn is_ready(inbox: &Inbox) -> bool {
        inbox.ready().now_or_never().is_some()
    }

    #[tokio::test]
    async fn routine_events_wait_for_an_urgent_one() {
        let (sender, mut inbox) = channel();
        send(&sender, 2, Priority::Routine).await;
        assert!(!is_ready(&inbox));
        send(&sender, 1, Priority::Urgent).await;
        assert!(is_ready(&inbox));
        assert_eq!(inbox.take().len(), 3);
        assert!(!is_ready(&inbox));
    }

    #[tokio::test]
    async fn a_backlog_wakes_the_loop_until_it_is_gone_and_does_not_count_as_silence() {
        let (sender, mut inbox) = channel();
        send(&sender, MAX_BATCH + 1, Priority::Routine).await;
        assert!(is_ready(&inbox));
        assert!(inbox.take().iter().all(|(_, age)| age.is_zero()));
        assert!(is_ready(&inbox));
        assert!(matches!(&inbox.take()[..], [(_, age)] if !age.is_zero()));
    }
}
