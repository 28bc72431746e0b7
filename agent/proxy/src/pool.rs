//! The connections to one port of one task.
//!
//! They close as soon as the task gets no new requests. That is how the task's node learns that a
//! planned stop may go ahead.

use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use agent_core::net::routes::IngressBackend;
use http::header::{CONTENT_LENGTH, HOST, TRANSFER_ENCODING};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, Version};
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::{TrySendError, http1, http2};
use hyper::ext::on_informational;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::body::RequestBody;
use crate::early_response::ReadsToEnd;
use crate::interim::InterimSender;
use crate::limits;
use crate::shared::Shared;

/// Below the 5 s after which Node.js, Apache and uvicorn close an idle connection.
const MAX_IDLE: Duration = Duration::from_secs(4);
/// A request that cannot be repeated must not meet a server's idle timeout; gunicorn's is 2 s.
const MAX_IDLE_WITHOUT_RETRY: Duration = Duration::from_millis(900);
/// Lets a data plane that has been replaced get rid of relayed connections.
const MAX_AGE: Duration = Duration::from_secs(60);
/// Requests at once on an HTTP/2 connection: the least that RFC 9113 recommends a server to allow.
/// Past a server's limit a request would wait until another ends, which a gRPC stream may never do.
const MAX_STREAMS: usize = 100;
/// The pauses before the attempts to reach a task that has left the routes with requests in flight.
const LOSS_PROBES: [Duration; 2] = [Duration::from_millis(200), Duration::from_millis(400)];

pub(crate) struct Pool {
    pub backend: IngressBackend,
    /// The task's node has gone; no response will come.
    pub lost: CancellationToken,
    /// An update replaces the task, and its event streams are to end.
    pub replaced: CancellationToken,
    /// Closes its WebSockets: the task is lost, or they would keep every new request waiting.
    pub close_tunnels: CancellationToken,
    h2c: bool,
    shared: Arc<Shared>,
    state: Mutex<PoolState>,
}

#[derive(Default)]
struct PoolState {
    /// The most recently used one is last. An HTTP/2 connection stays here while it is in use.
    idle: Vec<Pooled>,
    has_sweeper: bool,
    is_closed: bool,
}

struct Pooled {
    sender: Sender,
    opened: Instant,
    used: Instant,
}

enum Sender {
    Http1(http1::SendRequest<RequestBody>),
    /// Shared by the pool and each lease, which counts the streams.
    Http2(Arc<http2::SendRequest<RequestBody>>),
}

/// A connection in use. It returns to the pool when dropped.
pub(crate) struct Lease {
    pub pool: Arc<Pool>,
    connection: Option<Pooled>,
}

impl Pool {
    pub fn new(shared: Arc<Shared>, backend: IngressBackend, h2c: bool) -> Arc<Pool> {
        let lost = CancellationToken::new();
        Arc::new(Pool {
            backend,
            close_tunnels: lost.child_token(),
            lost,
            replaced: CancellationToken::new(),
            h2c,
            shared,
            state: Mutex::default(),
        })
    }

    pub async fn lease(self: Arc<Self>, can_retry: bool) -> io::Result<Lease> {
        let connection = match self.reuse(if can_retry { MAX_IDLE } else { MAX_IDLE_WITHOUT_RETRY })
        {
            Some(connection) => connection,
            None => Box::pin(self.connect()).await?,
        };
        Ok(Lease { pool: self, connection: Some(connection) })
    }

    fn reuse(&self, max_idle: Duration) -> Option<Pooled> {
        let (now, mut state) = (Instant::now(), self.state.lock());
        for position in (0..state.idle.len()).rev() {
            let Pooled { sender, opened, used } = &mut state.idle[position];
            match sender {
                _ if now - *used > max_idle => break,
                _ if now - *opened > MAX_AGE => {}
                Sender::Http1(sender) if sender.is_ready() => {
                    return Some(state.idle.remove(position));
                }
                // It is still finishing its last exchange.
                Sender::Http1(sender) if !sender.is_closed() => continue,
                Sender::Http2(sender) if Arc::strong_count(sender) > MAX_STREAMS => continue,
                Sender::Http2(sender) if sender.is_ready() => {
                    *used = now;
                    let sender = Sender::Http2(sender.clone());
                    return Some(Pooled { sender, opened: *opened, used: now });
                }
                Sender::Http1(_) | Sender::Http2(_) => {}
            }
            state.idle.remove(position);
        }
        None
    }

