//! What changes would cost. The rules are in [`orchestrator_core::diagnosis::impact`].

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use model::api::{Impact, ImpactRequest, StackChange};
use orchestrator_core::diagnosis::impact::{self, Scope};
use orchestrator_core::{admission, state};

use super::error::{ApiError, json};
use super::request::JsonBody;
use super::write::context;
use super::{Api, lookup};

pub(super) async fn of_changes(
    State(api): State<Api>,
    JsonBody(request): JsonBody<ImpactRequest>,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let reply = blocking(move || admission::preview(&state, request.changes, context())).await?;
    Ok(json(StatusCode::OK, &reply))
}

pub(super) async fn of_drain(
    State(api): State<Api>,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    Ok(json(StatusCode::OK, &impact::of_drain(&state, lookup::node(&state, &id)?)))
}

pub(super) async fn of_deploy(
    before: Arc<state::State>,
    after: state::State,
    changes: &[StackChange],
) -> Result<Vec<Impact>, ApiError> {
    let scope = Scope::of_deploy(&before, &after, changes);
    blocking(move || impact::assess(&before, after, &scope, context().now)).await
}

/// A forecast runs the planner, which must not hold up other requests.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}
