//! `/swarm/notifications`: the channels.

use axum::extract::Path;
use axum::http::StatusCode;
use model::api::ChannelStatus;
use model::object::{Channel, ChannelSpec};
use orchestrator_core::State;
use orchestrator_core::automation::notifier::Delivery;
use orchestrator_core::command::{Command, NotificationChange};

use super::Api;
use super::request::JsonBody;
use super::response::{ApiError, ApiResult, ok};

pub(super) async fn list(api: Api) -> ApiResult {
    let state = api.read().await?;
    ok(&Vec::from_iter(state.channels().map(status)))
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

pub(super) async fn set(api: Api, JsonBody(spec): JsonBody<ChannelSpec>) -> ApiResult<StatusCode> {
    api.propose(Command::Notifications(Box::new(NotificationChange::SetChannel(spec)))).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn remove(api: Api, Path(name): Path<String>) -> ApiResult<StatusCode> {
    find(&*api.read().await?, &name)?;
    api.propose(Command::Notifications(Box::new(NotificationChange::RemoveChannel(name)))).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn test(api: Api, Path(name): Path<String>) -> ApiResult<StatusCode> {
    let state = api.read().await?;
    let delivery = Delivery::test(find(&state, &name)?, state.name(), crate::host::clock());
    let sent = crate::webhook::deliver(&delivery).await;
    sent.map(|()| StatusCode::NO_CONTENT).map_err(|error| ApiError::conflict(error.message))
}

fn find(state: &State, name: &str) -> ApiResult<ChannelSpec> {
    let found = state.channels().find(|channel| channel.spec.name == name);
    found.map(|channel| channel.spec.clone()).ok_or_else(|| ApiError::not_found("channel", name))
}
