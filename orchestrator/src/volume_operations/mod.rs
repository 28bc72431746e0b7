//! Drives moves, backups and restores while this manager leads.
//! [`orchestrator_core::volume_operations`] decides.

mod driver;
mod relay;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use futures_util::StreamExt as _;
use orchestrator_core::command::VolumeChange;
use orchestrator_core::volume_operations::schedule;
use orchestrator_core::{Batch, State};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::api::ClusterApi;
use crate::leader::Clock;
use crate::log::Log;

const SCHEDULE_INTERVAL: Duration = Duration::from_secs(5);
/// Bounds what a busy cluster's changes cost here.
const MIN_PAUSE: Duration = Duration::from_millis(50);

/// Starts the loop, and returns the routes for nodes.
pub(crate) fn start(cluster: Arc<dyn ClusterApi>, log: Log<State>, clock: Arc<Clock>) -> Router {
    let routes = relay::routes(cluster.clone());
    tokio::spawn(async move {
        let mut leadership = log.watch_leadership();
        while leadership.wait_for(|it| it.is_leading).await.is_ok() {
            tokio::select! {
                has_stopped = async { leadership.wait_for(|it| !it.is_leading).await.is_err() } => if has_stopped { return },
                () = supervise(&cluster, &clock) => {}
                () = begin_scheduled(&*cluster, &clock) => {}
            }
        }
    });
    routes
}

/// Returns once the state is newer than `seen`.
async fn changed(cluster: &dyn ClusterApi, seen: Arc<State>) {
    let revision = seen.revision();
    drop(seen);
    sleep(MIN_PAUSE).await;
    let (state, mut changes) = cluster.watch();
    if state.revision() == revision {
        changes.next().await;
    }
}

/// Keeps a task for each operation that is not cleaned up.
async fn supervise(cluster: &Arc<dyn ClusterApi>, clock: &Arc<Clock>) {
    let mut tasks = BTreeMap::<u64, AbortOnDropHandle<()>>::new();
    loop {
        let state = cluster.state();
        tasks.retain(|_, task| !task.is_finished());
        for number in state.operations().filter(|it| !it.is_cleaned_up).map(|it| it.number) {
            tasks.entry(number).or_insert_with(|| {
                AbortOnDropHandle::new(tokio::spawn(driver::run(
                    cluster.clone(),
                    clock.clone(),
                    number,
                )))
            });
        }
        changed(&**cluster, state).await;
    }
}

async fn begin_scheduled(cluster: &dyn ClusterApi, clock: &Clock) {
    loop {
        sleep(SCHEDULE_INTERVAL).await;
        let state = cluster.state();
        if state.repositories().next().is_none() {
            changed(cluster, state).await;
            continue;
        }
        let due = schedule::due(&state, cluster.node(), clock.now());
        let commands = Vec::from_iter(due.into_iter().map(|it| VolumeChange::Begin(it).into()));
        if !commands.is_empty()
            && let Err(error) = cluster.propose(Batch { commands, base: None }, None).await
        {
            tracing::warn!(%error, "cannot begin the backups that are due");
        }
    }
}
