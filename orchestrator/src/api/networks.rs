//! `/networks`: cluster networks. Each engine lists its own local networks.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use model::NetworkId;
use model::api::NetworkCreated;
use model::object::Network;
use model::spec::NetworkSpec;
use orchestrator_core::State;
use orchestrator_core::check::PREDEFINED_NETWORKS;
use orchestrator_core::command::{Command, ObjectRef};

use super::filter::Filters;
use super::request::{JsonBody, Params};
use super::response::{ApiError, ApiResult, json, ok};
use super::{Api, caller, lookup, page, render};

const FILTERS: &[&str] = &["dangling", "driver", "id", "label", "name", "scope", "type"];

pub(super) async fn list(api: Api, params: Params) -> ApiResult {
    let filters = params.filters(FILTERS)?;
    filters.only("type", &["builtin", "custom"])?;
    filters.only("scope", &["global", "local", "swarm"])?;
    let dangling = filters.flag("dangling")?;
    let (state, caller) = (api.read().await?, caller::current());
    let used = LazyCell::new(|| used_networks(&state));
    let networks = state.networks_from(page::start(&params)).filter(|network| {
        network.removed.is_none()
            && caller.sees(&state, ObjectRef::Network(network.id))
            && wanted(network, &filters)
            && dangling.is_none_or(|requested| requested != used.contains(&network.id))
    });
    let networks = networks.map(|network| render::network(network));
    page::list(&params, networks, |shown| &shown.id)
}

fn wanted(network: &Network, filters: &Filters) -> bool {
    let spec = &network.spec;
    filters.any("id", |value| network.id.to_string().starts_with(value))
        // Unlike other names, Docker matches network names by substring.
        && filters.any("name", |value| spec.name.contains(value))
        && filters.labels("label", &spec.labels)
        && filters.is("driver", if spec.driver.is_empty() { "overlay" } else { &spec.driver })
        && filters.is("scope", "swarm")
        && filters.is("type", "custom")
}

/// The networks that have a task, a standalone container or a virtual address.
fn used_networks(state: &State) -> BTreeSet<NetworkId> {
    let of_services = state.services().flat_map(|service| service.endpoint.vips.keys().copied());
    let live = state.tasks().filter(|task| !task.status.state.is_terminal());
    let attached = state.networks().filter(|it| !it.containers.is_empty()).map(|it| it.id);
    of_services
        .chain(attached)
        .chain(live.flat_map(|task| &task.attachments).map(|a| a.network))
        .collect()
}

pub(super) async fn inspect(api: Api, Path(id): Path<String>, params: Params) -> ApiResult {
    let state = api.read().await?;
    let scope = params.text("scope");
    if !matches!(scope, "" | "swarm") {
        return Err(ApiError::not_found("network", &id));
    }
    let network = match lookup::network(&state, &id) {
        Ok(network) => network,
        Err(error) => return ok(&render::predefined(&state, &id).ok_or(error)?),
    };
    let mut shown = render::network(network);
    // Services of several stacks may be on it.
    if params.flag("verbose") && caller::current().permissions.views_all() {
        shown.services = render::network_services(&state, network);
    }
    ok(&shown)
}

pub(super) async fn create(api: Api, JsonBody(spec): JsonBody<NetworkSpec>) -> ApiResult {
    let written = api.propose(Command::CreateNetwork { spec: Box::new(spec) }).await?;
    let reply =
        NetworkCreated { id: written.id()?.to_string(), warning: written.warnings.join("; ") };
    Ok(json(StatusCode::CREATED, &reply))
}

pub(super) async fn remove(api: Api, Path(id): Path<String>) -> ApiResult {
    let state = api.read().await?;
    if PREDEFINED_NETWORKS.contains(&id.as_str()) && state.network_named(&id).is_none() {
        let message = format!("{id} is a pre-defined network and cannot be removed");
        return Err(ApiError::new(StatusCode::FORBIDDEN, message));
    }
    let id = lookup::network(&state, &id)?.id;
    api.write(state, Command::RemoveNetwork { id }).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
