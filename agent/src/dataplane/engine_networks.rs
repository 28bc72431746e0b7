//! The engine's side of a cluster network: a plain bridge network on the bridge that the data plane owns.
//!
//! The data plane creates the bridge and the tunnel. The engine is configured to use that bridge,
//! so that containers get their addresses and namespaces as usual. A label identifies the engine's
//! network.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_core::net::overlay::bridge_name;
use http::Method;
use model::NetworkId;
use model::object::Revision;
use model::wire::orders::NetworkOrder;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, watch};

use super::Desired;
use crate::engine::http::{UnixEndpoint, if_found};
use crate::engine::{EngineError, EngineResult};

/// The label that links an engine network to its cluster network.
pub const LABEL: &str = "swarmctl.network";

/// The label that tells the agents of one engine apart: the socket of the creator's data plane. It
/// outlasts a membership, because a network that is in use when its node leaves is removed later.
const OWNER: &str = "swarmctl.owner";

/// The label of an empty network that only keeps a name known to the engine, for containers on the
/// cluster network with this id.
pub const PLACEHOLDER: &str = "swarmctl.placeholder";

const DEADLINE: Duration = Duration::from_secs(60);

/// How long a network's rejection may be caused by our own unanswered request.
const PENDING_CREATE_WINDOW: Duration = Duration::from_secs(600);

/// The cleanup intervals: while a container still uses an obsolete engine network, and otherwise.
const IN_USE_INTERVAL: Duration = Duration::from_secs(2);
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// Whether an engine's network is a half of a cluster network, or a placeholder for one.
#[must_use]
pub fn is_half(network: &Value) -> bool {
    label(network).is_some() || network["Labels"][PLACEHOLDER].is_string()
}

/// The cluster network of a half.
pub(crate) fn label(network: &Value) -> Option<NetworkId> {
    network.get("Labels")?.get(LABEL)?.as_str()?.parse().ok()
}

/// Networks of release 0.1.0 name no owner.
fn is_own(network: &Value, owner: &str) -> bool {
    network["Labels"][OWNER].as_str().is_none_or(|named| named == owner)
}

/// Presents an engine network as the cluster network that it belongs to.
#[must_use]
pub fn as_overlay(mut network: Value) -> Value {
    if let Some(id) = label(&network) {
        network["Id"] = json!(id);
    }
    if let Some(Value::Object(range)) = network.pointer_mut("/IPAM/Config/0") {
        range.remove("IPRange");
    }
    network["Driver"] = json!("overlay");
    network["Scope"] = json!("swarm");
    if let Some(labels) = network.get_mut("Labels").and_then(Value::as_object_mut) {
        labels.remove(LABEL);
        labels.remove(OWNER);
    }
    network
}

/// Whether a cluster network, as a worker shows it, matches `filters` (Docker's JSON, in either
/// form). The engine has validated them; unknown filters are ignored.
#[must_use]
pub fn fits(network: &Value, filters: &str) -> bool {
    let filters: BTreeMap<String, Value> = serde_json::from_str(filters).unwrap_or_default();
    let text = |key: &str| network.get(key).and_then(Value::as_str).unwrap_or("");
    filters.iter().all(|(key, requested)| {
        let values: Vec<&str> = match requested {
            Value::Object(set) => set.keys().map(String::as_str).collect(),
            Value::Array(list) => list.iter().filter_map(Value::as_str).collect(),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
        };
        let any = |fits: &dyn Fn(&str) -> bool| values.is_empty() || values.iter().any(|v| fits(v));
        match key.as_str() {
            "name" => any(&|value| text("Name").contains(value)),
            "id" => any(&|value| text("Id").contains(value)),
            "driver" => any(&|value| text("Driver") == value),
            "scope" => any(&|value| text("Scope") == value),
            "type" => any(&|value| value == "custom"),
            "dangling" => any(&|value| matches!(value, "0" | "false")),
            "label" => values.iter().all(|value| {
                let (name, wanted) = value.split_once('=').unwrap_or((value, ""));
                let found = network.get("Labels").and_then(|labels| labels.get(name));
                found.is_some_and(|found| wanted.is_empty() || found == wanted)
            }),
            _ => true,
        }
    })
}

