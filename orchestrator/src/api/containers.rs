//! `/containers/{id}/…` and `/exec/{id}/…` of containers that run on other nodes: the request is
//! carried out by the engine of the container's node, raw streams included.
//!
//! An agent forwards requests here only for containers that its own engine lacks, and for
//! deployers. Every manager serves them without the leader. A container is identified by its id, a prefix of at least 12
//! digits, or its name. Exec ids are suffixed with their node (`abc….node`), so that any manager,
//! including a new leader, can locate them.
//!
//! Deliberately absent: lists. `docker ps` shows the containers of one host, as it always did.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, Request};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::Response;
use futures_util::StreamExt as _;
use futures_util::stream;
use model::NodeId;
use model::object::Task;
use orchestrator_core::State;
use serde_json::Value;

use super::node_call::NodeCall;
use super::response::{ApiError, ApiResult};
use super::{Api, caller, container_access, raw_stream, render};
use crate::backend::{NodeStream, StreamError};
use crate::sessions::RequestBody;

/// The largest response to an exec creation, in bytes.
const MAX_CREATED: usize = 64 << 10;

/// Hop-by-hop headers.
const HOP_BY_HOP: [HeaderName; 4] =
    [header::HOST, header::CONNECTION, header::TRANSFER_ENCODING, header::UPGRADE];

/// Whether a path (with or without a version) is for a node's engine: of one container or exec, or
/// of a node's images or volumes. Every manager serves those without the leader.
pub(crate) fn is_for_engine(path: &str) -> bool {
    let mut words = path.split('/').filter(|w| !w.is_empty());
    let first = match words.next() {
        Some(version) if version.starts_with('v') && version.contains('.') => words.next(),
        first => first,
    };
    match first {
        Some("containers" | "exec") => words.next().is_some(),
        // A copy between nodes is an operation, which only the leader can begin.
        Some("nodes") => matches!(words.nth(1), Some("images" | "volumes")) && words.ne(["copy"]),
        Some("tasks") => matches!(words.nth(1), Some("shell" | "port-forward")),
        Some(_) | None => false,
    }
}

pub(super) async fn of_container(api: Api, Path(id): Path<String>, request: Request) -> ApiResult {
    of_container_below(api, Path((id, String::new())), request).await
}

pub(super) async fn of_container_below(
    api: Api,
    Path((id, rest)): Path<(String, String)>,
    request: Request,
) -> ApiResult {
    let (node, container) = find(&api, &id).await?;
    let request = container_access::of_container(&rest, request).await?;
    let creates_exec = rest == "exec" && request.method() == Method::POST;
    let separator = if rest.is_empty() { "" } else { "/" };
    let path = format!("/containers/{container}{separator}{rest}");
    let response = forward_to_engine(&api, node, &path, request).await?;
    if creates_exec && response.status() == StatusCode::CREATED {
        return with_node(response, node).await;
    }
    Ok(response)
}

pub(super) async fn of_exec(
    api: Api,
    Path((id, rest)): Path<(String, String)>,
    request: Request,
) -> ApiResult {
    container_access::of_exec(&rest)?;
    let none = || ApiError::new(StatusCode::NOT_FOUND, format!("No such exec instance: {id}"));
    let (exec, node) = id.rsplit_once('.').ok_or_else(none)?;
    let node: NodeId = node.parse().map_err(|_| none())?;
    if !is_hex(exec) || api.cluster().state().node(node).is_none() {
        return Err(none());
    }
    forward_to_engine(&api, node, &format!("/exec/{exec}/{rest}"), request).await
}

/// The node and the full id of a container.
async fn find(api: &Api, id: &str) -> ApiResult<(NodeId, String)> {
    // The local state may be slightly stale, but it is available without a leader.
    let mut found = search(&api.cluster().state(), id)?;
    if found.is_none()
        && let Ok(state) = api.read().await
    {
        found = search(&state, id)?;
    }
    found.ok_or_else(|| ApiError::new(StatusCode::NOT_FOUND, format!("No such container: {id}")))
}

fn search(state: &State, id: &str) -> ApiResult<Option<(NodeId, String)>> {
    let place = |task: Option<&Arc<Task>>| {
        let Some(task) = task else { return Ok(None) };
        caller::current().authorizer(state).exec(task)?;
        let container = task.status.container.as_ref().filter(|c| !c.id.is_empty());
        Ok(task.node.zip(container.map(|it| it.id.clone())))
    };
    // A name ends in the id of the task.
    if let Some((_, task)) = id.rsplit_once('.') {
        let task = task.parse().ok().and_then(|task| state.task(task));
        return place(task.filter(|t| render::task_name(state, t) == id));
    }
    if id.len() < orchestrator_core::SHORT_ID {
        return Ok(None);
    }
    let mut found = state.tasks_with_container(id).filter(|task| task.node.is_some());
    match (found.next(), found.next()) {
        (Some(_), Some(_)) => {
            Err(ApiError::bad_request(format!("Multiple IDs found with provided prefix: {id}")))
        }
        (found, _) => place(found),
    }
}

