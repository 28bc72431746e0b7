//! `/services/{id}/run…`: create, start and renew a one-off command.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use model::ServiceId;
use model::api::OneOffRequest;
use orchestrator_core::admission::Request;
use orchestrator_core::command::{Command, OneOffChange};

use super::error::ApiError;
use super::request::JsonBody;
use super::{Api, lookup, services};

type Reply = Result<StatusCode, ApiError>;

pub(super) async fn create(
    State(api): State<Api>,
    Path(id): Path<String>,
    JsonBody(request): JsonBody<OneOffRequest>,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let id = lookup::deployed_service(&state, &id)?.id;
    services::created(api.write(state, Request::OneOff(id, Box::new(request))).await?)
}

pub(super) async fn start(State(api): State<Api>, Path(id): Path<String>) -> Reply {
    write(&api, &id, |id| OneOffChange::Start { id }).await
}

pub(super) async fn renew(State(api): State<Api>, Path(id): Path<String>) -> Reply {
    write(&api, &id, |id| OneOffChange::Renew { id }).await
}

async fn write(api: &Api, id: &str, change: fn(ServiceId) -> OneOffChange) -> Reply {
    let state = api.read().await?;
    let id = lookup::service(&state, id)?.id;
    api.write(state, Command::OneOff(change(id))).await?;
    Ok(StatusCode::OK)
}
