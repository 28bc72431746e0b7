//! The data plane of a node: overlay, virtual addresses, DNS, published ports.
//!
//! The rest of the agent uses [`Networking`]. [`client`] keeps the process `agent dataplane`
//! running and sends it the desired state; [`process`] is that process; its loop in [`reconcile`]
//! brings the kernel ([`kernel`]), the containers' namespaces ([`netns`]), names ([`dns`]),
//! published ports ([`ingress`]) and the host's firewall ([`firewall_watch`]) to that state. The
//! engine's side of the networks is in [`engine_networks`]. `agent_core::net` makes the decisions;
//! this module applies them.

pub mod client;
mod connection;
mod debounce;
pub mod dns;
pub mod engine_networks;
pub mod firewall_watch;
mod firewalld;
pub mod handover;
pub mod ingress;
pub mod interfaces;
pub mod kernel;
pub mod mesh;
pub mod netns;
mod netns_dns;
pub mod network_ids;
pub mod overlay;
pub mod probe;
pub mod process;
pub mod protocol;
pub mod reconcile;
mod routing_watch;
pub mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use agent_core::net::LocalContainer;
use futures_util::future::BoxFuture;
use model::object::{ClosedPort, Revision};
use model::wire::access_log::{AccessLogQuery, NodeAccessLog};
use model::wire::mesh::{MeshPath, MeshReport};
use model::wire::orders::{NetworkOrder, Orders, OrdersDelta};
use model::wire::traffic::NodeTraffic;
use model::{NetworkId, NodeId, ServiceId, TaskId};
use serde::{Deserialize, Serialize};
use tokio::sync::watch::{Receiver, Sender};
use tokio::sync::{mpsc, oneshot};

/// Overlay, discovery, balancing and ingress of this host. Every verb may be repeated.
pub trait Networking: Send + Sync + 'static {
    /// This host is a node now, and other nodes reach it at this address. Idempotent.
    fn begin(&self, advertise: IpAddr);

    /// Creates bridges and engine networks, so that a container can be attached to them.
    ///
    /// Returns the engine's name of each network.
    ///
    /// # Errors
    /// The first network that could not be created; safe to retry.
    fn ensure_networks(
        &self,
        networks: Vec<NetworkOrder>,
    ) -> BoxFuture<'_, Result<BTreeMap<NetworkId, String>, NetError>>;

    /// Sets the desired state and the running local containers. Returns at once; a newer call
    /// replaces one not yet done.
    fn apply(&self, orders: Arc<Orders>, local: Vec<LocalContainer>);

    /// The revision of the orders that names and routes on this host follow. A planned stop of a task
    /// elsewhere waits for it.
    fn applied(&self) -> Receiver<Revision>;

    /// Published ports that could not be opened on this host.
    fn closed_ports(&self) -> Receiver<Vec<ClosedPort>>;

    /// Nodes that live and do not answer through the tunnel.
    fn silent_peers(&self) -> Receiver<BTreeSet<NodeId>> {
        Sender::default().subscribe()
    }

    /// This node's part of the WireGuard mesh; `None` without one, and until the data plane has said.
    fn mesh(&self) -> Receiver<Option<MeshReport>> {
        Sender::default().subscribe()
    }

    /// The paths through WireGuard; `None` if the data plane does not respond.
    fn mesh_paths(&self) -> BoxFuture<'_, Option<Vec<MeshPath>>> {
        Box::pin(async { None })
    }

    /// What was last passed to [`Networking::apply`].
    fn desired(&self) -> Desired {
        Desired::default()
    }

    /// What the HTTP ingress has counted; `None` if the data plane does not respond.
    fn traffic(&self) -> BoxFuture<'_, Option<NodeTraffic>> {
        Box::pin(async { Some(NodeTraffic::default()) })
    }

    /// Searches the access log; `None` if the data plane does not respond.
    fn access_log(&self, _query: AccessLogQuery) -> BoxFuture<'_, Option<NodeAccessLog>> {
        Box::pin(async { Some(NodeAccessLog::default()) })
    }

    /// Services without a task for which HTTP requests are waiting.
    fn awaited(&self) -> Receiver<BTreeSet<ServiceId>> {
        Sender::default().subscribe()
    }

    /// Returns when no connection through the ingress of any node leads to this local task.
    fn drained(&self, _task: TaskId) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Removes every trace from the host: the node has left the cluster.
    ///
    /// # Errors
    /// Describes what could not be removed, and why.
    fn remove_all(&self) -> BoxFuture<'_, Result<(), NetError>>;
}

