//! Streams: a manager's request to the engine of this host (logs, stats, exec), served over a
//! connection of its own.
//!
//! The manager sends `Open`; the agent responds with `POST /stream/{id}`. The agent sends the head
//! of the engine's response as one frame, then its bytes. It receives the bytes for the engine: the
//! request body (up to its `Content-Length`, or to the end) and, after an upgrade to a raw stream,
//! the input.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::ready;
use futures_util::{StreamExt, TryStreamExt as _, stream};
use http::header::{CONTENT_LENGTH, HOST, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderName, HeaderValue, Request, StatusCode};
use http_body_util::{BodyDataStream, BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use model::built_image::EXPORT;
use model::wire::agent_call::CONNECT;
use model::wire::frame::encode;
use model::wire::session::{StreamHead, StreamRequest};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use transport::Connection;
use transport::client::{BoxError, HttpBody, boxed, full};

use self::StreamError::{ManagerGone, Refused};
use super::agent_call::{self, HostServices};
use crate::built_images::{self, ImageStore};
use crate::dataplane::network_ids::{NetworkIds, shows_containers};
use crate::engine::http::EngineError;
use crate::transport::Identity;
use crate::transport::connection::{ConnectionError, ManagerConnection, post};
use crate::volumes::VolumeResponse;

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
    host: Arc<HostServices>,
    link: Arc<Mutex<Option<ManagerConnection>>>,
}

/// Bytes for the manager. An error resets the stream, so that the client does not mistake a
/// truncated response for a complete one.
type Output = mpsc::Sender<Result<Bytes, BoxError>>;

enum StreamError {
    /// The manager or its client has disconnected.
    ManagerGone,
    /// Nothing has been sent yet, so this becomes the response.
    Refused(StatusCode, String),
}

type Served<T = ()> = Result<T, StreamError>;

fn bad_gateway(error: impl ToString) -> StreamError {
    Refused(StatusCode::BAD_GATEWAY, error.to_string())
}

impl EngineStreams {
    pub(super) fn new(address: &str, session: &super::Session) -> Self {
        EngineStreams {
            address: address.to_owned(),
            identity: session.identity.borrow().clone(),
            host: session.host.clone(),
            link: Arc::default(),
        }
    }

