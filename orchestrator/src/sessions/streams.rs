//! Streams: a request to a node's engine, served over a connection that the agent opens.
//!
//! The manager sends `Open`, the agent answers with `POST /stream/{id}`; the first frame of that
//! request's body is the engine's response head, followed by the response's bytes. Our response
//! body carries bytes for the engine (an exec's input).
//!
//! Agents are connected to the leader. Another manager opens a stream through it, with the same
//! frames: `POST /node-stream/{node}`, the first frame of whose body is the request ([`relay`],
//! [`open_at`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::future::ready;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt as _, stream};
use model::NodeId;
use model::wire::frame::{Decoder, encode};
use model::wire::session::{FromManager, StreamHead, StreamRequest};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use super::Sessions;
use crate::log::Leader;
use crate::transport::{AuthenticatedPeer, ConnectionClass, ManagerTarget, Pool};

/// How long an agent may take to open a stream, and an engine to the head of an answer to a GET.
/// Other requests (stop, wait) take as long as the client waits.
pub const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// An engine answers this GET only when it has assembled the whole archive.
pub const SAVE_PATH: &str = "/images/get";
/// Chunks towards the engine that may wait.
const MAX_QUEUED_CHUNKS: usize = 16;
/// Bytes of a request's body that go at once.
const CHUNK: usize = 32 << 10;

/// Where a leader opens streams for other managers.
pub(super) const RELAY: &str = "/node-stream";

/// How much of a refusal's text is kept, bytes.
const MAX_REFUSAL: usize = 4096;

/// A request body streamed to an engine. An error in it ends the request.
pub type RequestBody = BoxStream<'static, std::io::Result<Bytes>>;

/// Why a stream could not be opened. The request was not carried out, unless it timed out.
#[derive(Debug, thiserror::Error)]
pub enum StreamError {
    #[error("node {0} is not connected")]
    NotConnected(NodeId),
    #[error("node {0} did not answer in {limit} s", limit = OPEN_TIMEOUT.as_secs())]
    Timeout(NodeId),
    #[error("the response of node {0} broke off, or is invalid")]
    Malformed(NodeId),
    /// The client broke off before all of its request was sent.
    #[error("the request for node {0} was cut off")]
    Body(NodeId),
    /// The manager that has the node's session could not pass the request on.
    #[error("{0}")]
    Relay(String),
}

/// The response of a node's engine.
pub struct NodeStream {
    pub head: StreamHead,
    /// Once the engine has switched to a raw stream: its input. Dropping it ends that half.
    pub input: mpsc::Sender<Bytes>,
    /// The streamed body. Dropping it cancels the request.
    pub body: BoxStream<'static, std::io::Result<Bytes>>,
}

/// Streams that were requested and have not been opened yet.
#[derive(Debug, Default)]
pub(super) struct Streams {
    next: AtomicU64,
    /// By node too, so that only the one that was asked can open a stream.
    waiting: Mutex<BTreeMap<(NodeId, u64), oneshot::Sender<StreamEnds>>>,
}

/// The data from the agent's request.
#[derive(Debug)]
struct StreamEnds {
    body: Body,
    input: mpsc::Sender<Bytes>,
    /// Signal this when the input is complete. Otherwise the agent treats the end of input as a failure.
    whole: oneshot::Sender<()>,
}

impl Sessions {
    /// Has `node` carry out a request with this body against its engine.
    ///
    /// # Errors
    /// See [`StreamError`].
    pub async fn open(
        &self,
        node: NodeId,
        request: StreamRequest,
        body: RequestBody,
    ) -> Result<NodeStream, StreamError> {
        let is_quick = is_quick(&request);
        let continues = has_raw_input(&request);
        let StreamEnds { body: output, input, whole } = self.ask(node, request).await?;
        let kept = if continues { input.clone() } else { nowhere() };
        // If the body breaks off or its sender is dropped, the engine must not mistake it for complete.
        let mut upload = Box::pin(async move {
            let sent = send_all(input, body).await;
            if sent.is_ok() {
                let _ = whole.send(());
            }
            sent
        });
        let mut head = std::pin::pin!(head_of(node, is_quick, output, kept));
        // The engine answers when it has all of it, or does not want the rest.
        let stream = tokio::select! {
            stream = &mut head => stream,
            sent = &mut upload => match sent {
                Ok(()) => return head.await,
                Err(_) => return Err(StreamError::Body(node)),
            },
        };
        tokio::spawn(upload);
        stream
    }

