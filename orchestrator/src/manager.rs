//! Assembles and runs one manager: identity, log, TLS port and API socket.
//!
//! [`Manager::bootstrap`] starts a cluster, [`Manager::open`] takes part in one. Routes other than
//! Raft and enrolment are passed in as [`Routes`].

mod begin;
mod certificate;
mod drain;
mod heartbeat_tick;

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::Router;
use model::NodeId;
use model::spec::Role;
use model::wire::start::{BootstrapConfig, MANAGER_FOLDER};
use orchestrator_core::State;
use tokio::net::UnixListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use transport::client::error_chain;
use transport::identity::IdentityError;

use self::begin::{complete_bootstrap, complete_forced_start, first_entry_file, prepare};
use self::drain::Requests;
use self::heartbeat_tick::HeartbeatTick;
use crate::ca::CaError;
use crate::consistency::Archive;
use crate::disk::Disk;
use crate::enrolment::{Enrolment, admission};
use crate::history::HistoryStore;
use crate::lock::{self, Unlocked};
use crate::log::seal::{DATA_KEY, Seal, is_locked};
use crate::log::{self, LevelSource, Log, LogProposeError, OpenError, RaftTiming, SecretKey};
use crate::node_rights::{for_current_managers, for_raft_members};
use crate::transport::{Identity, Pool, ServeError, Server, for_nodes};

/// Where and how a manager runs.
#[derive(Clone, Debug)]
pub struct ManagerSettings {
    /// Shared with the host's agent.
    pub data_dir: PathBuf,
    pub listen: SocketAddr,
    /// `host:port` at which other hosts reach `listen`.
    pub advertise: String,
    /// The API's unix socket.
    pub api_socket: PathBuf,
    /// For a cluster whose `Raft.HeartbeatTick` is 1.
    pub timing: RaftTiming,
    pub snapshot_every: u64,
    /// Continue as the only voter, with the local state.
    pub force_new_cluster: bool,
    pub level: LevelSource,
}

impl ManagerSettings {
    fn folder(&self) -> PathBuf {
        self.data_dir.join(MANAGER_FOLDER)
    }
}

/// The routes other than Raft and enrolment.
#[derive(Default)]
pub struct Routes {
    /// On the TLS port, for every node of the cluster: sessions and their streams.
    pub nodes: Router,
    /// On the TLS port, for managers: forwarded requests.
    pub managers: Router,
    /// On the TLS port, with their own authentication: digests, copies of the state, and `/rejoin`.
    pub replicas: Router,
    /// On the local socket: the API.
    pub local: Router,
}

