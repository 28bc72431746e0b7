//! Counts the proxied TCP connections to each local task, so that a planned stop can wait for them.
//!
//! Other nodes reach a task through this node's relay, so the count covers the whole cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use model::TaskId;
use tokio::sync::watch;

/// Each connection holds a receiver of its task's channel.
#[derive(Debug, Default)]
pub struct TaskConnections(ArcSwap<BTreeMap<TaskId, watch::Sender<()>>>);

/// Counts as a connection until dropped.
pub type ConnectionGuard = Option<watch::Receiver<()>>;

/// Returns when a stop begins to wait for the connection.
pub(super) async fn awaited(guard: &mut ConnectionGuard) {
    if let Some(guard) = guard
        && guard.changed().await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

impl TaskConnections {
    pub(super) fn set_tasks(&self, local: impl Iterator<Item = TaskId>) {
        let before = self.0.load();
        self.0.store(Arc::new(
            local.map(|task| (task, before.get(&task).cloned().unwrap_or_default())).collect(),
        ));
    }

    pub(super) fn open(&self, task: TaskId) -> ConnectionGuard {
        self.0.load().get(&task).map(watch::Sender::subscribe)
    }

    /// Returns when the task has no connection.
    pub(super) async fn drained(&self, task: TaskId) {
        if let Some(connections) = self.0.load_full().get(&task) {
            connections.send_replace(());
            connections.closed().await;
        }
    }
}
