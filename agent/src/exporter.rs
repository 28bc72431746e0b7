//! Serves the host's metrics, combined from all its processes.
//!
//! Plain HTTP without authentication, as is usual for exporters: it is off unless an address is
//! configured, and that should be one that only the monitoring reaches. It answers `/metrics` and,
//! on managers, Prometheus' service discovery below `/prometheus/`; nothing else.

use std::net::SocketAddr;
use std::time::Duration;

use http::{Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use model::metrics::merged;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use transport::backoff::Backoff;
use transport::client::{HttpBody, response};

use crate::dataplane::process;
use crate::engine::EngineError;
use crate::engine::http::UnixEndpoint;
use crate::membership::{Membership, NodeParts};
use crate::metrics;
use crate::session::SessionState;

/// The timeout for collecting metrics from the manager and the data plane.
const COLLECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a client may take to send the head of its request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// The pauses after a failed bind: the address may appear when a link comes up.
const BIND_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// The host's page. A program that does not answer in time is missing from it.
pub async fn page(membership: &Membership) -> String {
    let NodeParts { config, net, view, .. } = &*membership.parts;
    let has_session = matches!(view.borrow().session_state, SessionState::Connected(_));
    let (applied, engine) = (*net.applied().borrow(), UnixEndpoint::new(&config.engine));
    let own = metrics::agent_page(membership.manager_process(), has_session, applied, &engine);
    let manager = async {
        let page = membership.manager()?.call(Method::GET, "/metrics", None, COLLECT_TIMEOUT).await;
        Some(String::from_utf8_lossy(&page.ok()?).into_owned())
    };
    let socket = config.data_plane_socket();
    let data_plane =
        async { timeout(COLLECT_TIMEOUT, process::measured(&socket)).await.ok()?.ok() };
    let (own, manager, data_plane) = tokio::join!(own, manager, data_plane);
    merged([own.as_str(), &manager.unwrap_or_default(), &data_plane.unwrap_or_default()])
}

/// Serves at `address` until it is dropped. Connections end at `stop`.
pub async fn serve(address: SocketAddr, membership: Membership, stop: CancellationToken) {
    let mut backoff = BIND_BACKOFF;
    let listener = loop {
        match TcpListener::bind(address).await {
            Ok(listener) => break listener,
            // A metrics failure must not take the host down.
            Err(error) => tracing::error!(%address, %error, "cannot serve metrics"),
        }
        backoff.pause().await;
    };
    tracing::info!(%address, "serving metrics");
    loop {
        let (stream, _) = transport::accept("metrics", || listener.accept()).await;
        let membership = membership.clone();
        let service = service_fn(move |request| {
            let membership = membership.clone();
            async move { Ok::<_, std::convert::Infallible>(answer(&membership, &request).await) }
        });
        let mut http = hyper::server::conn::http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
        let connection = http.serve_connection(TokioIo::new(stream), service);
        // How a client's connection ends is its own affair.
        tokio::spawn(stop.clone().run_until_cancelled_owned(connection));
    }
}

async fn answer(membership: &Membership, request: &Request<Incoming>) -> Response<HttpBody> {
    let path = request.uri().path();
    if request.method() != Method::GET && request.method() != Method::HEAD {
        return text(StatusCode::METHOD_NOT_ALLOWED, "only GET\n".to_owned());
    }
    if path == "/metrics" {
        return response(StatusCode::OK, model::metrics::CONTENT_TYPE, page(membership).await);
    }
    if path.starts_with("/prometheus/") {
        return discovery(membership, request).await;
    }
    let known = "not found; there are /metrics, /prometheus/nodes and /prometheus/tasks\n";
    text(if path == "/" { StatusCode::OK } else { StatusCode::NOT_FOUND }, known.to_owned())
}

async fn discovery(membership: &Membership, request: &Request<Incoming>) -> Response<HttpBody> {
    let Some(manager) = membership.manager() else {
        let why = "this host is not a manager; query a manager\n";
        return text(StatusCode::SERVICE_UNAVAILABLE, why.to_owned());
    };
    let path = request.uri().path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
    match manager.call(Method::GET, path, None, COLLECT_TIMEOUT).await {
        Ok(bytes) => response(StatusCode::OK, "application/json", bytes),
        Err(EngineError::Refused { status, message }) => {
            let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
            text(status, format!("{message}\n"))
        }
        Err(error) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}

fn text(status: StatusCode, text: String) -> Response<HttpBody> {
    response(status, "text/plain; charset=utf-8", text)
}
