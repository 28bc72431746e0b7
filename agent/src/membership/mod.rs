//! This host's cluster membership: creating, maintaining and ending it.
//!
//! [`Membership::init`] starts a cluster, [`Membership::join`] joins one, [`Membership::leave`]
//! leaves; at start [`Membership::resume`] restores the stored membership. While the host is a
//! node, a [`node::RunningNode`] runs: session, worker, manager. Read `enrolment` for how a
//! certificate is obtained, `node` for what runs, `address` for the advertised address,
//! `address_watch` for a host whose address changes.

mod address;
mod address_watch;
mod clone_check;
mod enrolment;
mod error;
mod node;
mod subnets;
mod vacancy;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent_core::session::Farewell;
use model::Millis;
use model::api::{InitRequest, JoinBody};
use model::object::NodeDescription;
use model::spec::Role;
use model::wire::join::JoinToken;
use tokio::sync::{Mutex, watch};

use crate::attachments::Attachments;
use crate::config::{AgentConfig, listen_address};
use crate::dataplane::Networking;
use crate::engine::files::TaskFiles;
use crate::engine::http::UnixEndpoint;
use crate::engine::{Docker, security};
use crate::local_store::{LocalStore, Member};
use crate::session::SessionState;
use crate::shutdown;
use crate::supervise::{Orchestrator, StartError, find_program};
use crate::transport::identity::Certs;

pub(crate) use address::host_of;
pub use error::MembershipError;
use node::RunningNode;

/// The timeout for stopping the containers of a leaving node.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(120);

/// The public view of this host's membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembershipView {
    /// None while the host is not a node.
    pub member: Option<Member>,
    pub role: Role,
    pub session_state: SessionState,
}

impl MembershipView {
    /// Whether this host's manager serves the swarm part of the API.
    #[must_use]
    pub fn is_manager(&self) -> bool {
        self.member.is_some() && self.role == Role::Manager
    }
}

/// The dependencies of a running node.
pub(crate) struct NodeParts {
    pub config: AgentConfig,
    pub engine: Arc<Docker>,
    pub net: Arc<dyn Networking>,
    pub local_store: LocalStore,
    pub files: TaskFiles,
    pub certs: Certs,
    /// See `clone_check`.
    is_clone: AtomicBool,
    /// About containers that are cut off from their socket.
    pub socket_alert: watch::Sender<Option<model::object::HostAlert>>,
    pub view: watch::Sender<MembershipView>,
    /// Present while the node runs.
    attachments: watch::Sender<Option<Arc<Attachments>>>,
}

impl NodeParts {
    fn save_member(&self, member: &Member) -> Result<(), MembershipError> {
        self.local_store.save_member(member).map_err(MembershipError::disk("the ledger"))
    }

    fn orchestrator(&self, member: &Member) -> Result<Orchestrator, MembershipError> {
        let listen = listen_address(&member.listen)?;
        Ok(Orchestrator {
            program: find_program()?,
            data_dir: self.config.data_dir.clone(),
            listen,
            advertise: address::with_port(&member.advertise, listen.port()),
            peers: Vec::new(),
            api_socket: self.config.manager_socket(),
            log_format: self.config.log_format,
            traces: self.config.traces.clone(),
        })
    }
}

/// The host's membership. Clones share it.
#[derive(Clone)]
pub struct Membership {
    pub(crate) parts: Arc<NodeParts>,
    /// Locked during a change, to serialize requests.
    node: Arc<Mutex<Option<RunningNode>>>,
}

impl Membership {
    #[must_use]
    pub fn new(config: AgentConfig, engine: Arc<Docker>, net: Arc<dyn Networking>) -> Membership {
        let data_dir = config.data_dir.clone();
        let parts = NodeParts {
            config,
            engine,
            net,
            local_store: LocalStore::below(&data_dir),
            files: TaskFiles::below(&data_dir),
            certs: Certs::below(&data_dir),
            is_clone: AtomicBool::default(),
            socket_alert: watch::Sender::default(),
            view: watch::Sender::default(),
            attachments: watch::Sender::default(),
        };
        Membership { parts: Arc::new(parts), node: Arc::default() }
    }

    pub(crate) fn config(&self) -> &AgentConfig {
        &self.parts.config
    }

    /// The orders that the data plane follows.
    pub(crate) fn orders(&self) -> Arc<model::wire::orders::Orders> {
        self.parts.net.desired().orders
    }

    /// Subscribes to the public view.
    #[must_use]
    pub fn view(&self) -> watch::Receiver<MembershipView> {
        self.parts.view.subscribe()
    }

    /// This host's manager, if it has one.
    pub(crate) fn manager(&self) -> Option<UnixEndpoint> {
        let is_manager = self.parts.view.borrow().is_manager();
        is_manager.then(|| UnixEndpoint::new(self.config().manager_socket()))
    }

    /// `None` while the host is not a node.
    pub(crate) fn attachments(&self) -> Option<Arc<Attachments>> {
        self.parts.attachments.borrow().clone()
    }

