//! Responses merged from the engine's and the manager's: info, version, networks.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Method, Response, StatusCode};
use hyper::body::Incoming;
use model::api::{API_VERSION, MIN_API_VERSION, Peer, SwarmInfo};
use parking_lot::Mutex;
use serde_json::{Value, json};
use transport::client::full;

use super::reply::{self, Handled, Reply, message};
use super::route::{self, VersionedPath};
use super::{Call, Socket, proxy, read_body};
use crate::dataplane::engine_networks;
use crate::engine::http::{UnixEndpoint, if_found, read};
use crate::engine::items;
use crate::membership::{MembershipView, host_of};

/// How long the manager may take for its part of `/info`.
const MANAGER_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for a JSON response from the engine.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the engine's API versions are cached.
const VERSIONS_TTL: Duration = Duration::from_secs(30);

pub(super) type Range = (Option<(u32, u32)>, Option<(u32, u32)>);

/// A cache of the engine's supported API versions.
#[derive(Default)]
pub(super) struct Versions {
    known: Mutex<Option<(Instant, Range)>>,
}

impl Versions {
    /// The oldest and the newest API version of the engine; `None` while it does not respond.
    pub(super) async fn of(&self, engine: &UnixEndpoint) -> Range {
        if let Some((at, range)) = *self.known.lock()
            && at.elapsed() < VERSIONS_TTL
        {
            return range;
        }
        let Ok(version) = engine.get("/version", ENGINE_TIMEOUT).await else {
            return (None, None);
        };
        let number = |key: &str| version.get(key).and_then(Value::as_str).and_then(route::numbers);
        let range = (number("MinAPIVersion"), number("ApiVersion"));
        *self.known.lock() = Some((Instant::now(), range));
        range
    }
}

impl Socket {
    /// The path with a version and ids that the engine knows.
    pub(super) async fn path_for_engine(&self, target: &VersionedPath) -> String {
        let (min, max) = self.versions.of(&self.engine).await;
        let path = route::for_engine(target, min, max);
        self.with_engine_ids(&path).await.unwrap_or(path)
    }

    /// The engine's `/info` with the cluster in it.
    pub(super) async fn info(&self, target: &VersionedPath) -> Value {
        let path = self.path_for_engine(target).await;
        let view = self.membership.view().borrow().clone();
        let (info, swarm) =
            tokio::join!(self.engine.get(&path, ENGINE_TIMEOUT), self.swarm_info(&view));
        let mut info = info.unwrap_or_else(|error| {
            // The node status can be reported without an engine.
            json!({"ID": "", "Warnings": [format!("WARNING: the engine does not answer: {error}")]})
        });
        info["Swarm"] = serde_json::to_value(swarm).unwrap_or_default();
        info
    }

    async fn swarm_info(&self, view: &MembershipView) -> SwarmInfo {
        let Some(member) = &view.member else {
            return SwarmInfo { local_node_state: "inactive".into(), ..SwarmInfo::default() };
        };
        let mut info = SwarmInfo {
            node_id: member.node.to_string(),
            node_addr: host_of(&member.advertise).to_owned(),
            local_node_state: String::from("active"),
            control_available: view.is_manager(),
            ..SwarmInfo::default()
        };
        if let Ok(manager) = self.manager() {
            match manager.get("/_swarm/info", MANAGER_TIMEOUT).await {
                Ok(response) => match serde_json::from_value(response) {
                    Ok(known) => return with_own_address(known, info),
                    Err(error) => info.error = error.to_string(),
                },
                Err(error) => info.error = format!("the manager on this host: {error}"),
            }
        } else if let crate::session::SessionState::Trouble(why) = &view.session_state {
            info.error.clone_from(why);
        }
        let managers = member.managers.iter();
        let peer = |addr: &String| Peer { node_id: String::new(), addr: addr.clone() };
        info.remote_managers = Some(managers.map(peer).collect());
        info
    }

