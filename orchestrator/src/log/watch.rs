//! Follows the state change by change, without a gap.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};

use super::state_machine::{PublishedState, Publisher, StateMachine, StateUpdate};
use super::time::{Instant, sleep_until};

/// The shortest time between two wake-ups of a throttled watcher.
const THROTTLE: Duration = Duration::from_millis(10);

/// A watcher's next event.
pub enum WatchEvent<M: StateMachine> {
    /// Entries that directly follow those already seen.
    Update(Arc<StateUpdate<M>>),
    /// The watcher fell too far behind, or a snapshot replaced the state: begin again from here.
    Reset(Arc<PublishedState<M>>),
}

/// Every change after a known state, in order.
pub struct StateWatch<M: StateMachine> {
    publisher: Arc<Publisher<M>>,
    updates: broadcast::Receiver<Option<Arc<StateUpdate<M>>>>,
    /// Position of the newest state that the watcher has seen.
    seen: u64,
    throttled_until: Instant,
}

impl<M: StateMachine> StateWatch<M> {
    pub(super) fn begin(publisher: Arc<Publisher<M>>) -> (Arc<PublishedState<M>>, StateWatch<M>) {
        // Subscribed first: an update between the two lines is then seen twice, and skipped once.
        let updates = publisher.updates.subscribe();
        let state = publisher.current.load_full();
        let seen = state.position;
        (state, StateWatch { publisher, updates, seen, throttled_until: Instant::now() })
    }

    /// The next change; waits for it. `None` when the log has ended.
    pub async fn next(&mut self) -> Option<WatchEvent<M>> {
        loop {
            let received = self.updates.recv().await;
            let event = match received {
                Ok(update) => self.event(update),
                Err(RecvError::Lagged(_)) => Some(self.reset()),
                Err(RecvError::Closed) => return None,
            };
            if event.is_some() {
                return event;
            }
        }
    }

    /// Like [`Self::next`], but changes in quick succession share a wake-up, which costs more than
    /// most watchers' work. None is skipped. Cancel safe.
    pub async fn next_throttled(&mut self) -> Option<WatchEvent<M>> {
        if self.updates.is_empty() && Instant::now() < self.throttled_until {
            sleep_until(self.throttled_until).await;
        }
        let event = self.next().await;
        self.throttled_until = Instant::now() + THROTTLE;
        event
    }

    /// The next change, without waiting.
    pub fn try_next(&mut self) -> Option<WatchEvent<M>> {
        loop {
            let event = match self.updates.try_recv() {
                Ok(update) => self.event(update),
                Err(TryRecvError::Lagged(_)) => Some(self.reset()),
                Err(TryRecvError::Empty | TryRecvError::Closed) => return None,
            };
            if event.is_some() {
                return event;
            }
        }
    }

    fn event(&mut self, update: Option<Arc<StateUpdate<M>>>) -> Option<WatchEvent<M>> {
        match update {
            None => Some(self.reset()),
            Some(update) if update.after.position <= self.seen => None,
            Some(update) => {
                self.seen = update.after.position;
                Some(WatchEvent::Update(update))
            }
        }
    }

    fn reset(&mut self) -> WatchEvent<M> {
        // Everything sent before is contained in the state that is current now.
        self.updates = self.updates.resubscribe();
        let state = self.publisher.current.load_full();
        self.seen = state.position;
        WatchEvent::Reset(state)
    }
}
