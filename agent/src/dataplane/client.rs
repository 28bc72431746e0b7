//! The production implementation of [`Networking`]: the data plane's client plus the engine's networks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_core::net::LocalContainer;
use futures_util::future::BoxFuture;
use model::object::{ClosedPort, Revision};
use model::wire::access_log::{AccessLogQuery, NodeAccessLog};
use model::wire::mesh::{MeshPath, MeshReport};
use model::wire::orders::{NetworkOrder, Orders};
use model::wire::traffic::NodeTraffic;
use model::{NetworkId, NodeId, ServiceId, TaskId};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::timeout;

use super::connection::{Connector, Request};
use super::debounce::Debouncer;
use super::engine_networks::EngineNetworks;
use super::process::query;
use super::protocol::{FromDataPlane, ToDataPlane};
use super::{DataPlaneConfig, Desired, NetError, Networking, ask, update};
use crate::config::LogFormat;
use crate::engine::EngineError;
use crate::engine::http::UnixEndpoint;

/// The timeout for creating a network; the worker retries after it.
const ENSURE_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for removing everything.
const CLEAR_TIMEOUT: Duration = Duration::from_secs(30);
const TRAFFIC_TIMEOUT: Duration = Duration::from_secs(2);
/// Requests that wait for their turn.
const MAX_REQUESTS: usize = 64;
const NO_ANSWER: &str = "the data plane does not answer";

/// How to start the process.
#[derive(Clone, Debug)]
pub struct DataPlaneProgram {
    /// The program `agent`.
    pub path: PathBuf,
    /// An optional wrapper command to start the program with.
    pub launcher: Vec<String>,
    /// Where the process listens.
    pub socket: PathBuf,
    pub log_format: LogFormat,
    /// Whether the kernel may carry connections to published ports.
    pub offload: bool,
    /// The agent's; WireGuard's keys lie below it.
    pub data_dir: PathBuf,
}

/// Controls the engine's networks and the data plane process, which keeps running when this is dropped.
#[derive(Debug)]
pub struct DataPlaneClient {
    engine: EngineNetworks,
    config: watch::Sender<Option<DataPlaneConfig>>,
    desired: Arc<Debouncer>,
    requests: mpsc::Sender<Request>,
    ensures: mpsc::Sender<EnsureNetworks>,
    applied: watch::Receiver<Revision>,
    closed_ports: watch::Receiver<Vec<ClosedPort>>,
    silent: watch::Receiver<BTreeSet<NodeId>>,
    awaited: watch::Receiver<BTreeSet<ServiceId>>,
    mesh: watch::Receiver<Option<MeshReport>>,
    program: DataPlaneProgram,
}

/// Networks that a container needs.
#[derive(Debug)]
struct EnsureNetworks {
    networks: Vec<NetworkOrder>,
    done: oneshot::Sender<Result<BTreeMap<NetworkId, String>, NetError>>,
}

impl DataPlaneClient {
    /// Nothing is started before [`DataPlaneClient::start`]. To be called inside a runtime.
    #[must_use]
    pub fn new(engine: UnixEndpoint, program: DataPlaneProgram) -> DataPlaneClient {
        let (config, config_there) = watch::channel(None);
        let desired = Arc::new(Debouncer::default());
        let (requests, requests_there) = mpsc::channel(MAX_REQUESTS);
        let (ensures, ensures_there) = mpsc::channel(MAX_REQUESTS);
        let connector = Connector {
            program: program.clone(),
            config: config_there,
            desired: desired.subscribe(),
            requests: requests_there,
            applied: watch::Sender::default(),
            closed_ports: watch::Sender::default(),
            silent: watch::Sender::default(),
            awaited: watch::Sender::default(),
            mesh: watch::Sender::default(),
        };
        let engine = EngineNetworks::new(engine, program.socket.display().to_string());
        // A network that is needed again must not be handed out while it is being removed.
        let turns = Arc::new(Semaphore::new(1));
        tokio::spawn(make_networks(engine.clone(), requests.clone(), ensures_there, turns.clone()));
        tokio::spawn(engine.clone().remove_unordered(desired.subscribe(), turns));
        let client = DataPlaneClient {
            engine,
            config,
            desired,
            requests,
            ensures,
            applied: connector.applied.subscribe(),
            closed_ports: connector.closed_ports.subscribe(),
            silent: connector.silent.subscribe(),
            awaited: connector.awaited.subscribe(),
            mesh: connector.mesh.subscribe(),
            program,
        };
        tokio::spawn(connector.run());
        client
    }

    /// Starts the process, or finds the one that runs. Another configuration replaces it.
    pub fn start(&self, config: DataPlaneConfig) {
        update(&self.config, Some(config));
    }

    /// Removes all our objects from the kernel and closes every port.
    ///
    /// # Errors
    /// Describes what could not be removed, and why.
    pub async fn clear(&self) -> Result<(), String> {
        let cleared = timeout(CLEAR_TIMEOUT, ask(&self.requests, |done| Request::Clear { done }));
        cleared.await.ok().flatten().ok_or(NO_ANSWER)?
    }
}

impl Networking for DataPlaneClient {
    fn begin(&self, advertise: IpAddr) {
        self.start(DataPlaneConfig {
            no_offload: !self.program.offload,
            data_dir: Some(self.program.data_dir.clone()),
            engine: Some(self.engine.socket().to_owned()),
            ..DataPlaneConfig::new(advertise)
        });
    }

