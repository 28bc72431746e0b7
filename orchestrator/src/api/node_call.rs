//! Requests that a manager makes of a node's agent or engine, with JSON in both directions.

use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use futures_util::{StreamExt as _, stream};
use model::NodeId;
use model::api::ErrorBody;
use model::wire::session::StreamRequest;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Api;
use super::cluster::NodeStream;
use super::error::ApiError;

/// The largest response that is read, in bytes.
const MAX_RESPONSE: usize = 4 << 20;

/// A request that has not been sent yet.
pub(super) struct NodeCall {
    request: StreamRequest,
    body: Bytes,
}

impl NodeCall {
    pub(super) fn get(path: &str) -> NodeCall {
        let request =
            StreamRequest { method: "GET".to_owned(), path: path.to_owned(), headers: Vec::new() };
        NodeCall { request, body: Bytes::new() }
    }

    pub(super) fn post(path: &str, body: &impl Serialize) -> NodeCall {
        let body = Bytes::from(serde_json::to_vec(body).unwrap_or_default());
        let headers = vec![
            ("content-type".to_owned(), "application/json".to_owned()),
            ("content-length".to_owned(), body.len().to_string()),
        ];
        NodeCall {
            request: StreamRequest { method: "POST".to_owned(), path: path.to_owned(), headers },
            body,
        }
    }

    /// Asks for a raw stream after the response.
    pub(super) fn upgraded(mut self) -> NodeCall {
        let headers = [("connection", "Upgrade"), ("upgrade", "tcp")];
        self.request
            .headers
            .extend(headers.map(|(name, value)| (name.to_owned(), value.to_owned())));
        self
    }

    /// Sends it. A refusal becomes an error with the node's status and message.
    pub(super) async fn open(self, api: &Api, node: NodeId) -> Result<NodeStream, ApiError> {
        let is_for_agent = self.request.path.starts_with("/_swarm/");
        let opened =
            api.0.cluster.open_stream(node, self.request, stream::iter([Ok(self.body)]).boxed());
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
    pub(super) async fn json<T: DeserializeOwned>(
        self,
        api: &Api,
        node: NodeId,
    ) -> Result<T, ApiError> {
        read(self.open(api, node).await?).await
    }
}

async fn read<T: DeserializeOwned>(stream: NodeStream) -> Result<T, ApiError> {
    let invalid = |why: String| {
        ApiError::new(StatusCode::BAD_GATEWAY, format!("invalid response from the node: {why}"))
    };
    let bytes = axum::body::to_bytes(Body::from_stream(stream.body), MAX_RESPONSE).await;
    serde_json::from_slice(&bytes.map_err(|e| invalid(e.to_string()))?)
        .map_err(|e| invalid(e.to_string()))
}
