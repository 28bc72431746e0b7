//! Keeps standalone containers off the cluster's networks.
//!
//! The engine sees such a network as a local bridge, and would pick an address that the managers
//! allocate to something else. Non-attachable networks are rejected with Docker's message.
//! Attachable ones would need an address from the managers; that is not implemented, and the error
//! says so.

use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use serde_json::Value;

use super::reply::{Reply, message};
use super::route::VersionedPath;
use super::{LOOKUP_TIMEOUT, Socket, drain, proxy, read_body};
use crate::dataplane::engine_networks;

impl Socket {
    /// Creates a container on this host's engine.
    pub(super) async fn create_container(
        &self,
        versioned: &VersionedPath,
        request: Request<Incoming>,
    ) -> Result<Reply, Reply> {
        let (parts, body) = request.into_parts();
        let bytes = read_body(body).await?;
        let bytes = self.with_cluster_socket(bytes);
        for network in networks_of(&serde_json::from_slice(&bytes).unwrap_or_default()) {
            self.may_attach(&network).await?;
        }
        proxy::send_full(&self.engine, &self.path_for_engine(versioned).await, parts, bytes).await
    }

    /// Connects a local container to a network.
    pub(super) async fn connect_network(
        &self,
        versioned: &VersionedPath,
        request: Request<Incoming>,
    ) -> Result<Reply, Reply> {
        let network = versioned.path.split('/').nth(2).unwrap_or("");
        if let Err(refusal) = self.may_attach(network).await {
            drain(request).await;
            return Err(refusal);
        }
        self.to_engine(versioned, request).await
    }

    /// Rejects a cluster network; `network` is its name or id as a path segment.
    async fn may_attach(&self, network: &str) -> Result<(), Reply> {
        let local = self
            .engine
            .call(Method::GET, &format!("/networks/{network}"), None, LOOKUP_TIMEOUT)
            .await;
        let local = local.ok().and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok());
        let half = local.as_ref().is_some_and(engine_networks::is_half);
        if local.is_some() && !half {
            return Ok(());
        }
        let path = format!("/networks/{network}?scope=swarm");
        let cluster = match self.manager() {
            Ok(manager) => manager.json(Method::GET, &path, None, LOOKUP_TIMEOUT).await.ok(),
            Err(_) => None,
        };
        let name = |of: &Value| of["Name"].as_str().unwrap_or(network).to_owned();
        match (cluster, local) {
            (Some(cluster), _) if cluster["Attachable"] != true => {
                let name = name(&cluster);
                Err(message(
                    StatusCode::FORBIDDEN,
                    &format!(
                        "Could not attach to network {name}: rpc error: code = PermissionDenied \
                         desc = network {name} not manually attachable"
                    ),
                ))
            }
            (Some(found), _) | (None, Some(found)) => Err(message(
                StatusCode::NOT_IMPLEMENTED,
                &format!(
                    "Could not attach to network {}: only tasks of services can be on a network of \
                     the cluster so far",
                    name(&found)
                ),
            )),
            // The engine will report that it does not exist.
            (None, None) => Ok(()),
        }
    }
}

/// The networks that a new container requests, as path segments.
fn networks_of(container: &Value) -> Vec<String> {
    let mode = container["HostConfig"]["NetworkMode"].as_str();
    let others = container["NetworkingConfig"]["EndpointsConfig"].as_object();
    let others = others.into_iter().flat_map(|map| map.keys().map(String::as_str));
    let mut names: Vec<String> = mode
        .into_iter()
        .chain(others)
        .filter(|name| !matches!(*name, "" | "default" | "bridge" | "host" | "none"))
        .filter(|name| !name.starts_with("container:"))
        .map(transport::client::encoded)
        .collect();
    names.sort_unstable();
    names.dedup();
    names
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_networks_of_a_container_are_those_of_both_places_but_the_engines_own() {
        let requested = |mode: &str, others: Value| {
            networks_of(&json!({"HostConfig": {"NetworkMode": mode},
                                "NetworkingConfig": {"EndpointsConfig": others}}))
        };
        assert_eq!(requested("front", json!({"front": {}, "a b": null})), ["a%20b", "front"]);
        assert_eq!(requested("container:4f", Value::Null), Vec::<String>::new());
        assert_eq!(requested("bridge", json!({"host": {}})), Vec::<String>::new());
        assert_eq!(networks_of(&json!({"Image": "web"})), Vec::<String>::new());
    }
}
