//! One HTTP request to a local unix socket: the engine's, or the orchestrator's.
//!
//! A connection serves one request, or one client's requests in turn, so that an upgrade can take
//! it over and a client that goes away closes it. Nothing here knows what the requests mean.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_TYPE, HOST};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use parking_lot::Mutex;
use serde_json::Value;
use transport::backoff::Backoff;
use transport::client::{self, HttpBody, error_chain, full};
use transport::{ConnectError, Endpoint};

/// The longest answer that is read into memory, bytes.
const MAX_ANSWER: usize = 32 << 20;

/// How long a connection to a local socket may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a request waits for a server that is being restarted, and the pauses between attempts.
const RESTART_TIMEOUT: Duration = Duration::from_secs(3);
const RESTART_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(25), Duration::from_millis(400));

/// Far below any idle timeout, so that a request does not cross the server's close.
const MAX_IDLE: Duration = Duration::from_secs(1);

/// Why an engine request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// Nothing was changed: the engine is unreachable. Retry later.
    #[error("the engine at {socket} cannot be reached: {why}")]
    Away { socket: String, why: String },
    /// Outcome unknown: a timeout or a broken connection. Inspect before retrying.
    #[error("no answer from the engine: {0}")]
    Silent(String),
    /// Nothing was changed: the engine rejected the request.
    #[error("{message}")]
    Refused { status: u16, message: String },
}

pub type EngineResult<T> = Result<T, EngineError>;

impl From<EngineError> for std::io::Error {
    fn from(error: EngineError) -> Self {
        Self::other(error)
    }
}

impl EngineError {
    /// Whether the engine reported that the object does not exist.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self, EngineError::Refused { status: 404, .. })
    }
}

/// A local HTTP server behind a unix socket.
#[derive(Clone, Debug, Default)]
pub struct UnixEndpoint {
    socket: PathBuf,
    awaits_restart: bool,
}

/// A connection to one [`UnixEndpoint`] between two requests. It closes when this is dropped.
#[derive(Default)]
pub struct KeptConnection(Mutex<Option<(SendRequest<HttpBody>, Instant)>>);

impl UnixEndpoint {
    #[must_use]
    pub fn new(socket: impl Into<PathBuf>) -> UnixEndpoint {
        UnixEndpoint { socket: socket.into(), awaits_restart: false }
    }

    /// For a server that the agent restarts: requests wait briefly while it does not listen.
    #[must_use]
    pub fn awaiting_restart(self) -> UnixEndpoint {
        UnixEndpoint { awaits_restart: true, ..self }
    }

    #[must_use]
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Sends one request over a connection of its own, without any deadline for the answer.
    ///
    /// # Errors
    /// [`EngineError::Away`] or [`EngineError::Silent`]; no HTTP status counts as an error here.
    pub async fn send(&self, request: Request<HttpBody>) -> EngineResult<Response<Incoming>> {
        let mut sender = self.connect().await?;
        sender.send_request(request).await.map_err(|e| silent(&e))
    }

    /// Like [`UnixEndpoint::send`], over the connection of the last request if that is still open.
    ///
    /// # Errors
    /// As for [`UnixEndpoint::send`]. A request that may have been sent is not sent again.
    pub async fn send_reusing(
        &self,
        kept: &KeptConnection,
        mut request: Request<HttpBody>,
    ) -> EngineResult<Response<Incoming>> {
        let keep = |sender, response| {
            *kept.0.lock() = Some((sender, Instant::now()));
            response
        };
        let last = kept.0.lock().take();
        if let Some((mut sender, _)) = last.filter(|(_, used)| used.elapsed() < MAX_IDLE) {
            match sender.try_send_request(request).await {
                Ok(response) => return Ok(keep(sender, response)),
                Err(mut error) => {
                    request = error.take_message().ok_or_else(|| silent(error.error()))?
                }
            }
        }
        let mut sender = self.connect().await?;
        let response = sender.send_request(request).await.map_err(|e| silent(&e))?;
        Ok(keep(sender, response))
    }

    async fn connect(&self) -> EngineResult<SendRequest<HttpBody>> {
        let (began, mut backoff) = (Instant::now(), RESTART_BACKOFF);
        let why = loop {
            match Endpoint::Unix(self.socket.clone()).connect(CONNECT_TIMEOUT).await {
                Ok(stream) => return client::open_http1(stream).await.map_err(|e| silent(&e)),
                Err(ConnectError::Timeout(_)) => break "it does not accept connections".to_owned(),
                Err(error) if !self.awaits_restart => break error.to_string(),
                Err(_) if began.elapsed() < RESTART_TIMEOUT => backoff.pause().await,
                Err(error) => break format!("{error}; the agent's log says why it is not running"),
            }
        };
        Err(EngineError::Away { socket: self.socket.display().to_string(), why })
    }

