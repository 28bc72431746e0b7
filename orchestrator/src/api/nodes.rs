//! `/nodes`.

use std::time::Duration;

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use model::object::Node;
use model::spec::NodeSpec;
use model::wire::agent_call::MESH_PATHS;
use orchestrator_core::command::{Command, Force};

use super::filter::Filters;
use super::node_call::NodeCall;
use super::request::{JsonBody, Params};
use super::response::{ApiResult, ok};
use super::{Api, lookup, page, render};

const FILTERS: &[&str] = &["id", "label", "membership", "name", "node.label", "role"];

/// Commands inspect a node before they change it, so a silent one must not hold them up.
const PATHS_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn list(api: Api, params: Params) -> ApiResult {
    let filters = params.filters(FILTERS)?;
    filters.only("role", &["manager", "worker"])?;
    filters.only("membership", &["accepted", "pending"])?;
    let state = api.read().await?;
    let (members, authorities) = (api.cluster().members(), api.authorities(&state));
    let nodes = state.nodes_from(page::start(&params)).filter(|node| wanted(node, &filters));
    let nodes = nodes.map(|node| render::node(&state, node, &members, &authorities));
    page::list(&params, nodes, |shown| &shown.id)
}

/// Every node that has joined is an accepted member; there are no others.
fn wanted(node: &Node, filters: &Filters) -> bool {
    let name = if node.spec.name.is_empty() { &node.description.hostname } else { &node.spec.name };
    filters.any("id", |value| node.id.to_string().starts_with(value))
        && filters.begins("name", name)
        && filters.labels("label", &node.description.engine.labels)
        && filters.labels("node.label", &node.spec.labels)
        && filters.is("role", node.spec.role.name())
        && filters.is("membership", "accepted")
}

pub(super) async fn inspect(api: Api, Path(id): Path<String>) -> ApiResult {
    let state = api.read().await?;
    let node = lookup::node(&state, &id)?;
    let (members, authorities) = (api.cluster().members(), api.authorities(&state));
    let mut shown = render::node(&state, node, &members, &authorities);
    if let Some(encryption) = shown.encryption.as_mut().filter(|_| node.status.takes_orders()) {
        let paths = NodeCall::post(MESH_PATHS, &()).json(api.cluster(), node.id);
        encryption.paths =
            tokio::time::timeout(PATHS_TIMEOUT, paths).await.ok().and_then(Result::ok);
    }
    ok(&shown)
}

pub(super) async fn update(
    api: Api,
    Path(id): Path<String>,
    params: Params,
    JsonBody(spec): JsonBody<NodeSpec>,
) -> ApiResult {
    let version = params.version("node")?;
    let state = api.read().await?;
    let id = lookup::node(&state, &id)?.id;
    api.write(state, Command::UpdateNode { id, version, spec: Box::new(spec) }).await?;
    Ok(StatusCode::OK.into_response())
}

pub(super) async fn remove(api: Api, Path(id): Path<String>, params: Params) -> ApiResult {
    let force = if params.flag("force") { Force::Yes } else { Force::No };
    let state = api.read().await?;
    let id = lookup::node(&state, &id)?.id;
    api.write(state, Command::RemoveNode { id, force }).await?;
    Ok(StatusCode::OK.into_response())
}
