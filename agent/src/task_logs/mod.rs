//! Copies the logs of this host's tasks from the engine into the [`LogStore`], and searches them.
//!
//! Containers write to the engine's log, so nothing here can hold them up.

mod reader;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use agent_core::worker::{ContainerPhase, ObservedContainer};
use log_store::{LogSource, LogStore, Retention};
use model::TaskId;
use model::wire::logs::{LogMatches, LogSearch};
use model::wire::orders::Orders;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, SetOnce};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::engine::http::UnixEndpoint;

/// Below the agent's data directory.
const DIRECTORY: &str = "task-logs";
const PRUNE_INTERVAL: Duration = Duration::from_secs(600);
/// The store is also pruned whenever this share of its size has been written.
const PRUNE_SHARE: u64 = 16;
/// How long the removal of a container waits for the end of its log.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_SEARCHES: usize = 2;
/// Shorter than a manager waits.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);

/// The logs of this node. Clones share them; the default stores nothing.
#[derive(Clone, Default)]
pub struct TaskLogs(Option<Arc<Shared>>);

struct Shared {
    store: Arc<LogStore>,
    retention: Retention,
    engine: UnixEndpoint,
    readers: Mutex<BTreeMap<TaskId, JoinHandle<Option<()>>>>,
    recovered: SetOnce<()>,
    /// Bytes since the last pruning.
    written: AtomicU64,
    prune: Notify,
    searches: Arc<Semaphore>,
    stop: CancellationToken,
}

impl TaskLogs {
    /// Keeps the store within its limits until `stop`.
    pub fn start(
        data_dir: &Path,
        retention: Retention,
        engine: UnixEndpoint,
        stop: CancellationToken,
    ) -> TaskLogs {
        let shared = Arc::new(Shared {
            store: Arc::new(LogStore::new(data_dir.join(DIRECTORY))),
            retention,
            engine,
            readers: Mutex::default(),
            recovered: SetOnce::new(),
            written: AtomicU64::new(0),
            prune: Notify::new(),
            searches: Arc::new(Semaphore::new(MAX_SEARCHES)),
            stop: stop.clone(),
        });
        tokio::spawn(stop.run_until_cancelled_owned(shared.clone().maintain()));
        TaskLogs((retention.max_bytes > 0).then_some(shared))
    }

    /// Removes all stored logs, so that the host's next cluster cannot read them.
    pub(crate) fn remove_all(data_dir: &Path) -> io::Result<()> {
        let store = LogStore::new(data_dir.join(DIRECTORY));
        store.recover()?;
        store.prune(Retention { max_age: Duration::ZERO, max_bytes: 0 }, now())?;
        // It stays if a user has added files.
        let _ = std::fs::remove_dir(data_dir.join(DIRECTORY));
        Ok(())
    }

    /// Reads a container's log to its end, unless that is under way or done.
    pub(crate) fn collect(&self, orders: &Orders, task: TaskId, container: &ObservedContainer) {
        let Some((shared, order)) = self.0.as_ref().zip(orders.tasks.get(&task)) else { return };
        let is_running = matches!(container.phase, ContainerPhase::Running { .. });
        let mut readers = shared.readers.lock();
        // `docker restart` brings an ended container back.
        let is_read = readers.get(&task).is_some_and(|it| !it.is_finished() || !is_running);
        let has_log = order.spec.log_driver.as_ref().is_none_or(|driver| driver.name != "none");
        if is_read || !has_log || container.phase == ContainerPhase::Created {
            return;
        }
        readers.retain(|task, reader| !reader.is_finished() || orders.tasks.contains_key(task));
        let reader = reader::Reader {
            shared: shared.clone(),
            source: LogSource {
                stack: order.stack.clone().unwrap_or_default(),
                service: order.service_name.clone(),
                slot: order.slot.in_name(Some(orders.node.id)),
                task,
            },
            container: container.id.clone(),
            has_terminal: order.spec.container_spec.as_ref().is_some_and(|spec| spec.tty),
        };
        readers.insert(
            task,
            tokio::spawn(shared.stop.clone().run_until_cancelled_owned(reader.run(is_running))),
        );
    }

    /// Waits until an ended container's log is stored.
    pub(crate) async fn finish(&self, task: TaskId) {
        let reader = self.0.as_ref().and_then(|shared| shared.readers.lock().remove(&task));
        if let Some(reader) = reader {
            let _ = timeout(FINISH_TIMEOUT, reader).await;
        }
    }

    pub(crate) async fn search(&self, search: LogSearch) -> io::Result<LogMatches> {
        let off = || io::Error::other("it stores no logs (task-logs-max-size is 0)");
        let (shared, deadline) = (self.0.clone().ok_or_else(off)?, Instant::now() + SEARCH_TIMEOUT);
        let turn = shared.searches.clone().acquire_owned().await;
        spawn_blocking(move || {
            let _turn = turn;
            shared.store.search(&search, deadline)
        })
        .await?
    }
}

impl Shared {
    fn note_written(&self, bytes: u64) {
        if self.written.fetch_add(bytes, Relaxed) + bytes > self.retention.max_bytes / PRUNE_SHARE {
            self.written.store(0, Relaxed);
            self.prune.notify_one();
        }
    }

    async fn maintain(self: Arc<Self>) {
        let store = self.store.clone();
        if let Ok(Err(error)) = spawn_blocking(move || store.recover()).await {
            tracing::warn!(%error, "cannot compress the stored logs");
        }
        let _ = self.recovered.set(());
        loop {
            let shared = self.clone();
            if let Ok(Err(error)) =
                spawn_blocking(move || shared.store.prune(shared.retention, now())).await
            {
                tracing::warn!(%error, "cannot remove old logs");
            }
            let _ = timeout(PRUNE_INTERVAL, self.prune.notified()).await;
        }
    }
}

/// Nanoseconds since 1970.
fn now() -> u64 {
    jiff::Timestamp::now().as_nanosecond().try_into().unwrap_or(0)
}