/// Why a manager does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("{} is a manager's folder already; this host is part of a cluster", folder.display())]
    InCluster { folder: PathBuf },
    #[error("this host's certificate is a {0:?}'s, not a manager's", .role)]
    NotManager { role: Role },
    #[error("this host has no certificate; it must join a cluster or start one")]
    Identity(#[from] IdentityError),
    /// A forced start that is refused.
    #[error("{0}")]
    Majority(OpenError),
    #[error("the log does not open")]
    Open(#[from] OpenError),
    #[error("the port cannot be served")]
    Serve(#[from] ServeError),
    #[error("{} cannot be used", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("the certificate authority cannot be made")]
    Ca(#[from] CaError),
    #[error("the cluster's first entry was not written")]
    First(#[from] LogProposeError),
    #[error("the cluster cannot be started so")]
    Refused(#[from] orchestrator_core::CommandError),
    #[error("the manager's log has stopped; see the messages before this one")]
    LogStopped,
}

/// A manager whose log is open.
pub struct Manager {
    pub log: Log<State>,
    /// Connections to the other managers.
    pub pool: Arc<Pool>,
    /// Ends everything when cancelled.
    pub stop: CancellationToken,
    identity: watch::Sender<Arc<Identity>>,
    settings: ManagerSettings,
    server: Server,
    tick: HeartbeatTick,
    /// Encrypts with the data key of the log.
    seal: Arc<Seal>,
    /// The key that unlocked the data key, and its source.
    unlocked: Option<Unlocked>,
}

impl Manager {
    /// Starts a cluster with this host as its only manager.
    ///
    /// If it is interrupted, the next start of the manager completes it.
    ///
    /// # Errors
    /// See [`StartError`]; nothing has been created when it is [`StartError::InCluster`].
    pub async fn bootstrap(
        settings: ManagerSettings,
        start: BootstrapConfig,
    ) -> Result<Manager, StartError> {
        let folder = settings.folder();
        if folder.exists() && !first_entry_file(&folder).exists() {
            return Err(StartError::InCluster { folder });
        }
        if !first_entry_file(&folder).exists() {
            prepare(&settings, &folder, start)?;
        }
        Manager::open(settings).await
    }

    /// Takes part in the cluster that this host belongs to; waits for the key if it is locked.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn open(settings: ManagerSettings) -> Result<Manager, StartError> {
        let identity = Identity::load(&settings.data_dir)?;
        let subject = identity.subject;
        if subject.role != Role::Manager {
            return Err(StartError::NotManager { role: subject.role });
        }
        let identity = watch::Sender::new(Arc::new(identity));
        let key_file = settings.folder().join(DATA_KEY);
        let unlocked = if is_locked(&key_file).map_err(OpenError::from)? {
            let socket = listen_local(&settings.api_socket)?;
            let in_file = |source| StartError::File { path: settings.api_socket.clone(), source };
            Some(lock::wait(socket, &key_file, subject.node).await.map_err(in_file)?)
        } else {
            None
        };
        let key = unlocked.as_ref().map(|unlocked| unlocked.key.clone());
        match Manager::open_log(settings, identity, key).await {
            Ok(manager) => Ok(Manager { unlocked, ..manager }),
            Err(error) => {
                if let Some(unlocked) = unlocked {
                    unlocked.fail(error_chain(&error)).await;
                }
                Err(error)
            }
        }
    }

    async fn open_log(
        settings: ManagerSettings,
        identity: watch::Sender<Arc<Identity>>,
        unlock: Option<SecretKey>,
    ) -> Result<Manager, StartError> {
        let subject = identity.borrow().subject;
        // Bind before opening the log, so that a port conflict has no side effects.
        let server = Server::bind(settings.listen).await?;
        let folder = settings.folder();
        let tick = HeartbeatTick::read(&folder);
        let pool = Pool::with_time_factor(identity.subscribe(), tick.factor);
        let alone = settings.force_new_cluster.then(|| settings.advertise.clone());
        let config = log::LogConfig {
            node: subject.node,
            folder: folder.clone(),
            unlock: unlock.clone(),
            timing: settings.timing.times(tick.factor),
            snapshot_every: settings.snapshot_every,
            alone,
            level: settings.level.clone(),
        };
        let log = Log::open(config, pool.clone()).await.map_err(|error| match error {
            OpenError::Majority { .. } => StartError::Majority(error),
            error => StartError::Open(error),
        })?;
        let seal =
            Arc::new(Seal::open(&folder.join(DATA_KEY), unlock.as_ref()).map_err(OpenError::from)?);
        complete_bootstrap(&log, &folder, &settings.advertise).await?;
        complete_forced_start(&log).await?;
        if log.is_new().await {
            tracing::info!(node = %subject.node, "waiting for the leader to add this manager");
        }
        let stop = CancellationToken::new();
        Ok(Manager { log, pool, stop, identity, settings, server, tick, seal, unlocked: None })
    }

    /// This host's node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.log.node()
    }

    /// Where this manager keeps the event history.
    #[must_use]
    pub fn history(&self) -> HistoryStore {
        HistoryStore::new(self.settings.folder().join("events"), self.seal.clone())
    }

    /// Where this manager keeps the states that it gave up for the leader's.
    #[must_use]
    pub fn archive(&self) -> Archive {
        Archive { directory: self.settings.folder().join("replaced"), seal: self.seal.clone() }
    }

    /// The source of this host's disk backup.
    #[must_use]
    pub fn disk(&self) -> Disk {
        Disk {
            log: self.log.clone(),
            data_dir: self.settings.data_dir.clone(),
            identity: self.identity.subscribe(),
        }
    }

    /// Serves until [`Manager::stop`] is cancelled, Raft's times change or the log ends; then stops
    /// gracefully.
    ///
    /// # Errors
    /// [`StartError::LogStopped`] when the log ended by itself.
    pub async fn serve(self, routes: Routes) -> Result<(), StartError> {
        let socket = listen_local(&self.settings.api_socket)?;
        let requests = Requests::default();
        let (api, forwarded) = (requests.track(routes.local), requests.track(routes.managers));
        let (log, pool) = (&self.log, self.pool);
        let router = Enrolment { log: log.clone(), pool: pool.clone() }
            .routes()
            .merge(for_raft_members(log.routes(), log.clone()))
            .merge(for_current_managers(forwarded, log.clone()))
            .merge(for_nodes(routes.nodes, admission(log.clone())))
            .merge(routes.replicas);
        let (closing, identity) = (CancellationToken::new(), self.identity.subscribe());
        let port =
            tokio::spawn(self.server.serve(identity, router, log.runtime(), closing.clone()));
        let local =
            axum::serve(socket, api).with_graceful_shutdown(closing.clone().cancelled_owned());
        let local = tokio::spawn(local.into_future());
        let follow = certificate::follow(
            self.settings.data_dir.clone(),
            self.identity,
            log.clone(),
            pool.clone(),
        );
        let follow = tokio::spawn(closing.clone().run_until_cancelled_owned(follow));
        let key = self.unlocked.as_ref().map(|unlocked| unlocked.key.clone());
        let lock = lock::follow(log.clone(), self.settings.folder().join(DATA_KEY), key);
        let lock = tokio::spawn(closing.clone().run_until_cancelled_owned(lock));
        tracing::info!(listen = %self.settings.listen, node = %self.log.node(), "serving");
        if let Some(unlocked) = self.unlocked {
            unlocked.succeed();
        }
        let planned = tokio::select! {
            () = self.stop.cancelled() => true,
            () = self.tick.changed(&self.log) => true,
            () = self.log.ended() => false,
        };
        // The agent holds new requests until the next start has created the socket again.
        let _ = fs::remove_file(&self.settings.api_socket);
        if planned {
            self.log.hand_over().await;
            requests.drain().await;
        }
        // The port stays open meanwhile: the others respond to the last messages over it.
        self.log.stop().await;
        closing.cancel();
        let _ = (port.await, follow.await, lock.await);
        // Streaming responses on the socket (events, logs) never end by themselves.
        local.abort();
        if planned { Ok(()) } else { Err(StartError::LogStopped) }
    }
}

fn listen_local(path: &Path) -> Result<UnixListener, StartError> {
    let in_file = |source| StartError::File { path: path.to_owned(), source };
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder).map_err(in_file)?;
    }
    if path.is_file() {
        return Err(in_file(io::Error::other(
            "it exists and is not a socket; choose another path",
        )));
    }
    // The data directory is locked by the open log, so the process that created this socket is
    // gone.
    transport::disk::remove(path).map_err(in_file)?;
    let listener = UnixListener::bind(path).map_err(in_file)?;
    let owner_only = std::os::unix::fs::PermissionsExt::from_mode(0o600);
    fs::set_permissions(path, owner_only).map_err(in_file)?;
    Ok(listener)
}

#[cfg(test)]
mod tests;
