//! `/swarm/upgrade`, `/swarm/finalize` and `/nodes/{id}/resync`.

use axum::extract::Path;
use model::FeatureLevel;
use model::api::{NodeVersion, UpgradeStatus};
use model::object::Node;
use model::spec::Role;
use orchestrator_core::state::released::behaviour::behaviour_changes;
use orchestrator_core::upgrade::{self, ManagerStates};

use super::response::{ApiError, ApiResult, ok};
use super::{Api, lookup};
use crate::consistency::TransferError;

pub(super) async fn show(api: Api) -> ApiResult {
    let mut managers = compare(&api).await?;
    let state = api.read().await?;
    let leader = api.cluster().members().leader;
    let nodes = state.nodes().map(|node| NodeVersion {
        id: node.id.to_string(),
        hostname: node.description.hostname.clone(),
        version: node.description.agent_version.clone(),
        supported_level: node.description.supported_level(),
        leader: leader == Some(node.id),
        manager: (node.spec.role == Role::Manager)
            .then(|| managers.remove(&node.id).unwrap_or_default()),
    });
    let mut nodes: Vec<NodeVersion> = nodes.collect();
    nodes.sort_by_cached_key(|node| (node.manager.is_none(), node.hostname.clone()));
    let (level, latest_level) = (state.level(), FeatureLevel::LATEST);
    let remaining_steps =
        if level < latest_level { upgrade::remaining_steps(&state) } else { String::new() };
    let changes = Some(behaviour_changes(&state));
    ok(&UpgradeStatus { level, latest_level, remaining_steps, nodes, changes })
}

pub(super) async fn finalize(api: Api) -> ApiResult {
    let managers = compare(&api).await?;
    let state = api.read().await?;
    if let Some(command) = upgrade::finalize(&state, &managers)? {
        api.write(state, command).await?;
    }
    show(api).await
}

pub(super) async fn resync(api: Api, Path(id): Path<String>) -> ApiResult {
    let state = api.read().await?;
    let node = lookup::node(&state, &id)?;
    api.cluster().resync(node.id).await.map_err(|error| not_transferred(node, &error))?;
    let managers = compare(&api).await?;
    ok(&managers.get(&node.id).cloned().unwrap_or_default())
}

pub(super) fn not_transferred(node: &Node, error: &TransferError) -> ApiError {
    ApiError::conflict(format!("node {}: {error}", node.description.hostname))
}

/// Reads first, so that without a leader the error says so.
async fn compare(api: &Api) -> ApiResult<ManagerStates> {
    api.read().await?;
    Ok(api.cluster().compare_states().await)
}
