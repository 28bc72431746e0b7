//! Streams: a manager's request to the engine of this host (logs, stats, exec), served over a
//! connection of its own.
//!
//! The manager sends `Open`; the agent responds with `POST /stream/{id}`. The agent sends the head
//! of the engine's response as one frame, then its bytes. It receives the bytes for the engine: the
//! request body (up to its `Content-Length`, or to the end) and, after an upgrade to a raw stream,
//! the input.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::ready;
use futures_util::{StreamExt, TryStreamExt as _, stream};
use http::header::{CONTENT_LENGTH, HOST, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderName, HeaderValue, Request, StatusCode};
use http_body_util::{BodyDataStream, BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::TokioIo;
use model::built_image::EXPORT;
use model::wire::frame::encode;
use model::wire::session::{StreamHead, StreamRequest};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use transport::client::{BoxError, HttpBody, full};

use super::agent_call::{self, AgentResponse};
use crate::built_images::{self, ImageStore};
use crate::dataplane::Networking;
use crate::dataplane::network_ids::{NetworkIds, shows_containers};
use crate::engine::Docker;
use crate::engine::http::EngineError;
use crate::monitor::SharedUsage;
use crate::task_logs::TaskLogs;
use crate::transport::Identity;
use crate::transport::connection::{ConnectionError, ManagerConnection, post};
use crate::volumes::{VolumeResponse, VolumeService};

/// Chunks queued for a slow manager, and bytes per read from a raw stream.
const CHUNK_QUEUE: usize = 8;
const CHUNK_SIZE: usize = 32 << 10;
/// How long a client may take to read in-flight data after the engine has finished.
const LINGER: Duration = Duration::from_secs(3_600);

/// The streams of one session. They share one connection, which is opened with the first.
#[derive(Clone)]
pub(super) struct EngineStreams {
    address: String,
    identity: Arc<Identity>,
    engine: Arc<Docker>,
    usage: SharedUsage,
    logs: TaskLogs,
    volumes: VolumeService,
    net: Arc<dyn Networking>,
    spool_dir: PathBuf,
    link: Arc<Mutex<Option<ManagerConnection>>>,
}

/// Bytes for the manager. An error resets the stream, so that the client does not mistake a
/// truncated response for a complete one.
type Output = mpsc::Sender<Result<Bytes, BoxError>>;

/// The manager or its client has disconnected.
struct ManagerGone;

impl EngineStreams {
    pub(super) fn new(address: &str, session: &super::Session) -> Self {
        EngineStreams {
            address: address.to_owned(),
            identity: session.identity.borrow().clone(),
            engine: session.engine.clone(),
            usage: session.usage.clone(),
            logs: session.logs.clone(),
            volumes: session.volumes.clone(),
            net: session.net.clone(),
            spool_dir: session.spool_dir.clone(),
            link: Arc::default(),
        }
    }

    /// Serves one stream to its end.
    pub(super) async fn serve(self, stream: u64, request: StreamRequest) {
        let (chunks, receiver) = mpsc::channel(CHUNK_QUEUE);
        let output = ReceiverStream::new(receiver).map_ok(Frame::data);
        let output = post(&format!("/stream/{stream}"), BodyExt::boxed(StreamBody::new(output)));
        let input = match self.open(output).await {
            Ok(response) if response.status() == StatusCode::OK => response.into_body(),
            Ok(response) => {
                tracing::debug!(stream, status = %response.status(), "the stream is no longer needed");
                return;
            }
            Err(error) => {
                tracing::warn!(stream, %error, "cannot open a stream");
                return;
            }
        };
        let mut input = Input { body: input.into_data_stream(), rest: BytesMut::new() };
        if self.pass(request, &mut input, chunks).await.is_err() {
            // The requester has disconnected, so there is nobody to report to.
            return;
        }
        // Dropping the response now would reset the stream and discard data still in flight.
        let rest = async { while let Ok(Some(_)) = input.next().await {} };
        let _ = tokio::time::timeout(LINGER, rest).await;
    }

    async fn open(
        &self,
        request: Request<HttpBody>,
    ) -> Result<http::Response<Incoming>, ConnectionError> {
        let mut link = {
            let mut shared = self.link.lock().await;
            match shared.as_ref().filter(|link| !link.is_closed()) {
                Some(link) => link.clone(),
                None => {
                    let link =
                        ManagerConnection::open(&self.address, self.identity.client_config())
                            .await?;
                    shared.insert(link).clone()
                }
            }
        };
        link.send(request).await
    }

    async fn pass(
        &self,
        stream_request: StreamRequest,
        input: &mut Input,
        chunks: Output,
    ) -> Result<(), ManagerGone> {
        if agent_call::is_served(&stream_request.path) {
            return self.serve_here(&stream_request, input, chunks).await;
        }
        if stream_request.path == model::wire::volumes::CALL {
            return self.serve_volumes(&stream_request, input, chunks).await;
        }
        if built_images::is_served(&stream_request.path) {
            return self.serve_images(&stream_request, input, chunks).await;
        }
        if stream_request.header(UPGRADE.as_str()).is_some() {
            return self.pass_raw(stream_request, input, chunks).await;
        }
        let (body, feed) = match Upload::of(&stream_request) {
            Upload::Nothing => (full(Bytes::new()), None),
            upload => {
                let (taken, waiting) = mpsc::channel(CHUNK_QUEUE);
                let (complete, completed) = oneshot::channel();
                (until_complete(waiting, completed), Some(input.feed(upload, taken, complete)))
            }
        };
        let Some(request) = request(&stream_request, body) else {
            return refuse(&chunks, StatusCode::BAD_REQUEST, "the request is not valid HTTP").await;
        };
        let mut carried = std::pin::pin!(self.execute(request, &chunks));
        if let Some(feed) = feed {
            tokio::select! {
                done = &mut carried => return done.map(drop),
                fed = feed => fed?,
            }
        }
        carried.await.map(drop)
    }

    /// Serves a request for the agent itself.
    async fn serve_here(
        &self,
        request: &StreamRequest,
        input: &mut Input,
        chunks: Output,
    ) -> Result<(), ManagerGone> {
        let body = input.exactly(content_length(request)).await?;
        match agent_call::serve(
            &request.path,
            &body,
            &self.engine,
            &self.usage,
            &self.logs,
            &*self.net,
        )
        .await
        {
            Ok(AgentResponse::Json(body)) => send_json(&chunks, StatusCode::OK, body.into()).await,
            Ok(AgentResponse::Raw(stream)) => switch_to(stream, input, chunks).await,
            Err(error) => refuse(&chunks, StatusCode::BAD_GATEWAY, &error.to_string()).await,
        }
    }

    async fn serve_volumes(
        &self,
        request: &StreamRequest,
        input: &mut Input,
        chunks: Output,
    ) -> Result<(), ManagerGone> {
        let body = input.exactly(content_length(request)).await?;
        match async { self.volumes.serve(serde_json::from_slice(&body)?).await }.await {
            Ok(VolumeResponse::Json(body)) => {
                send_json(&chunks, StatusCode::OK, body.to_string().into()).await
            }
            Ok(VolumeResponse::Raw(stream)) => switch_to(stream, input, chunks).await,
            Err(error) => refuse(&chunks, StatusCode::CONFLICT, &error.to_string()).await,
        }
    }

    /// Serves a request about built images, whose bodies are streamed.
    async fn serve_images(
        &self,
        request: &StreamRequest,
        input: &mut Input,
        chunks: Output,
    ) -> Result<(), ManagerGone> {
        let (taken, waiting) = mpsc::channel(CHUNK_QUEUE);
        let (complete, completed) = oneshot::channel();
        let store = ImageStore { engine: &self.engine, spool_dir: &self.spool_dir };
        // A load outlasts its requester, so that an image with a wrong layer is always removed.
        let (fed, served) = tokio::join!(
            input.feed(Upload::of(request), taken, complete),
            store.serve(&request.path, until_complete(waiting, completed)),
        );
        fed?;
        let mut body = match served {
            Ok(body) => body,
            Err(error) => {
                return refuse(&chunks, StatusCode::BAD_GATEWAY, &error.to_string()).await;
            }
        };
        let media_type =
            if request.path == EXPORT { "application/gzip" } else { "application/json" };
        let headers = vec![("content-type".to_owned(), media_type.to_owned())];
        send_head(&chunks, &StreamHead { status: StatusCode::OK.as_u16(), headers }).await?;
        while let Some(frame) = body.frame().await {
            let chunk = frame.map(|frame| frame.into_data().unwrap_or_default());
            chunks.send(chunk).await.map_err(|_| ManagerGone)?;
        }
        Ok(())
    }

    /// Forwards a request that the engine may upgrade to a raw stream.
    async fn pass_raw(
        &self,
        stream_request: StreamRequest,
        input: &mut Input,
        chunks: Output,
    ) -> Result<(), ManagerGone> {
        let body = input.exactly(content_length(&stream_request)).await?;
        let Some(request) = request(&stream_request, full(body)) else {
            return refuse(&chunks, StatusCode::BAD_REQUEST, "the request is not valid HTTP").await;
        };
        let Some(mut switched) = self.execute(request, &chunks).await? else { return Ok(()) };
        let upgraded = hyper::upgrade::on(&mut switched).await.map_err(|_| ManagerGone)?;
        copy_bidirectional(TokioIo::new(upgraded), input, chunks).await
    }

    /// Sends the engine's response to the manager. Returns it if it upgrades to a raw stream.
    async fn execute(
        &self,
        request: Request<HttpBody>,
        chunks: &Output,
    ) -> Result<Option<http::Response<Incoming>>, ManagerGone> {
        let has_ids = shows_containers(&request);
        let result = tokio::select! {
            () = chunks.closed() => return Err(ManagerGone),
            result = self.engine.request(request) => result,
        };
        let response = match result {
            Ok(response) => response,
            Err(error @ (EngineError::Away { .. } | EngineError::Silent(_))) => {
                let status = StatusCode::SERVICE_UNAVAILABLE;
                return refuse(chunks, status, &error.to_string()).await.map(|()| None);
            }
            Err(error @ EngineError::Refused { .. }) => {
                let status = StatusCode::BAD_GATEWAY;
                return refuse(chunks, status, &error.to_string()).await.map(|()| None);
            }
        };
        if has_ids && response.status() == StatusCode::OK {
            let ids = NetworkIds::new(self.engine.clone());
            let sent = match crate::engine::http::read(response).await {
                Ok(body) => send_json(chunks, StatusCode::OK, ids.translate(body).await).await,
                Err(error) => refuse(chunks, StatusCode::BAD_GATEWAY, &error.to_string()).await,
            };
            return sent.map(|()| None);
        }
        let text = |v: &HeaderValue| String::from_utf8_lossy(v.as_bytes()).into_owned();
        let headers = response.headers().iter().map(|(k, v)| (k.to_string(), text(v)));
        let head = StreamHead { status: response.status().as_u16(), headers: headers.collect() };
        send_head(chunks, &head).await?;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            return Ok(Some(response));
        }
        let mut body = response.into_body().into_data_stream();
        loop {
            let frame = tokio::select! {
                () = chunks.closed() => return Err(ManagerGone),
                frame = body.next() => frame,
            };
            match frame {
                Some(Ok(bytes)) => send(chunks, bytes).await?,
                Some(Err(error)) => {
                    chunks.send(Err(error.into())).await.map_err(|_| ManagerGone)?;
                    return Ok(None);
                }
                None => return Ok(None),
            }
        }
    }
}

