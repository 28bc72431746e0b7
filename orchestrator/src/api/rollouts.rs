//! `/services/{id}/rollout/…`: pause, resume, promote and abort an update.

use axum::extract::Path;
use axum::http::StatusCode;
use orchestrator_core::admission::Request;
use orchestrator_core::automation::rollouts::RolloutAction;

use super::response::ApiResult;
use super::{Api, lookup};

pub(super) async fn pause(api: Api, Path(id): Path<String>) -> ApiResult<StatusCode> {
    act(&api, &id, RolloutAction::Pause).await
}

pub(super) async fn resume(api: Api, Path(id): Path<String>) -> ApiResult<StatusCode> {
    act(&api, &id, RolloutAction::Resume).await
}

pub(super) async fn promote(api: Api, Path(id): Path<String>) -> ApiResult<StatusCode> {
    act(&api, &id, RolloutAction::Promote).await
}

pub(super) async fn abort(api: Api, Path(id): Path<String>) -> ApiResult<StatusCode> {
    act(&api, &id, RolloutAction::Abort).await
}

async fn act(api: &Api, id: &str, action: RolloutAction) -> ApiResult<StatusCode> {
    let state = api.read().await?;
    let id = lookup::deployed_service(&state, id)?.id;
    api.write(state, Request::Rollout(id, action)).await?;
    Ok(StatusCode::OK)
}
