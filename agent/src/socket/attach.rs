//! Puts standalone containers on the cluster's networks, and takes them off.
//!
//! Requests go on to the engine, with its own name of each network and a reserved address.

mod old_engine;

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_core::net::local::parse_mac;
use bytes::Bytes;
use http::request::Parts;
use http::{Method, StatusCode};
use model::NetworkId;
use model::wire::attachments::ReserveRequest;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use transport::client::encoded;

use super::reply::{Handled, Reply, message};
use super::route::{self, VersionedPath};
use super::{Call, LOOKUP_TIMEOUT, Socket, proxy, read_body};
use crate::attachments::{Attachment, Attachments};
use crate::dataplane::engine_networks;
use crate::engine::EngineError;
use crate::engine::compat::{self, EngineCapabilities, Gates};
use crate::engine::http::if_found;

/// What a network's name or id means to the engine.
enum Known {
    Local,
    Cluster(NetworkId),
    /// Nothing, or an overlay of Swarm mode: the cluster's network of that name comes first.
    Undecided,
}

impl Socket {
    /// Creates a container on this host's engine.
    pub(super) async fn create_container(&self, call: Call) -> Handled {
        let (parts, body) = call.request.into_parts();
        let bytes = read_body(body).await?;
        let bytes = self.with_cluster_socket(bytes);
        let mut create: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        let node = self.membership.attachments();
        let mut attached: Vec<Attachment<'_>> = Vec::new();
        for network in networks_of(&create) {
            let mut settings = create["NetworkingConfig"]["EndpointsConfig"][&network].clone();
            let is_first = create["HostConfig"]["NetworkMode"] == network;
            // Where clients before API 1.44 have it.
            let mac = create["MacAddress"].as_str().filter(|it| is_first && !it.is_empty());
            if let Some(mac) = mac {
                object(&mut settings)["MacAddress"] = json!(mac);
            }
            let Some(attachment) = self.attach(node.as_deref(), &network, &settings).await? else {
                continue;
            };
            let settings = attachment.settings(&settings);
            if mac.is_some() {
                create["MacAddress"] = settings["MacAddress"].clone();
            }
            if is_first {
                create["HostConfig"]["NetworkMode"] = json!(attachment.name);
            }
            // A client may name one network twice: by its id and by its name.
            let is_new = attached.iter().all(|other| other.id != attachment.id);
            let endpoints = object(&mut object(&mut create["NetworkingConfig"])["EndpointsConfig"]);
            if let Some(endpoints) = endpoints.as_object_mut() {
                endpoints.retain(|name, _| *name != network || *name == attachment.name);
                endpoints.extend(is_new.then(|| (attachment.name.clone(), settings)));
            }
            attached.push(attachment);
        }
        let Some(node) = node.as_deref().filter(|_| !attached.is_empty()) else {
            return self.forward_create(&call.target, parts, bytes).await;
        };
        self.add_gate(node, &mut create).await?;
        holding(node, attached, self.forward_create(&call.target, parts, create.to_string().into()))
            .await
    }

    /// Connects a local container to a network.
    pub(super) async fn connect_network(&self, mut call: Call) -> Handled {
        let (parts, body) = call.request.into_parts();
        let bytes = read_body(body).await?;
        let mut connect: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        let (node, settings) = (self.membership.attachments(), connect["EndpointConfig"].clone());
        let attachment = self.attach(node.as_deref(), &subject(&call.target), &settings).await?;
        let Some((node, attachment)) = node.as_deref().zip(attachment) else {
            return self.forward(&call.target, parts, bytes).await;
        };
        self.refuse_if_connected(connect["Container"].as_str().unwrap_or(""), &attachment.name)
            .await?;
        object(&mut connect)["EndpointConfig"] = attachment.settings(&settings);
        call.target.path = format!("/networks/{}/connect", attachment.id);
        let sent = self.forward(&call.target, parts, connect.to_string().into());
        holding(node, vec![attachment], sent).await
    }

