//! `/cluster-volumes/…`: begins, lists and cancels moves, backups and restores.

use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use model::api::{MoveRequest, OperationStatus, VolumeRestoreRequest};
use model::object::{OperationKind, OperationPhase, OperationSpec, VolumeOperation};
use model::wire::volumes::{CALL, VolumeCall};
use orchestrator_core::access::ownership;
use orchestrator_core::admission::volume_requests;
use orchestrator_core::command::{StepResult, VolumeChange};
use orchestrator_core::state;
use orchestrator_core::volume_operations::{describe, steps};
use orchestrator_core::volumes::backups::BackupTarget;

use super::error::{ApiError, json};
use super::node_call::NodeCall;
use super::request::{JsonBody, Params};
use super::{Api, caller, image_volumes, lookup, repositories};

const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn begin(
    api: &Api,
    specs: Vec<OperationSpec>,
    dry_run: bool,
) -> Result<Response, ApiError> {
    Ok(json(StatusCode::OK, &propose(api, specs, dry_run).await?))
}

/// Begins none unless all are admitted.
pub(super) async fn propose(
    api: &Api,
    specs: Vec<OperationSpec>,
    dry_run: bool,
) -> Result<Vec<OperationStatus>, ApiError> {
    let state = api.read().await?;
    specs
        .iter()
        .try_for_each(|it| volume_requests::check(&state, &VolumeChange::Begin(it.clone())))?;
    let at_risk = Vec::from_iter(
        specs.iter().flat_map(|it| steps::tasks_at_risk(&state, it, OperationPhase::Queued)),
    );
    let checked = image_volumes::check(&*api.0.cluster, &state, &at_risk).await;
    checked.map_err(|it| ApiError::new(StatusCode::CONFLICT, it.message))?;
    let mut begun = Vec::new();
    for spec in specs {
        let mut status = describe::planned(&state, &spec);
        if !dry_run {
            status.id = api.propose(VolumeChange::Begin(spec).into()).await?.id()?.0 as u64;
        }
        begun.push(status);
    }
    Ok(begun)
}

pub(super) async fn move_volume(
    State(api): State<Api>,
    JsonBody(wish): JsonBody<MoveRequest>,
) -> Result<Response, ApiError> {
    let spec = volume_requests::to_move(&*api.read().await?, &wish)?;
    begin(&api, Vec::from_iter(spec), wish.dry_run).await
}

/// The backups that a name stands for, all of which the caller must deploy.
fn targets<'a>(state: &'a state::State, name: &str) -> Result<Vec<BackupTarget<'a>>, ApiError> {
    let targets = volume_requests::targets(state, name)?;
    targets
        .iter()
        .try_for_each(|it| lookup::deployed_service(state, &it.replica.service).map(drop))?;
    Ok(targets)
}

fn is_visible(state: &state::State, spec: &OperationSpec) -> bool {
    let caller = caller::current();
    match &spec.kind {
        OperationKind::Backup { replica, .. } | OperationKind::Restore { replica, .. } => {
            caller.sees_service(state, &replica.service)
        }
        _ if spec.volumes.is_empty() => caller.permissions.views_all(),
        _ => spec.volumes.iter().all(|it| caller.sees_stack(ownership::of_name(state, &it.0))),
    }
}

pub(super) async fn back_up(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    let (state, name) = (api.read().await?, params.text("name"));
    let specs = Vec::from_iter(targets(&state, name)?.iter().filter_map(|it| it.backup()));
    if specs.is_empty() {
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            format!("{name} has no local data: no task has run yet, or it is on shared storage"),
        ));
    }
    begin(&api, specs, false).await
}

pub(super) async fn snapshots(
    State(api): State<Api>,
    params: Params,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let targets = targets(&state, params.text("name"))?;
    let mut found = Vec::new();
    for same in
        targets.chunk_by(|a, b| a.policy.repository == b.policy.repository).collect::<Vec<_>>()
    {
        let all = repositories::snapshots_in(
            &api,
            &repositories::access(&state, &same[0].policy.repository)?,
        )
        .await?;
        found.extend(
            all.into_iter()
                .filter(|it| same.iter().any(|target| target.replica.to_string() == it.subject)),
        );
    }
    Ok(json(StatusCode::OK, &found))
}

pub(super) async fn restore(
    State(api): State<Api>,
    JsonBody(wish): JsonBody<VolumeRestoreRequest>,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let targets = targets(&state, &wish.name)?;
    let [target] = &targets[..] else {
        let replicas = Vec::from_iter(targets.iter().map(|it| it.replica.to_string())).join(", ");
        return Err(ApiError::bad_request(format!(
            "{} has several backups; name one of {replicas}",
            wish.name
        )));
    };
    let all =
        repositories::snapshots_in(&api, &repositories::access(&state, &target.policy.repository)?)
            .await?;
    let own = state.cluster().map(|it| it.id.to_string()).unwrap_or_default();
    let cluster = if wish.cluster_id.is_empty() { &own } else { &wish.cluster_id };
    let snapshot = volume_requests::choose_snapshot(
        &all,
        &target.replica.to_string(),
        &wish.snapshot,
        cluster,
    )?;
    begin(&api, vec![volume_requests::to_restore(&state, target, snapshot, &wish)?], false).await
}

pub(super) async fn list(State(api): State<Api>) -> Result<Response, ApiError> {
    let state = api.read().await?;
    Ok(json(
        StatusCode::OK,
        &Vec::from_iter(
            state
                .operations()
                .filter(|it| is_visible(&state, &it.spec))
                .map(|it| describe::operation(&state, it)),
        ),
    ))
}

fn find<'a>(state: &'a state::State, id: &str) -> Result<&'a VolumeOperation, ApiError> {
    let found = id.parse().ok().and_then(|number| state.operation(number));
    let found = found.ok_or_else(|| ApiError::not_found("operation", id))?;
    caller::current().require(is_visible(state, &found.spec), || {
        format!("operation {id} is not in your stacks")
    })?;
    Ok(found)
}

pub(super) async fn inspect(
    State(api): State<Api>,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let (operation, mut progress) = (find(&state, &id)?, None);
    if !operation.step.phase.is_final() {
        let call = NodeCall::post(CALL, &VolumeCall::Progress { token: operation.token.clone() });
        let response =
            tokio::time::timeout(PROGRESS_TIMEOUT, call.json(&*api.0.cluster, operation.spec.node))
                .await;
        progress = response.ok().and_then(Result::ok).flatten();
    }
    Ok(json(
        StatusCode::OK,
        &OperationStatus { progress, ..describe::operation(&state, operation) },
    ))
}

pub(super) async fn cancel(
    State(api): State<Api>,
    Path(id): Path<String>,
) -> Result<StatusCode, ApiError> {
    let current = async || find(&*api.read().await?, &id).map(|it| (it.number, it.step));
    loop {
        let (number, step) = current().await?;
        let written = api
            .propose(VolumeChange::Step { number, step, result: StepResult::Cancelled }.into())
            .await;
        // An operation has few steps, so this ends.
        if written.is_ok() || current().await? == (number, step) {
            return written.map(|_| StatusCode::NO_CONTENT);
        }
    }
}
