//! Replaces the engine's ids of networks with the cluster's in what clients read.
//!
//! It works on the text, because `docker inspect` prints fields in the order in which they arrive.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use model::NetworkId;
use parking_lot::Mutex;

use super::engine_networks;
use crate::engine::Docker;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_CACHED: usize = 4096;

/// The cluster network of each engine network, which never changes. Clones share the cache.
#[derive(Clone)]
pub struct NetworkIds {
    engine: Arc<Docker>,
    cache: Arc<Mutex<BTreeMap<String, Option<NetworkId>>>>,
}

impl NetworkIds {
    #[must_use]
    pub fn new(engine: Arc<Docker>) -> NetworkIds {
        NetworkIds { engine, cache: Arc::default() }
    }

    /// Translates containers or events. An id that cannot be looked up stays.
    pub async fn translate(&self, json: Bytes) -> Bytes {
        let Ok(text) = str::from_utf8(&json) else { return json };
        let mut translated = text.to_owned();
        for id in engine_ids(text) {
            if let Some(network) = self.lookup(id).await {
                translated = translated.replace(&format!("\"{id}\""), &format!("\"{network}\""));
                // The engine's name has this suffix if the cluster's name was taken there.
                translated =
                    translated.replace(&format!("-{:.8}\":{{", network.to_string()), "\":{");
            }
        }
        translated.into()
    }

    async fn lookup(&self, id: &str) -> Option<NetworkId> {
        if let Some(known) = self.cache.lock().get(id) {
            return *known;
        }
        let path = format!("/networks/{id}");
        let network =
            match tokio::time::timeout(LOOKUP_TIMEOUT, self.engine.get(&path)).await.ok()? {
                Ok(body) => engine_networks::label(&serde_json::from_slice(&body).ok()?),
                Err(error) if error.is_not_found() => None,
                Err(_) => return None,
            };
        let mut cache = self.cache.lock();
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        cache.insert(id.to_owned(), network);
        network
    }
}

/// Whether a request lists containers or inspects one. Its path may have a version.
pub fn shows_containers<B>(request: &Request<B>) -> bool {
    let words =
        request.uri().path().split('/').skip_while(|it| it.is_empty() || it.starts_with("v1."));
    request.method() == http::Method::GET
        && matches!(Vec::from_iter(words)[..], ["containers", "json"] | ["containers", _, "json"])
}

fn engine_ids(json: &str) -> BTreeSet<&str> {
    let events = json.lines().filter(|line| line.contains(r#""Type":"network""#));
    let actors = events.filter_map(|line| line.split(r#""ID":""#).nth(1));
    let fields = [r#""NetworkID":""#, r#""NetworkMode":""#]
        .into_iter()
        .flat_map(|key| json.split(key).skip(1));
    let values = fields.chain(actors).filter_map(|rest| rest.split('"').next());
    values.filter(|id| id.len() == 64 && id.bytes().all(|it| it.is_ascii_hexdigit())).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_ids_of_networks_are_looked_up() {
        let [a, b, c] = ["a", "b", "c"].map(|digit| digit.repeat(64));
        let lines = [
            json!({"Id": c, "NetworkMode": "host", "Networks": {"front": {"NetworkID": a}}}),
            json!({"Type": "network", "Actor": {"ID": b, "Attributes": {"container": c}}}),
            json!({"Type": "container", "Actor": {"ID": c}}),
        ];
        let text = lines.map(|line| line.to_string()).join("\n");
        assert_eq!(engine_ids(&text), BTreeSet::from([a.as_str(), b.as_str()]));
    }
}