    fn ensure_networks(
        &self,
        networks: Vec<NetworkOrder>,
    ) -> BoxFuture<'_, Result<BTreeMap<NetworkId, String>, NetError>> {
        Box::pin(async move {
            let Some(first) = networks.first() else { return Ok(BTreeMap::new()) };
            let not_running = NetError {
                network: first.name.clone(),
                message: "the data plane of this host is not running yet".to_owned(),
                unanswered: true,
            };
            if self.config.borrow().is_none() {
                return Err(not_running);
            }
            let made = ask(&self.ensures, |done| EnsureNetworks { networks, done });
            made.await.unwrap_or(Err(not_running))
        })
    }

    fn apply(&self, orders: Arc<Orders>, local: Vec<LocalContainer>) {
        self.desired.send(Desired { orders, local: Arc::new(local) });
    }

    fn applied(&self) -> watch::Receiver<Revision> {
        self.applied.clone()
    }

    fn closed_ports(&self) -> watch::Receiver<Vec<ClosedPort>> {
        self.closed_ports.clone()
    }

    fn silent_peers(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.silent.clone()
    }

    fn mesh(&self) -> watch::Receiver<Option<MeshReport>> {
        self.mesh.clone()
    }

    fn mesh_paths(&self) -> BoxFuture<'_, Option<Vec<MeshPath>>> {
        let directory = self.config.borrow().as_ref().and_then(DataPlaneConfig::mesh_directory);
        Box::pin(async { super::mesh::control::paths(&directory?).await.ok() })
    }

    fn desired(&self) -> Desired {
        self.desired.subscribe().borrow().clone()
    }

    fn traffic(&self) -> BoxFuture<'_, Option<NodeTraffic>> {
        Box::pin(async {
            match timeout(TRAFFIC_TIMEOUT, query(&self.program.socket, &ToDataPlane::Traffic)).await
            {
                Ok(Ok(Some(FromDataPlane::Traffic(traffic)))) => Some(traffic),
                _ => None,
            }
        })
    }

    fn access_log(&self, search: AccessLogQuery) -> BoxFuture<'_, Option<NodeAccessLog>> {
        Box::pin(async move {
            let frame = ToDataPlane::AccessLog(Box::new(search));
            match timeout(TRAFFIC_TIMEOUT, query(&self.program.socket, &frame)).await {
                Ok(Ok(Some(FromDataPlane::AccessLog(log)))) => Some(log),
                _ => None,
            }
        })
    }

    fn awaited(&self) -> watch::Receiver<BTreeSet<ServiceId>> {
        self.awaited.clone()
    }

    fn drained(&self, task: TaskId) -> BoxFuture<'_, ()> {
        // Without a data plane there are no connections either.
        Box::pin(async move { drop(query(&self.program.socket, &ToDataPlane::Drain(task)).await) })
    }

    fn remove_all(&self) -> BoxFuture<'_, Result<(), NetError>> {
        Box::pin(async move {
            let wrong =
                |message: String| NetError { network: "all".into(), message, unanswered: false };
            if self.config.borrow().is_none() {
                return Ok(());
            }
            let left = self.engine.remove_others(|_| false).await;
            let cleared = self.clear().await;
            self.config.send_replace(None);
            self.desired.clear();
            match left {
                Ok(0) => cleared.map_err(wrong),
                Ok(left) => Err(wrong(format!("{left} networks are still in use"))),
                Err(error) => Err(wrong(error.to_string())),
            }
        })
    }
}

/// Creates networks for one container at a time: containers that start together need the same ones,
/// and an engine would create duplicates.
async fn make_networks(
    mut engine: EngineNetworks,
    data_plane: mpsc::Sender<Request>,
    mut ensures: mpsc::Receiver<EnsureNetworks>,
    turns: Arc<Semaphore>,
) {
    while let Some(EnsureNetworks { networks, done }) = ensures.recv().await {
        let _turn = turns.acquire().await;
        let mut names = Ok(BTreeMap::new());
        for order in networks {
            let Ok(made) = &mut names else { break };
            // The caller may have stopped waiting.
            if done.is_closed() {
                break;
            }
            match make_network(&mut engine, &data_plane, &order).await {
                Ok(name) => drop(made.insert(order.id, name)),
                Err(error) => names = Err(error),
            }
        }
        let _ = done.send(names);
    }
}

/// Bridge and tunnel first, then the engine's network on that bridge. Returns the engine's id of it.
async fn make_network(
    engine: &mut EngineNetworks,
    data_plane: &mpsc::Sender<Request>,
    order: &NetworkOrder,
) -> Result<String, NetError> {
    let refused = |message| NetError { network: order.name.clone(), message, unanswered: false };
    let unanswered = |message| NetError { unanswered: true, ..refused(message) };
    let made = ask(data_plane, |done| Request::Ensure { network: Box::new(order.clone()), done });
    let made = timeout(ENSURE_TIMEOUT, made).await.ok().flatten();
    let mtu = made.ok_or_else(|| unanswered(NO_ANSWER.to_owned()))?.map_err(refused)?;
    engine.ensure(order, mtu).await.map_err(|error| match error {
        EngineError::Refused { message, .. } => refused(message),
        unknown => unanswered(unknown.to_string()),
    })
}
