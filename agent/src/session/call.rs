//! One session connection to a manager.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use model::wire::frame::{Decoder, FrameError, encode};
use model::wire::session::{FromAgent, FromManager};
use rustls::ClientConfig;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;

use crate::transport::connection::{ConnectionError, ManagerConnection, post, refusal};

/// Frames queued for a slow connection.
const FRAME_QUEUE: usize = 32;
/// A connection that accepts nothing for this long is dropped.
const SEND_TIMEOUT: Duration = Duration::from_secs(2);

/// A call's number, and a frame or the error that ended the call.
pub type CallEvent = (u64, Result<FromManager, SessionCallError>);

/// Why a call, or the session that it became, ended.
#[derive(Debug, thiserror::Error)]
pub enum SessionCallError {
    #[error(transparent)]
    Link(#[from] ConnectionError),
    #[error("it sent something other than frames")]
    Frames(#[from] FrameError),
    #[error("it ended the connection")]
    Closed,
    #[error(
        "this host is a clone: another one runs as the same node. Run `swarmctl leave` here, and join again"
    )]
    Duplicate,
}

/// A connection or connection attempt. Dropping it closes it.
pub struct SessionCall {
    /// The manager, as `host:port`.
    pub address: String,
    frames: mpsc::Sender<Bytes>,
    _task: AbortOnDropHandle<()>,
}

impl SessionCall {
    /// Calls a manager and sends the resulting events to `events` under this number.
    pub fn begin(
        number: u64,
        address: String,
        tls: Arc<ClientConfig>,
        events: mpsc::Sender<CallEvent>,
    ) -> SessionCall {
        let (frames, outgoing) = mpsc::channel(FRAME_QUEUE);
        let manager = address.clone();
        let task = tokio::spawn(async move {
            let ended = converse(number, &manager, tls, outgoing, &events).await;
            if let Err(error) = ended {
                // The receiver is gone if the session has ended.
                let _ = events.send((number, Err(error))).await;
            }
        });
        SessionCall { address, frames, _task: AbortOnDropHandle::new(task) }
    }

    /// Sends a frame. Returns false if the connection no longer accepts any.
    pub async fn send(&self, frame: &FromAgent) -> bool {
        let encoded = encode(frame).inspect_err(|error| {
            tracing::error!(%error, "a frame for the leader cannot be written");
        });
        let Ok(bytes) = encoded else { return false };
        self.frames.send_timeout(bytes.into(), SEND_TIMEOUT).await.is_ok()
    }
}

/// Forwards the manager's frames until the connection ends.
async fn converse(
    number: u64,
    address: &str,
    tls: Arc<ClientConfig>,
    outgoing: mpsc::Receiver<Bytes>,
    events: &mpsc::Sender<CallEvent>,
) -> Result<(), SessionCallError> {
    // Without pings. A session has heartbeats, whose timeout is a cluster setting: a shorter one
    // here would make all agents reconnect to a leader that is busy.
    let mut link = ManagerConnection::connect(address, tls, None).await?;
    let body = ReceiverStream::new(outgoing).map(|bytes| Ok(Frame::data(bytes)));
    let response = link.send(post("/session", BodyExt::boxed(StreamBody::new(body)))).await?;
    if !response.status().is_success() {
        let status = response.status();
        let bytes = response.into_body().collect().await.map(|b| b.to_bytes());
        // Only 410 is final; any other rejection may be transient.
        if status != http::StatusCode::GONE {
            return Err(refusal(status, &bytes.unwrap_or_default()).into());
        }
        let _ = events.send((number, Ok(FromManager::Removed))).await;
        return Ok(());
    }
    let mut incoming = response.into_body().into_data_stream();
    let mut decoder = Decoder::<FromManager>::default();
    loop {
        let Some(frame) = decoder.next_frame()? else {
            let Some(Ok(bytes)) = incoming.next().await else {
                return Err(SessionCallError::Closed);
            };
            decoder.push(&bytes);
            continue;
        };
        if frame == FromManager::Duplicate {
            return Err(SessionCallError::Duplicate);
        }
        if events.send((number, Ok(frame))).await.is_err() {
            return Ok(());
        }
    }
}