/// How much of the incoming data is the request body.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Upload {
    Nothing,
    Bytes(usize),
    /// All of it.
    ToTheEnd,
}

impl Upload {
    fn of(stream_request: &StreamRequest) -> Upload {
        if stream_request.header(TRANSFER_ENCODING.as_str()).is_some() {
            return Upload::ToTheEnd;
        }
        match content_length(stream_request) {
            0 => Upload::Nothing,
            length => Upload::Bytes(length),
        }
    }
}

fn content_length(request: &StreamRequest) -> usize {
    request.header(CONTENT_LENGTH.as_str()).and_then(|v| v.parse().ok()).unwrap_or(0)
}

/// A body for the engine that ends in an error unless `complete` fires, so that the engine does not
/// mistake a truncated body for a shorter one.
fn until_complete(chunks: mpsc::Receiver<Bytes>, complete: oneshot::Receiver<()>) -> HttpBody {
    let broken = |_| Err("the request was cut off".into());
    let end = stream::once(complete).filter_map(move |complete| ready(complete.err().map(broken)));
    let frames = ReceiverStream::new(chunks).map(|bytes| Ok(Frame::data(bytes)));
    BodyExt::boxed(StreamBody::new(frames.chain(end)))
}

async fn switch_to(
    raw: impl tokio::io::AsyncRead + tokio::io::AsyncWrite,
    input: &mut Input,
    chunks: Output,
) -> Result<(), ManagerGone> {
    let status = StatusCode::SWITCHING_PROTOCOLS.as_u16();
    send_head(&chunks, &StreamHead { status, headers: Vec::new() }).await?;
    copy_bidirectional(raw, input, chunks).await
}

