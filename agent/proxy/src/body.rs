//! Bodies on their way through the proxy. None is buffered.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use transport::client::{BoxError, HttpBody, full};

pub(crate) type Reply = Response<HttpBody>;

/// A response of the proxy itself.
pub(crate) fn reply(status: StatusCode, message: &str) -> Reply {
    let mut response = Response::new(full(format!("{status}: {message}\n")));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

pub(crate) fn too_large() -> Reply {
    reply(StatusCode::PAYLOAD_TOO_LARGE, "the request body exceeds the route's limit")
}

/// How far a request's body has come. It tells a failure of the client from one of the task.
#[derive(Default)]
pub(crate) struct Upload {
    limit: u64,
    bytes: AtomicU64,
    waits_for_client: AtomicBool,
    is_broken: AtomicBool,
}

impl Upload {
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// The response to a failed attempt, if the client caused the failure.
    pub fn client_error(&self, timed_out: bool) -> Option<Reply> {
        if self.bytes() > self.limit {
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
#[derive(Default)]
pub(crate) struct RequestBody(Option<(Incoming, Arc<Upload>)>);

impl RequestBody {
    pub fn new(body: Incoming, limit: u64) -> RequestBody {
        RequestBody(
            (!body.is_end_stream())
                .then(|| (body, Arc::new(Upload { limit, ..Upload::default() }))),
        )
    }

    pub fn upload(&self) -> Option<Arc<Upload>> {
        self.0.as_ref().map(|(_, upload)| upload.clone())
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Some((body, upload)) = &mut self.0 else { return Poll::Ready(None) };
        let polled = Pin::new(body).poll_frame(context);
        upload.waits_for_client.store(polled.is_pending(), Relaxed);
        Poll::Ready(ready!(polled).map(|frame| {
            let frame = frame.inspect_err(|_| upload.is_broken.store(true, Relaxed))?;
            upload.bytes.fetch_add(frame.data_ref().map_or(0, Bytes::len) as u64, Relaxed);
            if upload.bytes() > upload.limit {
                Err("the request body is too large".into())
            } else {
                Ok(frame)
            }
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|(body, _)| body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.0.as_ref().map_or(SizeHint::with_exact(0), |(body, _)| body.size_hint())
    }
}

/// A body that keeps `guard` alive until it has been sent or dropped.
pub(crate) fn guarded(body: Incoming, guard: impl Send + Sync + 'static) -> HttpBody {
    let keep = move |error: hyper::Error| {
        let _guard = &guard;
        error.into()
    };
    body.map_err(keep).boxed()
}
