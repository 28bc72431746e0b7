//! Keeps containers that came from Swarm able to restart.
//!
//! The engine starts no container whose `NetworkMode` names a missing network, even after it was
//! disconnected from it, and that setting cannot be changed. So once Swarm's overlay is gone, a
//! network without a driver stands in for it.

use std::collections::BTreeMap;

use http::Method;
use model::wire::orders::Orders;
use serde_json::json;

use super::TIMEOUT;
use super::inventory::{Found, Inventory, text};
use crate::dataplane::engine_networks::{self, PLACEHOLDER};
use crate::engine::EngineResult;
use crate::engine::http::UnixEndpoint;

const SWARM_ID_LENGTH: usize = 25;

/// Creates the placeholders that are needed, and removes the others.
pub(super) async fn reconcile(
    engine: &UnixEndpoint,
    orders: &Orders,
    inventory: &Inventory,
) -> EngineResult<()> {
    let was_moved = |found: &&Found| {
        let mode = &found.network_mode;
        let is_id =
            mode.len() == SWARM_ID_LENGTH && mode.bytes().all(|it| it.is_ascii_alphanumeric());
        let network = orders.networks.get(&found.endpoint.network);
        *mode != found.key && network.is_some_and(|it| is_id || it.name == *mode)
    };
    let moved = inventory.found.iter().filter(was_moved);
    let mut missing: BTreeMap<_, _> =
        moved.map(|it| (it.network_mode.as_str(), it.endpoint.network)).collect();
    for network in &inventory.networks {
        let id = text(&network["Id"]);
        missing.remove(id);
        if missing.remove(text(&network["Name"])).is_none()
            && network["Labels"][PLACEHOLDER].is_string()
        {
            engine_networks::remove(engine, id).await?;
        }
    }
    for (name, network) in missing {
        let body = json!({"Name": name, "CheckDuplicate": true, "ConfigOnly": true, "Labels": {PLACEHOLDER: network}});
        engine.call(Method::POST, "/networks/create", Some(&body), TIMEOUT).await?;
    }
    Ok(())
}