/// Copies bytes between manager and engine in both directions, supporting half-close.
async fn copy_bidirectional(
    raw: impl tokio::io::AsyncRead + tokio::io::AsyncWrite,
    input: &mut Input,
    chunks: Output,
) -> Result<(), ManagerGone> {
    let (mut from_engine, mut to_engine) = tokio::io::split(raw);
    let inward = async {
        while let Ok(Some(bytes)) = input.next().await {
            if to_engine.write_all(&bytes).await.is_err() {
                break;
            }
        }
        // The engine may have closed it already.
        let _ = to_engine.shutdown().await;
        std::future::pending::<()>().await;
    };
    let outward = async {
        loop {
            let mut buffer = BytesMut::with_capacity(CHUNK_SIZE);
            match from_engine.read_buf(&mut buffer).await {
                Ok(0) | Err(_) => return Ok(()),
                Ok(_) => send(&chunks, buffer.freeze()).await?,
            }
        }
    };
    // The engine's EOF ends the stream: an exec is over when its command exits.
    tokio::select! {
        () = inward => Ok(()),
        end = outward => end,
        () = chunks.closed() => Err(ManagerGone),
    }
}

/// Bytes from the manager.
struct Input {
    body: BodyDataStream<Incoming>,
    rest: BytesMut,
}

