//! Bodies on their way through the proxy. None is buffered.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::request::Parts;
use http::{Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, SizeHint};
use tokio::runtime::Handle;
use tokio::time::{Instant, Sleep, sleep, timeout};
use transport::client::{BoxError, HttpBody, response};

use crate::continuation::{Continuation, Decision, SILENCE, is_expected};

/// How long the rest of a refused body is read, and the longest pause in it. nginx has the same.
pub(crate) const LINGER: Duration = Duration::from_secs(30);
pub(crate) const LINGER_PAUSE: Duration = Duration::from_secs(5);

pub(crate) type Reply = Response<HttpBody>;
pub(crate) type PendingReply = BoxFuture<'static, Result<Reply, Infallible>>;

/// A response of the proxy itself.
pub(crate) fn reply(status: StatusCode, message: &str) -> Reply {
    response(status, "text/plain; charset=utf-8", format!("{status}: {message}\n"))
}

pub(crate) fn unavailable(why: &str) -> Reply {
    reply(StatusCode::SERVICE_UNAVAILABLE, why)
}

fn too_large() -> Reply {
    reply(StatusCode::PAYLOAD_TOO_LARGE, "the request body exceeds the route's limit")
}

/// How far a request's body has come. It tells a failure of the client from one of the task.
#[derive(Default)]
pub(crate) struct Upload {
    /// Set if the client waits for `100 Continue`.
    pub continuation: Option<Arc<Continuation>>,
    limit: AtomicU64,
    bytes: AtomicU64,
    has_begun: AtomicBool,
    waits_for_client: AtomicBool,
    is_broken: AtomicBool,
    ended_at: OnceLock<Instant>,
}

impl Upload {
    /// When the last of it was passed on.
    pub fn ended_at(&self) -> Option<Instant> {
        self.ended_at.get().copied()
    }

    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    fn is_too_large(&self) -> bool {
        self.bytes() > self.limit.load(Relaxed)
    }

    /// The client waits to be asked for the body, and has not been.
    pub fn is_unasked(&self) -> bool {
        let is_wanted = |it: &Arc<Continuation>| it.decision() == Decision::Send;
        self.continuation.as_ref().is_some_and(|it| !is_wanted(it) && !self.has_begun.load(Relaxed))
    }

    /// The response to a failed attempt, if the client caused the failure.
    pub fn client_error(&self, timed_out: bool) -> Option<Reply> {
        if self.is_too_large() {
            Some(too_large())
        } else if self.is_broken.load(Relaxed) {
            Some(reply(StatusCode::BAD_REQUEST, "the request body is incomplete"))
        } else {
            (timed_out && self.waits_for_client.load(Relaxed)).then(|| {
                reply(StatusCode::REQUEST_TIMEOUT, "the request body did not arrive in time")
            })
        }
    }
}

/// A client's body, or none.
///
/// What is left of it when it is dropped is read for a while: most clients read the response only
/// when they have sent everything, and a closed connection would destroy it (RFC 9112, section 9.6).
#[derive(Default)]
pub(crate) struct RequestBody {
    inner: Option<(HttpBody, Arc<Upload>)>,
    /// Set while the body is held back for the task's decision.
    silence: Option<Pin<Box<Sleep>>>,
    has_ended: bool,
}

impl RequestBody {
    /// `head` is its request's.
    pub fn new(
        body: impl Body<Data = Bytes, Error: Into<BoxError>> + Send + Sync + 'static,
        head: &Parts,
    ) -> RequestBody {
        let upload = || {
            Arc::new(Upload {
                limit: AtomicU64::new(u64::MAX),
                continuation: is_expected(head).then(Arc::default),
                ..Upload::default()
            })
        };
        let inner = (!body.is_end_stream()).then(|| (body.map_err(Into::into).boxed(), upload()));
        RequestBody { inner, silence: None, has_ended: false }
    }

    pub fn upload(&self) -> Option<Arc<Upload>> {
        self.inner.as_ref().map(|(_, upload)| upload.clone())
    }

    /// Sets the largest size in bytes. Fails if the body is known to be larger.
    pub fn limit(&self, bytes: u64) -> Result<(), Reply> {
        self.inner.iter().for_each(|(_, upload)| upload.limit.store(bytes, Relaxed));
        if self.size_hint().lower() > bytes { Err(too_large()) } else { Ok(()) }
    }

    /// Holds the body back until the task asks for it, if the client expects that.
    pub fn await_continue(&mut self) -> Option<Arc<Continuation>> {
        let continuation = self.inner.as_ref()?.1.continuation.clone()?;
        self.silence = Some(Box::pin(sleep(SILENCE)));
        Some(continuation)
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let RequestBody { inner, silence, has_ended } = &mut *self;
        let Some((body, upload)) = inner else { return Poll::Ready(None) };
        if let Some((timer, continuation)) = silence.as_mut().zip(upload.continuation.as_ref()) {
            if timer.as_mut().poll(context).is_ready() {
                continuation.proceed();
            }
            if !ready!(continuation.poll(context)) {
                return Poll::Ready(Some(Err("the task has refused the request body".into())));
            }
            *silence = None;
        }
        upload.has_begun.store(true, Relaxed);
        let polled = Pin::new(&mut *body).poll_frame(context);
        upload.waits_for_client.store(polled.is_pending(), Relaxed);
        let frame = ready!(polled);
        *has_ended = !matches!(frame, Some(Ok(_)));
        if *has_ended || body.is_end_stream() {
            upload.ended_at.get_or_init(Instant::now);
        }
        Poll::Ready(frame.map(|frame| {
            let frame = frame.inspect_err(|_| upload.is_broken.store(true, Relaxed))?;
            upload.bytes.fetch_add(frame.data_ref().map_or(0, Bytes::len) as u64, Relaxed);
            if upload.is_too_large() {
                Err("the request body is too large".into())
            } else {
                Ok(frame)
            }
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.as_ref().is_none_or(|(body, _)| body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.as_ref().map_or(SizeHint::with_exact(0), |(body, _)| body.size_hint())
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        let is_over = self.has_ended || self.is_end_stream();
        let rest = self.inner.take().filter(|(_, upload)| !is_over && !upload.is_unasked());
        if let Some(((mut body, _), runtime)) = rest.zip(Handle::try_current().ok()) {
            runtime.spawn(timeout(LINGER, async move {
                while let Ok(Some(Ok(_))) = timeout(LINGER_PAUSE, body.frame()).await {}
            }));
        }
    }
}
