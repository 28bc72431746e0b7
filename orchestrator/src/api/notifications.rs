//! `/swarm/notifications`: the channels.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use model::api::ChannelStatus;
use model::object::{Channel, ChannelSpec};
use orchestrator_core::automation::notifier::Delivery;
use orchestrator_core::command::{Command, NotificationChange};
use orchestrator_core::state;

use super::Api;
use super::error::{ApiError, ApiResult, json};
use super::request::JsonBody;

pub(super) async fn list(State(api): State<Api>) -> ApiResult {
    let state = api.read().await?;
    Ok(json(StatusCode::OK, &Vec::from_iter(state.channels().map(status))))
}

pub(super) fn status(channel: &Channel) -> ChannelStatus {
    ChannelStatus {
        name: channel.spec.name.clone(),
        kind: channel.spec.kind,
        host: channel.spec.host().unwrap_or_default(),
        critical_only: channel.spec.critical_only,
        pending: channel.pending.len() as u64,
        error: channel.error.clone().unwrap_or_default(),
    }
}

pub(super) async fn set(
    State(api): State<Api>,
    JsonBody(spec): JsonBody<ChannelSpec>,
) -> ApiResult<StatusCode> {
    api.propose(Command::Notifications(Box::new(NotificationChange::SetChannel(spec)))).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn remove(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> ApiResult<StatusCode> {
    find(&*api.read().await?, &name)?;
    api.propose(Command::Notifications(Box::new(NotificationChange::RemoveChannel(name)))).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn test(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> ApiResult<StatusCode> {
    let state = api.read().await?;
    let delivery = Delivery::test(find(&state, &name)?, state.name(), crate::host::clock());
    let sent = crate::webhook::deliver(&delivery).await;
    sent.map(|()| StatusCode::NO_CONTENT)
        .map_err(|error| ApiError::new(StatusCode::CONFLICT, error.message))
}

fn find(state: &state::State, name: &str) -> ApiResult<ChannelSpec> {
    let found = state.channels().find(|channel| channel.spec.name == name);
    found.map(|channel| channel.spec.clone()).ok_or_else(|| ApiError::not_found("channel", name))
}