    /// Has the agent of `node` open its end; its engine has not answered yet.
    async fn ask(&self, node: NodeId, request: StreamRequest) -> Result<StreamEnds, StreamError> {
        let outbox = self.outbox(node).ok_or(StreamError::NotConnected(node))?;
        let stream = self.streams.next.fetch_add(1, Ordering::Relaxed);
        let (waiter, opened) = oneshot::channel();
        self.streams.waiting.lock().insert((node, stream), waiter);
        let _forget = Forget { streams: &self.streams, stream: (node, stream) };
        outbox.send(FromManager::Open { stream, request });
        let ends = tokio::time::timeout(OPEN_TIMEOUT, opened).await;
        ends.map_err(|_| StreamError::Timeout(node))?.map_err(|_| StreamError::NotConnected(node))
    }
}

fn is_quick(request: &StreamRequest) -> bool {
    request.method == "GET" && !request.path.starts_with(SAVE_PATH)
}

/// Waits for the engine's answer.
async fn head_of(
    node: NodeId,
    is_quick: bool,
    output: Body,
    input: mpsc::Sender<Bytes>,
) -> Result<NodeStream, StreamError> {
    let frame = first_frame(output);
    let frame = if is_quick {
        tokio::time::timeout(OPEN_TIMEOUT, frame).await.map_err(|_| StreamError::Timeout(node))?
    } else {
        frame.await
    };
    let (head, body) = frame.ok_or(StreamError::Malformed(node))?;
    Ok(NodeStream { head, input, body })
}

