//! What changes would cost. The rules are in [`orchestrator_core::diagnosis::impact`].

use std::sync::Arc;

use axum::extract::Path;
use model::api::{Impact, ImpactRequest, ProposedChange, StackChange};
use model::storage::VolumeName;
use orchestrator_core::command::{Command, RegistryAuth, ServiceChange};
use orchestrator_core::diagnosis::impact::{self, Scope};
use orchestrator_core::{State, admission};
use tokio::task::spawn_blocking;

use super::request::JsonBody;
use super::response::{ApiError, ApiResult, ok};
use super::write::context;
use super::{Api, caller, lookup};

pub(super) async fn of_changes(api: Api, JsonBody(request): JsonBody<ImpactRequest>) -> ApiResult {
    let state = api.read().await?;
    request.changes.iter().try_for_each(|change| authorize(&state, change))?;
    // A forecast runs the planner, which must not hold up other requests.
    let reply = spawn_blocking(move || admission::preview(&state, request.changes, context()));
    ok(&reply.await.map_err(ApiError::internal)?)
}

/// A preview needs the permissions of the change itself.
fn authorize(state: &State, change: &ProposedChange) -> ApiResult<()> {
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
    let update = Command::UpdateService { id, version, change, registry_auth };
    Ok(caller.authorizer(state).request(&update)?)
}

pub(super) async fn of_drain(api: Api, Path(id): Path<String>) -> ApiResult {
    let state = api.read().await?;
    let (mut impacts, caller) =
        (impact::of_drain(&state, lookup::node(&state, &id)?), caller::current());
    impacts.retain(|it| caller.sees_service(&state, &it.service));
    ok(&impacts)
}

pub(super) async fn of_loss(api: Api, Path(id): Path<String>) -> ApiResult {
    let (state, members, caller) = (api.read().await?, api.cluster().members(), caller::current());
    let node = lookup::node(&state, &id)?.id;
    let loss = spawn_blocking(move || {
        let mut loss = impact::of_loss(&state, &members, node, context().now);
        loss.impacts.retain(|it| it.service.is_empty() || caller.sees_service(&state, &it.service));
        loss.data.retain(|it| caller.sees_service(&state, &it.service));
        loss
    });
    ok(&loss.await.map_err(ApiError::internal)?)
}

pub(super) async fn of_deploy(
    before: Arc<State>,
    after: State,
    changes: &[StackChange],
    followed: Vec<VolumeName>,
) -> ApiResult<Vec<Impact>> {
    let scope = Scope::of_deploy(&before, &after, changes, followed);
    let impacts = spawn_blocking(move || impact::assess(&before, after, &scope, context().now));
    impacts.await.map_err(ApiError::internal)
}
