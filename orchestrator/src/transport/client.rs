//! Connections from this manager to others: one HTTP/2 connection for each peer and class, kept and shared.
//!
//! A connection is opened on first use, in a separate task, so that a cancelled caller does not
//! abort it; all waiters get the same result. A connection that stops answering pings is dropped,
//! and the next call opens another.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use axum::body::Body;
use http::{Request, Response, StatusCode, Uri};
use hyper::body::Incoming;
use hyper::client::conn::http2::SendRequest;
use model::NodeId;
use model::wire::start::MANAGER_NAME;
use parking_lot::Mutex;
use tokio::sync::watch;
use transport::Endpoint;
use transport::certificate::host_name;
use transport::client::{error_chain, open_http2};
use transport::http2::Coalesced;

use super::identity::Identity;

/// How long a connection may take, TLS included. Short, so that a peer is found again soon after
/// it comes back: the wait between two attempts of TCP itself doubles.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A connection without a new request for this long leaves the pool, so that its pings do not wake
/// two idle managers. Raft's stay, because an election must not wait for a handshake.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The traffic class of a connection. Raft has its own, so that bulk data never delays a heartbeat.
/// So do container streams, so that they do not delay requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectionClass {
    Raft,
    Api,
    Streams,
}

/// A manager to talk to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ManagerTarget {
    /// The expected peer; `None` accepts any manager.
    pub node: Option<NodeId>,
    /// `host:port`.
    pub address: String,
    pub class: ConnectionClass,
}

impl ManagerTarget {
    /// A manager that must prove to be `node`.
    pub(crate) fn new(node: NodeId, address: &str, class: ConnectionClass) -> ManagerTarget {
        ManagerTarget { node: Some(node), address: address.to_owned(), class }
    }
}

/// Why a call to another manager failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// Nothing was sent.
    #[error("{address} cannot be reached: {why}")]
    Unreachable { address: String, why: String },
    /// Perhaps done there.
    #[error("the connection broke: {why}")]
    Broken { why: String },
    /// Perhaps done there.
    #[error("no answer after {waited:?}")]
    Timeout { waited: Duration },
    /// Refused there.
    #[error("refused ({status}): {why}")]
    Refused { status: StatusCode, why: String },
}

impl CallError {
    /// A [`CallError::Broken`] with the full chain of `error`.
    pub fn broken(error: &(dyn Error + 'static)) -> CallError {
        CallError::Broken { why: error_chain(error) }
    }
}

/// The connections.
pub struct Pool {
    identity: watch::Receiver<Arc<Identity>>,
    slots: Mutex<BTreeMap<ManagerTarget, Slot>>,
    connect_timeout: Duration,
}

type Connection = SendRequest<Coalesced<Body>>;

struct Slot {
    dialled: Dialled,
    used: Instant,
}

/// The outcome of an attempt to connect; `None` while it lasts.
type Dialled = watch::Receiver<Option<Result<Connection, String>>>;

impl Pool {
    /// Each new connection uses the latest `identity`.
    #[must_use]
    pub fn new(identity: watch::Receiver<Arc<Identity>>) -> Arc<Pool> {
        Pool::with_time_factor(identity, 1)
    }

    /// For managers whose answers take `factor` times as long.
    #[must_use]
    pub fn with_time_factor(identity: watch::Receiver<Arc<Identity>>, factor: u32) -> Arc<Pool> {
        let connect_timeout = CONNECT_TIMEOUT * factor;
        Arc::new(Pool { identity, slots: Mutex::default(), connect_timeout })
    }

