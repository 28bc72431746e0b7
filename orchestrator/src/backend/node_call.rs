//! Requests that a manager makes of a node's agent or engine, with JSON in both directions.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use futures_util::{StreamExt as _, stream};
use model::NodeId;
use model::api::{ErrorBody, MissingNode};
use model::object::NodeState;
use model::wire::session::StreamRequest;
use orchestrator_core::State;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout_at};

use super::error::{ApiError, ApiResult};
use super::{ClusterApi, NodeStream};
use crate::sessions::RequestBody;

/// The largest response that is read, in bytes.
const MAX_RESPONSE: usize = 8 << 20;

/// Nodes that one request queries at the same time, and how long all of them may take.
const CONCURRENCY: usize = 64;
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);

/// A request that has not been sent yet.
pub(crate) struct NodeCall {
    pub(crate) request: StreamRequest,
    pub(crate) body: RequestBody,
}

impl NodeCall {
    pub(crate) fn new(method: &str, path: &str, body: RequestBody) -> NodeCall {
        let (method, path) = (method.to_owned(), path.to_owned());
        NodeCall { request: StreamRequest { method, path, headers: Vec::new() }, body }
    }

    pub(crate) fn header(mut self, name: &str, value: &str) -> NodeCall {
        self.request.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    pub(crate) fn get(path: &str) -> NodeCall {
        NodeCall::new("GET", path, stream::empty().boxed())
    }

    pub(crate) fn delete(path: &str) -> NodeCall {
        NodeCall::new("DELETE", path, stream::empty().boxed())
    }

    pub(crate) fn post(path: &str, body: &impl Serialize) -> NodeCall {
        let body = Bytes::from(serde_json::to_vec(body).unwrap_or_default());
        NodeCall::new("POST", path, stream::iter([Ok(body.clone())]).boxed())
            .header("content-type", "application/json")
            .header("content-length", &body.len().to_string())
    }

    /// A `POST` with a body of unknown length.
    pub(crate) fn upload(path: &str, body: RequestBody) -> NodeCall {
        NodeCall::new("POST", path, body).header("transfer-encoding", "chunked")
    }

    /// Asks for a raw stream after the response.
    pub(crate) fn upgraded(self) -> NodeCall {
        self.header("connection", "Upgrade").header("upgrade", "tcp")
    }

    /// Sends it. A refusal becomes an error with the node's status and message.
    pub(crate) async fn open(
        self,
        cluster: &dyn ClusterApi,
        node: NodeId,
    ) -> ApiResult<NodeStream> {
        let is_for_agent = self.request.path.starts_with("/_swarm/");
        let opened = cluster.open_stream(node, self.request, self.body);
        let stream = opened.await.map_err(|error| ApiError::unavailable(error.to_string()))?;
        match stream.head.status {
            ..400 => Ok(stream),
            404 if is_for_agent => Err(ApiError::new(
                StatusCode::NOT_IMPLEMENTED,
                "the node's agent is too old for this; upgrade swarmctl there",
            )),
            status => {
                let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
                Err(ApiError::new(status, read::<ErrorBody>(stream).await?.message))
            }
        }
    }

    /// Sends it and reads the response.
    pub(crate) async fn json<T: DeserializeOwned>(
        self,
        cluster: &dyn ClusterApi,
        node: NodeId,
    ) -> ApiResult<T> {
        read(self.open(cluster, node).await?).await
    }
}

async fn read<T: DeserializeOwned>(stream: NodeStream) -> ApiResult<T> {
    let invalid = |why: String| {
        ApiError::new(StatusCode::BAD_GATEWAY, format!("invalid response from the node: {why}"))
    };
    let bytes = axum::body::to_bytes(Body::from_stream(stream.body), MAX_RESPONSE).await;
    serde_json::from_slice(&bytes.map_err(|e| invalid(e.to_string()))?)
        .map_err(|e| invalid(e.to_string()))
}

/// Makes the same call of several nodes.
pub(crate) async fn fetch<T: DeserializeOwned>(
    cluster: &dyn ClusterApi,
    state: &State,
    nodes: BTreeSet<NodeId>,
    call: impl Fn() -> NodeCall,
) -> (Vec<(NodeId, T)>, Vec<MissingNode>) {
    fetch_each(cluster, state, nodes, TIMEOUT, move |_| call()).await
}

/// Makes a call of its own of each node.
pub(crate) async fn fetch_each<T: DeserializeOwned>(
    cluster: &dyn ClusterApi,
    state: &State,
    nodes: BTreeSet<NodeId>,
    limit: Duration,
    call: impl Fn(NodeId) -> NodeCall,
) -> (Vec<(NodeId, T)>, Vec<MissingNode>) {
    let (deadline, call) = (Instant::now() + limit, &call);
    let calls = stream::iter(nodes).map(|id| async move {
        let late = || Err(format!("no response within {} s", limit.as_secs()));
        let result = if state.node(id).is_none_or(|node| node.status.state != NodeState::Ready) {
            Err("the node is down".to_owned())
        } else if Instant::now() >= deadline {
            late()
        } else {
            let response = timeout_at(deadline, call(id).json(cluster, id)).await;
            response.map_or_else(|_| late(), |response| response.map_err(|error| error.message))
        };
        (id, result)
    });
    let mut calls = calls.buffer_unordered(CONCURRENCY);
    let (mut responses, mut missing) = (Vec::new(), Vec::new());
    while let Some((id, result)) = calls.next().await {
        match result {
            Ok(response) => responses.push((id, response)),
            Err(error) => missing.extend(state.node(id).map(|node| MissingNode {
                id: id.to_string(),
                name: node.description.hostname.clone(),
                error,
            })),
        }
    }
    missing.sort_by(|a, b| a.name.cmp(&b.name));
    (responses, missing)
}
