//! `/services`.

use std::slice;

use axum::extract::{FromRequest as _, Path, Request};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use model::api::{Created, ServiceRelease, ServiceUpdated};
use model::object::Service;
use model::spec::{ModeKind, ServiceSpec};
use orchestrator_core::admission::{self, AuthFrom, HostIpFrom, UpdateOptions};
use orchestrator_core::command::{Command, ObjectRef, RegistryAuth, ServiceChange};

use super::filter::Filters;
use super::request::{JsonBody, Params, registry_auth};
use super::response::{ApiError, ApiResult, json, ok};
use super::write::Written;
use super::{Api, caller, digests, lookup, page, render};
use crate::backend::node_call;

const FILTERS: &[&str] = &["id", "label", "mode", "name", "runtime"];
const MODES: &[&str] = &["global", "global-job", "replicated", "replicated-job"];

pub(super) async fn list(api: Api, params: Params) -> ApiResult {
    let filters = params.filters(FILTERS)?;
    filters.only("mode", MODES)?;
    let (state, caller) = (api.read().await?, caller::current());
    let with_status = params.flag("status");
    let with_defaults = params.flag("insertDefaults");
    let services = state
        .services_from(page::start(&params))
        .filter(|s| s.removed.is_none() && wanted(s, &filters))
        .filter(|s| caller.sees(&state, ObjectRef::Service(s.id)));
    let services = services.map(|service| {
        let mut shown = render::docker_service(&state, service);
        if with_status {
            shown.service_status = Some(render::service_status(&state, service));
        }
        if with_defaults {
            shown.spec = render::with_defaults(&shown.spec).into();
        }
        shown
    });
    page::list(&params, services, |shown| &shown.id)
}

fn wanted(service: &Service, filters: &Filters) -> bool {
    let spec = service.shown_spec();
    let mode = match spec.mode.kind() {
        ModeKind::Replicated { .. } => "replicated",
        ModeKind::Global => "global",
        ModeKind::ReplicatedJob { .. } => "replicated-job",
        ModeKind::GlobalJob => "global-job",
    };
    let runtime = spec.task_template.runtime.as_str();
    filters.any("id", |value| service.id.to_string().starts_with(value))
        && filters.begins("name", &spec.name)
        && filters.labels("label", &spec.labels)
        && filters.is("mode", mode)
        && filters.is("runtime", if runtime.is_empty() { "container" } else { runtime })
}

pub(super) async fn inspect(api: Api, Path(id): Path<String>, params: Params) -> ApiResult {
    let state = api.read().await?;
    let mut shown = render::docker_service(&state, lookup::service(&state, &id)?);
    if params.flag("insertDefaults") {
        shown.spec = render::with_defaults(&shown.spec).into();
        shown.previous_spec = shown.previous_spec.map(|spec| render::with_defaults(&spec).into());
    }
    ok(&shown)
}

pub(super) async fn create(
    api: Api,
    params: Params,
    headers: HeaderMap,
    JsonBody(mut spec): JsonBody<ServiceSpec>,
) -> ApiResult {
    let unpinned = digests::pin(&api, &params, &headers, slice::from_mut(&mut spec)).await?;
    let (spec, registry_auth) = (without_client_options(spec), registry_auth(&headers));
    let is_held = params.flag("hold");
    let mut written = api.propose(Command::CreateService { spec, registry_auth, is_held }).await?;
    written.warnings.extend(unpinned);
    created(written)
}

pub(super) async fn release(
    api: Api,
    Path(id): Path<String>,
    JsonBody(ServiceRelease { nodes }): JsonBody<ServiceRelease>,
) -> ApiResult {
    let state = api.read().await?;
    let id = lookup::service(&state, &id)?.id;
    api.write(state, Command::ReleaseService { id, nodes }).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// dockerode repeats a request's parameters in its body, the registry's password among them.
fn without_client_options(mut spec: ServiceSpec) -> Box<ServiceSpec> {
    for name in ["version", "authconfig", "registryAuthFrom", "rollback"] {
        spec.extra.remove(name);
    }
    Box::new(spec)
}

/// The response to a create request.
pub(super) fn created(written: Written) -> ApiResult {
    let id = written.id()?.to_string();
    Ok(json(StatusCode::CREATED, &Created { id, warnings: written.warnings }))
}

/// The engine's `/distribution/{image}/json` for the service's tag. Clients never get its login.
pub(super) async fn distribution(api: Api, Path(id): Path<String>) -> ApiResult {
    let state = api.read().await?;
    let (tag, login) = admission::tag_with_login(lookup::deployed_service(&state, &id)?);
    let answer = tokio::time::timeout(node_call::TIMEOUT, digests::inspect(&api, tag, login)).await;
    ok(&answer.map_err(|_| ApiError::unavailable("the registry did not answer"))??)
}

pub(super) async fn update(
    api: Api,
    Path(id): Path<String>,
    params: Params,
    headers: HeaderMap,
    body: Request,
) -> ApiResult {
    let version = params.version("service")?;
    let mut warnings = Vec::new();
    let change = match params.text("rollback") {
        "" | "none" => {
            let JsonBody(mut spec) = JsonBody::from_request(body, &()).await?;
            warnings = digests::pin(&api, &params, &headers, slice::from_mut(&mut spec)).await?;
            ServiceChange::Spec(without_client_options(spec))
        }
        // The request body is ignored.
        "previous" => ServiceChange::Rollback,
        other => {
            return Err(ApiError::bad_request(format!("unrecognized rollback option {other}")));
        }
    };
    let auth_from = match params.text("registryAuthFrom") {
        "" | "spec" => AuthFrom::Spec,
        "previous-spec" => AuthFrom::PreviousSpec,
        what => {
            let message = format!("unsupported registryAuthFrom value {what}");
            return Err(ApiError::bad_request(message));
        }
    };
    let state = api.read().await?;
    let id = lookup::service(&state, &id)?.id;
    let host_ip_from = match (params.text("hostIPFrom"), &change) {
        ("", _) | (_, ServiceChange::Rollback) => HostIpFrom::Service,
        ("spec", _) => HostIpFrom::Spec,
        (what, _) => {
            let message = format!("unsupported hostIPFrom value {what}; allowed: spec");
            return Err(ApiError::bad_request(message));
        }
    };
    let registry_auth = registry_auth(&headers).map_or(RegistryAuth::Keep, RegistryAuth::Set);
    let command = Command::UpdateService { id, version, change, registry_auth };
    let options =
        UpdateOptions { auth_from, host_ip_from, accepts_data_loss: params.flag("acceptDataLoss") };
    let request = admission::Request::Write(command, options);
    warnings.extend(api.write(state, request).await?.warnings);
    let warnings = (!warnings.is_empty()).then_some(warnings);
    ok(&ServiceUpdated { warnings })
}

pub(super) async fn remove(api: Api, Path(id): Path<String>) -> ApiResult {
    let state = api.read().await?;
    let id = lookup::service(&state, &id)?.id;
    api.write(state, Command::RemoveService { id }).await?;
    Ok(StatusCode::OK.into_response())
}
