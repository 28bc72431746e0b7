//! One attempt of a probe: a TCP connection, an HTTP request or a gRPC health check.
//!
//! Outcomes never quote a response: they are stored in the Raft log and shown to every client.

use std::time::Duration;

use agent_core::probes::{ProbeOutcome, grpc};
use bytes::Bytes;
use http::{Request, header};
use http_body_util::{BodyExt, Empty, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::rt::Executor;
use hyper_util::rt::TokioIo;
use model::probe::{Probe, ProbeRequest};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use super::connect::Target;

const USER_AGENT: &str = "swarmctl-probe";
/// The most that is read of a response's headers, and of its body.
const MAX_BYTES: u16 = 32 * 1024;
/// How long an HTTP body is read after the outcome is known.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);
const TIMEOUT_STEPS: u32 = 10;

pub(super) async fn attempt(target: &Target, probe: &Probe) -> ProbeOutcome {
    // Before the timeout begins: waiting for a thread is not the task's delay.
    let sockets = match target.sockets().await {
        Ok(sockets) => sockets,
        Err(error) => {
            let why = format!("cannot open a socket in the container's network namespace: {error}");
            return ProbeOutcome::Fault(why);
        }
    };
    let scope = Scope(CancellationToken::new());
    let _close = scope.0.clone().drop_guard();
    let mut body = None;
    let ask = async {
        let stream = sockets.connect(probe.port).await?;
        match &probe.request {
            ProbeRequest::Tcp => Ok(()),
            ProbeRequest::Http { path } => get(&scope, stream, &probe.host, path, &mut body).await,
            ProbeRequest::Grpc { service } => check(&scope, stream, &probe.host, service).await,
        }
    };
    let timeout = Duration::from_millis(probe.timeout.0);
    let outcome = tokio::select! {
        biased;
        result = ask => result.err().unwrap_or(ProbeOutcome::Passed),
        () = expire(timeout) => ProbeOutcome::Failed(format!("no response within {timeout:?}")),
    };
    if let Some(body) = body {
        // Closing with unread data resets the connection, which many servers log as an error.
        let drain = Limited::new(body, MAX_BYTES.into()).collect();
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, drain).await;
    }
    outcome
}

/// Sleeps in steps, so that a stall of the agent uses up one step and not the whole timeout.
async fn expire(timeout: Duration) {
    for _ in 0..TIMEOUT_STEPS {
        tokio::time::sleep(timeout / TIMEOUT_STEPS).await;
    }
}

/// Leaves the unread body in `body`.
async fn get(
    scope: &Scope,
    stream: TcpStream,
    host: &str,
    path: &str,
    body: &mut Option<Incoming>,
) -> Result<(), ProbeOutcome> {
    let request = Request::get(path)
        .header(header::HOST, host.as_bytes())
        .header(header::USER_AGENT, USER_AGENT)
        .header(header::ACCEPT, "*/*")
        .header(header::CONNECTION, "close")
        .body(Empty::<Bytes>::new())
        .map_err(bad_request)?;
    let failed = |error: hyper::Error| {
        ProbeOutcome::Failed(String::from(if error.is_parse_too_large() {
            "response headers too large"
        } else {
            "no valid HTTP response"
        }))
    };
    let (mut sender, connection) = http1::Builder::new()
        .max_buf_size(MAX_BYTES.into())
        .title_case_headers(true)
        .ignore_invalid_headers_in_responses(true)
        .handshake(TokioIo::new(stream))
        .await
        .map_err(failed)?;
    let response = sender.send_request(request);
    scope.execute(connection);
    let (head, unread) = response.await.map_err(failed)?.into_parts();
    *body = Some(unread);
    match head.status.as_u16() {
        200..400 => Ok(()),
        status => Err(ProbeOutcome::Failed(format!("status {status}"))),
    }
}

async fn check(
    scope: &Scope,
    stream: TcpStream,
    host: &str,
    service: &str,
) -> Result<(), ProbeOutcome> {
    fn failed<E>(_: E) -> ProbeOutcome {
        ProbeOutcome::Failed(String::from("no valid gRPC response"))
    }
    let request = Request::post(format!("http://{host}{}", grpc::PATH))
        .header(header::CONTENT_TYPE, "application/grpc")
        .header(header::TE, "trailers")
        .header(header::USER_AGENT, USER_AGENT)
        .body(Full::new(Bytes::from(grpc::request(service))))
        .map_err(bad_request)?;
    // Only saves time: the request is several small frames.
    let _ = stream.set_nodelay(true);
    let (mut sender, connection) = http2::Builder::new(scope.clone())
        .max_header_list_size(MAX_BYTES.into())
        .initial_stream_window_size(u32::from(MAX_BYTES))
        .handshake(TokioIo::new(stream))
        .await
        .map_err(failed)?;
    scope.execute(connection);
    let (head, body) = sender.send_request(request).await.map_err(failed)?.into_parts();
    let body = Limited::new(body, MAX_BYTES.into()).collect().await.map_err(failed)?;
    // An error without a message has its status in the headers.
    let code = body.trailers().unwrap_or(&head.headers).get("grpc-status");
    let code = code.and_then(|code| code.to_str().ok()?.parse().ok());
    grpc::judge(code, &body.to_bytes()).map_err(ProbeOutcome::Failed)
}

fn bad_request(error: http::Error) -> ProbeOutcome {
    ProbeOutcome::Fault(format!("cannot build the request: {error}"))
}

/// Runs hyper's background work until the attempt ends, so that no server keeps a connection open.
#[derive(Clone)]
struct Scope(CancellationToken);

impl<F: Future<Output: Send> + Send + 'static> Executor<F> for Scope {
    fn execute(&self, work: F) {
        tokio::spawn(self.0.clone().run_until_cancelled_owned(work));
    }
}
