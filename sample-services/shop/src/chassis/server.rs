//! What the HTTP APIs share: error responses, and a span, a log line and metrics for each request.

use std::time::Instant;

use axum::extract::{DefaultBodyLimit, MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use http::{HeaderValue, StatusCode, header};
use opentelemetry::trace::Status;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use tracing::Instrument as _;
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

use super::{Error, causes, telemetry};

/// Many times the largest valid order.
const MAX_BODY_BYTES: usize = 16 * 1024;
const BUCKETS_S: [f64; 10] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0];

/// Who calls an API.
#[derive(Clone, Copy)]
pub enum Clients {
    /// Their trace is continued.
    Services,
    /// Each request starts a trace, so that nobody can join another customer's.
    Public,
}

/// An error response as in RFC 9457.
#[derive(Clone, Debug)]
pub struct Problem {
    pub status: StatusCode,
    pub detail: String,
}

impl Problem {
    pub fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Self { status, detail: detail.into() }
    }

    pub fn not_found(what: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, format!("no such {what}"))
    }

    pub fn unavailable(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    }
}

/// The causes go to the log and not to the client.
impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        tracing::warn!(error = causes(&error), "request failed");
        if let Error::Unavailable(..) = error {
            return Self::unavailable(error.to_string());
        }
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal error")
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let Self { status, detail } = self;
        let advice = match status {
            StatusCode::UNAUTHORIZED => Some([(header::WWW_AUTHENTICATE, "Bearer")]),
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                Some([(header::RETRY_AFTER, "1")])
            }
            _ => None,
        };
        let body = serde_json::json!({"status": status.as_u16(), "detail": detail});
        (status, advice, [(header::CONTENT_TYPE, "application/problem+json")], Json(body))
            .into_response()
    }
}

type Durations = Family<[(&'static str, String); 2], Histogram>;

pub(super) fn observed(router: Router, clients: Clients, metrics: &mut Registry) -> Router {
    let durations = Durations::new_with_constructor(|| Histogram::new(BUCKETS_S));
    metrics.register("http_request_duration_seconds", "Time to the response", durations.clone());
    router
        .fallback(async || Problem::not_found("path"))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .layer(axum::middleware::from_fn_with_state((clients, durations), observe))
}

async fn observe(
    State((clients, durations)): State<(Clients, Durations)>,
    request: Request,
    next: Next,
) -> Response {
    // The route and not the URL, which has unbounded values and may hold a login's code.
    let route = request.extensions().get().map_or("unmatched", MatchedPath::as_str).to_owned();
    let name = format!("{} {route}", request.method());
    let span =
        tracing::info_span!("request", otel.name = name, otel.kind = "server", http.route = route);
    if let (Clients::Services, Some(parent)) =
        (clients, request.headers().get(telemetry::TRACEPARENT))
    {
        telemetry::continue_trace(&span, parent.to_str().unwrap_or_default());
    }

    let began = Instant::now();
    let mut response = next.run(request).instrument(span.clone()).await;
    let (status, took) = (response.status().as_u16(), began.elapsed());

    durations
        .get_or_create(&[("route", route), ("status", status.to_string())])
        .observe(took.as_secs_f64());
    span.set_attribute("http.response.status_code", i64::from(status));
    if response.status().is_server_error() {
        span.set_status(Status::error(response.status().to_string()));
    }
    let _entered = span.enter();
    tracing::info!(request = name, status, duration_ms = took.as_millis() as u64, "answered");
    if let Some(Ok(id)) = telemetry::trace_id().map(HeaderValue::try_from) {
        response.headers_mut().insert("x-trace-id", id);
    }
    response
}
