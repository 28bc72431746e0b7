//! Asks the nodes what the plan of a deploy needs to know and the state does not have.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::StatusCode;
use futures_util::StreamExt as _;
use model::api::{MissingNode, StackRequest};
use model::object::{Node, NodeState};
use model::wire::agent_call::{COMPARE_PATHS, PathComparison};
use model::{Millis, NodeId};
use orchestrator_core::State;
use orchestrator_core::admission::stack::{
    self, ComposeContainer, ComposeContainers, EngineNetworks, PathComparisons, TaggedImage,
    TaggedImages, new_plain_services,
};
use orchestrator_core::upgrade::Feature;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;
use transport::backoff::Backoff;
use transport::client::encoded;

use crate::api::response::{ApiError, ApiResult};
use crate::api::write::context;
use crate::api::{Api, caller};
use crate::backend::node_call::{self, NodeCall};

/// A node lists a volume within this time, which a script may have created just before its deploy.
const LISTING_TIME: Millis = Millis::from_secs(3);
/// Within this time, a silent node has connected to a new leader or counts as down.
const PATIENCE: Duration = Duration::from_secs(20);
/// The tags that are asked for at a time.
const CONCURRENCY: usize = 16;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(2));

/// Asks the nodes what a deploy from another checkout would leave behind.
pub(super) async fn compare_paths(
    api: &Api,
    name: &str,
    request: &StackRequest,
) -> ApiResult<PathComparisons> {
    let state = api.read().await?;
    if !stack::absent_volumes(&state, request).is_empty() {
        tokio::time::sleep(LISTING_TIME.into()).await;
    }
    let pairs = stack::paths_to_compare(&state, name, request, context().now);
    if pairs.is_empty() {
        return Ok(PathComparisons::new());
    }
    caller::current().authorizer(&state).deploy(name, request)?;
    // Agents of a release never answer. Admission decides whether it can do without an answer.
    let patience =
        if state.require(Feature::StackData).is_ok() { PATIENCE } else { Duration::ZERO };
    let is_asked = |node: &Node| pairs.contains_key(&node.id) && node.status.takes_orders();
    let call = |node| NodeCall::post(COMPARE_PATHS, &pairs[&node]);
    let (answers, _) = ask::<Vec<PathComparison>>(api, patience, is_asked, call).await?;
    let answers = answers.into_iter().flat_map(|(node, found)| {
        pairs[&node].iter().map(move |pair| (node, pair.old.clone())).zip(found)
    });
    Ok(answers.collect())
}

/// Asks the engines for a Compose project that the deploy would succeed.
pub(super) async fn compose_containers(
    api: &Api,
    name: &str,
    request: &StackRequest,
) -> ApiResult<ComposeContainers> {
    let state = api.read().await?;
    if new_plain_services(&state, request).next().is_none() {
        return Ok(ComposeContainers::new());
    }
    caller::current().authorizer(&state).deploy(name, request)?;
    let filters = json!({"label": ["com.docker.compose.project"]}).to_string();
    let path = format!("/containers/json?all=1&filters={}", encoded(&filters));
    let mut found: BTreeMap<_, Vec<ComposeContainer>> = from_all(api, &path).await?;
    for (node, containers) in &mut found {
        containers
            .retain(|it| new_plain_services(&state, request).any(|spec| it.is_of(name, spec)));
        for container in containers {
            let call = || NodeCall::get(&format!("/containers/{}/json", encoded(&container.id)));
            let (inspected, _): (Vec<(_, Value)>, _) =
                node_call::fetch(api.cluster(), &state, [*node].into(), call).await;
            container.starts_with_engine =
                inspected.iter().any(|it| it.1["HostConfig"]["RestartPolicy"]["Name"] == "always");
        }
    }
    Ok(found)
}

/// Asks the engines which addresses they use themselves.
pub(super) async fn engine_networks(
    api: &Api,
    name: &str,
    request: &StackRequest,
) -> ApiResult<EngineNetworks> {
    let state = api.read().await?;
    if stack::new_subnets(&state, request).next().is_none() {
        return Ok(EngineNetworks::new());
    }
    caller::current().authorizer(&state).deploy(name, request)?;
    from_all(api, "/networks").await
}

/// Asks the engines what they have under the tags that no digest pins.
pub(super) async fn tagged_images(
    api: &Api,
    name: &str,
    request: &StackRequest,
) -> ApiResult<TaggedImages> {
    let (state, tags) = (api.read().await?, stack::unpinned_tags(request));
    if !tags.is_empty() {
        caller::current().authorizer(&state).deploy(name, request)?;
    }
    let calls = Vec::from_iter(tags.into_iter().map(|tag| images_of(api, &state, name, tag)));
    Ok(futures_util::stream::iter(calls).buffered(CONCURRENCY).collect().await)
}

