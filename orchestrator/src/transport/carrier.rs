//! The transport for requests to other managers: our pooled connections, or a simulated network.

use std::sync::Arc;

use axum::body::Body;
use futures_util::future::BoxFuture;
use http::{Request, Response, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::client::{CallError, ManagerTarget, Pool};

/// How much of a refusal's text is kept.
const MAX_REFUSAL: usize = 4096;

/// Largest answer that is not a stream, bytes.
const MAX_REPLY: usize = 1 << 20;

/// Carries requests to other managers.
pub trait Carrier: Send + Sync + 'static {
    /// Waits until a connection to `target` is open. Nothing is sent.
    fn reach<'c>(&'c self, target: &'c ManagerTarget) -> BoxFuture<'c, Result<(), CallError>>;

    /// Sends `request` and returns the response as soon as its head is here, whatever its status.
    fn send<'c>(
        &'c self,
        target: &'c ManagerTarget,
        request: Request<Body>,
    ) -> BoxFuture<'c, Result<Response<Body>, CallError>>;

    /// Whether connections to `target` are accepted: by its host's kernel, however busy the manager.
    fn is_accepted<'c>(&'c self, target: &'c ManagerTarget) -> BoxFuture<'c, bool>;
}

impl Carrier for Arc<Pool> {
    fn reach<'c>(&'c self, target: &'c ManagerTarget) -> BoxFuture<'c, Result<(), CallError>> {
        Box::pin(async move { self.connection(target).await.map(drop) })
    }

    fn send<'c>(
        &'c self,
        target: &'c ManagerTarget,
        request: Request<Body>,
    ) -> BoxFuture<'c, Result<Response<Body>, CallError>> {
        Box::pin(async move { Ok(Pool::send(self, target, request).await?.map(Body::new)) })
    }

    fn is_accepted<'c>(&'c self, target: &'c ManagerTarget) -> BoxFuture<'c, bool> {
        Box::pin(async { transport::resolve::connect(&target.address).await.is_ok() })
    }
}

/// Posts `body` to `path`; an answer of any other status than 200 is an error.
///
/// # Errors
/// See [`CallError`]; never [`CallError::Timeout`]: how long to wait is the caller's choice.
pub async fn call(
    carrier: &dyn Carrier,
    target: &ManagerTarget,
    path: &str,
    body: Body,
) -> Result<Response<Body>, CallError> {
    let request = Request::post(path)
        .header(http::header::CONTENT_TYPE, "application/json")
        .body(body)
        .map_err(|e| CallError::broken(&e))?;
    let response = carrier.send(target, request).await?;
    let status = response.status();
    if status == StatusCode::OK {
        return Ok(response);
    }
    let body = transport::client::read(response.into_body(), MAX_REFUSAL).await;
    let why = body.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    Err(CallError::Refused { status, why: why.unwrap_or_default() })
}

/// Like [`call`], with JSON both ways.
pub(crate) async fn call_json<A: DeserializeOwned>(
    carrier: &dyn Carrier,
    target: &ManagerTarget,
    path: &str,
    question: &impl Serialize,
) -> Result<A, CallError> {
    let body = serde_json::to_vec(question).map_err(|e| CallError::broken(&e))?;
    read_json(call(carrier, target, path, Body::from(body)).await?).await
}

pub(crate) async fn read_json<A: DeserializeOwned>(
    response: Response<Body>,
) -> Result<A, CallError> {
    let bytes = transport::client::read(response.into_body(), MAX_REPLY).await;
    let bytes = bytes.map_err(|e| CallError::broken(&*e))?;
    serde_json::from_slice(&bytes).map_err(|e| CallError::broken(&e))
}
