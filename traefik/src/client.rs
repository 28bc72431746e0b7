//! The import's calls to the cluster's API, over whatever carries them.

use anyhow::{Context as _, anyhow};
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use http::request::Builder;
use http::{Request, Response, StatusCode};
use model::api::ErrorBody;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use transport::client::{HttpBody, encoded, read};

/// The most that a response may hold, in bytes. `acme.json` has 10 KB for a certificate.
const MAX_BYTES: usize = 64 << 20;

/// Carries requests to the API.
pub trait Transport {
    /// An error status may be returned as a response or as [`Refused`].
    fn call(
        &self,
        request: Request<Bytes>,
    ) -> LocalBoxFuture<'_, anyhow::Result<Response<HttpBody>>>;
}

/// An error response of the API.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Refused {
    pub status: StatusCode,
    pub message: String,
}

impl Refused {
    /// The status of the response that has caused an error, if one has.
    #[must_use]
    pub fn status_of(error: &anyhow::Error) -> Option<StatusCode> {
        error.downcast_ref::<Refused>().map(|it| it.status)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Client<'a>(pub &'a dyn Transport);

impl Client<'_> {
    pub async fn send(self, head: Builder, body: Vec<u8>) -> anyhow::Result<Response<HttpBody>> {
        let response = self.0.call(head.body(Bytes::from(body))?).await?;
        let status = response.status();
        if status.as_u16() < 400 {
            return Ok(response);
        }
        let error = serde_json::from_slice::<ErrorBody>(&body_of(response).await?);
        let message = error.map_or_else(|_| status.to_string(), |it| it.message);
        Err(Refused { status, message }.into())
    }

    pub async fn bytes(self, path: &str) -> anyhow::Result<Bytes> {
        body_of(self.send(Request::get(path), Vec::new()).await?).await
    }

    pub async fn get<T: DeserializeOwned>(self, path: &str) -> anyhow::Result<T> {
        serde_json::from_slice(&self.bytes(path).await?)
            .with_context(|| format!("cannot parse the answer to {path}"))
    }

    /// The objects of a kind that pass one filter.
    pub async fn list<T: DeserializeOwned>(
        self,
        kind: &str,
        key: &str,
        value: &str,
    ) -> anyhow::Result<Vec<T>> {
        let filters = encoded(&json!({key: {value: true}}).to_string());
        self.get(&format!("/{kind}?filters={filters}")).await
    }

    /// An empty response is null.
    pub async fn post(self, path: &str, body: &impl Serialize) -> anyhow::Result<Value> {
        let response = self.send(Request::post(path), serde_json::to_vec(body)?).await?;
        Ok(serde_json::from_slice(&body_of(response).await?).unwrap_or_default())
    }
}

pub(super) async fn body_of(response: Response<HttpBody>) -> anyhow::Result<Bytes> {
    read(response.into_body(), MAX_BYTES).await.map_err(|error| anyhow!(error))
}
