//! `/operations`: lists, shows and cancels operations, and begins drains and recoveries.

use std::time::Duration;

use axum::extract::Path;
use axum::http::StatusCode;
use futures_util::future::join_all;
use model::api::{DrainRequest, ImpactKind, OperationPlan, OperationStatus, RecoveryRequest};
use model::object::{Operation, OperationKind, OperationPhase, OperationSpec};
use model::wire::volumes::VolumeCall;
use orchestrator_core::State;
use orchestrator_core::access::ownership;
use orchestrator_core::command::{StepResult, VolumeChange};
use orchestrator_core::diagnosis::impact::of_drain;
use orchestrator_core::operations::{drain, recovery, restart};
use orchestrator_core::volumes::operations::describe;
use orchestrator_core::volumes::requests;
use tokio::time::timeout;

use super::request::JsonBody;
use super::response::{ApiError, ApiResult, ok};
use super::write::context;
use super::{Api, caller, repositories};
use crate::operations::queries;

const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

/// Joins an equal operation that is under way.
pub(super) async fn begin(
    api: &Api,
    state: &State,
    spec: OperationSpec,
    dry_run: bool,
) -> ApiResult<OperationStatus> {
    let (mut status, change) = (describe::planned(state, &spec), VolumeChange::Begin(spec));
    requests::check(state, &change)?;
    if !dry_run {
        status.id = api.propose(change.into()).await?.id()?.0 as u64;
        let state = api.cluster().state();
        if let Some(begun) = state.operation(status.id) {
            status = describe::operation(&state, begun);
        }
    }
    Ok(status)
}

pub(super) async fn drain(api: Api, JsonBody(request): JsonBody<DrainRequest>) -> ApiResult {
    let state = api.read().await?;
    let spec = drain::spec(&state, &request)?;
    let moves = if !request.dry_run && state.active_operations().any(|it| it.spec == spec) {
        Vec::new()
    } else {
        let moves = |facts: &_| drain::plan(&state, spec.drained(), facts);
        queries::resolve(api.cluster(), moves).await?
    };
    let planned = moves.iter().map(|it| describe::planned(&state, it)).collect();
    let operation = begin(&api, &state, spec, request.dry_run).await?;
    ok(&OperationPlan { operation, planned, ..OperationPlan::default() })
}

pub(super) async fn recover(api: Api, JsonBody(request): JsonBody<RecoveryRequest>) -> ApiResult {
    repositories::check_access(&request.access)?;
    let cluster = api.cluster();
    api.read().await?;
    // A running recovery may end while the repository is being read.
    let plan =
        |facts: &_| recovery::plan(&cluster.state(), &request, cluster.node(), facts, context());
    let (spec, plan) = queries::resolve(cluster, plan).await?;
    let operation = begin(&api, &cluster.state(), spec, request.dry_run).await?;
    ok(&OperationPlan { operation, ..plan })
}

pub(super) fn is_visible(state: &State, spec: &OperationSpec) -> bool {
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

pub(super) async fn list(api: Api) -> ApiResult {
    list_of(&api, |_| true).await
}

/// Clients of 0.2.0 cannot parse the phases of the other kinds.
pub(super) async fn list_of_volumes(api: Api) -> ApiResult {
    list_of(&api, |kind| kind.concerns_data() && !kind.is_composite()).await
}

async fn list_of(api: &Api, is_listed: fn(&OperationKind) -> bool) -> ApiResult {
    let state = api.read().await?;
    let listed = state
        .all_operations()
        .filter(|it| is_listed(&it.spec.kind) && is_visible(&state, &it.spec));
    ok(&Vec::from_iter(listed.map(|it| describe::operation(&state, it))))
}

fn find<'a>(state: &'a State, id: &str) -> ApiResult<&'a Operation> {
    let found = id.parse().ok().and_then(|number| state.operation(number));
    let found = found.ok_or_else(|| ApiError::not_found("operation", id))?;
    caller::current().require(is_visible(state, &found.spec), || {
        format!("operation {id} is not in your stacks")
    })?;
    Ok(found)
}

pub(super) async fn inspect(api: Api, Path(id): Path<String>) -> ApiResult {
    ok(&status_of(api, id).await?)
}

/// With a phase that clients of 0.2.0 can parse. `Step` has the exact one.
pub(super) async fn inspect_of_volumes(api: Api, Path(id): Path<String>) -> ApiResult {
    let mut status = status_of(api, id).await?;
    if status.phase > OperationPhase::Completing && !status.phase.is_final() {
        status.phase = OperationPhase::Copying;
    }
    ok(&status)
}

async fn status_of(api: Api, id: String) -> ApiResult<OperationStatus> {
    let state = api.read().await?;
    let operation = find(&state, &id)?;
    let children = state.child_operations(operation.number);
    let children = join_all(children.map(|it| with_progress(&api, &state, it))).await;
    let mut status = OperationStatus { children, ..with_progress(&api, &state, operation).await };
    let spec = &operation.spec;
    if status.phase == OperationPhase::Done
        && spec.kind.concerns_data()
        && !spec.kind.is_composite()
        && (!status.services.is_empty() || status.leaves_service_waiting)
    {
        let verdict = |facts: &_| restart::verdict(&state, spec, facts, crate::host::clock());
        status.services_verdict =
            Some(queries::resolve(api.cluster(), verdict).await.unwrap_or_default());
    }
    let drained = spec.drained().iter().filter_map(|it| state.node(*it));
    for impact in drained.flat_map(|it| of_drain(&state, it)) {
        if matches!(impact.kind, ImpactKind::Down | ImpactKind::MajorityLost) {
            status.warning = format!("{}\n{}", status.warning, impact.summary).trim().to_owned();
        }
    }
    Ok(status)
}

async fn with_progress(api: &Api, state: &State, operation: &Operation) -> OperationStatus {
    let mut status = describe::operation(state, operation);
    let kind = &operation.spec.kind;
    if !operation.step.phase.is_final() && kind.concerns_data() && !kind.is_composite() {
        let call = VolumeCall::Progress { token: operation.token.clone() };
        let response = queries::call(api.cluster(), operation.spec.node, call);
        status.progress =
            timeout(PROGRESS_TIMEOUT, response).await.ok().and_then(Result::ok).flatten();
    }
    status
}

pub(super) async fn cancel(api: Api, Path(id): Path<String>) -> ApiResult<StatusCode> {
    let kind = find(&*api.read().await?, &id)?.spec.kind.clone();
    if kind.follows_settings() || matches!(kind, OperationKind::Deploy(_)) {
        let message = format!(
            "operation {id} only reports on a change; roll the stack back, or change the setting again"
        );
        return Err(ApiError::conflict(message));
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
