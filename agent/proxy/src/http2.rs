//! Serves HTTP/2 to a client with `h2`, the library below hyper, because hyper cannot send interim
//! responses.

use std::error::Error;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::FutureExt as _;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http::header::{CONTENT_LENGTH, DATE};
use http::request::Parts;
use http::{HeaderMap, Method, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, SizeHint};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use transport::client::{BoxError, HttpBody, full};

use crate::body::{LINGER, LINGER_PAUSE, PendingReply, RequestBody, Upload};
use crate::client_stream::ClientStream;
use crate::continuation::is_expected;
use crate::headers::{remove_hop_by_hop, value};
use crate::interim::{InterimSender, MAX_INTERIM};
use crate::limits;

/// In bytes: one frame.
const MAX_REFUSAL: u64 = 16 << 10;

/// Returns when the connection has ended. After `closing` it takes no new requests.
pub(crate) async fn serve(
    stream: ClientStream,
    respond: impl Fn(Parts, RequestBody) -> PendingReply,
    closing: oneshot::Receiver<()>,
) {
    let Ok(mut connection) = limits::for_http2_clients().handshake(stream).await else { return };
    let mut closing = closing.fuse();
    loop {
        let accepted = tokio::select! {
            accepted = connection.accept() => accepted,
            _ = &mut closing => {
                connection.graceful_shutdown();
                continue;
            }
        };
        let Some(Ok((request, sender))) = accepted else { return };
        let ((mut head, stream), (interim, queue)) =
            (request.into_parts(), InterimSender::channel());
        let left = head.headers.get(CONTENT_LENGTH).and_then(|it| it.to_str().ok()?.parse().ok());
        let (unasked, (_reading, ended)) =
            (is_expected(&head).then(|| interim.clone()), oneshot::channel());
        let body = RequestBody::new(StreamBody { stream, left, unasked, _reading }, &head);
        let is_head = head.method == Method::HEAD;
        let upload = body.upload().filter(|_| left.is_some()).map(|upload| (upload, ended));
        head.extensions.insert(interim);
        tokio::spawn(answer(
            Stream { sender, interim: queue, is_head, upload },
            respond(head, body),
        ));
    }
}

/// The way back to the client of one request.
struct Stream {
    sender: SendResponse<Bytes>,
    interim: mpsc::Receiver<Response<()>>,
    is_head: bool,
    /// A body of known length, and the signal that it is no longer read.
    upload: Option<(Arc<Upload>, oneshot::Receiver<()>)>,
}

/// A client that resets its stream cancels the request.
async fn answer(stream: Stream, mut response: PendingReply) -> Result<(), h2::Error> {
    let Stream { mut sender, mut interim, is_head, upload } = stream;
    let mut allowed = MAX_INTERIM;
    let (mut head, mut body) = loop {
        tokio::select! {
            biased;
            reset = poll_fn(|context| sender.poll_reset(context)) => return reset.map(drop),
            Some(next) = interim.recv(), if allowed > 0 => {
                allowed -= 1;
                sender.send_informational(next)?;
            }
            Ok(response) = &mut response => break response.into_parts(),
        }
    };
    // At the head of a refusal curl 7 ends its upload short, which resets the stream. The text must be
    // on its way by then.
    let is_short = body.size_hint().upper().is_some_and(|length| length <= MAX_REFUSAL);
    if upload.is_some() && !head.status.is_success() && is_short {
        let text = timeout(LINGER, body.collect()).await.ok().and_then(Result::ok);
        body = full(text.ok_or(Reason::INTERNAL_ERROR)?.to_bytes());
    }
    // A route's own headers may be among these.
    remove_hop_by_hop(&mut head.headers);
    head.headers.entry(DATE).or_insert_with(|| value(&httpdate::fmt_http_date(SystemTime::now())));
    if let Some(length @ 1..) = body.size_hint().exact() {
        head.headers.entry(CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    let is_complete = body.is_end_stream() || is_head;
    let is_unasked = upload.as_ref().is_some_and(|(upload, _)| upload.is_unasked());
    let mut upload = upload.map(|(_, ended)| ended).filter(|_| head.status.is_success());
    if is_complete {
        until_uploaded(upload.take()).await;
    }
    let mut stream = sender.send_response(Response::from_parts(head, ()), is_complete)?;
    if !is_complete && let Err(error) = send_body(body, &mut stream, upload).await {
        stream.send_reset(reason(&*error).unwrap_or(Reason::INTERNAL_ERROR));
    }
    // Dropping the stream resets it, and curl 7 then discards the refusal.
    if is_unasked {
        let _ = timeout(LINGER_PAUSE, poll_fn(|context| stream.poll_reset(context))).await;
    }
    Ok(())
}

/// After a successful response curl 7 goes on sending but no longer reads, and stalls at the end of its
/// window. So the response ends after the upload.
async fn until_uploaded(upload: Option<oneshot::Receiver<()>>) {
    if let Some(ended) = upload {
        let _ = timeout(LINGER, ended).await;
    }
}

async fn send_body(
    mut body: HttpBody,
    stream: &mut SendStream<Bytes>,
    upload: Option<oneshot::Receiver<()>>,
) -> Result<(), BoxError> {
    loop {
        let frame = tokio::select! {
            biased;
            _ = poll_fn(|context| stream.poll_reset(context)) => return Ok(()),
            frame = body.frame() => frame.transpose()?,
        };
        let (data, is_last) = match frame.map(Frame::into_data) {
            Some(Ok(data)) => (data, body.is_end_stream()),
            Some(Err(other)) => {
                return Ok(stream.send_trailers(other.into_trailers().unwrap_or_default())?);
            }
            None => (Bytes::new(), true),
        };
        // Room for one byte shows that the client reads. A larger claim would starve other streams.
        stream.reserve_capacity(data.len().min(1));
        while !data.is_empty() && stream.capacity() == 0 {
            poll_fn(|context| stream.poll_capacity(context))
                .await
                .ok_or("the stream is closed")??;
        }
        if is_last {
            drop(body);
            until_uploaded(upload).await;
            return Ok(stream.send_data(data, true)?);
        }
        stream.send_data(data, false)?;
    }
}

/// Why the task has reset its stream. gRPC clients derive their status from it.
fn reason(error: &(dyn Error + 'static)) -> Option<Reason> {
    error.downcast_ref().map_or_else(|| reason(error.source()?), h2::Error::reason)
}

/// A request's body.
struct StreamBody {
    stream: RecvStream,
    left: Option<u64>,
    /// Set while the client waits for `100 Continue`.
    unasked: Option<InterimSender>,
    _reading: oneshot::Sender<()>,
}

impl Body for StreamBody {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        if let Some(interim) = self.unasked.take() {
            interim.send(StatusCode::CONTINUE, HeaderMap::new());
        }
        let Some(data) = ready!(self.stream.poll_data(context)?) else {
            let trailers = ready!(self.stream.poll_trailers(context)?);
            return Poll::Ready(trailers.map(Frame::trailers).map(Ok));
        };
        self.stream.flow_control().release_capacity(data.len())?;
        self.left = self.left.map(|left| left.saturating_sub(data.len() as u64));
        Poll::Ready(Some(Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        self.stream.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.left.map(SizeHint::with_exact).unwrap_or_default()
    }
}
