//! `/cluster-volumes`: the volumes of all nodes. Docker's `/volumes` belongs to the host's engine.
//!
//! Names are query parameters, because those of host directories contain slashes.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use model::NodeId;
use model::api::{ClusterVolumes, VolumeClaims, VolumeCopy, VolumeNodeState};
use model::storage::VolumeName;
use model::wire::agent_call::{VOLUME_SIZES, VolumeSizes};
use orchestrator_core::Command;
use orchestrator_core::access::views;
use orchestrator_core::volumes::catalog::{self, removal};
use orchestrator_core::volumes::imported;
use transport::client::encoded;

use super::node_call::{NodeCall, TIMEOUT, fetch_each};
use super::request::{JsonBody, Params};
use super::response::{ApiError, ApiResult, ok};
use super::write::context;
use super::{Api, caller, lookup};

/// Deleting many files is slow. The client waits for two minutes.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(100);

pub(super) async fn list(api: Api, params: Params) -> ApiResult {
    let filters = params.filters(&["name", "service", "dangling"])?;
    let dangling = filters.flag("dangling")?;
    let state = api.read().await?;
    let mut found = catalog::list(&state, params.text("name"), params.text("node"))?;
    let (caller, name, exists) = (caller::current(), params.text("name"), !found.is_empty());
    found.retain_mut(|(_, copy)| views::volume(&state, &caller.permissions, copy));
    caller.require(name.is_empty() || !exists || !found.is_empty(), || {
        format!("volume {name} is not in your stacks")
    })?;
    found.retain(|(_, copy)| {
        filters.any("name", |part| copy.name.contains(part))
            && filters.any("service", |name| copy.services.iter().any(|user| user.name == name))
            && dangling.is_none_or(|dangling| dangling == copy.services.is_empty())
    });
    let mut wanted: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
    if params.flag("size") {
        for (node, copy) in &found {
            if copy.node_state == VolumeNodeState::Ready && !copy.shared {
                wanted.entry(*node).or_default().push(copy.name.clone());
            }
        }
    }
    let nodes = wanted.keys().copied().collect();
    let call = |node: NodeId| NodeCall::post(VOLUME_SIZES, &wanted.get(&node));
    let (sizes, missing) =
        fetch_each::<VolumeSizes>(api.cluster(), &state, nodes, TIMEOUT, call).await;
    let sizes: BTreeMap<NodeId, VolumeSizes> = sizes.into_iter().collect();
    let volumes = found.into_iter().map(|(node, copy)| {
        let name = VolumeName(copy.name.clone());
        VolumeCopy { size: sizes.get(&node).and_then(|sizes| sizes.get(&name)).copied(), ..copy }
    });
    ok(&ClusterVolumes { volumes: volumes.collect(), missing })
}

pub(super) async fn claim(
    api: Api,
    params: Params,
    JsonBody(claims): JsonBody<VolumeClaims>,
) -> ApiResult {
    let state = api.read().await?;
    let service = lookup::service(&state, required(&params, "service")?)?;
    let slots = claims.slots.iter().map(|it| (it.slot, it.node_id)).collect();
    let command = imported::from_swarm(&state, service, &slots, context().now)?;
    api.write(state, command).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) async fn forget(api: Api, params: Params) -> ApiResult {
    let name = VolumeName(required(&params, "name")?.to_owned());
    let node = if params.has("node") { required(&params, "node")? } else { "" };
    let state = api.read().await?;
    let (node, copy) = removal::copy_to_forget(&state, &name, node)?;
    api.write(state, Command::ForgetVolume { name, node }).await?;
    ok(&VolumeCopy { forgotten: true, ..copy })
}

pub(super) async fn choose(api: Api, params: Params) -> ApiResult {
    let name = VolumeName(required(&params, "name")?.to_owned());
    let state = api.read().await?;
    // The record of a removed node of that name has nothing to use.
    let host = required(&params, "node")?;
    let member = state.find_node(host).one().map(|it| it.id.to_string());
    let (node, _) = removal::one_copy(&state, &name, member.as_deref().unwrap_or(host))?;
    api.write(state, Command::UseVolume { name: name.clone(), node }).await?;
    let copies = catalog::list(&*api.read().await?, &name.0, "")?.into_iter();
    let volumes = copies.map(|(_, copy)| copy).collect();
    ok(&ClusterVolumes { volumes, missing: Vec::new() })
}

pub(super) async fn remove(api: Api, params: Params) -> ApiResult {
    let name = VolumeName(required(&params, "name")?.to_owned());
    let node = required(&params, "node")?;
    let node = removal::node_to_remove_from(&*api.read().await?, &name, node)?;
    let deleted = tokio::time::timeout(REMOVAL_TIMEOUT, delete_on(&api, &name, node)).await;
    let existed = deleted.map_err(|_| {
        let message = format!("the node did not respond in time; {name} may still be removed");
        ApiError::new(StatusCode::GATEWAY_TIMEOUT, message)
    })??;
    let state = api.read().await?;
    if state.volume(&name, node).is_some() {
        let written = api.write(state, Command::ForgetVolume { name: name.clone(), node }).await;
        written.map_err(|error| {
            let message = format!("{name} was deleted, but the cluster may still list it: {error}");
            ApiError::new(error.status, message)
        })?;
    } else if !existed && !params.flag("force") {
        // The engine's words, which scripts match.
        let message = format!("get {}: no such volume", name.0);
        return Err(ApiError::new(StatusCode::NOT_FOUND, message));
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Returns whether the engine had the volume. Nothing is forced, so the engine refuses if a
/// container takes the volume meanwhile.
async fn delete_on(api: &Api, name: &VolumeName, node: NodeId) -> ApiResult<bool> {
    let path = format!("/volumes/{}", encoded(&name.0));
    if !call_engine(api, node, NodeCall::get(&path)).await? {
        return Ok(false);
    }
    let filters = encoded(&serde_json::json!({"volume": [name]}).to_string());
    let call = NodeCall::get(&format!("/containers/json?all=1&filters={filters}"));
    let holders: Vec<removal::HoldingContainer> = call.json(api.cluster(), node).await?;
    removal::check_holders(&*api.read().await?, name, node, &holders)?;
    for holder in holders {
        let call = NodeCall::delete(&format!("/containers/{}", encoded(&holder.id)));
        call_engine(api, node, call).await?;
    }
    call_engine(api, node, NodeCall::delete(&path)).await
}

/// Makes the call; false if the engine has no such object.
async fn call_engine(api: &Api, node: NodeId, call: NodeCall) -> ApiResult<bool> {
    match call.open(api.cluster(), node).await {
        // The engine redirects names such as `..`.
        Ok(stream) => Ok(stream.head.status < 300),
        Err(error) if error.status == StatusCode::NOT_FOUND => Ok(false),
        Err(error) => Err(error),
    }
}

fn required<'a>(params: &'a Params, key: &str) -> ApiResult<&'a str> {
    match params.text(key) {
        "" => Err(ApiError::bad_request(format!("the {key} of the volume is missing"))),
        value => Ok(value),
    }
}
