//! `/backup/recovery/data`: restores what [`orchestrator_core::recovery`] finds to be lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use model::api::{Backup, BackupSnapshot, DataRecovery, OperationStatus};
use model::object::Replica;
use orchestrator_core::recovery::{self, DataPlan};
use orchestrator_core::state;
use orchestrator_core::volume_operations::describe;
use orchestrator_core::volumes::{backups, unlisted_hosts};
use tokio::time::{Instant, sleep};

use super::error::{ApiError, json};
use super::request::{JsonBody, Params};
use super::{Api, repositories, volume_operations};

/// How long the nodes may take to list their volumes. The client waits for two minutes.
const SCAN_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn restore_data(
    State(api): State<Api>,
    params: Params,
    JsonBody(backup): JsonBody<Backup>,
) -> Result<Response, ApiError> {
    let (state, deadline) = (api.read().await?, Instant::now() + SCAN_TIMEOUT);
    let replicas =
        backups::all_targets(&state).map(|it| (it.replica, it.policy.repository.clone()));
    let replicas = Vec::from_iter(replicas);
    let mut snapshots = BTreeMap::new();
    for (_, name) in &replicas {
        if !snapshots.contains_key(name) {
            let listed = async {
                repositories::snapshots_in(&api, &repositories::access(&state, name)?).await
            };
            snapshots.insert(name.clone(), listed.await.map_err(|it| it.message));
        }
    }
    let mut reply = DataRecovery::default();
    // One at a time, so that each finds a node with the others in mind.
    for (replica, repository) in &replicas {
        let state = scanned(&api, deadline).await?;
        let begun = match &snapshots[repository] {
            Ok(all) => restore(&api, &state, &backup, replica, all, params.flag("dryRun")).await,
            Err(why) => Err(format!("{replica}: {why}")),
        };
        match begun {
            Ok(operations) => reply.operations.extend(operations),
            Err(problem) => reply.problems.push(problem),
        }
    }
    reply.problems.extend(recovery::uncovered(&*scanned(&api, deadline).await?, &backup));
    Ok(json(StatusCode::OK, &reply))
}

/// The state once the ready nodes have listed their volumes, or at the deadline.
async fn scanned(api: &Api, deadline: Instant) -> Result<Arc<state::State>, ApiError> {
    loop {
        let state = api.read().await?;
        let is_empty = state.services().next().is_none();
        if is_empty || unlisted_hosts(&state).is_none() || Instant::now() >= deadline {
            return Ok(state);
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn restore(
    api: &Api,
    state: &state::State,
    backup: &Backup,
    replica: &Replica,
    snapshots: &[BackupSnapshot],
    dry_run: bool,
) -> Result<Vec<OperationStatus>, String> {
    let targets = state.service_named(&replica.service).map(|it| backups::targets(state, it));
    let target = targets.into_iter().flatten().find(|it| it.replica == *replica);
    let Some(target) = target else { return Ok(Vec::new()) };
    match recovery::plan(state, backup, &target, snapshots)? {
        DataPlan::Nothing => Ok(Vec::new()),
        DataPlan::Follow(number) => {
            Ok(Vec::from_iter(state.operation(number).map(|it| describe::operation(state, it))))
        }
        DataPlan::Restore(spec) => volume_operations::propose(api, vec![spec], dry_run)
            .await
            .map_err(|it| format!("{replica}: {}", it.message)),
    }
}