    /// Disconnects a local container. It needs no manager: the address is released later then.
    pub(super) async fn disconnect_network(&self, mut call: Call) -> Handled {
        let Some(node) = self.membership.attachments() else {
            return self.to_engine(call).await;
        };
        let (name, orders) = (subject(&call.target), node.orders());
        let network = match self.known(&name).await? {
            Known::Local => return self.to_engine(call).await,
            Known::Cluster(id) => Some(id),
            Known::Undecided => {
                let named = orders.networks.values().find(|it| it.name == name).map(|it| it.id);
                let mut ids = orders.networks.keys().filter(|id| id.to_string().starts_with(&name));
                named.or(ids.next().filter(|_| ids.next().is_none()).copied())
            }
        };
        let halves = engine_networks::halves(&self.engine).await.map_err(|it| proxy::away(&it))?;
        if let Some(id) = network.and_then(|id| halves.get(&id)?["Id"].as_str()) {
            call.target.path = format!("/networks/{id}/disconnect");
        }
        let response = self.to_engine(call).await;
        node.settle().await;
        response
    }

    /// Forwards a request about a local container. Its names resolve before it starts, and its
    /// address is free once it is removed.
    pub(super) async fn to_container(&self, call: Call) -> Handled {
        match (self.used_attachments(), call.request.method(), &route::words(&call.target.path)[..])
        {
            (Some(node), &Method::POST, [_, _, "start" | "restart"]) => {
                let _starting = node.announce(&subject(&call.target)).await;
                self.to_engine(call).await
            }
            (Some(node), &Method::DELETE, _) => {
                let response = self.to_engine(call).await;
                node.settle().await;
                response
            }
            _ => self.to_engine(call).await,
        }
    }

    /// Lets `network rm` follow `run --rm` at once.
    pub(super) async fn release_unused_addresses(&self) {
        if let Some(node) = self.used_attachments() {
            node.settle().await;
        }
    }

    fn used_attachments(&self) -> Option<Arc<Attachments>> {
        self.membership.attachments().filter(|node| node.is_used())
    }

    /// `None` if the network is not the cluster's.
    async fn attach<'a>(
        &self,
        node: Option<&'a Attachments>,
        name: &str,
        settings: &Value,
    ) -> Result<Option<Attachment<'a>>, Reply> {
        let refuse = |status, why: &str| {
            let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
            message(status, &format!("Could not attach to network {name}: {why}"))
        };
        let known = self.known(name).await?;
        let (node, network) = match (node, &known) {
            (_, Known::Local) | (None, Known::Undecided) => return Ok(None),
            (None, Known::Cluster(_)) => {
                return Err(refuse(503, "this host is not a node of its cluster"));
            }
            (Some(node), Known::Cluster(id)) => {
                // A removed network lingers in the engine, and its name may have been used again.
                let orders = node.orders();
                (node, orders.networks.get(id).map_or(name, |it| &it.name).to_owned())
            }
            (Some(node), Known::Undecided) => (node, name.to_owned()),
        };
        let address = settings["IPAMConfig"]["IPv4Address"].as_str().filter(|it| !it.is_empty());
        let parse = |text: &str| {
            text.parse().map_err(|_| refuse(400, &format!("invalid IPv4 address: {text}")))
        };
        let address = address.map(parse).transpose()?;
        let mac = settings["MacAddress"].as_str().and_then(parse_mac);
        match (node.attach(&ReserveRequest { network, address, mac }).await, known) {
            (Ok(attachment), _) => Ok(Some(attachment)),
            (Err(error), Known::Undecided) if error.status == 404 => Ok(None),
            // Clients take 404 for a missing image.
            (Err(error), _) if error.status == 404 => {
                Err(refuse(400, "it was removed, or the managers need an upgrade"))
            }
            (Err(error), _) => Err(refuse(error.status, &error.message)),
        }
    }

    async fn known(&self, network: &str) -> Result<Known, Reply> {
        let path = format!("/networks/{}", encoded(network));
        match self.engine.get(&path, LOOKUP_TIMEOUT).await {
            Ok(found) => Ok(match engine_networks::label(&found) {
                Some(id) => Known::Cluster(id),
                None if found["Scope"] == "swarm" || engine_networks::is_half(&found) => {
                    Known::Undecided
                }
                None => Known::Local,
            }),
            Err(EngineError::Refused { .. }) => Ok(Known::Undecided),
            Err(error) => Err(proxy::away(&error)),
        }
    }

    /// The engine would refuse too, but record the new address, and the one in use would be released.
    async fn refuse_if_connected(&self, container: &str, network: &str) -> Result<(), Reply> {
        let path = format!("/containers/{}/json", encoded(container));
        let found = if_found(self.engine.get(&path, LOOKUP_TIMEOUT).await);
        let found = found.map_err(|error| proxy::away(&error))?.unwrap_or_default();
        let is_connected = found["NetworkSettings"]["Networks"][network].is_object();
        if found["State"]["Running"] != true || !is_connected {
            return Ok(());
        }
        let text = format!("endpoint with name {container} already exists in network {network}");
        Err(message(StatusCode::FORBIDDEN, &text))
    }

    async fn add_gate(&self, node: &Attachments, create: &mut Value) -> Result<(), Reply> {
        let version = self.engine.get("/version", LOOKUP_TIMEOUT).await;
        let has_init = EngineCapabilities::read(&version.map_err(|it| proxy::away(&it))?).init;
        let program = std::env::current_exe().unwrap_or_default();
        if let Some(gates) = program.parent().and_then(Gates::found_in).filter(|_| has_init) {
            object(&mut create["HostConfig"]);
            compat::hold(create, &gates, Some(node.gate_mount()));
        }
        Ok(())
    }

    async fn forward_create(&self, target: &VersionedPath, parts: Parts, body: Bytes) -> Handled {
        let mut create = serde_json::from_slice(&body).unwrap_or_default();
        let others = old_engine::split(&mut create);
        let (_, newest) = self.versions.of(&self.engine).await;
        if others.is_empty() || newest.is_none_or(|it| it >= compat::ALL_ENDPOINTS) {
            return self.forward(target, parts, body).await;
        }
        let (engine, path) = (self.engine.clone(), self.path_for_engine(target).await);
        // A client that goes away must not leave a container with some of its networks.
        let whole = tokio::spawn(async move {
            let response =
                proxy::send_full(&engine, &path, parts, create.to_string().into()).await?;
            if !response.status().is_success() {
                return Ok(response);
            }
            Ok(old_engine::connect_others(engine, response, others).await)
        });
        whole.await.map_err(|it| message(StatusCode::INTERNAL_SERVER_ERROR, &it.to_string()))?
    }

    async fn forward(&self, target: &VersionedPath, parts: Parts, body: Bytes) -> Handled {
        proxy::send_full(&self.engine, &self.path_for_engine(target).await, parts, body).await
    }
}