impl Input {
    async fn next(&mut self) -> Result<Option<Bytes>, ManagerGone> {
        if !self.rest.is_empty() {
            return Ok(Some(self.rest.split().freeze()));
        }
        self.body.try_next().await.map_err(|_| ManagerGone)
    }

    /// Forwards the body until it ends, which signals `complete`, or the receiver is dropped.
    async fn feed(
        &mut self,
        upload: Upload,
        to: mpsc::Sender<Bytes>,
        complete: oneshot::Sender<()>,
    ) -> Result<(), ManagerGone> {
        let mut left = match upload {
            Upload::Nothing => return Ok(()),
            Upload::Bytes(length) => length,
            Upload::ToTheEnd => usize::MAX,
        };
        while left > 0 {
            let mut bytes = match self.next().await? {
                Some(bytes) => bytes,
                None if upload == Upload::ToTheEnd => break,
                None => return Err(ManagerGone),
            };
            if bytes.len() > left {
                self.rest.extend_from_slice(&bytes.split_off(left));
            }
            left -= bytes.len();
            if to.send(bytes).await.is_err() {
                return Ok(());
            }
        }
        let _ = complete.send(());
        Ok(())
    }

    /// Reads the first `length` bytes and buffers any excess.
    async fn exactly(&mut self, length: usize) -> Result<Bytes, ManagerGone> {
        let mut taken = BytesMut::new();
        while taken.len() < length {
            let Some(bytes) = self.next().await? else { return Err(ManagerGone) };
            taken.extend_from_slice(&bytes);
        }
        self.rest = taken.split_off(length);
        Ok(taken.freeze())
    }
}

/// Builds the request for the engine; `None` if it is not valid HTTP.
fn request(stream_request: &StreamRequest, body: HttpBody) -> Option<Request<HttpBody>> {
    let mut request =
        Request::builder().method(stream_request.method.as_str()).uri(stream_request.path.as_str());
    let headers = request.headers_mut()?;
    headers.insert(HOST, HeaderValue::from_static("engine"));
    for (name, value) in &stream_request.headers {
        let name: HeaderName = name.parse().ok()?;
        // Without a length hyper sends it in chunks.
        if name != HOST && name != TRANSFER_ENCODING {
            headers.append(name, value.parse().ok()?);
        }
    }
    request.body(body).ok()
}

async fn send(chunks: &Output, bytes: Bytes) -> Result<(), ManagerGone> {
    chunks.send(Ok(bytes)).await.map_err(|_| ManagerGone)
}

async fn send_head(chunks: &Output, head: &StreamHead) -> Result<(), ManagerGone> {
    let frame = encode(head).map_err(|_| ManagerGone)?;
    send(chunks, frame.into()).await
}

async fn refuse(chunks: &Output, status: StatusCode, message: &str) -> Result<(), ManagerGone> {
    send_json(chunks, status, json!({"message": message}).to_string().into()).await
}

async fn send_json(chunks: &Output, status: StatusCode, body: Bytes) -> Result<(), ManagerGone> {
    let headers = vec![(String::from("content-type"), String::from("application/json"))];
    send_head(chunks, &StreamHead { status: status.as_u16(), headers }).await?;
    send(chunks, body).await
}