async fn images_of(
    api: &Api,
    state: &State,
    stack: &str,
    tag: &str,
) -> (String, BTreeMap<NodeId, TaggedImage>) {
    let get = async |nodes, path: String| -> Vec<(NodeId, Value)> {
        node_call::fetch(api.cluster(), state, nodes, || NodeCall::get(&path)).await.0
    };
    let ready = state.nodes().filter(|it| runs_engine(it)).map(|it| it.id);
    let containers = stack::containers_with_tag(state, stack, tag);
    let mut found = BTreeMap::new();
    for (node, image) in get(ready.collect(), format!("/images/{}/json", encoded(tag))).await {
        let mut is_unused = false;
        for (_, id) in containers.iter().filter(|it| it.0 == node) {
            let container = get([node].into(), format!("/containers/{}/json", encoded(id))).await;
            is_unused |= container.iter().any(|it| it.1["Image"] != image["Id"]);
        }
        let tagged = TaggedImage {
            architecture: image["Architecture"].as_str().unwrap_or_default().to_owned(),
            version: version_of(&image),
            is_pulled: image["RepoDigests"].get(0).is_some(),
            is_unused,
        };
        found.insert(node, tagged);
    }
    (tag.to_owned(), found)
}

/// A digest of an image's layers and settings, which every engine reports alike but for empty values.
fn version_of(image: &Value) -> String {
    const SETTINGS: [&str; 10] = [
        "Cmd",
        "Entrypoint",
        "Env",
        "ExposedPorts",
        "Healthcheck",
        "Labels",
        "StopSignal",
        "User",
        "Volumes",
        "WorkingDir",
    ];
    let is_set = |it: &Value| ![json!(null), json!(""), json!([]), json!({})].contains(it);
    let settings = SETTINGS.map(|key| Some(&image["Config"][key]).filter(|it| is_set(it)));
    let mut all = json!([image["RootFS"]["Layers"], settings]);
    all.sort_all_objects();
    data_encoding::HEXLOWER.encode(&Sha256::digest(all.to_string())[..8])
}

fn runs_engine(node: &Node) -> bool {
    node.status.state == NodeState::Ready && !node.description.conditions.engine_down
}

/// The answers of all engines that run. The guards must not pass for lack of one.
async fn from_all<T: DeserializeOwned>(api: &Api, path: &str) -> ApiResult<BTreeMap<NodeId, T>> {
    let (found, missing) = ask(api, PATIENCE, runs_engine, |_| NodeCall::get(path)).await?;
    let Some(MissingNode { name, error, .. }) = missing.first() else { return Ok(found) };
    Err(ApiError::new(
        StatusCode::CONFLICT,
        format!(
            "{name} did not say whether its containers and networks conflict with the new services ({error}). Nothing was changed; see `swarmctl status`, and deploy again"
        ),
    ))
}

/// Repeats the call to silent nodes for that long. Returns the answers, and the nodes that gave none.
async fn ask<T: DeserializeOwned>(
    api: &Api,
    patience: Duration,
    is_asked: impl Fn(&Node) -> bool,
    call: impl Fn(NodeId) -> NodeCall,
) -> ApiResult<(BTreeMap<NodeId, T>, Vec<MissingNode>)> {
    let (deadline, mut backoff) = (Instant::now() + patience, BACKOFF);
    let mut found = BTreeMap::new();
    loop {
        let state = api.read().await?;
        let open = state.nodes().filter(|it| is_asked(it) && !found.contains_key(&it.id));
        let nodes = open.map(|it| it.id).collect();
        let (answers, missing) =
            node_call::fetch_each(api.cluster(), &state, nodes, node_call::TIMEOUT, &call).await;
        found.extend(answers);
        if missing.is_empty() || Instant::now() >= deadline {
            return Ok((found, missing));
        }
        backoff.pause().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_depends_on_layers_and_settings_but_not_on_the_engine() {
        let version = |id: &str, layer: &str, config: Value| {
            version_of(&json!({"Id": id, "RootFS": {"Layers": [layer]}, "Config": config}))
        };
        let first = version("1", "a", json!({"Env": ["A=1"]}));
        let older = json!({"Env": ["A=1"], "Cmd": null, "User": "", "Hostname": "h", "Labels": {}});
        assert_eq!(version("2", "a", older), first);
        assert_ne!(version("1", "a", json!({"Env": ["A=2"]})), first);
        assert_ne!(version("1", "b", json!({"Env": ["A=1"]})), first);
    }
}