    /// The engine's `/version` with the API versions that this socket supports.
    pub(super) async fn version(&self, target: &VersionedPath) -> Handled {
        let path = self.path_for_engine(target).await;
        let response = self.engine.get(&path, ENGINE_TIMEOUT).await;
        let mut version = response.unwrap_or_else(|_| json!({"Os": "linux", "Version": ""}));
        version["ApiVersion"] = json!(API_VERSION);
        version["MinAPIVersion"] = json!(MIN_API_VERSION);
        let own = json!({"Name": "swarmctl", "Version": telemetry::version(), "Details": {}});
        match version.get_mut("Components").and_then(Value::as_array_mut) {
            Some(components) => components.push(own),
            None => version["Components"] = json!([own]),
        }
        Ok(reply::json(StatusCode::OK, &version))
    }

    /// The engine's networks and the cluster's; the engine-side networks behind the cluster's are
    /// hidden.
    pub(super) async fn networks(&self, call: Call) -> Handled {
        let path = self.path_for_engine(&call.target).await;
        let (parts, _) = call.request.into_parts();
        let response = proxy::send(&self.engine, &path, parts, full(Bytes::new())).await?;
        let mut all = Vec::from_iter(items(&document(response).await?).cloned());
        all.retain(|network| !engine_networks::is_half(network) && !self.is_hidden(network));
        let of_manager = async {
            let list = self.membership.manager()?.get(&call.target.path, ENGINE_TIMEOUT).await;
            list.inspect_err(|error| tracing::warn!(%error, "cannot list the cluster's networks"))
                .ok()
        };
        match of_manager.await {
            Some(list) => all.extend(items(&list).cloned()),
            // Like Docker, list the local networks even if the cluster returns an error.
            None => all.extend(self.parts(&call.target).await),
        }
        Ok(reply::json(StatusCode::OK, &all))
    }

