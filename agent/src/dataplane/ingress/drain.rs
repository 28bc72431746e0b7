//! Counts the proxied TCP connections to each local task, so that a planned stop can wait for them.
//!
//! Other nodes reach a task through this node's relay, so the count covers the whole cluster.
//! A node that has died leaves its connections open, and those must not hold the stop up.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use model::TaskId;
use nix::sys::socket::getsockopt;
use socket2::{Socket, TcpKeepalive};
use tokio::sync::watch;
use tokio::time::sleep;

use super::fast_open::InfoPrefix;

/// A node counts as gone after so many probes without an answer.
const MAX_UNANSWERED: u8 = 4;
const PROBE_PERIOD: Duration = Duration::from_secs(1);

/// Each connection holds a receiver of its task's channel.
#[derive(Debug, Default)]
pub struct TaskConnections(ArcSwap<BTreeMap<TaskId, watch::Sender<()>>>);

/// Counts as a connection until dropped.
pub type ConnectionGuard = Option<watch::Receiver<()>>;

/// Returns when a stop waits for a relayed connection whose other node no longer answers.
pub(super) async fn abandoned(guard: &mut ConnectionGuard, socket: &Socket) {
    let Some(guard) = guard else { return pending().await };
    if guard.changed().await.is_err() {
        return pending().await;
    }
    // An idle connection ends by this. One with data in flight sends no keepalives.
    let keepalive = TcpKeepalive::new().with_time(PROBE_PERIOD).with_interval(PROBE_PERIOD);
    let _ = socket.set_tcp_keepalive(&keepalive.with_retries(MAX_UNANSWERED.into()));
    while getsockopt(socket, InfoPrefix)
        .is_ok_and(|[_, _, retransmits, ..]| retransmits < MAX_UNANSWERED)
    {
        sleep(PROBE_PERIOD).await;
    }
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
