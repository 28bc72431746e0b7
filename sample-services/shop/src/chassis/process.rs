//! The life of a service: start, servers and background loops, and a graceful stop.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use axum::serve::ListenerExt as _;
use prometheus_client::registry::Registry;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use transport::backoff::Backoff;

use super::{Error, Result, Settings, causes, server, telemetry};

/// With the export of the last spans, within the 10 s that an engine waits before it kills.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(4);

/// Pauses after failures. The longest is short against the timeout of a saga's step.
pub const RETRY: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(3));

pub struct Process {
    pub service: &'static str,
    pub settings: Settings,
    pub metrics: Registry,
    pub stopping: CancellationToken,
    tasks: JoinSet<()>,
}

impl Process {
    /// Serves the service's API, with a span, a log line and metrics for each request.
    pub fn serve_api(&mut self, router: Router, clients: server::Clients) -> Result<()> {
        let router = server::observed(router, clients, &mut self.metrics);
        self.serve(self.settings.listen, router)
    }

    pub fn serve(&mut self, address: SocketAddr, router: Router) -> Result<()> {
        let listener = bind(address).map_err(Error::setup(format!("a server on {address}")))?;
        let listener = listener.tap_io(|stream| drop(stream.set_nodelay(true)));
        let server = axum::serve(listener, router)
            .with_graceful_shutdown(self.stopping.clone().cancelled_owned());
        // It never returns an error.
        self.tasks.spawn(async { drop(server.await) });
        Ok(())
    }

    /// Runs `work` until the process stops, with `interval` after a success and growing pauses after failures.
    pub fn repeat<S, F>(
        &mut self,
        name: &'static str,
        interval: Duration,
        state: S,
        work: fn(S) -> F,
    ) where
        S: Clone + Send + 'static,
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let stopping = self.stopping.clone();
        self.tasks.spawn(async move {
            let mut backoff = RETRY;
            while !stopping.is_cancelled() {
                let pause = match work(state.clone()).await {
                    Ok(()) => {
                        backoff.reset();
                        interval
                    }
                    Err(error) => {
                        tracing::warn!(task = name, error = causes(&error), "failed, will retry");
                        backoff.next_delay()
                    }
                };
                stopping.run_until_cancelled(tokio::time::sleep(pause)).await;
            }
        });
    }
}

/// Runs what `start` sets up until SIGTERM. A service starts whether or not its dependencies are up.
pub async fn run(
    service: &'static str,
    settings: &Settings,
    start: impl FnOnce(&mut Process) -> Result<()>,
) -> Result<()> {
    let tracer = telemetry::start(service, &settings.release)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(Error::setup("signals"))?;
    let mut process = Process {
        service,
        settings: settings.clone(),
        metrics: Registry::with_prefix("shop"),
        stopping: CancellationToken::new(),
        tasks: JoinSet::new(),
    };
    start(&mut process)?;
    let metrics = Arc::new(std::mem::take(&mut process.metrics));
    process.serve(settings.admin_listen, admin_routes(metrics))?;
    tracing::info!("started");

    tokio::select! {
        _ = terminate.recv() => {}
        // Better replaced by the cluster than half alive.
        Some(Err(panic)) = process.tasks.join_next() => std::panic::resume_unwind(panic.into_panic()),
    }
    process.stopping.cancel();
    if tokio::time::timeout(DRAIN_TIMEOUT, process.tasks.join_all()).await.is_err() {
        tracing::warn!("stopped with work unfinished");
    }
    if let Err(error) = tokio::task::block_in_place(|| tracer.shutdown()) {
        tracing::warn!(%error, "the last spans were not exported");
    }
    Ok(())
}

fn bind(address: SocketAddr) -> std::io::Result<tokio::net::TcpListener> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    listener.try_into()
}

/// `/health` ignores dependencies: restarting a service does not bring its database back.
fn admin_routes(metrics: Arc<Registry>) -> Router {
    let render = async move || {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &metrics).expect("to a String");
        ([("content-type", "application/openmetrics-text; version=1.0.0; charset=utf-8")], text)
    };
    Router::new().route("/health", get("ok")).route("/metrics", get(render))
}
