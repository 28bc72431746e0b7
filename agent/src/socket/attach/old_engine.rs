//! Creates a container with several networks on an engine that takes only one in the request.
//!
//! Clients send them all at once, because this socket offers a newer API than the engine.

use http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use serde_json::{Map, Value, json};
use transport::client::{encoded, full};

use crate::engine::EngineError;
use crate::engine::http::UnixEndpoint;
use crate::socket::LOOKUP_TIMEOUT;
use crate::socket::reply::{Reply, message};

/// Leaves one endpoint in a create request, and returns the others.
pub(super) fn split(create: &mut Value) -> Map<String, Value> {
    let mode = create["HostConfig"]["NetworkMode"].as_str().unwrap_or("").to_owned();
    let endpoints =
        create.pointer_mut("/NetworkingConfig/EndpointsConfig").and_then(Value::as_object_mut);
    let Some(endpoints) = endpoints else { return Map::new() };
    let first = endpoints.keys().min_by_key(|name| **name != mode).cloned();
    let mut others = std::mem::take(endpoints);
    endpoints.extend(first.and_then(|name| others.remove_entry(&name)));
    others
}

/// Connects the container that was just created, and removes it if that fails.
pub(super) async fn connect_others(
    engine: UnixEndpoint,
    created: Reply,
    others: Map<String, Value>,
) -> Reply {
    let (parts, body) = created.into_parts();
    let bytes = body.collect().await.map(|it| it.to_bytes()).unwrap_or_default();
    let answer: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let Some(id) = answer["Id"].as_str() else {
        return message(StatusCode::BAD_GATEWAY, "the engine did not name the new container");
    };
    for (network, settings) in others {
        let path = format!("/networks/{}/connect", encoded(&network));
        let body = json!({"Container": id, "EndpointConfig": settings});
        let Err(error) = engine.call(Method::POST, &path, Some(&body), LOOKUP_TIMEOUT).await else {
            continue;
        };
        let path = format!("/containers/{id}?v=1");
        if let Err(error) = engine.call(Method::DELETE, &path, None, LOOKUP_TIMEOUT).await {
            tracing::warn!(container = id, %error, "cannot remove a partly created container");
        }
        let status = match error {
            EngineError::Refused { .. } => StatusCode::BAD_REQUEST,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        return message(status, &format!("Could not attach to network {network}: {error}"));
    }
    Reply::from_parts(parts, full(bytes))
}
