//! Standalone containers on attachable networks.
//!
//! The socket reserves an address with the leader and gives it to the engine as a static one, so
//! the engine can start the container by itself. `reconcile` reports what uses each address, from
//! what `inventory` reads. `placeholders` and `gate_file` keep such containers able to start.

mod gate_file;
mod inventory;
mod placeholders;
mod reconcile;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_core::attachments::InFlight;
use agent_core::net::local::{reservations, standalone_mac};
use agent_core::net::overlay::Mac;
use model::NetworkId;
use model::wire::attachments::{RESERVE, ReserveRequest, Reserved};
use model::wire::orders::Orders;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::timeout;
use transport::backoff::Backoff;

use crate::dataplane::Networking;
use crate::engine::EngineError;
use crate::engine::http::UnixEndpoint;
use crate::transport::{ConnectionError, LeaderLink};
use gate_file::GateFile;
use parking_lot::Mutex;

/// For each step of attaching. It outlasts an election.
const TIMEOUT: Duration = Duration::from_secs(20);
/// How long a client waits for bookkeeping that goes on without it.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the engine may go on with a request whose sender has gone.
const ABANDONED_WINDOW: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(5));

/// A failure, with the HTTP status for the client.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct AttachError {
    pub status: u16,
    pub message: String,
}

impl AttachError {
    fn unavailable(why: impl ToString) -> AttachError {
        AttachError { status: 503, message: why.to_string() }
    }
}

impl From<EngineError> for AttachError {
    fn from(error: EngineError) -> AttachError {
        AttachError::unavailable(error)
    }
}

/// The attachments of a running node.
pub struct Attachments {
    engine: UnixEndpoint,
    net: Arc<dyn Networking>,
    leader: LeaderLink,
    orders: watch::Receiver<Option<Arc<Orders>>>,
    gate_file: Arc<GateFile>,
    requests: Mutex<Requests>,
    /// Counts the passes that were asked for, and the last of them that has ended.
    requested: watch::Sender<u64>,
    completed: watch::Sender<u64>,
}

struct Requests {
    next: u64,
    open: BTreeMap<u64, Stage>,
    abandoned_at: Instant,
}

enum Stage {
    Reserving,
    Reserved(NetworkId, Ipv4Addr),
    /// The container's name or id, as the client gave it.
    Starting(String),
}

/// Marks a request as in flight until it is dropped.
pub struct RequestGuard<'a> {
    attachments: &'a Attachments,
    key: u64,
    /// Set while the engine has the request and has not answered.
    pub is_unanswered: bool,
}

impl Drop for RequestGuard<'_> {
    fn drop(&mut self) {
        let mut requests = self.attachments.requests.lock();
        requests.open.remove(&self.key);
        if self.is_unanswered {
            requests.abandoned_at = Instant::now();
        }
        self.attachments.requested.send_modify(|count| *count += 1);
    }
}

/// A reserved address on a network that is ready in the engine.
pub struct Attachment<'a> {
    pub guard: RequestGuard<'a>,
    /// The engine's name and id of the network.
    pub name: String,
    pub id: String,
    address: Ipv4Addr,
    mac: Mac,
}

impl Attachment<'_> {
    /// The endpoint settings for the engine: the client's, with the addresses.
    pub fn settings(&self, requested: &Value) -> Value {
        let object = |value: &Value| Value::Object(value.as_object().cloned().unwrap_or_default());
        let mut settings = object(requested);
        settings["IPAMConfig"] = object(&requested["IPAMConfig"]);
        settings["IPAMConfig"]["IPv4Address"] = json!(self.address);
        settings["MacAddress"] = json!(self.mac.map(|octet| format!("{octet:02x}")).join(":"));
        settings["NetworkID"] = json!(self.id);
        settings
    }
}

impl Attachments {
    pub fn new(
        engine: UnixEndpoint,
        net: Arc<dyn Networking>,
        leader: LeaderLink,
        orders: watch::Receiver<Option<Arc<Orders>>>,
        data_dir: &Path,
    ) -> Arc<Attachments> {
        // The last agent may have left a request behind.
        let requests = Requests { next: 0, open: BTreeMap::new(), abandoned_at: Instant::now() };
        Arc::new(Attachments {
            engine,
            net,
            leader,
            orders,
            gate_file: Arc::new(GateFile::below(data_dir)),
            requests: Mutex::new(requests),
            requested: watch::Sender::default(),
            completed: watch::Sender::default(),
        })
    }

