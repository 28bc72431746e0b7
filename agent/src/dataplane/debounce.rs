//! Keeps a network while its only task on this node is being replaced.
//!
//! The report of the task's end takes the network out of the orders, and the leader's next plan
//! puts it back. Removing and recreating it takes the engine about as long as starting the
//! replacement. So a state that drops a network waits briefly for the next one.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::Desired;

/// Enough for one write to the managers' log. Routes in the same orders wait too, so it is short.
const MAX_DELAY: Duration = Duration::from_millis(100);

/// Publishes the desired state. To be used inside a runtime.
#[derive(Debug, Default)]
pub(super) struct Debouncer {
    published: watch::Sender<Desired>,
    /// Locked while publishing, so that an older state never follows a newer one.
    delayed: Mutex<Option<Desired>>,
}

impl Debouncer {
    pub(super) fn subscribe(&self) -> watch::Receiver<Desired> {
        self.published.subscribe()
    }

    /// Publishes at once, or within [`MAX_DELAY`] if `desired` drops a network.
    pub(super) fn send(self: &Arc<Self>, desired: Desired) {
        let mut delayed = self.delayed.lock();
        // Only one state in a row waits, so that a busy node does not fall behind.
        if delayed.take().is_some() || !self.drops_network(&desired) {
            self.published.send_replace(desired);
            return;
        }
        *delayed = Some(desired);
        let debouncer = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(MAX_DELAY).await;
            let mut delayed = debouncer.delayed.lock();
            if let Some(desired) = delayed.take() {
                debouncer.published.send_replace(desired);
            }
        });
    }

    /// Publishes the empty state at once.
    pub(super) fn clear(&self) {
        let mut delayed = self.delayed.lock();
        *delayed = None;
        self.published.send_replace(Desired::default());
    }

    fn drops_network(&self, next: &Desired) -> bool {
        let now = self.published.borrow();
        now.orders.networks.keys().any(|id| !next.orders.networks.contains_key(id))
    }
}

#[cfg(test)]
mod tests {
    use model::object::Revision;
    use model::wire::orders::Orders;

    use super::*;
    use crate::orders::tests::{NETWORK, change_one};

    fn desired(revision: u64, has_network: bool) -> Desired {
        let mut orders = Orders::default();
        orders.fence.revision = Revision(revision);
        change_one(&mut orders, NETWORK, 1, has_network.then(String::new));
        Desired { orders: Arc::new(orders), ..Desired::default() }
    }

    fn revision(published: &mut watch::Receiver<Desired>) -> u64 {
        published.borrow_and_update().orders.fence.revision.0
    }

    #[tokio::test]
    async fn a_state_that_drops_a_network_waits_for_the_next_one() {
        let debouncer = Arc::new(Debouncer::default());
        let mut published = debouncer.subscribe();
        let steps = [(1, true, 1), (2, false, 1), (3, true, 3), (4, false, 3), (5, false, 5)];
        for (sent, has_network, expected) in steps {
            debouncer.send(desired(sent, has_network));
            assert_eq!(revision(&mut published), expected, "after {sent}");
        }
    }

    #[tokio::test]
    async fn without_a_next_state_the_network_is_dropped_after_all() {
        let debouncer = Arc::new(Debouncer::default());
        debouncer.send(desired(1, true));
        debouncer.send(desired(2, false));
        let mut published = debouncer.subscribe();
        let changed = tokio::time::timeout(Duration::from_secs(20), published.changed());
        changed.await.expect("in time").expect("a sender");
        assert_eq!(revision(&mut published), 2);
    }
}
