//! What changes would cost. The rules are in [`orchestrator_core::diagnosis::impact`].

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use model::api::{Impact, ImpactRequest, ProposedChange, StackChange};
use model::storage::VolumeName;
use orchestrator_core::command::{Command, RegistryAuth, ServiceChange};
use orchestrator_core::diagnosis::impact::{self, Scope};
use orchestrator_core::{admission, state};

use super::error::{ApiError, ApiResult, json};
use super::request::JsonBody;
use super::write::context;
use super::{Api, caller, lookup};

pub(super) async fn of_changes(
    State(api): State<Api>,
    JsonBody(request): JsonBody<ImpactRequest>,
) -> ApiResult {
    let state = api.read().await?;
    request.changes.iter().try_for_each(|change| authorize(&state, change))?;
    let reply = blocking(move || admission::preview(&state, request.changes, context())).await?;
    Ok(json(StatusCode::OK, &reply))
}

/// A preview needs the permissions of the change itself.
fn authorize(state: &state::State, change: &ProposedChange) -> ApiResult<()> {
    let caller = caller::current();
    let (service, change) = match change {
        _ if caller.permissions.is_admin() => return Ok(()),
        ProposedChange::UpdateService { service, spec, .. } => {
            (service, ServiceChange::Spec(spec.clone()))
        }
        ProposedChange::RollBackService { service, .. } => (service, ServiceChange::Rollback),
        _ => return caller.require(false, || "changes of nodes need the admin role".to_owned()),
    };
    let service = lookup::service(state, service)?;
    let (id, version, registry_auth) = (service.id, service.meta.version, RegistryAuth::Keep);
    Ok(caller.authorizer(state).request(&Command::UpdateService {
        id,
        version,
        change,
        registry_auth,
    })?)
}

pub(super) async fn of_drain(State(api): State<Api>, Path(id): Path<String>) -> ApiResult {
    let state = api.read().await?;
    let (mut impacts, caller) =
        (impact::of_drain(&state, lookup::node(&state, &id)?), caller::current());
    impacts.retain(|it| caller.sees_service(&state, &it.service));
    Ok(json(StatusCode::OK, &impacts))
}

pub(super) async fn of_deploy(
    before: Arc<state::State>,
    after: state::State,
    changes: &[StackChange],
    followed: Vec<VolumeName>,
) -> ApiResult<Vec<Impact>> {
    let scope = Scope::of_deploy(&before, &after, changes, followed);
    blocking(move || impact::assess(&before, after, &scope, context().now)).await
}

/// A forecast runs the planner, which must not hold up other requests.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> ApiResult<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}