    /// Sends `request` and returns the response as soon as its head is here, whatever its status.
    ///
    /// # Errors
    /// See [`CallError`]; never [`CallError::Refused`] or [`CallError::Timeout`]: how long to wait
    /// is the caller's choice.
    pub async fn send(
        self: &Arc<Self>,
        target: &ManagerTarget,
        mut request: Request<Body>,
    ) -> Result<Response<Incoming>, CallError> {
        let mut connection = self.connection(target).await?;
        let path = request.uri().path_and_query().map_or("/", |p| p.as_str());
        // The URI's authority is a formality: the certificate identifies the peer.
        *request.uri_mut() = Uri::builder()
            .scheme("https")
            .authority("manager")
            .path_and_query(path)
            .build()
            .map_err(|e| CallError::broken(&e))?;
        let response = connection.send_request(request.map(Coalesced::new)).await;
        response.map_err(|e| CallError::broken(&e))
    }

    /// Returns the connection to `target`, opening it or waiting for it if needed.
    pub(super) async fn connection(
        self: &Arc<Self>,
        target: &ManagerTarget,
    ) -> Result<Connection, CallError> {
        let mut slot = self.slot(target);
        let dialled = slot.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        let dialled = dialled.unwrap_or_else(|| Err("the pool has been closed".to_owned()));
        dialled.map_err(|why| CallError::Unreachable { address: target.address.clone(), why })
    }

    /// A view of the slot of `target`, in which a connection is open or being opened.
    fn slot(self: &Arc<Self>, target: &ManagerTarget) -> Dialled {
        let mut slots = self.slots.lock();
        if let Some(Slot { dialled, used }) = slots.get_mut(target) {
            *used = Instant::now();
            match &*dialled.borrow() {
                Some(Err(_)) => {}
                Some(Ok(connection)) if connection.is_closed() => {}
                Some(Ok(_)) | None => return dialled.clone(),
            }
        } else if target.class != ConnectionClass::Raft {
            tokio::spawn(evict_when_idle(Arc::downgrade(self), target.clone()));
        }
        let (outcome, dialled) = watch::channel(None);
        slots.insert(target.clone(), Slot { dialled: dialled.clone(), used: Instant::now() });
        let identity = self.identity.borrow().clone();
        let (target, limit) = (target.clone(), self.connect_timeout);
        tokio::spawn(async move {
            outcome.send_replace(Some(dial(&identity, &target, limit).await));
        });
        dialled
    }

    /// Removes the slot of `target` if it is idle at `now`; otherwise returns when it may be.
    pub(super) fn evict(&self, target: &ManagerTarget, now: Instant) -> Option<Instant> {
        let mut slots = self.slots.lock();
        // Whoever waits for a connection gets the outcome of the attempt.
        let due = slots.get(target)?.used + self.connect_timeout + IDLE_TIMEOUT;
        if now < due {
            return Some(due);
        }
        slots.remove(target);
        None
    }
}

/// Open streams go on; the connection closes with the last of them.
async fn evict_when_idle(pool: Weak<Pool>, target: ManagerTarget) {
    while let Some(due) = pool.upgrade().and_then(|pool| pool.evict(&target, Instant::now())) {
        tokio::time::sleep_until(due.into()).await;
    }
}

async fn dial(
    identity: &Identity,
    target: &ManagerTarget,
    limit: Duration,
) -> Result<Connection, String> {
    let endpoint = Endpoint::Tls {
        address: target.address.clone(),
        name: target.node.map_or_else(|| MANAGER_NAME.to_owned(), host_name),
        config: identity.client_config(target.class),
    };
    let connected = open_http2(&endpoint, limit, |connection| {
        connection.keep_alive_while_idle(true);
        match target.class {
            // A dead peer's connection is replaced within two seconds, and batches are not cut small.
            ConnectionClass::Raft => connection
                .keep_alive_interval(Duration::from_millis(500))
                .keep_alive_timeout(Duration::from_millis(1500))
                .initial_stream_window_size(1 << 20),
            ConnectionClass::Api | ConnectionClass::Streams => connection
                .keep_alive_interval(Duration::from_secs(2))
                .keep_alive_timeout(Duration::from_secs(4))
                .initial_stream_window_size(256 << 10),
        };
    });
    connected.await.map_err(|error| error_chain(&error))
}
