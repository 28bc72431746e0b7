//! `/status`, `/ingress`, `/explain`, and a service's progress and diff. The rules are in
//! [`orchestrator_core::diagnosis`].

use axum::extract::Path;
use model::api::IngressStatus;
use model::object::{Revision, Service};
use orchestrator_core::access::views;
use orchestrator_core::diagnosis::{ServiceNotes, diff, explain, ingress, progress, status};
use orchestrator_core::{State, volumes};

use super::request::Params;
use super::response::{ApiError, ApiResult, ok};
use super::{Api, caller, lookup, node_call, render, tasks};
use crate::backend::health::assess;
use crate::host::clock;
use crate::operations::queries;

pub(super) async fn status(api: Api) -> ApiResult {
    let renewals = api.controllers().renewals.clone();
    let whole = assess(api.cluster(), renewals).await?;
    let state = api.cluster().state();
    let mut shown = status::abridge(views::status(&state, &caller::current().permissions, whole));
    let in_doubt = volumes::to_measure(&state, &shown.problems);
    let found =
        queries::inspect_copies(api.cluster(), &in_doubt, &Default::default(), node_call::TIMEOUT)
            .await;
    volumes::add_measurements(&state, &mut shown.problems, &found);
    ok(&shown)
}

pub(super) async fn ingress(api: Api) -> ApiResult {
    let state = api.read().await?;
    ok(&views::ingress(&state, &caller::current().permissions, ingress_status(&api, &state)))
}

pub(super) async fn retry_orders(api: Api) -> ApiResult {
    // Only the leader's controllers order certificates.
    api.read().await?;
    let mut hosts = Vec::new();
    api.0.controllers.send_modify(|all| hosts = all.renewals.request_retry());
    ok(&model::api::RetriedOrders { hosts })
}

fn ingress_status(api: &Api, state: &State) -> IngressStatus {
    // A copy, so that the controllers do not wait while certificates are parsed.
    let renewals = api.controllers().renewals.clone();
    ingress::status(state, &renewals, crate::site_certificates::parse, clock())
}

pub(super) async fn explain(api: Api, Path((kind, id)): Path<(String, String)>) -> ApiResult {
    let state = api.read().await?;
    let now = clock().max(state.clock());
    let caller = caller::current();
    caller.require(kind != "node" || caller.permissions.views_all(), || {
        "a node's explanation covers all stacks".to_owned()
    })?;
    let explained = match kind.as_str() {
        "service" => {
            let service = lookup::service(&state, &id)?;
            explain::service(&state, service, &notes(&api, &state, service), now)
        }
        "task" => explain::task(&state, tasks::find(&state, &id)?),
        "node" => {
            let (node, members) = (lookup::node(&state, &id)?, api.cluster().members());
            explain::node(&state, node, &members, telemetry::version(), now)
        }
        other => {
            let message = format!("cannot explain {other:?}: service, task or node");
            return Err(ApiError::bad_request(message));
        }
    };
    ok(&explained)
}

fn notes(api: &Api, state: &State, service: &Service) -> ServiceNotes {
    let trial = api.controllers().trials.explain(state, service);
    let autoscale = service.settings.autoscale.as_ref();
    let autoscaler = autoscale.map(|it| api.controllers().autoscaler.explain(service, it));
    let routes = state
        .is_routed(&service.spec)
        .then(|| ingress::sentences(ingress_status(api, state), service));
    ServiceNotes { trial, autoscaler, routes: routes.unwrap_or_default() }
}

pub(super) async fn progress(api: Api, Path(id): Path<String>, params: Params) -> ApiResult {
    let state = api.read().await?;
    let service = lookup::service(&state, &id)?;
    let trial = api.controllers().trials.explain(&state, service);
    let wanted: u64 = match params.text("revision") {
        "" => u64::MAX,
        text => text.parse().map_err(|_| {
            ApiError::bad_request(format!("revision: {text:?} is not a log position"))
        })?,
    };
    let mut report = progress::report(&state, service, trial, clock());
    if let Some(newest) = report.revision {
        let revision = wanted.min(newest);
        let lagging = api.cluster().lagging_nodes(Revision(revision)).await?;
        report.revision = Some(revision);
        progress::add_lagging(&mut report, &state, &lagging);
    }
    ok(&report)
}

/// From a service's previous spec to its current one.
pub(super) async fn diff(api: Api, Path(id): Path<String>) -> ApiResult {
    let state = api.read().await?;
    let service = render::service(&state, lookup::service(&state, &id)?);
    let changed = service.previous_spec.map(|previous| diff::fields(&previous, &service.spec));
    ok(&changed.unwrap_or_default())
}