    /// Where this host keeps its state.
    #[must_use]
    pub fn data_dir(&self) -> &std::path::Path {
        &self.parts.config.data_dir
    }

    /// The pid of this host's manager, if one is running.
    #[must_use]
    pub fn manager_process(&self) -> Option<u32> {
        let member = self.parts.local_store.member()?;
        self.parts.orchestrator(&member).ok()?.process()
    }

    /// Restores the stored membership. Does nothing if the host is not a node.
    ///
    /// # Errors
    /// When it is a node whose certificate cannot be used, or whose manager cannot be started.
    pub async fn resume(&self) -> Result<(), MembershipError> {
        self.resume_into(&mut *self.node.lock().await).await
    }

    async fn resume_into(&self, node: &mut Option<RunningNode>) -> Result<(), MembershipError> {
        let Some(member) = self.parts.local_store.member().filter(|_| node.is_none()) else {
            return Ok(());
        };
        self.parts.check_for_original(&member, &self.parts.certs.load()?).await;
        let original = self.parts.is_clone().then(|| address::of_manager(&member));
        let mut member = self.at_start(member).await;
        member.managers.extend(original);
        *node = Some(RunningNode::start(&self.parts, member, self.parts.certs.load()?, None)?);
        Ok(())
    }

    /// A request may come before [`Membership::resume`], and must not take the host for a new one.
    async fn begin_change(&self) -> tokio::sync::MutexGuard<'_, Option<RunningNode>> {
        let mut node = self.node.lock().await;
        if let Err(error) = self.resume_into(&mut node).await {
            tracing::warn!(%error, "the stored membership cannot be used");
        }
        node
    }

    /// Starts a cluster with this host as its manager. Returns the node's id.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn init(&self, request: InitRequest) -> Result<String, MembershipError> {
        let mut node = self.begin_change().await;
        if request.force_new_cluster && !self.parts.is_clone() && self.manager().is_some() {
            return self.force_new_cluster(&mut node, &request).await;
        }
        if node.is_some() {
            return Err(MembershipError::AlreadyIn);
        }
        let requested = (&*request.advertise_addr, &*request.data_path_addr, &*request.listen_addr);
        let here = self.here(requested, None).await?;
        let description = self.describe(&here).await?;
        vacancy::check(&self.parts).await?;
        let (member, identity, running) =
            enrolment::bootstrap(&self.parts, request, description, here).await?;
        let id = member.node.to_string();
        let new = node.insert(RunningNode::start(&self.parts, member, identity, Some(running))?);
        // The cluster exists, so a late first session is not an error.
        if let Err(why) = new.connected().await {
            tracing::warn!(why, "the new cluster's first session is late");
        }
        Ok(id)
    }

    /// Makes this host's manager the only one in its cluster, keeping its state. Used when the
    /// quorum is permanently lost.
    async fn force_new_cluster(
        &self,
        node: &mut Option<RunningNode>,
        request: &InitRequest,
    ) -> Result<String, MembershipError> {
        let known = node.as_ref().ok_or(MembershipError::NotIn)?.member.clone();
        let mut member = address::now(&known, &address::discover(None).await);
        if !(request.advertise_addr.is_empty() && request.data_path_addr.is_empty()) {
            let requested = (&*request.advertise_addr, &*request.data_path_addr, &*known.listen);
            let here = self.here(requested, None).await?;
            member = Member { node: known.node, cluster: known.cluster, ..here };
        }
        // The other addresses belong to the lost managers.
        member.managers = vec![address::of_manager(&member)];
        node.take().ok_or(MembershipError::NotIn)?.stop().await;
        self.parts.save_member(&member)?;
        let alone = self.parts.orchestrator(&member)?.force_new_cluster().await;
        let identity = self.parts.certs.load()?;
        let error = match alone {
            Ok(running) => {
                let id = member.node.to_string();
                *node = Some(RunningNode::start(&self.parts, member, identity, Some(running))?);
                return Ok(id);
            }
            Err(StartError::Ended(words)) => {
                // Log lines may precede the error.
                let why = words.rsplit_once("Error: ").map_or(&*words, |(_, why)| why);
                MembershipError::NotAlone(why.trim().to_owned())
            }
            Err(error) => error.into(),
        };
        // Restore the previous membership.
        self.parts.save_member(&known)?;
        *node = Some(RunningNode::start(&self.parts, known, identity, None)?);
        Err(error)
    }

    /// Joins a cluster.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn join(&self, request: JoinBody) -> Result<(), MembershipError> {
        let mut node = self.begin_change().await;
        let remotes = request.remote_addrs.iter().filter(|it| !it.is_empty());
        let remotes = Vec::from_iter(remotes.map(|it| address::with_default_port(it)));
        if node.is_some() {
            if !self.parts.certs.load()?.is_valid_at(crate::clock::wall()) {
                enrolment::rejoin(&self.parts, Some(&request.join_token.parse()?), &remotes)
                    .await?;
                return self.connect_to(&mut node, &remotes).await;
            }
            return self.rediscover_managers(&mut node, &remotes).await;
        }
        let token: JoinToken = request.join_token.parse()?;
        let first = remotes.first().ok_or(MembershipError::NoRemote)?;
        let requested = (&*request.advertise_addr, &*request.data_path_addr, &*request.listen_addr);
        let here = self.here(requested, Some(first)).await?;
        let description = self.describe(&here).await?;
        vacancy::check(&self.parts).await?;
        let (member, identity) =
            enrolment::join(&self.parts, &token, &remotes, description, request.availability, here)
                .await?;
        let new = node.insert(RunningNode::start(&self.parts, member, identity, None)?);
        new.connected().await.map_err(MembershipError::NotConnected)
    }

    /// Leaves the cluster: stops and removes the node's containers and networks, notifies the
    /// leader and deletes the local state.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn leave(&self, force: bool) -> Result<(), MembershipError> {
        let mut node = self.begin_change().await;
        if node.is_some() && self.manager().is_some() && !force && !self.parts.is_clone() {
            return Err(MembershipError::ManagerLeaves);
        }
        self.clean_up(node.take().ok_or(MembershipError::NotIn)?).await
    }

    /// Waits until the node has been removed from its cluster, and then cleans up. Never returns.
    pub async fn watch_for_removal(&self) {
        let mut view = self.view();
        while view.wait_for(|v| v.session_state == SessionState::Removed).await.is_ok() {
            let mut node = self.node.lock().await;
            if let Some(removed) = node.take()
                && let Err(error) = self.clean_up(removed).await
            {
                tracing::error!(%error, "the node was removed; cannot clean up everything");
            }
            self.parts.view.send_if_modified(|v| {
                let stale = v.session_state == SessionState::Removed;
                if stale {
                    *v = MembershipView::default();
                }
                stale
            });
        }
        std::future::pending::<()>().await;
    }

    /// Stops the node for a graceful shutdown of the agent. Containers are not touched, and the
    /// managers wait for the agent unless the host goes down with it.
    pub async fn stop(&self) {
        if let Some(node) = self.node.lock().await.take() {
            let timeout = self.parts.config.restart_timeout;
            if timeout > Millis(0) && !shutdown::is_under_way().await {
                node.send_goodbye(Farewell::BackWithin(timeout)).await;
            }
            node.stop().await;
        }
    }

    async fn clean_up(&self, node: RunningNode) -> Result<(), MembershipError> {
        let (member, volumes) = (node.member.clone(), node.volumes.clone());
        node.empty(LEAVE_TIMEOUT).await;
        node.send_goodbye(Farewell::ForGood).await;
        node.stop().await;
        if let Err(error) = self.parts.net.remove_all().await {
            tracing::warn!(%error, "cannot remove every network");
        }
        self.parts.files.remove_all();
        if let Ok(orchestrator) = self.parts.orchestrator(&member) {
            orchestrator.wipe();
        }
        self.parts.local_store.forget().map_err(MembershipError::disk("the ledger"))?;
        self.parts.certs.remove().map_err(MembershipError::disk("the certificates"))?;
        if let Err(error) = crate::task_logs::TaskLogs::remove_all(&self.parts.config.data_dir) {
            tracing::warn!(%error, "cannot remove the stored logs");
        }
        if let Err(error) = volumes.clean_up().await {
            tracing::warn!(%error, "cannot remove all that backups, restores and moves have left");
        }
        let usage = self.parts.config.data_dir.join(crate::monitor::USAGE_FILE);
        crate::disk::remove(&usage).map_err(MembershipError::disk("the usage history"))?;
        self.parts.view.send_replace(MembershipView::default());
        self.parts.is_clone.store(false, Ordering::Relaxed);
        tracing::info!(node = %member.node, "left the cluster");
        Ok(())
    }

    /// Resolves the requested advertise, data path and listen addresses.
    async fn here(
        &self,
        (advertise, data_path, listen): (&str, &str, &str),
        towards: Option<&str>,
    ) -> Result<Member, MembershipError> {
        let listen = match listen {
            // The docker CLI's default, which the agent's own setting overrides.
            "" | "0.0.0.0:2377" => self.parts.config.listen,
            other => listen_address(other)?,
        };
        let set = self.parts.config.advertise.as_deref().unwrap_or_default();
        let advertise = if advertise.is_empty() { set } else { advertise };
        let here = address::member(advertise, data_path, listen, towards).await;
        here.map_err(MembershipError::Address)
    }

    async fn describe(&self, here: &Member) -> Result<NodeDescription, MembershipError> {
        let info = self.parts.engine.info().await?;
        if security::is_rootless(&info) {
            return Err(MembershipError::Rootless);
        }
        let mut description = crate::engine::describe(&info, &address::hostname(), "");
        address::describe(&mut description, here);
        Ok(description)
    }
}
