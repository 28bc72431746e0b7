//! `/services`.

use axum::extract::{FromRequest as _, Path, Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use model::api::{Created, ServiceUpdated};
use model::object::Service;
use model::spec::{ModeKind, ServiceSpec};
use orchestrator_core::automation::{self, rollouts};
use orchestrator_core::check;
use orchestrator_core::command::{self, Command, RegistryAuth, ServiceChange};

use super::error::{ApiError, json};
use super::filter::Filters;
use super::request::{JsonBody, Params, registry_auth};
use super::stacks::versions;
use super::{Api, events, kept, logins, lookup, page, render};

const FILTERS: &[&str] = &["id", "label", "mode", "name", "runtime"];
const MODES: &[&str] = &["global", "global-job", "replicated", "replicated-job"];

pub(super) async fn list(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    let filters = params.filters(FILTERS)?;
    filters.only("mode", MODES)?;
    let state = api.read().await?;
    let with_status = params.flag("status");
    let with_defaults = params.flag("insertDefaults");
    let services = state
        .services_from(page::start(&params))
        .filter(|s| s.removed.is_none() && wanted(s, &filters));
    let services = services.map(|service| {
        let mut shown = render::service(&state, service);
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
    let spec = &service.spec;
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

pub(super) async fn inspect(
    State(api): State<Api>,
    Path(id): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let mut shown = render::service(&state, lookup::service(&state, &id)?);
    if params.flag("insertDefaults") {
        shown.spec = render::with_defaults(&shown.spec).into();
        shown.previous_spec = shown.previous_spec.map(|spec| render::with_defaults(&spec).into());
    }
    Ok(json(StatusCode::OK, &shown))
}

pub(super) async fn create(
    State(api): State<Api>,
    headers: HeaderMap,
    JsonBody(mut spec): JsonBody<ServiceSpec>,
) -> Result<Response, ApiError> {
    check::probes(&spec)?;
    let mut notes = automation::admit(&mut spec, None)?;
    notes.extend(check::routes(&api.0.cluster.state(), &spec, None)?);
    if versions::has_files(&spec) {
        let state = api.read().await?;
        versions::follow(&state, &mut spec, None);
    }
    let registry_auth = registry_auth(&headers);
    let command = Command::CreateService { spec: Box::new(spec), registry_auth };
    let mut response = api.propose(command).await?;
    if let command::Response::Created { warnings, .. } = &mut response {
        warnings.extend(notes);
    }
    created(response)
}

/// The response to a create request.
pub(super) fn created(response: command::Response) -> Result<Response, ApiError> {
    match response {
        command::Response::Created { id, warnings } => {
            Ok(json(StatusCode::CREATED, &Created { id: id.to_string(), warnings }))
        }
        other => Err(unexpected(&other)),
    }
}

/// The error for a response that does not match its command.
pub(super) fn unexpected(response: &command::Response) -> ApiError {
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("unexpected answer {response:?}"))
}

pub(super) async fn update(
    State(api): State<Api>,
    Path(id): Path<String>,
    params: Params,
    headers: HeaderMap,
    body: Request,
) -> Result<Response, ApiError> {
    let version = params.version("service")?;
    let mut change = match params.text("rollback") {
        "" | "none" => {
            let JsonBody(spec) = JsonBody::from_request(body, &()).await?;
            ServiceChange::Spec(spec)
        }
        // The request body is ignored.
        "previous" => ServiceChange::Rollback,
        other => {
            return Err(ApiError::bad_request(format!("unrecognized rollback option {other}")));
        }
    };
    let from = match params.text("registryAuthFrom") {
        "" | "spec" => logins::AuthFrom::Spec,
        "previous-spec" => logins::AuthFrom::PreviousSpec,
        what => {
            let message = format!("unsupported registryAuthFrom value {what}");
            return Err(ApiError::bad_request(message));
        }
    };
    let state = api.read().await?;
    let service = lookup::service(&state, &id)?;
    let id = service.id;
    match (&mut change, params.text("hostIPFrom")) {
        (ServiceChange::Spec(spec), "") => kept::addresses(&service.spec, spec),
        // The client knows the field and has left it out on purpose.
        (ServiceChange::Spec(_), "spec") | (ServiceChange::Rollback, _) => {}
        (ServiceChange::Spec(_), what) => {
            let message = format!("unsupported hostIPFrom value {what}; allowed: spec");
            return Err(ApiError::bad_request(message));
        }
    }
    let mut notes = Vec::new();
    match &mut change {
        // It is refused as stale; its replica count must not be taken for a user's wish.
        _ if version != service.meta.version => {}
        ServiceChange::Spec(spec) => notes = automation::admit(spec, Some(service))?,
        ServiceChange::Rollback => {}
    }
    if let ServiceChange::Spec(spec) = &mut change {
        check::probes(spec)?;
        notes.extend(check::routes(&state, spec, Some(service))?);
        versions::follow(&state, spec, Some(&service.spec));
        if version == service.meta.version {
            rollouts::admit_update(&state, spec, service, events::now())?;
        }
    }
    let registry_auth = match &change {
        ServiceChange::Spec(spec) => {
            let sent = registry_auth(&headers);
            let previous = from == logins::AuthFrom::PreviousSpec;
            if previous && sent.is_none() && service.previous_spec.is_none() {
                return Err(ApiError::bad_request("service does not have a previous spec"));
            }
            logins::after(service, spec, sent.as_deref(), from)
        }
        ServiceChange::Rollback if service.rollback_spec().is_none() => {
            let message = format!("service {id} does not have a previous spec");
            return Err(ApiError::bad_request(message));
        }
        // A rollback restores the previous login.
        ServiceChange::Rollback => {
            change = rollouts::rollback(&state, service, events::now())?;
            RegistryAuth::Keep
        }
    };
    match api.propose(Command::UpdateService { id, version, change, registry_auth }).await? {
        command::Response::Updated { mut warnings } => {
            warnings.append(&mut notes);
            let warnings = (!warnings.is_empty()).then_some(warnings);
            Ok(json(StatusCode::OK, &ServiceUpdated { warnings }))
        }
        _ => Ok(json(StatusCode::OK, &ServiceUpdated::default())),
    }
}

pub(super) async fn remove(
    State(api): State<Api>,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let id = lookup::service(&state, &id)?.id;
    api.propose(Command::RemoveService { id }).await?;
    Ok(StatusCode::OK.into_response())
}