    /// Sends JSON (or nothing) and reads the full response, within `deadline`.
    ///
    /// # Errors
    /// See [`EngineError`].
    pub async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        deadline: Duration,
    ) -> EngineResult<Bytes> {
        let text = body.map(Value::to_string).unwrap_or_default();
        let mut request = request(method, path, full(text))?;
        let headers = request.headers_mut();
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
        headers.extend(body.map(|_| (CONTENT_TYPE, HeaderValue::from_static("application/json"))));
        within(deadline, async { read(self.send(request).await?).await }).await?
    }

    /// [`UnixEndpoint::call`] for an answer in JSON.
    ///
    /// # Errors
    /// See [`EngineError`]; invalid JSON counts as no response.
    pub async fn json(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        deadline: Duration,
    ) -> EngineResult<Value> {
        let bytes = self.call(method, path, body, deadline).await?;
        if bytes.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&bytes).map_err(|e| EngineError::Silent(e.to_string()))
    }

    /// Reads a JSON document.
    pub(crate) async fn get(&self, path: &str, deadline: Duration) -> EngineResult<Value> {
        self.json(Method::GET, path, None, deadline).await
    }

    /// Reads a JSON array. Any other answer is an error: taken as an empty list, it would release
    /// every address of standalone containers.
    pub(crate) async fn list(&self, path: &str, deadline: Duration) -> EngineResult<Vec<Value>> {
        let list = self.get(path, deadline).await?;
        serde_json::from_value(list).map_err(|e| EngineError::Silent(e.to_string()))
    }
}

pub(crate) fn request(
    method: Method,
    uri: &str,
    body: HttpBody,
) -> EngineResult<Request<HttpBody>> {
    let request = Request::builder().method(method).uri(uri).header(HOST, "engine");
    request.body(body).map_err(|e| refused(400, e.to_string()))
}

/// A call that misses its deadline has an unknown outcome.
pub(crate) async fn within<T>(limit: Duration, call: impl Future<Output = T>) -> EngineResult<T> {
    let result = tokio::time::timeout(limit, call).await;
    result.map_err(|_| EngineError::Silent(format!("waited {limit:?}")))
}

/// Reads a full response; an error status becomes an error with the engine's message.
///
/// # Errors
/// [`EngineError::Refused`] for a status from 400 on, [`EngineError::Silent`] for a broken body.
pub async fn read(response: Response<Incoming>) -> EngineResult<Bytes> {
    let status = response.status();
    let bytes = client::read(response.into_body(), MAX_ANSWER).await;
    let bytes = bytes.map_err(|e| EngineError::Silent(e.to_string()))?;
    // 304: it is already so (a container that was started, or stopped, before).
    if status.is_success() || status == StatusCode::NOT_MODIFIED {
        return Ok(bytes);
    }
    Err(refused(status.as_u16(), message_of(&bytes)))
}

/// The message of an error response: its JSON `message`, or else the entire body.
#[must_use]
pub fn message_of(body: &[u8]) -> String {
    let json = serde_json::from_slice::<Value>(body).ok();
    let message = json.as_ref().and_then(|json| json.get("message")?.as_str());
    message.map_or_else(|| String::from_utf8_lossy(body).trim().to_owned(), str::to_owned)
}

/// Turns the engine's "not found" into `None`.
pub(crate) fn if_found<T>(result: EngineResult<T>) -> EngineResult<Option<T>> {
    match result {
        Err(error) if error.is_not_found() => Ok(None),
        result => result.map(Some),
    }
}

fn silent(error: &hyper::Error) -> EngineError {
    EngineError::Silent(error_chain(error))
}

pub(crate) fn refused(status: u16, message: String) -> EngineError {
    EngineError::Refused { status, message }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn a_connection_is_reused_until_the_server_closes_it() {
        let folder = tempfile::tempdir().expect("a folder");
        let endpoint = UnixEndpoint::new(folder.path().join("socket"));
        let listener = UnixListener::bind(endpoint.socket()).expect("binds");
        // Each response names its connection, which ends after the second.
        tokio::spawn(async move {
            for number in 0..9 {
                let (mut stream, _) = listener.accept().await.expect("a client");
                tokio::spawn(async move {
                    for mode in ["keep-alive", "close"] {
                        let head =
                            format!("HTTP/1.1 200 OK\r\nconnection: {mode}\r\ncontent-length: 1");
                        if stream.read(&mut [0; 512]).await.is_ok_and(|length| length > 0) {
                            let _ = stream
                                .write_all(format!("{head}\r\n\r\n{number}").as_bytes())
                                .await;
                        }
                    }
                });
            }
        });
        let (kept, mut connections) = (KeptConnection::default(), Vec::new());
        for _ in 0..4 {
            let response = endpoint.send_reusing(&kept, Request::new(full(""))).await;
            connections.push(read(response.expect("a response")).await.expect("a body"));
            // However slow this machine is.
            kept.0.lock().iter_mut().for_each(|(_, used)| *used += MAX_IDLE * 3_600);
        }
        assert_eq!(connections, ["0", "0", "1", "1"]);
    }

    #[tokio::test]
    async fn a_request_waits_for_a_server_that_restarts() {
        let home = tempfile::tempdir().expect("a directory");
        let endpoint = UnixEndpoint::new(home.path().join("socket"));
        assert!(matches!(endpoint.connect().await, Err(EngineError::Away { .. })));
        let endpoint = endpoint.awaiting_restart();
        let mut connecting = std::pin::pin!(endpoint.connect());
        assert!(connecting.as_mut().now_or_never().is_none());
        let _listener = UnixListener::bind(endpoint.socket()).expect("binds");
        connecting.await.expect("a connection");
    }
}
