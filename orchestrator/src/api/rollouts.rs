//! `/services/{id}/rollout/…`: pause, resume, promote and abort an update.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use orchestrator_core::automation::rollouts::{self, RolloutAction};

use super::error::ApiError;
use super::{Api, events, lookup};

type Reply = Result<StatusCode, ApiError>;

pub(super) async fn pause(State(api): State<Api>, Path(id): Path<String>) -> Reply {
    act(&api, &id, RolloutAction::Pause).await
}

pub(super) async fn resume(State(api): State<Api>, Path(id): Path<String>) -> Reply {
    act(&api, &id, RolloutAction::Resume).await
}

pub(super) async fn promote(State(api): State<Api>, Path(id): Path<String>) -> Reply {
    act(&api, &id, RolloutAction::Promote).await
}

pub(super) async fn abort(State(api): State<Api>, Path(id): Path<String>) -> Reply {
    act(&api, &id, RolloutAction::Abort).await
}

async fn act(api: &Api, id: &str, action: RolloutAction) -> Reply {
    let state = api.read().await?;
    let batch = rollouts::act(&state, lookup::service(&state, id)?, action, events::now())?;
    let applied = api.propose_batch(batch).await?;
    match applied.responses.iter().find_map(|response| response.as_ref().err()) {
        Some(refusal) => Err(refusal.clone().into()),
        None => Ok(StatusCode::OK),
    }
}
