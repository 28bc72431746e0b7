//! `/services/{id}/run…`: create, start and renew a one-off command.

use axum::extract::Path;
use axum::http::StatusCode;
use model::ServiceId;
use model::api::OneOffRequest;
use orchestrator_core::admission::Request;
use orchestrator_core::command::{Command, OneOffChange};

use super::request::JsonBody;
use super::response::ApiResult;
use super::{Api, lookup, services};

pub(super) async fn create(
    api: Api,
    Path(id): Path<String>,
    JsonBody(request): JsonBody<OneOffRequest>,
) -> ApiResult {
    let state = api.read().await?;
    let id = lookup::deployed_service(&state, &id)?.id;
    services::created(api.write(state, Request::OneOff(id, Box::new(request))).await?)
}

pub(super) async fn start(api: Api, Path(id): Path<String>) -> ApiResult<StatusCode> {
    write(&api, &id, |id| OneOffChange::Start { id }).await
}

pub(super) async fn renew(api: Api, Path(id): Path<String>) -> ApiResult<StatusCode> {
    write(&api, &id, |id| OneOffChange::Renew { id }).await
}

async fn write(
    api: &Api,
    id: &str,
    change: fn(ServiceId) -> OneOffChange,
) -> ApiResult<StatusCode> {
    let state = api.read().await?;
    let id = lookup::service(&state, id)?.id;
    api.write(state, Command::OneOff(change(id))).await?;
    Ok(StatusCode::OK)
}
