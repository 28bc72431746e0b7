//! Exports spans to a collector without ever blocking the caller.
//!
//! The process has one queue and one sender. If the collector is unreachable, a batch is retried a
//! few times and then discarded; new spans are dropped once the queue is full. Both losses are
//! counted.

use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST, USER_AGENT};
use http::{Method, Request, StatusCode, Uri};
use model::metrics::Counters;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use transport::Endpoint;
use transport::client::{self, error_chain, full};

use crate::data::SpanData;
use crate::otlp;

/// Spans that may wait: some 2 MB. A deployment of a thousand tasks is about 8,000 spans in its burst,
/// of which each host has its own share.
const QUEUE_SIZE: usize = 8_192;
/// Spans in one request, OpenTelemetry's own default.
const BATCH_SIZE: usize = 512;
/// How long a span may wait for others to go with it.
const BATCH_DELAY: Duration = Duration::from_secs(1);
/// How long the collector may take for one request.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// Retry delays; after the last, the batch is discarded.
const RETRY_DELAYS: [Duration; 3] =
    [Duration::from_millis(500), Duration::from_secs(2), Duration::from_secs(5)];
/// The port of OTLP over HTTP.
const PORT: u16 = 4318;
/// The maximum response size read, in bytes; responses are small.
const MAX_ANSWER: usize = 64 << 10;

/// Spans by program and outcome (`sent`, `dropped`, `failed`).
pub static SPANS: Counters = Counters::new();

static EXPORTER: OnceLock<Exporter> = OnceLock::new();

struct Exporter {
    program: &'static str,
    queue: mpsc::Sender<ExportItem>,
}

enum ExportItem {
    Span(Box<SpanData>),
    /// Answered once everything before it has been sent or discarded.
    Flush(oneshot::Sender<()>),
}

/// Where a collector takes OTLP over HTTP: its base address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectorEndpoint {
    host: String,
    port: u16,
    path: String,
}

/// The configured collector endpoint is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EndpointError {
    #[error("{0:?} is not http://HOST[:PORT][/PATH]")]
    Form(String),
    #[error(
        "{0:?}: traces are sent over plain HTTP only; run a collector on this host or its network that \
         forwards them over TLS"
    )]
    Tls(String),
}

impl std::str::FromStr for CollectorEndpoint {
    type Err = EndpointError;

    /// As in `OTEL_EXPORTER_OTLP_ENDPOINT`: `/v1/traces` is added to send.
    fn from_str(text: &str) -> Result<CollectorEndpoint, EndpointError> {
        let wrong = || EndpointError::Form(text.to_owned());
        let uri: Uri = text.parse().map_err(|_| wrong())?;
        match uri.scheme_str() {
            Some("http") => {}
            Some("https") => return Err(EndpointError::Tls(text.to_owned())),
            Some(_) | None => return Err(wrong()),
        }
        let authority = uri.authority().ok_or_else(wrong)?;
        if authority.host().is_empty() || authority.as_str().contains('@') || uri.query().is_some()
        {
            return Err(wrong());
        }
        Ok(CollectorEndpoint {
            host: authority.host().to_owned(),
            port: authority.port_u16().unwrap_or(PORT),
            path: uri.path().trim_end_matches('/').to_owned(),
        })
    }
}

impl std::fmt::Display for CollectorEndpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "http://{}:{}{}", self.host, self.port, self.path)
    }
}

/// Starts the exporter as `program` on this host. Call once per process, inside a Tokio runtime.
pub fn start(endpoint: CollectorEndpoint, program: &'static str) {
    let (queue, items) = mpsc::channel(QUEUE_SIZE);
    if EXPORTER.set(Exporter { program, queue }).is_err() {
        return;
    }
    for outcome in ["sent", "dropped", "failed"] {
        SPANS.add(&[program, outcome], 0);
    }
    tracing::info!(%endpoint, "exporting traces");
    let hostname = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let resource = vec![
        ("service.name", format!("swarmctl-{program}")),
        ("service.version", crate::version::version().to_owned()),
        ("host.name", hostname.trim().to_owned()),
    ];
    tokio::spawn(QueueSender { endpoint, program, resource, is_away: false }.run(items));
}

/// Whether traces are exported at all.
#[must_use]
pub fn is_on() -> bool {
    EXPORTER.get().is_some()
}

pub(crate) fn put(recorded: SpanData) {
    let Some(exporter) = EXPORTER.get() else { return };
    if exporter.queue.try_send(ExportItem::Span(Box::new(recorded))).is_err() {
        SPANS.add(&[exporter.program, "dropped"], 1);
    }
}

/// Waits, up to the timeout, until all queued spans are exported. Call before exit.
pub async fn flush(limit: Duration) {
    let Some(exporter) = EXPORTER.get() else { return };
    let (done, flushed) = oneshot::channel();
    let all = async {
        if exporter.queue.send(ExportItem::Flush(done)).await.is_ok() {
            // An error means that the sender has ended; then there is nothing to wait for.
            let _ = flushed.await;
        }
    };
    // Spans not sent by then are lost at exit.
    let _ = timeout(limit, all).await;
}

