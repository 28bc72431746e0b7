//! `/operations`: lists, shows and cancels operations, and begins drains and recoveries.

use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::future::join_all;
use model::api::{DrainRequest, OperationPlan, OperationStatus, RecoveryRequest};
use model::object::{Operation, OperationKind, OperationSpec};
use model::wire::volumes::VolumeCall;
use orchestrator_core::access::ownership;
use orchestrator_core::command::{StepResult, VolumeChange};
use orchestrator_core::operations::{drain, recovery};
use orchestrator_core::state;
use orchestrator_core::volumes::operations::describe;
use orchestrator_core::volumes::requests;
use tokio::time::timeout;

use super::error::{ApiError, json};
use super::request::JsonBody;
use super::write::context;
use super::{Api, caller, repositories};
use crate::operations::queries;

const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

/// Joins an equal operation that is under way.
pub(super) async fn begin(
    api: &Api,
    state: &state::State,
    spec: OperationSpec,
    dry_run: bool,
) -> Result<OperationStatus, ApiError> {
    let (mut status, change) = (describe::planned(state, &spec), VolumeChange::Begin(spec));
    requests::check(state, &change)?;
    if !dry_run {
        status.id = api.propose(change.into()).await?.id()?.0 as u64;
        let state = api.0.cluster.state();
        if let Some(begun) = state.operation(status.id) {
            status = describe::operation(&state, begun);
        }
    }
    Ok(status)
}

pub(super) async fn drain(
    State(api): State<Api>,
    JsonBody(request): JsonBody<DrainRequest>,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let spec = drain::spec(&state, &request)?;
    let moves = if !request.dry_run && state.active_operations().any(|it| it.spec == spec) {
        Vec::new()
    } else {
        let moves = |facts: &_| drain::plan(&state, spec.drained(), facts);
        queries::resolve(&*api.0.cluster, moves).await?
    };
    let planned = moves.iter().map(|it| describe::planned(&state, it)).collect();
    let operation = begin(&api, &state, spec, request.dry_run).await?;
    Ok(json(StatusCode::OK, &OperationPlan { operation, planned, ..OperationPlan::default() }))
}

pub(super) async fn recover(
    State(api): State<Api>,
    JsonBody(request): JsonBody<RecoveryRequest>,
) -> Result<Response, ApiError> {
    repositories::check_access(&request.access)?;
    let (cluster, state) = (&*api.0.cluster, api.read().await?);
    let plan = |facts: &_| recovery::plan(&state, &request, cluster.node(), facts, context());
    let (spec, plan) = queries::resolve(cluster, plan).await?;
    let operation = begin(&api, &state, spec, request.dry_run).await?;
    Ok(json(StatusCode::OK, &OperationPlan { operation, ..plan }))
}

pub(super) fn is_visible(state: &state::State, spec: &OperationSpec) -> bool {
    let caller = caller::current();
    match &spec.kind {
        OperationKind::Backup { replica, .. } | OperationKind::Restore { replica, .. } => {
            caller.sees_service(state, &replica.service)
        }
        OperationKind::Deploy(it) => caller.sees_stack(Some(&it.stack)),
        _ if spec.volumes.is_empty() => caller.permissions.views_all(),
        _ => spec.volumes.iter().all(|it| caller.sees_stack(ownership::of_volume(state, &it.0))),
    }
}

pub(super) async fn list(State(api): State<Api>) -> Result<Response, ApiError> {
    list_of(&api, |_| true).await
}

/// Clients of 0.2.0 cannot parse the phases of the other kinds.
pub(super) async fn list_of_volumes(State(api): State<Api>) -> Result<Response, ApiError> {
    list_of(&api, |kind| kind.concerns_data() && !kind.is_composite()).await
}

async fn list_of(api: &Api, is_listed: fn(&OperationKind) -> bool) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let listed = state
        .all_operations()
        .filter(|it| is_listed(&it.spec.kind) && is_visible(&state, &it.spec));
    Ok(json(StatusCode::OK, &Vec::from_iter(listed.map(|it| describe::operation(&state, it)))))
}

fn find<'a>(state: &'a state::State, id: &str) -> Result<&'a Operation, ApiError> {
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
    let operation = find(&state, &id)?;
    let children = state.child_operations(operation.number);
    let children = join_all(children.map(|it| with_progress(&api, &state, it))).await;
    let status = OperationStatus { children, ..with_progress(&api, &state, operation).await };
    Ok(json(StatusCode::OK, &status))
}

async fn with_progress(api: &Api, state: &state::State, operation: &Operation) -> OperationStatus {
    let mut status = describe::operation(state, operation);
    let kind = &operation.spec.kind;
    if !operation.step.phase.is_final() && kind.concerns_data() && !kind.is_composite() {
        let call = VolumeCall::Progress { token: operation.token.clone() };
        let response = queries::call(&*api.0.cluster, operation.spec.node, call);
        status.progress =
            timeout(PROGRESS_TIMEOUT, response).await.ok().and_then(Result::ok).flatten();
    }
    status
}

pub(super) async fn cancel(
    State(api): State<Api>,
    Path(id): Path<String>,
) -> Result<StatusCode, ApiError> {
    let kind = find(&*api.read().await?, &id)?.spec.kind.clone();
    if kind.follows_settings() || matches!(kind, OperationKind::Deploy(_)) {
        let message = format!(
            "operation {id} only reports on a change; roll the stack back, or change the setting again"
        );
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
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