/// A data plane request failed; the container has not been created.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("network {network}: {message}")]
pub struct NetError {
    pub network: String,
    pub message: String,
    /// There was no response, and the request may still succeed. Worth retrying.
    pub unanswered: bool,
}

/// The data plane's host settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataPlaneConfig {
    /// This node's address among the others: tunnels and relays use it.
    pub advertise: IpAddr,
    /// Where the engine mounts the namespaces of its containers.
    pub netns_directories: Vec<PathBuf>,
    /// Lists the upstream DNS servers.
    pub resolv_conf: PathBuf,
    /// Omitted when false: an older agent compares this JSON with its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_offload: bool,
    /// The agent's data directory. An older agent does not name it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_dir: Option<PathBuf>,
    /// The engine's socket. An older agent does not name it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine: Option<PathBuf>,
}

impl DataPlaneConfig {
    /// With the engine's and the host's usual places.
    #[must_use]
    pub fn new(advertise: IpAddr) -> DataPlaneConfig {
        DataPlaneConfig {
            advertise,
            netns_directories: vec![PathBuf::from("/var/run/docker/netns")],
            resolv_conf: PathBuf::from("/etc/resolv.conf"),
            no_offload: false,
            data_dir: None,
            engine: None,
        }
    }

    fn mesh_directory(&self) -> Option<PathBuf> {
        Some(self.data_dir.as_ref()?.join(model::wire::mesh::DIRECTORY))
    }
}

/// The desired state of this host.
#[derive(Clone, Debug, Default)]
pub struct Desired {
    pub orders: Arc<Orders>,
    pub local: Arc<Vec<LocalContainer>>,
}

impl Desired {
    /// Applies a delta to the orders. Returns false if it has a different base.
    fn follow(&mut self, delta: OrdersDelta) -> bool {
        let mut orders = Orders::clone(&self.orders);
        let follows = orders.take(delta).is_ok();
        if follows {
            self.orders = Arc::new(orders);
        }
        follows
    }
}

/// Sends a request to a task, and waits for its reply. `None` if the task has dropped it or ended.
async fn ask<R, T>(
    task: &mpsc::Sender<R>,
    request: impl FnOnce(oneshot::Sender<T>) -> R,
) -> Option<T> {
    let (done, reply) = oneshot::channel();
    task.send(request(done)).await.ok()?;
    reply.await.ok()
}

/// Wakes those who watch only when the value is another one.
fn update<T: PartialEq>(watched: &Sender<T>, now: T) {
    watched.send_if_modified(|known| {
        let changed = *known != now;
        *known = now;
        changed
    });
}

/// A data plane that does nothing: every order counts as applied at once. For tests, and for hosts
/// whose tasks need no cluster network.
#[derive(Debug, Default)]
pub struct NoNetworking {
    applied: Sender<Revision>,
    closed_ports: Sender<Vec<ClosedPort>>,
}

impl Networking for NoNetworking {
    fn begin(&self, _advertise: IpAddr) {}

    fn ensure_networks(
        &self,
        networks: Vec<NetworkOrder>,
    ) -> BoxFuture<'_, Result<BTreeMap<NetworkId, String>, NetError>> {
        Box::pin(async move { Ok(networks.into_iter().map(|n| (n.id, n.name)).collect()) })
    }

    fn apply(&self, orders: Arc<Orders>, _local: Vec<LocalContainer>) {
        update(&self.applied, orders.fence.revision);
    }

    fn applied(&self) -> Receiver<Revision> {
        self.applied.subscribe()
    }

    fn closed_ports(&self) -> Receiver<Vec<ClosedPort>> {
        self.closed_ports.subscribe()
    }

    fn remove_all(&self) -> BoxFuture<'_, Result<(), NetError>> {
        Box::pin(async { Ok(()) })
    }
}
