//! Containers as Swarm's clients expect them: with the cluster's socket and its ids of networks.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use http::{Response, StatusCode};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use transport::client::{encoded, full};

use super::reply::{Handled, Reply, message};
use super::{Socket, filters};
use crate::dataplane::engine_networks;
use crate::engine::create::ENGINE_SOCKETS;

impl Socket {
    /// Gives a new container that mounts the engine's socket the one that a task would get.
    pub(super) fn with_cluster_socket(&self, create: Bytes) -> Bytes {
        let Some(socket) = self.membership.config().mounted_socket() else { return create };
        let Ok(mut body) = serde_json::from_slice::<Value>(&create) else { return create };
        if redirect(&mut body, &socket) { body.to_string().into() } else { create }
    }

    pub(super) async fn with_cluster_ids(&self, response: Reply) -> Handled {
        let (mut parts, body) = response.into_parts();
        let body = body
            .collect()
            .await
            .map_err(|error| message(StatusCode::BAD_GATEWAY, &error.to_string()))?;
        parts.headers.remove(CONTENT_LENGTH);
        parts.headers.remove(TRANSFER_ENCODING);
        Ok(Response::from_parts(parts, full(self.network_ids.translate(body.to_bytes()).await)))
    }

    /// The path with the engine's ids added to its `network` filter; `None` if it has none.
    pub(super) async fn with_engine_ids(&self, path: &str) -> Option<String> {
        let mut filters = filters::parse(path).ok()?;
        let wanted = filters.get_mut("network")?;
        for (id, half) in engine_networks::halves(&self.engine).await.ok()? {
            if wanted.iter().any(|prefix| id.to_string().starts_with(prefix)) {
                wanted.push(half["Id"].as_str()?.to_owned());
            }
        }
        let as_set =
            |values: Vec<String>| BTreeMap::from_iter(values.into_iter().map(|it| (it, true)));
        let filters =
            BTreeMap::from_iter(filters.into_iter().map(|(key, values)| (key, as_set(values))));
        let filters = format!("filters={}", encoded(&json!(filters).to_string()));
        let (path, query) = path.split_once('?')?;
        let pairs = query
            .split('&')
            .map(|it| if it.starts_with("filters=") { filters.as_str() } else { it });
        Some(format!("{path}?{}", Vec::from_iter(pairs).join("&")))
    }
}

/// Returns whether it changed anything.
fn redirect(create: &mut Value, socket: &str) -> bool {
    let mut has_changed = false;
    for bind in
        create.pointer_mut("/HostConfig/Binds").and_then(Value::as_array_mut).into_iter().flatten()
    {
        if let Some((source, rest)) = bind.as_str().and_then(|it| it.split_once(':'))
            && ENGINE_SOCKETS.contains(&source)
        {
            *bind = json!(format!("{socket}:{rest}"));
            has_changed = true;
        }
    }
    for mount in
        create.pointer_mut("/HostConfig/Mounts").and_then(Value::as_array_mut).into_iter().flatten()
    {
        if ENGINE_SOCKETS.iter().any(|path| mount["Source"] == *path) {
            mount["Source"] = json!(socket);
            has_changed = true;
        }
    }
    has_changed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sources_that_are_the_engines_socket_are_redirected() {
        let create = |source: &str| {
            let binds = [&format!("{source}:/s:ro"), "/other:/run/docker.sock", "/run/docker.sock"];
            json!({"HostConfig": {"Binds": binds, "Mounts": [{"Source": source}, 7]}})
        };
        let mut body = create("/var/run/docker.sock");
        assert!(redirect(&mut body, "/ours"));
        assert_eq!(body, create("/ours"));
        assert!(!redirect(&mut body, "/ours") && !redirect(&mut json!([]), "/ours"));
    }
}