/// Sends a request body until the receiver is dropped. Fails if the body breaks off.
async fn send_all(input: mpsc::Sender<Bytes>, mut body: RequestBody) -> std::io::Result<()> {
    while let Some(chunk) = body.next().await {
        let mut bytes = chunk?;
        while !bytes.is_empty() {
            let chunk = bytes.split_to(bytes.len().min(CHUNK));
            if input.send(chunk).await.is_err() {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Whether more than the body may follow: the engine is asked to switch to a raw stream.
fn has_raw_input(request: &StreamRequest) -> bool {
    request.header("upgrade").is_some()
}

/// An input without a receiver.
fn nowhere() -> mpsc::Sender<Bytes> {
    mpsc::channel(1).0
}

/// Unregisters a pending stream, also on cancellation.
struct Forget<'a> {
    streams: &'a Streams,
    stream: (NodeId, u64),
}

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        self.streams.waiting.lock().remove(&self.stream);
    }
}

/// The first frame of a body, and what follows it.
async fn first_frame<T: DeserializeOwned>(body: Body) -> Option<(T, RequestBody)> {
    let mut body = body.into_data_stream().map_err(std::io::Error::other);
    let mut decoder = Decoder::<T>::default();
    loop {
        if let Some(frame) = decoder.next_frame().ok()? {
            let rest = stream::iter([Ok(Bytes::from(decoder.into_rest()))]);
            return Some((frame, rest.chain(body).boxed()));
        }
        decoder.push(&body.next().await?.ok()?);
    }
}

/// Opens a stream through the manager that leads.
///
/// # Errors
/// See [`StreamError`].
pub async fn open_at(
    pool: &Arc<Pool>,
    leader: &Leader,
    node: NodeId,
    request: &StreamRequest,
    body: RequestBody,
) -> Result<NodeStream, StreamError> {
    let relay = |why: String| StreamError::Relay(format!("the leading manager: {why}"));
    let target = ManagerTarget::new(leader.node, &leader.address, ConnectionClass::Streams);
    let first = encode(request).map_err(|e| relay(e.to_string()))?;
    let (input, chunks) = mpsc::channel(MAX_QUEUED_CHUNKS);
    let first = stream::iter([Ok::<_, std::io::Error>(Bytes::from(first))]);
    // The raw stream's input follows the body; without one the body's end is the end.
    let input = if has_raw_input(request) {
        input
    } else {
        drop(input);
        nowhere()
    };
    let body = Body::from_stream(first.chain(body).chain(ReceiverStream::new(chunks).map(Ok)));
    let path = format!("{RELAY}/{node}");
    let call = axum::http::Request::post(path).body(body).map_err(|e| relay(e.to_string()))?;
    let answer = pool.send(&target, call).await.map_err(|e| relay(e.to_string()))?;
    let status = answer.status();
    let body = Body::new(answer.into_body());
    if status != StatusCode::OK {
        let text = axum::body::to_bytes(body, MAX_REFUSAL).await.unwrap_or_default();
        return Err(StreamError::Relay(String::from_utf8_lossy(&text).into_owned()));
    }
    head_of(node, false, body, input).await
}

/// `POST /node-stream/{node}`, from a manager that does not lead.
pub(super) async fn relay(
    State(sessions): State<Arc<Sessions>>,
    Path(node): Path<NodeId>,
    body: Body,
) -> Result<Body, (StatusCode, String)> {
    let Some((request, mut rest)) = first_frame::<StreamRequest>(body).await else {
        return Err((StatusCode::BAD_REQUEST, "no request came".to_owned()));
    };
    let failed = |error: StreamError| (StatusCode::BAD_GATEWAY, error.to_string());
    let is_quick = is_quick(&request);
    let StreamEnds { body, input, whole } = sessions.ask(node, request).await.map_err(failed)?;
    tokio::spawn(async move {
        loop {
            tokio::select! {
                chunk = rest.next() => match chunk {
                    Some(Ok(bytes)) => if input.send(bytes).await.is_err() { return },
                    // A half-close, which is passed to the engine by dropping the input.
                    None => { let _ = whole.send(()); return }
                    // The other manager disconnected: the request was aborted, not completed.
                    Some(Err(_)) => return,
                },
                () = input.closed() => return,
            }
        }
    });
    // Its own input is discarded; the engine gets the other end's.
    let opened = head_of(node, is_quick, body, nowhere()).await.map_err(failed)?;
    let head = encode(&opened.head)
        .map_err(|_| (StatusCode::BAD_GATEWAY, "the engine's answer is too large".to_owned()))?;
    Ok(Body::from_stream(stream::iter([Ok(Bytes::from(head))]).chain(opened.body)))
}

/// Chunks, and a failure after them unless they are `whole`.
fn until_complete(
    chunks: ReceiverStream<Bytes>,
    whole: oneshot::Receiver<()>,
) -> impl futures_util::Stream<Item = std::io::Result<Bytes>> {
    let broken = |_| Err(std::io::Error::other("the request was cut off"));
    let end = stream::once(whole).filter_map(move |whole| ready(whole.err().map(broken)));
    chunks.map(Ok).chain(end)
}

/// `POST /stream/{id}`, from the agent that was asked to open it.
pub(super) async fn serve(
    State(sessions): State<Arc<Sessions>>,
    peer: AuthenticatedPeer,
    Path(stream): Path<u64>,
    body: Body,
) -> Response {
    let (input, chunks) = mpsc::channel(MAX_QUEUED_CHUNKS);
    let (whole, told) = oneshot::channel();
    let waiter = sessions.streams.waiting.lock().remove(&(peer.node, stream));
    if waiter.is_none_or(|waiter| waiter.send(StreamEnds { body, input, whole }).is_err()) {
        return (StatusCode::NOT_FOUND, "no request waits for this stream").into_response();
    }
    Response::new(Body::from_stream(until_complete(ReceiverStream::new(chunks), told)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn unfinished_input_stream_fails() {
        for is_whole in [true, false] {
            let (input, chunks) = mpsc::channel(4);
            let (whole, told) = oneshot::channel();
            input.send(Bytes::from("a part")).await.expect("taken");
            drop(input);
            if is_whole {
                whole.send(()).expect("heard");
            } else {
                drop(whole);
            }
            let ends: Vec<_> = until_complete(ReceiverStream::new(chunks), told).collect().await;
            let good: Vec<bool> = ends.iter().map(Result::is_ok).collect();
            assert_eq!(good, if is_whole { vec![true] } else { vec![true, false] });
        }
    }
}