/// Keeps the addresses reserved until the engine has answered the request that uses them.
async fn holding(
    node: &Attachments,
    mut attached: Vec<Attachment<'_>>,
    request: impl Future<Output = Handled>,
) -> Handled {
    attached.iter_mut().for_each(|it| it.guard.is_unanswered = true);
    let response = request.await?;
    attached.iter_mut().for_each(|it| it.guard.is_unanswered = false);
    drop(attached);
    node.settle().await;
    Ok(response)
}

/// The network or container that a path names.
fn subject(target: &VersionedPath) -> String {
    let word = route::words(&target.path).get(1).copied().unwrap_or("");
    percent_decode_str(word).decode_utf8_lossy().into_owned()
}

/// Makes a client's value safe to index for writing.
fn object(value: &mut Value) -> &mut Value {
    if !value.is_object() {
        *value = json!({});
    }
    value
}

/// The networks that a new container requests, first those with settings.
fn networks_of(container: &Value) -> Vec<String> {
    let mode = container["HostConfig"]["NetworkMode"].as_str();
    let endpoints = container["NetworkingConfig"]["EndpointsConfig"].as_object();
    let mut seen = BTreeSet::new();
    endpoints
        .into_iter()
        .flat_map(|map| map.keys().map(String::as_str))
        .chain(mode)
        .filter(|name| !matches!(*name, "" | "default" | "bridge" | "host" | "none"))
        .filter(|name| !name.starts_with("container:") && seen.insert(*name))
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_networks_of_a_container_are_those_of_both_places_but_the_engines_own() {
        let requested = |mode: &str, others: Value| {
            networks_of(&json!({"HostConfig": {"NetworkMode": mode},
                                "NetworkingConfig": {"EndpointsConfig": others}}))
        };
        assert_eq!(requested("front", json!({"a b": null, "front": {}})), ["a b", "front"]);
        assert_eq!(requested("container:4f", Value::Null), Vec::<String>::new());
        assert_eq!(requested("bridge", json!({"host": {}})), Vec::<String>::new());
        assert_eq!(networks_of(&json!({"Image": "web"})), Vec::<String>::new());
    }
}