    async fn connect(self: &Arc<Self>) -> io::Result<Pooled> {
        let stream = self.shared.dialer.dial(&self.backend).await?;
        // A token of its own, because polling one takes its lock.
        let (lost, now) = (self.lost.child_token(), Instant::now());
        let sender = if self.h2c {
            let handshake = limits::for_http2_tasks().handshake(TokioIo::new(stream));
            let (sender, connection) = handshake.await.map_err(io::Error::other)?;
            let sender = Arc::new(sender);
            tokio::spawn(lost.run_until_cancelled_owned(connection));
            self.put(Pooled { sender: Sender::Http2(sender.clone()), opened: now, used: now });
            Sender::Http2(sender)
        } else {
            let handshake = limits::for_http1_tasks().handshake(TokioIo::new(ReadsToEnd(stream)));
            let (sender, connection) = handshake.await.map_err(io::Error::other)?;
            tokio::spawn(lost.run_until_cancelled_owned(connection.with_upgrades()));
            Sender::Http1(sender)
        };
        Ok(Pooled { sender, opened: now, used: now })
    }

    fn put(self: &Arc<Self>, connection: Pooled) {
        let mut state = self.state.lock();
        if state.is_closed {
            return;
        }
        state.idle.push(Pooled { used: Instant::now(), ..connection });
        if !std::mem::replace(&mut state.has_sweeper, true) {
            tokio::spawn(sweep(Arc::downgrade(self)));
        }
    }

    /// Closes idle connections now, and the others when their responses end.
    pub fn close(self: Arc<Self>) {
        *self.state.lock() = PoolState { is_closed: true, ..PoolState::default() };
        if Arc::strong_count(&self) > 1 {
            tokio::spawn(self.detect_loss());
        }
    }

    /// A draining task finishes its requests. Those on a dead host would wait for their timeout.
    async fn detect_loss(self: Arc<Self>) {
        use io::ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut};
        let is_silent = |error: io::Error| {
            matches!(error.kind(), TimedOut | HostUnreachable | NetworkUnreachable)
        };
        for pause in LOSS_PROBES {
            sleep(pause).await;
            if Arc::strong_count(&self) == 1
                || !self.shared.dialer.dial(&self.backend).await.is_err_and(is_silent)
            {
                return;
            }
        }
        self.lost.cancel();
    }
}

/// Ends with the last idle connection, so that an unused proxy never wakes.
async fn sweep(pool: Weak<Pool>) {
    loop {
        sleep(MAX_IDLE / 2).await;
        let Some(pool) = pool.upgrade() else { return };
        let mut state = pool.state.lock();
        state.idle.retain(|connection| connection.used.elapsed() < MAX_IDLE);
        state.has_sweeper = !state.idle.is_empty();
        if !state.has_sweeper {
            return;
        }
    }
}

impl Lease {
    /// The error has the body if nothing was sent.
    pub async fn send(
        &mut self,
        mut request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, Option<Box<RequestBody>>> {
        let unsent = |mut error: TrySendError<Request<RequestBody>>| {
            tracing::debug!(task = %self.pool.backend.task, error = %error.error(), "no response from a task");
            error.take_message().map(|request| Box::new(request.into_body()))
        };
        match &mut self.connection.as_mut().ok_or(None)?.sender {
            Sender::Http1(sender) => {
                *request.version_mut() = Version::HTTP_11;
                frame(&mut request);
                pass_interim(&mut request);
                sender.try_send_request(request).await.map_err(unsent)
            }
            Sender::Http2(sender) => {
                let host = request.headers_mut().remove(HOST).ok_or(None)?;
                let url = Uri::builder().scheme("http").authority(host.as_bytes());
                *request.uri_mut() =
                    url.path_and_query(request.uri().to_string()).build().map_err(|_| None)?;
                *request.version_mut() = Version::HTTP_2;
                let mut sender = http2::SendRequest::clone(sender);
                // Streams outlive the task that drives their connection.
                let sent = self.pool.lost.run_until_cancelled(sender.try_send_request(request));
                sent.await.ok_or(None)?.map_err(unsent)
            }
        }
    }
}

/// `100 Continue` releases the body; the task's other interim responses go to the client.
fn pass_interim(request: &mut Request<RequestBody>) {
    let continuation = request.body_mut().await_continue();
    let client = request.extensions_mut().remove::<InterimSender>();
    if continuation.is_some() || client.is_some() {
        on_informational(request, move |response| match response.status() {
            StatusCode::CONTINUE => continuation.iter().for_each(|it| it.proceed()),
            status => client.iter().for_each(|it| it.send(status, response.headers().clone())),
        });
    }
}

/// hyper would drop a body of unknown length from a `GET`, and give an empty `PUT` no length.
fn frame(request: &mut Request<RequestBody>) {
    if request.headers().contains_key(CONTENT_LENGTH) {
        return;
    }
    if !request.body().is_end_stream() {
        request.headers_mut().insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    } else if matches!(*request.method(), Method::POST | Method::PUT | Method::PATCH) {
        request.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let is_reusable = |pooled: &mut Pooled| matches!(&pooled.sender, Sender::Http1(sender) if !sender.is_closed());
        if let Some(connection) = self.connection.take_if(is_reusable) {
            self.pool.put(connection);
        }
    }
}
