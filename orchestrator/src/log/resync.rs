//! The state at an exact position, and its replacement with another manager's.

use std::io;
use std::time::Duration;

use super::time::timeout;
use super::{Log, StateMachine};

impl<M: StateMachine> Log<M> {
    /// The state right after the entry at `position`. `None` if this manager has passed it, or does
    /// not reach it within `wait`.
    pub async fn state_at(&self, position: u64, wait: Duration) -> Option<M> {
        timeout(wait, self.0.publisher.capture(position)).await.ok()?.ok()
    }

    /// Continues from `machine`, another manager's state at `position`, also after a restart. First
    /// `keep` gets the old state and the new one, at the same position.
    ///
    /// # Errors
    /// This manager is too far from `position`, or its disk or `keep` fails. The state then stays.
    pub async fn replace_state(
        &self,
        position: u64,
        machine: M,
        keep: impl FnOnce(&M, &M) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let mut applied = self.0.publisher.position.subscribe();
        let reached = timeout(self.0.timing.propose, applied.wait_for(|at| *at >= position));
        if !matches!(reached.await, Ok(Ok(_))) {
            return Err(io::Error::other("this manager has not caught up with the log"));
        }
        let store = self.0.store.clone();
        let replaced = self.0.raft.with_state_machine(move |driver| {
            Box::pin(async move {
                let later = store.entries(position, driver.position()).await?;
                driver.replace(machine, later, keep).await
            })
        });
        replaced.await.map_err(io::Error::other)?
    }
}