/// The create body of the engine's half.
fn body(order: &NetworkOrder, name: &str, owner: &str, mtu: u32) -> Value {
    let mut labels = order.labels.clone();
    labels.insert(LABEL.to_owned(), order.id.to_string());
    labels.insert(OWNER.to_owned(), owner.to_owned());
    json!({
        "Name": name,
        // Without it, engines before 25 accept a name twice, and then start no container on either network.
        "CheckDuplicate": true,
        "Driver": "bridge",
        "Internal": order.internal,
        "Labels": labels,
        "IPAM": {"Driver": "default", "Config": [
            // A range without a free address: any that the engine chose might be in use elsewhere.
            {"Subnet": order.subnet.to_string(), "Gateway": order.gateway.to_string(),
             "IPRange": format!("{}/32", order.gateway)},
        ]},
        "Options": {
            "com.docker.network.bridge.name": bridge_name(order.id),
            "com.docker.network.driver.mtu": mtu.to_string(),
            // Engines 28.0 to 29.2 ignore the MAC address of a `network connect`, and fail it if the agent
            // corrects that before they have announced theirs.
            "com.docker.network.advertise_addr_nmsgs": "0",
        },
    })
}

/// Every half on this host: the engine's id by cluster network.
///
/// # Errors
/// See [`EngineError`].
pub async fn halves(engine: &UnixEndpoint) -> EngineResult<BTreeMap<NetworkId, Value>> {
    let path = format!("/networks?filters=%7B%22label%22%3A%5B%22{LABEL}%22%5D%7D");
    let list = engine.get(&path, DEADLINE).await?;
    let list = list.as_array().cloned().unwrap_or_default();
    Ok(list.into_iter().filter_map(|n| Some((label(&n)?, n))).collect())
}

/// The engine networks of one owner. Only one clone may create them, one at a time.
#[derive(Clone, Debug)]
pub struct EngineNetworks {
    engine: UnixEndpoint,
    owner: String,
    /// Requests that the engine did not answer, with their times. It may still be processing them,
    /// and their addresses are in use meanwhile.
    unanswered: BTreeMap<NetworkId, Instant>,
}

impl EngineNetworks {
    #[must_use]
    pub fn new(engine: UnixEndpoint, owner: String) -> EngineNetworks {
        EngineNetworks { engine, owner, unanswered: BTreeMap::new() }
    }

    pub(super) fn socket(&self) -> &Path {
        self.engine.socket()
    }

    /// Makes the engine's half unless it is there; returns the engine's id.
    ///
    /// # Errors
    /// See [`EngineError`]; safe to retry.
    pub async fn ensure(&mut self, order: &NetworkOrder, mtu: u32) -> EngineResult<String> {
        let all = self.engine.get("/networks", DEADLINE).await?;
        let all = all.as_array().map_or(&[][..], Vec::as_slice);
        if let Some(half) = all.iter().find(|network| label(network) == Some(order.id)) {
            self.unanswered.remove(&order.id);
            let id = id_of(half);
            let range = &half["IPAM"]["Config"][0];
            let same = range["Gateway"] == json!(order.gateway)
                && range["Subnet"] == json!(order.subnet.to_string());
            let is_ambiguous = all.iter().filter(|other| other["Name"] == half["Name"]).count() > 1;
            if same && !is_ambiguous {
                return Ok(id);
            }
            // Its name is taken twice, it is left from an earlier membership, or the managers gave this
            // node another address. Without a container on it, it can be recreated.
            match remove(&self.engine, &id).await {
                Err(EngineError::Refused { .. }) if same => return Ok(id),
                removed => removed?,
            }
        }
        let mut last = None;
        let id = order.id.to_string();
        // The name may belong to a removed network that is still in use, or to a local one.
        for name in [order.name.clone(), format!("{}-{}", order.name, &id[..8])] {
            let body = body(order, &name, &self.owner, mtu);
            match self.engine.json(Method::POST, "/networks/create", Some(&body), DEADLINE).await {
                Ok(created) => {
                    self.unanswered.remove(&order.id);
                    return Ok(id_of(&created));
                }
                Err(error @ EngineError::Refused { status: 409, .. }) => last = Some(error),
                Err(EngineError::Refused { message, .. }) if self.may_be_making(order.id) => {
                    let why = format!("it is still busy with this network ({message})");
                    return Err(EngineError::Silent(why));
                }
                Err(error) => {
                    if matches!(error, EngineError::Silent(_)) {
                        self.unanswered.insert(order.id, Instant::now());
                    }
                    return Err(error);
                }
            }
        }
        Err(last.unwrap_or_else(|| EngineError::Silent(String::from("no name was tried"))))
    }