    /// Serves one stream to its end.
    pub(super) async fn serve(self, stream: u64, request: StreamRequest) {
        let (chunks, receiver) = mpsc::channel(CHUNK_QUEUE);
        let output = ReceiverStream::new(receiver).map_ok(Frame::data);
        let output = post(&format!("/stream/{stream}"), BodyExt::boxed(StreamBody::new(output)));
        let input = match async { self.link().await?.send(output).await }.await {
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
        let mut served = self.pass(&request, &mut input, &chunks).await;
        if let Err(Refused(status, message)) = served {
            served = send_json(&chunks, status, json!({"message": message}).to_string()).await;
        }
        drop(chunks);
        if served.is_err() {
            // The requester has disconnected, so there is nobody to report to.
            return;
        }
        // Dropping the response now would reset the stream and discard data still in flight.
        let rest = async { while let Ok(Some(_)) = input.next().await {} };
        let _ = tokio::time::timeout(LINGER, rest).await;
    }

    async fn link(&self) -> Result<ManagerConnection, ConnectionError> {
        let mut shared = self.link.lock().await;
        if let Some(link) = shared.as_ref().filter(|link| !link.is_closed()) {
            return Ok(link.clone());
        }
        let link = ManagerConnection::open(&self.address, self.identity.client_config()).await?;
        Ok(shared.insert(link).clone())
    }

    async fn pass(&self, request: &StreamRequest, input: &mut Input, chunks: &Output) -> Served {
        let (host, length) = (&*self.host, content_length(request));
        match request.path.as_str() {
            CONNECT => {
                let stream = agent_call::connect(&host.engine, &input.exactly(length).await?).await;
                switch_to(stream.map_err(bad_gateway)?, input, chunks).await
            }
            path if agent_call::is_served(path) => {
                let answer = agent_call::serve(host, path, &input.exactly(length).await?).await;
                send_json(chunks, StatusCode::OK, answer.map_err(bad_gateway)?).await
            }
            model::wire::volumes::CALL => {
                let body = input.exactly(length).await?;
                match async { host.volumes.serve(serde_json::from_slice(&body)?).await }.await {
                    Ok(VolumeResponse::Json(body)) => {
                        send_json(chunks, StatusCode::OK, body.to_string()).await
                    }
                    Ok(VolumeResponse::Raw(stream)) => switch_to(stream, input, chunks).await,
                    Err(error) => Err(Refused(StatusCode::CONFLICT, error.to_string())),
                }
            }
            path if built_images::is_served(path) => self.images(request, input, chunks).await,
            _ if request.header(UPGRADE.as_str()).is_some() => {
                let body = full(input.exactly(length).await?);
                let Some(upgrade) = self.execute(request, body, chunks).await? else {
                    return Ok(());
                };
                let upgraded = upgrade.await.map_err(|_| ManagerGone)?;
                copy_bidirectional(TokioIo::new(upgraded), input, chunks).await
            }
            _ if length == 0 && !is_chunked(request) => {
                self.execute(request, full(""), chunks).await.map(drop)
            }
            _ => {
                let (body, feed) = input.upload(request);
                tokio::select! {
                    done = self.execute(request, body, chunks) => done.map(drop),
                    Err(gone) = feed => Err(gone),
                }
            }
        }
    }

    /// Serves a request about built images, whose bodies are streamed.
    async fn images(&self, request: &StreamRequest, input: &mut Input, chunks: &Output) -> Served {
        let store = ImageStore { engine: &self.host.engine, spool_dir: &self.host.spool_dir };
        let (body, feed) = input.upload(request);
        // A load outlasts its requester, so that an image with a wrong layer is always removed.
        let (fed, served) = tokio::join!(feed, store.serve(&request.path, body));
        fed?;
        let body = served.map_err(bad_gateway)?;
        let media_type =
            if request.path == EXPORT { "application/gzip" } else { "application/json" };
        let headers = vec![("content-type".to_owned(), media_type.to_owned())];
        send_head(chunks, StatusCode::OK, headers).await?;
        send_body(chunks, body).await
    }

    /// Sends the engine's response to the manager. Returns its upgrade to a raw stream, if any.
    async fn execute(
        &self,
        request: &StreamRequest,
        body: HttpBody,
        chunks: &Output,
    ) -> Served<Option<OnUpgrade>> {
        let invalid = || Refused(StatusCode::BAD_REQUEST, "the request is not valid HTTP".into());
        let request = for_engine(request, body).ok_or_else(invalid)?;
        let has_ids = shows_containers(&request);
        let response = unless_closed(chunks, self.host.engine.request(request)).await?;
        let response = response.map_err(|error| match error {
            EngineError::Refused { .. } => bad_gateway(error),
            _ => Refused(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        })?;
        if has_ids && response.status() == StatusCode::OK {
            let body = crate::engine::http::read(response).await.map_err(bad_gateway)?;
            let body = NetworkIds::new(self.host.engine.clone()).translate(body).await;
            return send_json(chunks, StatusCode::OK, body).await.map(|()| None);
        }
        let text = |v: &HeaderValue| String::from_utf8_lossy(v.as_bytes()).into_owned();
        let headers = response.headers().iter().map(|(k, v)| (k.to_string(), text(v))).collect();
        send_head(chunks, response.status(), headers).await?;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            return Ok(Some(hyper::upgrade::on(response)));
        }
        send_body(chunks, boxed(response.into_body())).await.map(|()| None)
    }
}

/// Whether all of the incoming data is the request's body.
fn is_chunked(request: &StreamRequest) -> bool {
    request.header(TRANSFER_ENCODING.as_str()).is_some()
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

async fn switch_to(raw: impl Connection, input: &mut Input, chunks: &Output) -> Served {
    send_head(chunks, StatusCode::SWITCHING_PROTOCOLS, Vec::new()).await?;
    copy_bidirectional(raw, input, chunks).await
}

/// Copies bytes between manager and engine in both directions, supporting half-close.
async fn copy_bidirectional(raw: impl Connection, input: &mut Input, chunks: &Output) -> Served {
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
                Ok(_) => send(chunks, buffer.freeze()).await?,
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
    async fn next(&mut self) -> Served<Option<Bytes>> {
        if !self.rest.is_empty() {
            return Ok(Some(self.rest.split().freeze()));
        }
        self.body.try_next().await.map_err(|_| ManagerGone)
    }

    /// The request's body, and the work that feeds it until it ends or is dropped.
    fn upload(&mut self, request: &StreamRequest) -> (HttpBody, impl Future<Output = Served>) {
        let (to, waiting) = mpsc::channel(CHUNK_QUEUE);
        let (complete, completed) = oneshot::channel();
        let feed = async move {
            let mut left = if is_chunked(request) { usize::MAX } else { content_length(request) };
            while left > 0 {
                let mut bytes = match self.next().await? {
                    Some(bytes) => bytes,
                    None if is_chunked(request) => break,
                    None => return Err(ManagerGone),
                };
                bytes.truncate(left);
                left -= bytes.len();
                if to.send(bytes).await.is_err() {
                    return Ok(());
                }
            }
            let _ = complete.send(());
            Ok(())
        };
        (until_complete(waiting, completed), feed)
    }

    /// Reads the first `length` bytes and buffers any excess.
    async fn exactly(&mut self, length: usize) -> Served<Bytes> {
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
fn for_engine(stream_request: &StreamRequest, body: HttpBody) -> Option<Request<HttpBody>> {
    let mut request =
        Request::builder().method(stream_request.method.as_str()).uri(stream_request.path.as_str());
    let headers = request.headers_mut()?;
    headers.insert(HOST, HeaderValue::from_static("engine"));
    for (name, value) in &stream_request.headers {
        let name: HeaderName = name.parse().ok()?;
        // Without a length hyper sends it in chunks.
        if name != HOST && name != TRANSFER_ENCODING {
            headers.append(name, HeaderValue::from_bytes(value.as_bytes()).ok()?);
        }
    }
    request.body(body).ok()
}

async fn unless_closed<T>(chunks: &Output, work: impl Future<Output = T>) -> Served<T> {
    tokio::select! {
        () = chunks.closed() => Err(ManagerGone),
        result = work => Ok(result),
    }
}

async fn send(chunks: &Output, bytes: Bytes) -> Served {
    chunks.send(Ok(bytes)).await.map_err(|_| ManagerGone)
}

async fn send_head(chunks: &Output, status: StatusCode, headers: Vec<(String, String)>) -> Served {
    let head = StreamHead { status: status.as_u16(), headers };
    send(chunks, encode(&head).map_err(|_| ManagerGone)?.into()).await
}

async fn send_body(chunks: &Output, mut body: HttpBody) -> Served {
    while let Some(frame) = unless_closed(chunks, body.frame()).await? {
        match frame {
            Ok(frame) => send(chunks, frame.into_data().unwrap_or_default()).await?,
            Err(error) => return chunks.send(Err(error)).await.map_err(|_| ManagerGone),
        }
    }
    Ok(())
}

async fn send_json(chunks: &Output, status: StatusCode, body: impl Into<Bytes>) -> Served {
    let headers = vec![(String::from("content-type"), String::from("application/json"))];
    send_head(chunks, status, headers).await?;
    send(chunks, body.into()).await
}
