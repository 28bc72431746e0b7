//! viz: the orchestrator's dashboard, read-only, from the API behind a mounted socket.
//!
//! Published without a password, so it forwards as little as the page needs: a few paths, by GET,
//! with parameters that it writes itself. Logs, environment variables, configs and everything that
//! changes the cluster stay behind the socket.

mod check_output;
mod docker;

use std::collections::HashMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use http::{HeaderName, StatusCode, header};
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use transport::client::encoded;

use crate::http::{Problem, serve};
use crate::pages::{self, Files};
use crate::settings::{self, Instance};
use check_output::CheckOutputFilter;
use docker::EngineError;

pub use docker::EngineAddress;

const PAGE: Files = include!(concat!(env!("OUT_DIR"), "/dashboard.rs"));

/// The limit on concurrent streams, two per viewer. Each loads the cluster, and anyone can open
/// one.
const MAX_STREAMS: usize = 256;

/// The longest path and query that is forwarded, in bytes.
const MAX_PATH: usize = 8 << 10;

/// Events of the cluster, not of the engine that the socket belongs to.
const CLUSTER_EVENTS_FILTER: &str = "%7B%22scope%22%3A%5B%22swarm%22%5D%7D";

struct Viz {
    engine: EngineAddress,
    streams: Arc<Semaphore>,
}

pub async fn run() -> anyhow::Result<()> {
    let engine = settings::text("DOCKER_HOST", "unix:///var/run/docker.sock").parse()?;
    serve::run(Instance::from_env("viz"), router(engine), 8080).await
}

pub fn router(engine: EngineAddress) -> Router {
    let router = serve::router()
        .route("/ready", get(ready))
        .route("/settings.json", get(settings_of_page))
        .route("/api/watch", get(watch))
        .route("/api/events", get(events))
        .route("/api/explain/{kind}/{id}", get(explain))
        .route("/api/status", get(status))
        .route("/api/history", get(history))
        .route("/api/usage", get(usage))
        .route("/api/usage/{kind}/{id}", get(usage_history));
    let viz = Viz { engine, streams: Arc::new(Semaphore::new(MAX_STREAMS)) };
    pages::serve(router, PAGE).with_state(Arc::new(viz))
}

/// Without an engine there is still a page to show, which says so.
async fn ready() -> Json<Value> {
    Json(json!({"ready": true}))
}

async fn settings_of_page() -> Json<Value> {
    Json(json!({"api": "api/", "readOnly": true, "logs": false, "details": false}))
}

type Parameters = Query<HashMap<String, String>>;

async fn watch(State(viz): State<Arc<Viz>>, parameters: Parameters) -> Result<Response, Problem> {
    let since = number(&parameters, "since")?.unwrap_or_else(|| "0".to_owned());
    let permit = viz.stream()?;
    let path = format!("/watch?kinds=node,service,task&view=brief&since={since}");
    match viz.engine.stream(&path).await {
        // Docker itself has no such path.
        Err(EngineError::Refused { status: 404, .. }) => Err(Problem::unavailable(
            format!("{} is not a swarmctl cluster", viz.engine),
            "it has no /watch; mount the socket of a swarmctl manager",
        )),
        response => viz.relay(response, permit),
    }
}

async fn events(State(viz): State<Arc<Viz>>, parameters: Parameters) -> Result<Response, Problem> {
    let since = number(&parameters, "since")?.map(|at| format!("&since={at}")).unwrap_or_default();
    let permit = viz.stream()?;
    let response =
        viz.engine.stream(&format!("/events?filters={CLUSTER_EVENTS_FILTER}{since}")).await;
    viz.relay(response, permit)
}

async fn explain(
    State(viz): State<Arc<Viz>>,
    Path((kind, id)): Path<(String, String)>,
) -> Result<Response, Problem> {
    viz.forward(&format!("/explain/{}", object(&kind, &id)?)).await
}

async fn status(State(viz): State<Arc<Viz>>) -> Result<Response, Problem> {
    viz.forward("/status").await
}

async fn history(State(viz): State<Arc<Viz>>, parameters: Parameters) -> Result<Response, Problem> {
    let is_wanted = |kind: &&str| {
        parameters.get("kinds").is_none_or(|kinds| kinds.split(',').any(|k| k == *kind))
    };
    let kinds: Vec<&str> =
        ["task", "service", "stack", "node"].into_iter().filter(is_wanted).collect();
    if kinds.is_empty() {
        return Ok(streaming(Body::empty()));
    }
    let rest = query(
        &parameters,
        &["since", "until", "limit", "follow", "level", "node", "service", "stack"],
    );
    viz.forward(&format!("/history?view=brief&kinds={}&{rest}", kinds.join(","))).await
}

