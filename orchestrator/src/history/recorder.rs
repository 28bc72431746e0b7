//! Follows the cluster's changes, writes their records to the store, and passes them to followers.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use model::api::HistoryRecord;
use orchestrator_core::history;
use orchestrator_core::state::State;
use tokio::sync::{broadcast, watch};
use tokio::task::spawn_blocking;
use tokio_util::task::AbortOnDropHandle;

use super::store::HistoryStore;
use crate::backend::{ClusterApi, StateChange};

/// Changes that one write may cover.
const MAX_BATCH: usize = 1_024;
/// Lets changes gather, so that a busy cluster does not pay for a write with each.
const WRITE_INTERVAL: Duration = Duration::from_millis(25);
/// Writes that a follower may be behind before its stream is ended.
const BACKLOG: usize = 256;

/// The history of one manager.
pub(crate) struct Recorder {
    pub(crate) store: Arc<HistoryStore>,
    /// The revision up to which the store is complete. It advances before `live` sends the records.
    pub(crate) written: watch::Receiver<u64>,
    pub(crate) live: broadcast::Sender<Arc<Vec<HistoryRecord>>>,
    _task: AbortOnDropHandle<()>,
}

impl Recorder {
    pub(crate) fn start(cluster: &dyn ClusterApi, store: HistoryStore) -> Recorder {
        let (state, changes) = cluster.watch();
        let (progress, written) = watch::channel(state.revision().0);
        let (store, live) = (Arc::new(store), broadcast::Sender::new(BACKLOG));
        let task = tokio::spawn(record(state, changes, store.clone(), progress, live.clone()));
        Recorder { store, written, live, _task: AbortOnDropHandle::new(task) }
    }
}

async fn record(
    mut state: Arc<State>,
    changes: BoxStream<'static, StateChange>,
    store: Arc<HistoryStore>,
    written: watch::Sender<u64>,
    live: broadcast::Sender<Arc<Vec<HistoryRecord>>>,
) {
    let reader = store.clone();
    let newest = spawn_blocking(move || reader.newest()).await.ok().flatten().unwrap_or_default();
    let mut changes = changes.ready_chunks(MAX_BATCH);
    let mut is_failing = false;
    while let Some(batch) = changes.next().await {
        let mut found = Vec::new();
        for change in batch {
            state = match change {
                StateChange::Applied { after, applied } => {
                    found.extend(history::records(&state, &after, &applied));
                    after
                }
                StateChange::Reset(after) => {
                    found.push(history::gap(&after));
                    after
                }
            };
        }
        // After a restart the log applies entries again that have their records already.
        found.retain(|record| record.revision > newest.revision || record.time > newest.time);
        let found = Arc::new(found);
        if !found.is_empty() {
            let (store, records) = (store.clone(), found.clone());
            let Ok(result) = spawn_blocking(move || store.append(&records)).await else { return };
            if let (Err(error), false) = (&result, is_failing) {
                tracing::warn!(%error, "cannot write the event history");
            }
            is_failing = result.is_err();
        }
        written.send_replace(state.revision().0);
        if !found.is_empty() {
            // There may be no follower.
            let _ = live.send(found);
            tokio::time::sleep(WRITE_INTERVAL).await;
        }
    }
}