fn is_hex(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b))
}

/// Forwards the request to the node's engine.
pub(super) async fn forward_to_engine(
    api: &Api,
    node: NodeId,
    path: &str,
    mut request: Request,
) -> ApiResult {
    let upgrade =
        request.headers().contains_key(header::UPGRADE).then(|| hyper::upgrade::on(&mut request));
    let (head, body) = request.into_parts();
    let (delimiter, body) = delimited(&head.headers, body).await?;
    let is_kept = |name: &HeaderName| !HOP_BY_HOP.contains(name) && name != header::CONTENT_LENGTH;
    let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    let headers = head.headers.iter().filter(|(name, _)| is_kept(name));
    let headers = headers.map(|(name, value)| (name.to_string(), text(value)));
    let query = head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let mut call = NodeCall::new(head.method.as_str(), &format!("{path}{query}"), body);
    call.request.headers.extend(headers.chain([delimiter]));
    if upgrade.is_some() {
        call = call.upgraded();
    }
    let opened = api.cluster().open_stream(node, call.request, call.body).await;
    let stream = opened.map_err(|error| cannot_reach(api, node, &error))?;
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::from_u16(stream.head.status)
        .map_err(|_| ApiError::new(StatusCode::BAD_GATEWAY, "the node's engine gave no status"))?;
    for (name, value) in &stream.head.headers {
        if let (Ok(name), Ok(value)) =
            (name.parse::<HeaderName>(), HeaderValue::from_bytes(value.as_bytes()))
            && !HOP_BY_HOP.contains(&name)
        {
            response.headers_mut().append(name, value);
        }
    }
    let switches = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    match upgrade {
        Some(client) if switches => {
            let headers = response.headers_mut();
            headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
            headers.insert(header::UPGRADE, HeaderValue::from_static("tcp"));
            let body = raw_stream::reporting_loss(stream.body);
            tokio::spawn(raw_stream::copy_both_ways(client, NodeStream { body, ..stream }));
        }
        _ => *response.body_mut() = Body::from_stream(stream.body),
    }
    Ok(response)
}

/// The header that delimits a request's body, and the body.
async fn delimited(headers: &HeaderMap, body: Body) -> ApiResult<((String, String), RequestBody)> {
    let sized = |length: &str| (header::CONTENT_LENGTH.to_string(), length.to_owned());
    // A raw stream follows the body, so the body's length must be known.
    if headers.contains_key(header::UPGRADE) {
        let bytes = super::middleware::read_body(body).await?;
        return Ok((sized(&bytes.len().to_string()), stream::iter([Ok(bytes)]).boxed()));
    }
    let delimiter = match headers.get(header::CONTENT_LENGTH).and_then(|v| v.to_str().ok()) {
        Some(length) => sized(length),
        None if axum::body::HttpBody::is_end_stream(&body) => sized("0"),
        None => (header::TRANSFER_ENCODING.to_string(), "chunked".to_owned()),
    };
    Ok((delimiter, body.into_data_stream().map(|it| it.map_err(std::io::Error::other)).boxed()))
}

fn cannot_reach(api: &Api, node: NodeId, error: &StreamError) -> ApiError {
    let state = api.cluster().state();
    let host =
        state.node(node).map_or_else(|| node.to_string(), |n| n.description.hostname.clone());
    let why = match error {
        StreamError::NotConnected if api.cluster().members().leader.is_none() => {
            crate::backend::NO_LEADER.to_owned()
        }
        error => error.to_string(),
    };
    ApiError::unavailable(format!("the engine of {host} cannot be asked now: {why}"))
}

/// Appends the node to the exec id in a create response.
async fn with_node(response: Response, node: NodeId) -> ApiResult {
    let broken = |why: String| ApiError::new(StatusCode::BAD_GATEWAY, why);
    let (mut head, body) = response.into_parts();
    let bytes = axum::body::to_bytes(body, MAX_CREATED).await;
    let bytes = bytes.map_err(|e| broken(format!("the node's stream ended: {e}")))?;
    let mut created: Value = serde_json::from_slice(&bytes)
        .map_err(|e| broken(format!("the engine's answer is not JSON: {e}")))?;
    if let Some(id) = created.get("Id").and_then(Value::as_str) {
        created["Id"] = Value::String(format!("{id}.{node}"));
    }
    head.headers.remove(header::CONTENT_LENGTH);
    Ok(Response::from_parts(head, Body::from(created.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_one_container_are_told_from_lists() {
        for path in [
            "/containers/x/json",
            "/v1.41/containers/x",
            "/exec/y/start",
            "/v1.24/exec/y/json",
            "/nodes/n/images/load",
        ] {
            assert!(is_for_engine(path), "{path}");
        }
        for path in [
            "/containers",
            "/v1.41/containers",
            "/services/containers/x",
            "/v1.41/",
            "/",
            "/nodes/images",
            "/nodes/n/images/copy",
        ] {
            assert!(!is_for_engine(path), "{path}");
        }
    }
}