/// The sender's end of the queue.
struct QueueSender {
    endpoint: CollectorEndpoint,
    program: &'static str,
    resource: Vec<(&'static str, String)>,
    /// The last batch failed; logged once, not per batch.
    is_away: bool,
}

impl QueueSender {
    async fn run(mut self, mut items: mpsc::Receiver<ExportItem>) {
        while let Some(first) = items.recv().await {
            let (spans, flush) = gather(first, &mut items).await;
            if !spans.is_empty() {
                self.send(&spans).await;
            }
            if let Some(done) = flush {
                // The caller may have stopped waiting.
                let _ = done.send(());
            }
        }
    }

    async fn send(&mut self, spans: &[SpanData]) {
        let body = Bytes::from(otlp::body(&self.resource, spans).to_string());
        let mut pauses = RETRY_DELAYS.iter();
        let outcome = loop {
            match timeout(EXPORT_TIMEOUT, self.post(body.clone())).await {
                Ok(Ok(())) => break Ok(()),
                Ok(Err(ExportError { why, passes: false })) => break Err(why),
                Ok(Err(ExportError { why, passes: true })) => match pauses.next() {
                    Some(pause) => sleep(*pause).await,
                    None => break Err(why),
                },
                Err(_) => match pauses.next() {
                    Some(pause) => sleep(*pause).await,
                    None => break Err(format!("no answer within {} s", EXPORT_TIMEOUT.as_secs())),
                },
            }
        };
        let count = u64::try_from(spans.len()).unwrap_or(u64::MAX);
        match outcome {
            Ok(()) => {
                SPANS.add(&[self.program, "sent"], count);
                if std::mem::take(&mut self.is_away) {
                    tracing::info!(endpoint = %self.endpoint, "the collector accepts traces again");
                }
            }
            Err(why) => {
                SPANS.add(&[self.program, "failed"], count);
                if !std::mem::replace(&mut self.is_away, true) {
                    tracing::warn!(endpoint = %self.endpoint, why, "the collector rejects traces");
                }
            }
        }
    }

    async fn post(&self, body: Bytes) -> Result<(), ExportError> {
        let passes = |why: String| ExportError { why, passes: true };
        let CollectorEndpoint { host, port, path } = &self.endpoint;
        let address = format!("{host}:{port}");
        let stream = Endpoint::Tcp(address.clone()).connect(EXPORT_TIMEOUT).await;
        let stream = stream.map_err(|error| passes(error.to_string()))?;
        let request = Request::builder()
            .method(Method::POST)
            .uri(format!("{path}/v1/traces"))
            .header(HOST, address)
            .header(USER_AGENT, concat!("swarmctl/", env!("CARGO_PKG_VERSION")))
            .header(CONTENT_TYPE, "application/json")
            .body(full(body))
            .map_err(|error| ExportError { why: error.to_string(), passes: false })?;
        let response = client::send(stream, request).await;
        let response = response.map_err(|error| passes(error_chain(&error)))?;
        let status = response.status();
        // The body is only useful in an error.
        let said = client::read(response.into_body(), MAX_ANSWER).await.unwrap_or_default();
        if status.is_success() {
            return Ok(());
        }
        let said = String::from_utf8_lossy(&said).chars().take(200).collect::<String>();
        let why = format!("{status} {}", said.trim());
        // Those that the specification names as worth another try.
        let passes = matches!(
            status,
            StatusCode::TOO_MANY_REQUESTS
                | StatusCode::BAD_GATEWAY
                | StatusCode::SERVICE_UNAVAILABLE
                | StatusCode::GATEWAY_TIMEOUT
        );
        Err(ExportError { why, passes })
    }
}

/// Why the collector did not take a request, and whether that may pass.
struct ExportError {
    why: String,
    passes: bool,
}

/// The spans of one request, and the callers waiting for it.
async fn gather(
    first: ExportItem,
    items: &mut mpsc::Receiver<ExportItem>,
) -> (Vec<SpanData>, Option<oneshot::Sender<()>>) {
    let mut spans = Vec::new();
    let until = Instant::now() + BATCH_DELAY;
    let mut next = Some(first);
    loop {
        match next.take() {
            Some(ExportItem::Span(recorded)) => spans.push(*recorded),
            Some(ExportItem::Flush(done)) => return (spans, Some(done)),
            None => return (spans, None),
        }
        if spans.len() >= BATCH_SIZE {
            return (spans, None);
        }
        next = timeout_at(until, items.recv()).await.unwrap_or(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recorded(text: &str) -> Result<String, String> {
        text.parse::<CollectorEndpoint>().map(|e| e.to_string()).map_err(|e| e.to_string())
    }

    #[test]
    fn an_endpoint_is_a_base_address_over_plain_http() {
        assert_eq!(recorded("http://tracing:4318"), Ok("http://tracing:4318".into()));
        assert_eq!(recorded("http://10.0.0.1"), Ok("http://10.0.0.1:4318".into()));
        assert_eq!(recorded("http://[::1]:9/otlp/"), Ok("http://[::1]:9/otlp".into()));
        assert!(recorded("https://x").is_err_and(|why| why.contains("plain HTTP only")));
        for wrong in ["", "tracing:4318", "grpc://x", "http://", "http://a@b", "http://a/?b"] {
            let why = recorded(wrong).expect_err(wrong);
            assert!(why.contains("is not http://HOST"), "{wrong}: {why}");
        }
    }
}