    /// Reserves an address and prepares its network. Unless a container has the address by the time
    /// the result is dropped, it is released.
    pub async fn attach(&self, request: &ReserveRequest) -> Result<Attachment<'_>, AttachError> {
        let guard = self.begin(Stage::Reserving);
        let Reserved { network, address, revision } = self.reserve(request).await?;
        self.requests.lock().open.insert(guard.key, Stage::Reserved(network, address));
        let mut applied = self.net.applied();
        let is_applied = timeout(TIMEOUT, applied.wait_for(|it| *it >= revision)).await.is_ok();
        let order = self.orders().networks.get(&network).filter(|_| is_applied).cloned();
        let order = order.ok_or_else(|| {
            AttachError::unavailable("this node did not set it up in time; see `swarmctl doctor`")
        })?;
        let mac = standalone_mac(order.subnet, address, request.mac);
        self.write_gate_file().await?;
        let ids = self.net.ensure_networks(vec![order]).await;
        let mut ids = ids.map_err(|it| AttachError::unavailable(it.message))?;
        let id = ids.remove(&network).unwrap_or_default();
        let half = self.engine.get(&format!("/networks/{id}"), TIMEOUT).await?;
        let name = half["Name"].as_str().unwrap_or(&id).to_owned();
        Ok(Attachment { guard, name, id, address, mac })
    }

    /// Publishes the names of a container that is about to start.
    pub async fn announce(&self, container: &str) -> RequestGuard<'_> {
        let guard = self.begin(Stage::Starting(container.to_owned()));
        self.settle().await;
        guard
    }

    /// Waits briefly until the leader and this host's data plane know what the engine has now.
    pub async fn settle(&self) {
        self.requested.send_modify(|count| *count += 1);
        let wanted = *self.requested.borrow();
        let settled = async {
            let _ = self.completed.subscribe().wait_for(|count| *count >= wanted).await;
            let revision = self.orders().fence.revision;
            let _ = self.net.applied().wait_for(|applied| *applied >= revision).await;
        };
        let _ = timeout(SETTLE_TIMEOUT, settled).await;
    }

    /// Whether this node holds any address.
    pub fn is_used(&self) -> bool {
        reservations(&self.orders()).next().is_some()
    }

    /// The mount that a container's gate needs.
    pub fn gate_mount(&self) -> Value {
        self.gate_file.mount()
    }

    pub fn orders(&self) -> Arc<Orders> {
        self.orders.borrow().clone().unwrap_or_default()
    }

    /// An address whose answer was lost is released like any other without a container.
    async fn reserve(&self, request: &ReserveRequest) -> Result<Reserved, AttachError> {
        let (began, mut backoff) = (Instant::now(), BACKOFF);
        loop {
            match self.ask(RESERVE, request).await {
                Err(error) if error.status == 503 && began.elapsed() < TIMEOUT => {
                    backoff.pause().await
                }
                result => return result,
            }
        }
    }

    async fn ask<A: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<A, AttachError> {
        let asked = async {
            Some(match self.leader.connect().await? {
                Ok(mut leader) => leader.ask(path, body).await,
                Err(error) => Err(error),
            })
        };
        match timeout(TIMEOUT, asked).await.ok().flatten() {
            Some(Ok(answer)) => Ok(answer),
            Some(Err(ConnectionError::Refused { status, message })) => {
                Err(AttachError { status, message })
            }
            Some(Err(error)) => Err(AttachError::unavailable(error)),
            None => Err(AttachError::unavailable("this node does not reach the cluster's leader")),
        }
    }

    async fn write_gate_file(&self) -> Result<(), AttachError> {
        let (file, orders) = (self.gate_file.clone(), self.orders.clone());
        let write = move || file.write(|| orders.borrow().clone().unwrap_or_default());
        let written = tokio::task::spawn_blocking(write).await.map_err(AttachError::unavailable)?;
        written.map_err(|error| {
            AttachError::unavailable(format!("cannot write to the agent's data directory: {error}"))
        })
    }

    fn begin(&self, stage: Stage) -> RequestGuard<'_> {
        let mut requests = self.requests.lock();
        let key = requests.next;
        requests.next += 1;
        requests.open.insert(key, stage);
        RequestGuard { attachments: self, key, is_unanswered: false }
    }

    /// With the containers that are being started.
    fn in_flight(&self) -> (InFlight, Vec<String>) {
        let requests = self.requests.lock();
        let has_abandoned = requests.abandoned_at.elapsed() < ABANDONED_WINDOW;
        let mut in_flight = InFlight { has_abandoned, ..InFlight::default() };
        let mut starting = Vec::new();
        for stage in requests.open.values() {
            match stage {
                Stage::Reserving => in_flight.is_reserving = true,
                Stage::Reserved(network, address) => {
                    _ = in_flight.addresses.insert((*network, *address))
                }
                Stage::Starting(container) => starting.push(container.clone()),
            }
        }
        (in_flight, starting)
    }
}