async fn usage(State(viz): State<Arc<Viz>>, parameters: Parameters) -> Result<Response, Problem> {
    viz.forward(&format!("/usage?{}", query(&parameters, &["nodes", "services", "tasks"]))).await
}

async fn usage_history(
    State(viz): State<Arc<Viz>>,
    Path((kind, id)): Path<(String, String)>,
    parameters: Parameters,
) -> Result<Response, Problem> {
    viz.forward(&format!("/usage/{}?{}", object(&kind, &id)?, query(&parameters, &["range"]))).await
}

/// Validates and formats `kind/id`.
fn object(kind: &str, id: &str) -> Result<String, Problem> {
    let known = matches!(kind, "service" | "task" | "node");
    let plain = !id.is_empty() && id.bytes().all(|b| b.is_ascii_alphanumeric());
    if !known || !plain {
        return Err(Problem::not_found(format!("there is no {kind} {id}")));
    }
    Ok(format!("{kind}/{id}"))
}

/// The named parameters, encoded again.
fn query(parameters: &Parameters, names: &[&str]) -> String {
    let pairs =
        names.iter().filter_map(|name| Some(format!("{name}={}", encoded(parameters.get(*name)?))));
    pairs.collect::<Vec<_>>().join("&")
}

/// A parameter that is a number, perhaps with decimals, as it was written.
fn number(parameters: &Parameters, name: &'static str) -> Result<Option<String>, Problem> {
    match parameters.get(name) {
        None => Ok(None),
        Some(text)
            if (1..=24).contains(&text.len())
                && text.bytes().all(|b| b.is_ascii_digit() || b == b'.') =>
        {
            Ok(Some(text.clone()))
        }
        Some(_) => Err(Problem::invalid([(name, "must be a number".to_owned())].into())),
    }
}

impl Viz {
    async fn forward(&self, path: &str) -> Result<Response, Problem> {
        if path.len() > MAX_PATH {
            return Ok(StatusCode::URI_TOO_LONG.into_response());
        }
        let permit = self.stream()?;
        self.relay(self.engine.stream(path).await, permit)
    }

    fn stream(&self) -> Result<OwnedSemaphorePermit, Problem> {
        Arc::clone(&self.streams).try_acquire_owned().map_err(|_| {
            Problem::unavailable("too many readers", format!("{MAX_STREAMS} streams are open"))
        })
    }

    fn away(&self, error: &EngineError) -> Problem {
        Problem::unavailable(format!("{} cannot be asked", self.engine), error.to_string())
    }

    /// Streams the response; errors that the page acts on keep their status.
    fn relay(
        &self,
        response: Result<http::Response<hyper::body::Incoming>, EngineError>,
        permit: OwnedSemaphorePermit,
    ) -> Result<Response, Problem> {
        match response {
            Ok(response) => Ok(streaming(Body::new(PermitBody {
                body: response.into_body(),
                filter: CheckOutputFilter::default(),
                _permit: permit,
            }))),
            Err(EngineError::Refused { status: 410, message, .. }) => {
                Ok((StatusCode::GONE, Json(json!({"error": message}))).into_response())
            }
            Err(EngineError::Refused { status: 404, message, .. }) => {
                Err(Problem::not_found(message))
            }
            Err(error) => Err(self.away(&error)),
        }
    }
}

/// A response with the headers common to all streams.
fn streaming(body: Body) -> Response {
    let about: [(HeaderName, &str); 2] =
        [(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")];
    (about, body).into_response()
}

/// A body that holds a stream permit until it ends, and hides the output of health checks.
struct PermitBody {
    body: hyper::body::Incoming,
    filter: CheckOutputFilter,
    _permit: OwnedSemaphorePermit,
}

impl hyper::body::Body for PermitBody {
    type Data = bytes::Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: std::pin::Pin<&mut Self>,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Result<hyper::body::Frame<bytes::Bytes>, hyper::Error>>> {
        let polled = std::pin::Pin::new(&mut self.body).poll_frame(context);
        polled.map_ok(|frame| frame.map_data(|data| bytes::Bytes::from(self.filter.pass(&data))))
    }
}