    /// The cluster networks on this host that match the request, as far as a worker knows them.
    async fn parts(&self, target: &VersionedPath) -> Vec<Value> {
        let halves = engine_networks::halves(&self.engine).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot list the cluster's networks on this host");
            std::collections::BTreeMap::new()
        });
        let filters = route::query(&target.path, "filters").unwrap_or_default();
        let parts = halves.into_values().map(|half| self.as_overlay(half));
        parts.filter(|network| engine_networks::fits(network, &filters)).collect()
    }

    /// Creates overlay networks in the cluster and all others on the engine.
    pub(super) async fn create_network(&self, call: Call) -> Handled {
        let (parts, body) = call.request.into_parts();
        let bytes = read_body(body).await?;
        let requested = serde_json::from_slice::<Value>(&bytes).unwrap_or_default();
        let text = |key: &str| requested.get(key).and_then(Value::as_str).unwrap_or("");
        if text("Driver") == "overlay" || text("Scope") == "swarm" {
            let manager = self.manager()?.awaiting_restart();
            return proxy::send_full(&manager, &call.target.path, parts, bytes).await;
        }
        proxy::send_full(&self.engine, &self.path_for_engine(&call.target).await, parts, bytes)
            .await
    }

    /// One network: the engine's local network of that name, else the cluster's.
    pub(super) async fn network(&self, call: Call) -> Handled {
        let cluster_only = route::query(&call.target.path, "scope").is_some_and(|s| s == "swarm");
        let bare = call.target.path.split('?').next().unwrap_or("");
        let lookup = if_found(self.engine.get(bare, ENGINE_TIMEOUT).await);
        let local = lookup.map_err(|error| proxy::away(&error))?.filter(|it| !self.is_hidden(it));
        let half = local.as_ref().is_some_and(engine_networks::is_half);
        if local.is_some() && !half && !cluster_only {
            return self.to_engine(call).await;
        }
        let name = bare.trim_start_matches("/networks/");
        let local = local.filter(|it| engine_networks::label(it).is_some());
        // The manager knows the name but not the engine's id. A name may be that of a newer network.
        let path =
            match local.as_ref().filter(|it| it["Name"] != name).and_then(engine_networks::label) {
                Some(id) => call.target.path.replacen(bare, &format!("/networks/{id}"), 1),
                None => call.target.path.clone(),
            };
        let is_get = call.request.method() == Method::GET;
        let (refusal, is_manager) = match self.manager() {
            Ok(manager) if !is_get => return proxy::on(&manager, &path, call.request).await,
            Ok(manager) => {
                let response =
                    proxy::send(&manager, &path, call.request.into_parts().0, full(Bytes::new()));
                match async { document(response.await?).await }.await {
                    Ok(network) => return Ok(self.with_members(network).await),
                    // Without a quorum a manager falls back to a worker's view.
                    Err(error) if error.status() == StatusCode::SERVICE_UNAVAILABLE => {
                        (error, true)
                    }
                    Err(error) => return Err(error),
                }
            }
            Err(refusal) => (refusal, false),
        };
        // A worker knows the cluster's networks that it participates in.
        let is_named = |it: &Value| {
            it["Name"] == name
                || (!name.is_empty() && it["Id"].as_str().is_some_and(|id| id.starts_with(name)))
        };
        let known = match local {
            Some(half) => Some(self.as_overlay(half)),
            None => self.parts(&call.target).await.into_iter().find(is_named),
        };
        match known {
            Some(network) if is_get => Ok(self.with_members(network).await),
            None if !is_manager => {
                Err(message(StatusCode::NOT_FOUND, &format!("network {name} not found")))
            }
            Some(_) | None => Err(refusal),
        }
    }

    /// During a takeover the engine still has its Swarm's networks, under the names of ours.
    fn is_hidden(&self, network: &Value) -> bool {
        network["Scope"] == "swarm" && self.membership.view().borrow().member.is_some()
    }

    /// An engine network as the cluster's, with what only the orders say.
    fn as_overlay(&self, half: Value) -> Value {
        let orders = self.membership.orders();
        let order = engine_networks::label(&half).and_then(|id| orders.networks.get(&id));
        let mut network = engine_networks::as_overlay(half);
        if let Some(order) = order {
            network["Attachable"] = json!(order.attachable);
            network["Name"] = json!(order.name);
        }
        network
    }

    /// Adds this host's containers and the nodes on the network. As in Swarm, only those nodes show them.
    async fn with_members(&self, mut network: Value) -> Reply {
        let Some(id) = network["Id"].as_str().and_then(|id| id.parse().ok()) else {
            return reply::json(StatusCode::OK, &network);
        };
        let halves = engine_networks::halves(&self.engine).await.unwrap_or_default();
        if let Some(half) = halves.get(&id).and_then(|half| half["Id"].as_str()) {
            match self.engine.get(&format!("/networks/{half}"), ENGINE_TIMEOUT).await {
                Ok(half) => network["Containers"] = half["Containers"].clone(),
                Err(error) if error.is_not_found() => {}
                Err(error) => return proxy::failed(&error),
            }
        }
        let (orders, member) =
            (self.membership.orders(), self.membership.view().borrow().member.clone());
        if let (Some(order), Some(member)) = (orders.networks.get(&id), member) {
            let others = order.members.gateways.values().filter(|node| **node != orders.node.id);
            let others = others.filter_map(|node| orders.peers.get(node)).filter(|it| it.alive);
            let own = json!({"Name": orders.node.hostname, "IP": host_of(&member.advertise)});
            network["Peers"] = others
                .map(|it| json!({"Name": it.hostname, "IP": it.address}))
                .chain([own])
                .collect();
        }
        reply::json(StatusCode::OK, &network)
    }
}

/// Parses a response as JSON; an error response is passed through.
async fn document(response: Response<Incoming>) -> Result<Value, Reply> {
    let bytes = read(response).await.map_err(|error| proxy::failed(&error))?;
    serde_json::from_slice(&bytes)
        .map_err(|e| message(StatusCode::BAD_GATEWAY, &format!("the engine's answer: {e}")))
}

/// The manager's view of the cluster, with this host's address from the agent, which learns of
/// changes first.
fn with_own_address(known: SwarmInfo, own: SwarmInfo) -> SwarmInfo {
    SwarmInfo { node_addr: own.node_addr, ..known }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_address_is_told_before_the_managers_have_heard_it() {
        let info = |node_addr: &str, nodes| SwarmInfo {
            node_addr: node_addr.to_owned(),
            nodes,
            ..SwarmInfo::default()
        };
        assert_eq!(
            with_own_address(info("192.0.2.1", 3), info("192.0.2.9", 0)),
            info("192.0.2.9", 3)
        );
    }
}
