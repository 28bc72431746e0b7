//! Calls a service behind the gateway, through a bulkhead, a circuit breaker and a timeout.
//!
//! Each service has its own three, so one that hangs cannot use up what the others need.
//! Deliberately absent: retries. The cluster's ingress makes them, and two layers would multiply.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode, Uri, header};
use reqwest::{RequestBuilder, Url};
use sample_services::breaker::Breaker;
use tokio::sync::Semaphore;

use super::admission::Caller;
use crate::chassis::identity::IdentityKey;
use crate::chassis::server::Problem;
use crate::chassis::{Error, Result, client, telemetry};

/// Requests in progress to one service. More are refused at once.
const BULKHEAD: usize = 32;
/// About as long as a customer will wait.
const TIMEOUT: Duration = Duration::from_secs(4);

pub struct Upstream {
    name: &'static str,
    url: Url,
    key: IdentityKey,
    http: reqwest::Client,
    bulkhead: Semaphore,
    breaker: Mutex<Breaker>,
}

struct Answer {
    status: StatusCode,
    content_type: Option<HeaderValue>,
    body: Bytes,
}

/// Passes a request on, with the caller's identity and none of its headers.
pub async fn forward(
    State(upstream): State<Arc<Upstream>>,
    Extension(Caller(caller)): Extension<Caller>,
    method: Method,
    uri: Uri,
    body: Bytes,
) -> Result<Response, Problem> {
    let mut request = upstream.request(method, &uri)?;
    if let Ok(user) = caller {
        request = request.bearer_auth(upstream.key.sign(user));
    }
    let Answer { status, content_type, body } =
        upstream.send(request.header(header::CONTENT_TYPE, "application/json").body(body)).await?;
    Ok((status, content_type.map(|value| [(header::CONTENT_TYPE, value)]), body).into_response())
}

impl Upstream {
    pub fn new(name: &'static str, url: Url, key: &IdentityKey) -> Result<Arc<Self>> {
        Ok(Arc::new(Self {
            name,
            url,
            key: key.clone(),
            http: client::new(TIMEOUT)?,
            bulkhead: Semaphore::new(BULKHEAD),
            breaker: Mutex::default(),
        }))
    }

    pub async fn get<T: serde::de::DeserializeOwned>(
        &self,
        path: &'static str,
    ) -> Result<T, Problem> {
        let answer = self.send(self.request(Method::GET, &Uri::from_static(path))?).await?;
        if !answer.status.is_success() {
            return Err(self.refusal("is unavailable"));
        }
        Ok(serde_json::from_slice(&answer.body).map_err(Error::from)?)
    }

    fn request(&self, method: Method, uri: &Uri) -> Result<RequestBuilder, Problem> {
        let mut url = self.url.clone();
        url.set_path(uri.path());
        url.set_query(uri.query());
        // A URL resolves `..` and `\`, and would then name a route whose role was not checked.
        if url.path() != uri.path() {
            return Err(Problem::not_found("path"));
        }
        Ok(self.http.request(method, url))
    }

    #[tracing::instrument(skip_all, fields(otel.name = format!("call {}", self.name), otel.kind = "client"))]
    async fn send(&self, request: RequestBuilder) -> Result<Answer, Problem> {
        let _place = self.bulkhead.try_acquire().map_err(|_| self.refusal("is busy"))?;
        self.breaker().permit(Instant::now()).map_err(|_| self.refusal("keeps failing"))?;
        let answer =
            exchange(request.header(telemetry::TRACEPARENT, telemetry::traceparent())).await;
        match &answer {
            Ok(answer) if !answer.status.is_server_error() => self.breaker().succeeded(),
            Ok(answer) => self.breaker().failed(Instant::now(), answer.status.as_str()),
            Err(error) => self.breaker().failed(Instant::now(), &error.to_string()),
        }
        Ok(answer.map_err(Error::unavailable(self.name))?)
    }

    fn breaker(&self) -> MutexGuard<'_, Breaker> {
        self.breaker.lock().expect("no holder panics")
    }

    fn refusal(&self, reason: &str) -> Problem {
        Problem::unavailable(format!("{} {reason}", self.name))
    }
}

async fn exchange(request: RequestBuilder) -> reqwest::Result<Answer> {
    let response = request.send().await?;
    let content_type = response.headers().get(header::CONTENT_TYPE).cloned();
    Ok(Answer { status: response.status(), content_type, body: response.bytes().await? })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A service that accepts connections and never answers.
    fn hanging() -> (std::net::TcpListener, Arc<Upstream>) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let url =
            format!("http://{}", listener.local_addr().expect("bound")).parse().expect("a URL");
        (listener, Upstream::new("it", url, &IdentityKey::new("key")).expect("a client"))
    }

    #[tokio::test]
    async fn service_hanging_fills_the_bulkhead_then_times_out_then_opens_the_breaker() {
        let (_listener, upstream) = hanging();
        let call = async || upstream.get::<()>("/").await.expect_err("no answer").detail;
        let details = futures_util::future::join_all((0..BULKHEAD + 3).map(|_| call())).await;
        let count = |wanted| details.iter().filter(|detail| *detail == wanted).count();
        assert_eq!((count("it is unavailable"), count("it is busy")), (BULKHEAD, 3));
        assert!(upstream.breaker().is_open());
    }

    #[test]
    fn path_leading_to_another_route_is_refused() {
        let (_listener, upstream) = hanging();
        for path in ["/orders/..\\sales", "/orders/%2e%2e"] {
            assert!(upstream.request(Method::GET, &Uri::from_static(path)).is_err(), "{path}");
        }
    }
}