    /// Removes every unused engine network of the owner that is not in `wanted`. Returns how many are left.
    ///
    /// # Errors
    /// The engine is unreachable.
    pub async fn remove_others(&self, wanted: impl Fn(NetworkId) -> bool) -> EngineResult<usize> {
        let mut left = 0;
        for (network, half) in halves(&self.engine).await? {
            if !wanted(network)
                && is_own(&half, &self.owner)
                && let Err(error) = remove(&self.engine, &id_of(&half)).await
            {
                // A container that is being removed still holds it; there is a next time.
                tracing::debug!(%network, %error, "cannot remove the engine's network yet");
                left += 1;
            }
        }
        Ok(left)
    }

    /// Removes halves of networks that no order names, as soon as no container is on them.
    pub async fn remove_unordered(
        self,
        mut desired: watch::Receiver<Desired>,
        turns: Arc<Semaphore>,
    ) {
        let mut known: Option<BTreeSet<NetworkId>> = None;
        let mut left = 0;
        loop {
            let turn = turns.acquire().await;
            let now = desired.borrow_and_update().orders.clone();
            let wanted: BTreeSet<NetworkId> = now.networks.keys().copied().collect();
            let ordered = now.fence.revision != Revision::default();
            if ordered && (left > 0 || known.as_ref() != Some(&wanted)) {
                left =
                    self.remove_others(|id| wanted.contains(&id)).await.unwrap_or_else(|error| {
                        tracing::debug!(%error, "cannot list the engine's networks");
                        1
                    });
                known = Some(wanted);
            }
            drop(turn);
            let pause = if left > 0 { IN_USE_INTERVAL } else { IDLE_INTERVAL };
            match tokio::time::timeout(pause, desired.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return,
                // One may have been created manually, or a container may have been removed.
                Err(_) => known = None,
            }
        }
    }

    fn may_be_making(&self, network: NetworkId) -> bool {
        self.unanswered.get(&network).is_some_and(|at| at.elapsed() < PENDING_CREATE_WINDOW)
    }
}

fn id_of(network: &Value) -> String {
    network.get("Id").and_then(Value::as_str).unwrap_or("").to_owned()
}

/// Removes one of the engine's networks; succeeds if it does not exist.
///
/// # Errors
/// See [`EngineError`]; refused while a container is attached.
pub async fn remove(engine: &UnixEndpoint, id: &str) -> EngineResult<()> {
    let path = format!("/networks/{id}");
    if_found(engine.call(Method::DELETE, &path, None, DEADLINE).await).map(drop)
}

#[cfg(test)]
mod tests {
    use model::Id;

    use super::*;

    #[test]
    fn a_half_is_known_by_its_label_and_shown_as_the_overlay() {
        let id = NetworkId(Id(7));
        let half = json!({"Id": "e", "Name": "front", "Driver": "bridge", "Scope": "local",
                          "Labels": {LABEL: id.to_string(), "k": "v"}});
        assert!(is_half(&half));
        assert!(!is_half(&json!({"Name": "front", "Labels": {"k": "v"}})));
        assert!(!is_half(&json!({"Name": "front", "Labels": null})));
        assert_eq!(
            as_overlay(half),
            json!({"Id": id, "Name": "front", "Driver": "overlay", "Scope": "swarm",
                   "Labels": {"k": "v"}})
        );
    }

    #[test]
    fn a_worker_filters_the_clusters_networks_as_the_engine_does_its_own() {
        let front = json!({"Id": "abc", "Name": "shop_front", "Driver": "overlay", "Scope": "swarm",
                           "Labels": {"tier": "front"}});
        for (filters, expected) in [
            ("", true),
            (r#"{"name":{"front":true,"back":true}}"#, true),
            (r#"{"name":["back"]}"#, false),
            (r#"{"id":["ab"],"driver":["overlay"],"scope":["swarm"]}"#, true),
            (r#"{"driver":{"bridge":true}}"#, false),
            (r#"{"scope":["local"]}"#, false),
            (r#"{"label":["tier","tier=front"]}"#, true),
            (r#"{"label":["tier=front","other"]}"#, false),
            (r#"{"type":["builtin"]}"#, false),
            (r#"{"dangling":["true"]}"#, false),
        ] {
            assert_eq!(fits(&front, filters), expected, "{filters}");
        }
    }

    #[test]
    fn network_of_another_agent_is_not_own() {
        let network = json!({"Labels": {OWNER: "/run/a"}});
        assert!(is_own(&network, "/run/a") && !is_own(&network, "/run/b"));
        assert!(is_own(&json!({"Labels": {}}), "/run/a"));
    }
}
