//! The components of a running node: session, worker, manager, and certificate and role
//! maintenance.

use std::sync::Arc;
use std::time::Duration;

use agent_core::session::Farewell;
use agent_core::worker::WorkerLimits;
use model::Timestamp;
use model::object::{NodeDescription, NodeTrust};
use model::spec::Role;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use transport::backoff::Backoff;

use super::vacancy::EngineLock;
use super::{MembershipError, MembershipView, NodeParts, address, enrolment, subnets};
use crate::attachments::Attachments;
use crate::built_images::ImageFetcher;
use crate::clock;
use crate::engine::http::UnixEndpoint;
use crate::engine::pulled::PulledImages;
use crate::engine::security;
use crate::image_gc::ImageCollector;
use crate::local_store::Member;
use crate::monitor::{Monitor, SharedUsage};
use crate::orders::OrderStore;
use crate::session::{self, HostServices, Session, SessionState};
use crate::supervise::{Orchestrator, RunningManager};
use crate::task_logs::TaskLogs;
use crate::transport::{Identity, LeaderLink};
use crate::volumes::VolumeService;
use crate::volumes::anonymous::SlotVolumes;
use crate::worker::{self, SharedReports, WorkerTools};

/// After a failed renewal. It starts short, because a change of role or authority waits for one.
const RENEW_BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(15));
/// How often the certificate's age and the host's description are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(60);
/// The check interval until the engine first responds.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long `init` and `join` wait for the node to connect. It keeps trying afterwards.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for sending the goodbye.
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(4);
/// The most unreachable peers that a node reports: every manager stores the list, and the first few
/// are enough.
const MAX_SILENT_PEERS: usize = 8;

/// A running node.
pub(super) struct RunningNode {
    pub member: Member,
    pub volumes: VolumeService,
    parts: Arc<NodeParts>,
    order_store: Arc<OrderStore>,
    worker: worker::WorkerHandle,
    session_state: watch::Receiver<SessionState>,
    farewell: watch::Sender<Option<Farewell>>,
    stop: CancellationToken,
    /// Set before `stop` to leave the manager's process running for this node's successor.
    forward: CancellationToken,
    keeper: JoinHandle<()>,
    monitor: JoinHandle<()>,
    stop_attachments: CancellationToken,
    _engine_lock: EngineLock,
}

impl RunningNode {
    /// Starts everything. `running` is the manager that has just started the cluster.
    pub fn start(
        parts: &Arc<NodeParts>,
        member: Member,
        identity: Identity,
        running: Option<RunningManager>,
    ) -> Result<RunningNode, MembershipError> {
        let engine_lock = EngineLock::acquire(&parts.config.engine)?;
        let stop = CancellationToken::new();
        match member.tunnel.or_else(|| address::host_of(&member.advertise).parse().ok()) {
            Some(own) => parts.net.begin(own),
            None => tracing::error!(advertise = member.advertise, "no address for the data plane"),
        }
        let order_store = OrderStore::open(parts.local_store.clone());
        let reports = SharedReports::default();
        tokio::spawn(order_store.clone().save(stop.clone()));
        let role = identity.subject.role;
        let identity = watch::Sender::new(Arc::new(identity));
        let session_state = watch::Sender::<SessionState>::default();
        let (state, own) = (session_state.subscribe(), identity.subscribe());
        let leader = LeaderLink::new(move || {
            let SessionState::Connected(leader) = state.borrow().clone() else { return None };
            Some((leader, own.borrow().client_config()))
        });
        let (config, engine) = (&parts.config, UnixEndpoint::new(&parts.config.engine));
        let logs =
            TaskLogs::start(&config.data_dir, config.log_retention, engine.clone(), stop.clone());
        let tools = WorkerTools {
            logs: logs.clone(),
            built_images: ImageFetcher(leader.clone()),
            engine: parts.engine.clone(),
            net: parts.net.clone(),
            files: parts.files.clone(),
            local_store: parts.local_store.clone(),
            reports: reports.clone(),
            limits: WorkerLimits { starts: config.starts_at_once, ..WorkerLimits::default() },
            socket: config.mounted_socket(),
        };
        let worker = worker::spawn(tools, order_store.clone(), stop.clone());
        let mut description = NodeDescription {
            level: Some(model::FeatureLevel::LATEST),
            capabilities: vec![
                model::object::INVENTORY_CAPABILITY.to_owned(),
                model::built_image::CAPABILITY.to_owned(),
            ],
            hostname: address::hostname(),
            agent_version: telemetry::version().to_owned(),
            trust: Some(identity.borrow().trust.clone()),
            ..NodeDescription::default()
        };
        address::describe(&mut description, &member);
        let description = watch::Sender::new(description);
        let monitor = Monitor {
            socket_alert: parts.socket_alert.subscribe(),
            leader: leader.clone(),
            engine: engine.clone(),
            net: parts.net.clone(),
            engine_changed: worker.engine_changed.clone(),
            data_dir: parts.config.data_dir.clone(),
            api_certificate: parts.config.api.as_ref().map(|api| api.cert.clone()),
            identity: identity.subscribe(),
            usage: SharedUsage::default(),
            description: description.clone(),
        };
        if let Some(max_age) = config.unused_image_max_age {
            let collector = ImageCollector {
                images: PulledImages::new(&config.data_dir, &config.engine),
                leader: ImageFetcher(leader.clone()),
                description: description.subscribe(),
                max_age,
            };
            tokio::spawn(stop.clone().run_until_cancelled_owned(collector.run()));
        }
        let attachments = Attachments::new(
            engine.clone(),
            parts.net.clone(),
            leader.clone(),
            order_store.latest(),
            &config.data_dir,
        );
        let stop_attachments = stop.child_token();
        tokio::spawn(stop_attachments.clone().run_until_cancelled_owned(attachments.clone().run()));
        parts.attachments.send_replace(Some(attachments));
        let host = HostServices {
            engine: parts.engine.clone(),
            spool_dir: config.data_dir.clone(),
            usage: monitor.usage.clone(),
            logs,
            volumes: VolumeService::new(
                parts.engine.clone(),
                leader,
                &config.data_dir,
                &order_store,
                reports.rescan.clone(),
            ),
            net: parts.net.clone(),
        };
        let reconciler = NodeReconciler {
            parts: parts.clone(),
            member: member.clone(),
            order_store: order_store.clone(),
            identity: identity.clone(),
            description: description.clone(),
            session_state: session_state.subscribe(),
            is_rootless: false,
            stop: stop.clone(),
            forward: CancellationToken::new(),
        };
        let node = RunningNode {
            _engine_lock: engine_lock,
            volumes: host.volumes.clone(),
            stop_attachments,
            monitor: tokio::spawn(monitor.run(stop.clone())),
            forward: reconciler.forward.clone(),
            order_store: order_store.clone(),
            worker,
            session_state: session_state.subscribe(),
            farewell: watch::Sender::new(None),
            keeper: tokio::spawn(reconciler.run(running)),
            member: member.clone(),
            parts: parts.clone(),
            stop: stop.clone(),
        };
        let session = Session {
            is_clone: parts.is_clone(),
            host: Arc::new(host),
            identity: identity.subscribe(),
            order_store,
            reports,
            applied: parts.net.applied(),
            description: description.subscribe(),
            files: parts.files.clone(),
            data_dir: parts.config.data_dir.clone(),
            managers: address::managers(&member, role),
            session_state,
            farewell: node.farewell.subscribe(),
            main: Handle::current(),
        };
        session::spawn(session, stop).map_err(MembershipError::disk("the session's thread"))?;
        let view = MembershipView { member: Some(member), role, ..MembershipView::default() };
        parts.view.send_replace(view);
        Ok(node)
    }

    /// Waits for a session with the leader; returns the last error on timeout.
    pub async fn connected(&self) -> Result<(), String> {
        let mut session_state = self.session_state.clone();
        let connected = session_state.wait_for(|s| matches!(s, SessionState::Connected(_)));
        if tokio::time::timeout(CONNECT_TIMEOUT, connected).await.is_ok_and(|r| r.is_ok()) {
            return Ok(());
        }
        Err(match &*self.session_state.borrow() {
            SessionState::Trouble(why) => why.clone(),
            _ => format!("none was found in {} s", CONNECT_TIMEOUT.as_secs()),
        })
    }

    /// Stops and removes every task of the node, and disconnects its standalone containers.
    pub async fn empty(&self, limit: Duration) {
        self.stop_attachments.cancel();
        if let Some(attachments) = self.parts.attachments.send_replace(None)
            && let Err(error) = attachments.detach_all().await
        {
            tracing::warn!(%error, "cannot disconnect every standalone container");
        }
        if tokio::time::timeout(limit, self.stop_unnamed_databases()).await.is_err() {
            tracing::warn!("not every database in an anonymous volume has stopped in time");
        }
        self.order_store.close();
        if tokio::time::timeout(limit, self.worker.empty()).await.is_err() {
            tracing::warn!("not every container could be removed in time");
        }
    }

    /// The worker moves such data into its named volume only while it has the task's order.
    async fn stop_unnamed_databases(&self) {
        let Some(orders) = self.order_store.latest().borrow().clone() else { return };
        let (engine, store) = (&self.parts.engine, &self.parts.local_store);
        for (task, record) in store.tasks() {
            let Some((order, container)) = orders.tasks.get(&task).zip(record.container) else {
                continue;
            };
            if record.state.is_terminal()
                || !SlotVolumes::of(engine, order).has_unnamed_database(&container.id).await
            {
                continue;
            }
            let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
            while store.tasks().get(&task).is_some_and(|it| !it.state.is_terminal()) {
                // A failure is tried again.
                let _ = engine.stop(&container.id, None).await;
                backoff.pause().await;
            }
        }
    }

    /// Notifies the leader, if there is one, that the session ends, and why.
    pub async fn send_goodbye(&self, farewell: Farewell) {
        let mut session_state = self.session_state.clone();
        if matches!(&*session_state.borrow(), SessionState::Connected(_)) {
            self.farewell.send_replace(Some(farewell));
            let left = session_state.wait_for(|s| !matches!(s, SessionState::Connected(_)));
            // A leader that misses it will time the node out.
            let _ = tokio::time::timeout(GOODBYE_TIMEOUT, left).await;
        }
    }

    /// Stops everything except the manager's process, which this host's next node adopts.
    pub async fn forward(self) {
        self.forward.cancel();
        self.stop().await;
    }

    /// Stops everything except the containers.
    pub async fn stop(self) {
        self.stop.cancel();
        // An error means that it has ended already.
        let _ = tokio::join!(self.keeper, self.monitor);
        self.parts.attachments.send_replace(None);
        self.parts.view.send_replace(MembershipView::default());
    }
}

/// Reconciles the role, certificate, manager and description.
struct NodeReconciler {
    parts: Arc<NodeParts>,
    member: Member,
    order_store: Arc<OrderStore>,
    identity: watch::Sender<Arc<Identity>>,
    description: watch::Sender<NodeDescription>,
    session_state: watch::Receiver<SessionState>,
    /// The engine was replaced by an unsupported, rootless one. Logged once.
    is_rootless: bool,
    stop: CancellationToken,
    forward: CancellationToken,
}

/// A manager that is kept running.
struct SupervisedManager {
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl SupervisedManager {
    async fn end(self) {
        self.stop.cancel();
        // An error means that it has ended already.
        let _ = self.task.await;
    }
}

impl NodeReconciler {
    async fn run(mut self, running: Option<RunningManager>) {
        let mut manager = None;
        if self.identity.borrow().subject.role == Role::Manager {
            manager = self.keep_manager(running);
        } else {
            // The agent may have exited between receiving a worker certificate and this step.
            self.remove_manager().await;
        }
        let mut orders = self.order_store.latest();
        let mut closed_ports = self.parts.net.closed_ports();
        let mut renew_after: Option<Instant> = None;
        let mut backoff = RENEW_BACKOFF;
        // The trust that the last renewal was requested for. Orders older than the certificate
        // (from disk, or from a lagging leader) trigger only one renewal.
        let mut followed: Option<NodeTrust> = None;
        let mut described: Option<Instant> = None;
        let mut silent = self.parts.net.silent_peers();
        let mut mesh = self.parts.net.mesh();
        mesh.mark_changed();
        loop {
            // Orders may change many times a second, a host does not.
            if described.is_none_or(|at| at.elapsed() >= POLL_INTERVAL) && self.describe().await {
                described = Some(Instant::now());
            }
            let (ordered, trust) = {
                let orders = orders.borrow_and_update();
                let trust = orders.as_ref().and_then(|o| o.cluster.trust.clone());
                (orders.as_ref().map(|o| o.node.role), trust)
            };
            let identity = self.identity.borrow().clone();
            let (role, trusts) = (identity.subject.role, &identity.trust);
            // The renewing manager returns the current trust, which may be newer than the orders.
            if trust.as_ref() == Some(trusts) {
                followed = None;
            }
            let other_trust = trust.filter(|t| t != trusts && followed.as_ref() != Some(t));
            let wanted = ordered.unwrap_or(role);
            self.parts.view.send_modify(|view| {
                view.role = role;
                view.session_state = self.session_state.borrow_and_update().clone();
            });
            // The log may be deleted only once the other managers no longer rely on it: the leader
            // issues a worker certificate after removing this node from the Raft group.
            if role == Role::Worker
                && let Some(kept) = manager.take()
            {
                tracing::info!("this node is no longer a manager");
                kept.end().await;
                self.remove_manager().await;
            }
            let due = wanted != role || other_trust.is_some() || self.is_renewal_due();
            let paused = renew_after.is_some_and(|at| at > Instant::now());
            if due && !paused {
                renew_after = match self.renew().await {
                    // The orders are outdated, or are the local ones of a node that leaves.
                    Ok(()) if self.identity.borrow().subject.role != wanted => {
                        Some(Instant::now() + backoff.next_delay())
                    }
                    Ok(()) => {
                        followed = other_trust.clone();
                        backoff.reset();
                        // By a clock that is far from the manager's, the new one is due too.
                        self.is_renewal_due().then(|| Instant::now() + POLL_INTERVAL)
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot renew the certificate");
                        Some(Instant::now() + backoff.next_delay())
                    }
                };
                if renew_after.is_none() {
                    continue;
                }
            }
            if manager.is_none() && wanted == Role::Manager && role == Role::Manager {
                manager = self.keep_manager(None);
            }
            let poll_in = if described.is_none() { STARTUP_POLL_INTERVAL } else { POLL_INTERVAL };
            let retry_in = renew_after.map(|at| at.duration_since(Instant::now()));
            let poll_in =
                retry_in.filter(|_| due).map_or(poll_in, |retry_in| retry_in.min(poll_in));
            tokio::select! {
                () = self.stop.cancelled() => break,
                Ok(()) = orders.changed() => {}
                Ok(()) = closed_ports.changed() => {
                    let closed = closed_ports.borrow_and_update().clone();
                    self.description.send_modify(|description| description.closed_ports = closed);
                }
                Ok(()) = mesh.changed() => {
                    let report = mesh.borrow_and_update().clone().map(Box::new);
                    self.description.send_if_modified(|it| std::mem::replace(&mut it.mesh, report) != it.mesh);
                }
                Ok(()) = self.session_state.changed() => {}
                Ok(()) = silent.changed() => described = None,
                () = tokio::time::sleep(poll_in) => {}
            }
        }
        match manager {
            // The next node finds the process by its pid file.
            Some(kept) if self.forward.is_cancelled() => kept.task.abort(),
            Some(kept) => kept.end().await,
            None => {}
        }
    }

    fn is_renewal_due(&self) -> bool {
        let Identity { valid_from, valid_to, .. } = **self.identity.borrow();
        !(valid_from..renewal(self.member.node, valid_from, valid_to)).contains(&clock::wall())
    }

    fn keep_manager(&self, running: Option<RunningManager>) -> Option<SupervisedManager> {
        if self.parts.is_clone() {
            return None;
        }
        let orchestrator = match self.parts.orchestrator(&self.member) {
            Ok(orchestrator) => Orchestrator { peers: self.managers(Role::Worker), ..orchestrator },
            Err(error) => {
                tracing::error!(%error, "this node is a manager, but none can be started");
                return None;
            }
        };
        let stop = CancellationToken::new();
        let task = tokio::spawn(orchestrator.keep(running, stop.clone()));
        Some(SupervisedManager { stop, task })
    }

    async fn remove_manager(&self) {
        match self.parts.orchestrator(&self.member) {
            Ok(orchestrator) => orchestrator.remove().await,
            Err(error) => tracing::debug!(%error, "no manager can have been here"),
        }
    }

    /// Where a node of this role reaches the managers.
    fn managers(&self, role: Role) -> Vec<String> {
        let orders = self.order_store.latest().borrow().clone().unwrap_or_default();
        let mut managers = Vec::from_iter(orders.cluster.managers.values().cloned());
        // A demoted manager's own process is the least up to date, so try the others first.
        managers.extend(address::managers(&self.member, role));
        managers.dedup();
        managers
    }

    async fn renew(&self) -> Result<(), MembershipError> {
        let identity = self.identity.borrow().clone();
        let managers = self.managers(identity.subject.role);
        let is_valid = |identity: &Identity| identity.is_valid_at(clock::wall());
        let renewed = match self.parts.certs.load() {
            // This host's manager has issued it.
            Ok(stored) if is_valid(&stored) && !is_valid(&identity) => stored,
            _ => match enrolment::renew(&self.parts, &identity, &managers).await {
                Err(_) if !is_valid(&identity) => {
                    enrolment::rejoin(&self.parts, None, &managers).await?
                }
                renewed => renewed?,
            },
        };
        tracing::info!(role = renewed.subject.role.name(), "the certificate was renewed");
        let trust = renewed.trust.clone();
        self.identity.send_replace(Arc::new(renewed));
        // Reported only once it is in use.
        self.description.send_modify(|description| description.trust = Some(trust));
        Ok(())
    }

    /// Refreshes the host's description. Returns false if the engine does not respond.
    async fn describe(&mut self) -> bool {
        let Ok(info) = self.parts.engine.info().await else { return false };
        let is_rootless = security::is_rootless(&info);
        if is_rootless && !self.is_rootless {
            tracing::error!("tasks cannot run here: {}", security::ROOTLESS);
        }
        self.is_rootless = is_rootless;
        let mut description = crate::engine::describe(&info, &address::hostname(), "");
        address::describe(&mut description, &self.member);
        description.capabilities.clone_from(&self.description.borrow().capabilities);
        description.trust = Some(self.identity.borrow().trust.clone());
        description.closed_ports.clone_from(&self.parts.net.closed_ports().borrow());
        description.subnets = subnets::of_this_host();
        description.addresses = address::reported();
        let silent = self.parts.net.silent_peers();
        description.silent_peers = silent.borrow().iter().take(MAX_SILENT_PEERS).copied().collect();
        self.description.send_if_modified(|current| {
            description.alerts.clone_from(&current.alerts);
            description.mesh.clone_from(&current.mesh);
            description.conditions = current.conditions;
            std::mem::replace(current, description) != *current
        });
        true
    }
}

/// When to renew a certificate: at 50 to 80 % of its lifetime, varying by node, so that nodes that
/// joined together do not renew together.
fn renewal(node: model::NodeId, from: Timestamp, to: Timestamp) -> Timestamp {
    let life = to.since(from).0;
    let share = u64::try_from(node.0.0 % 300).unwrap_or(0);
    Timestamp(from.0 + life / 1_000 * (500 + share))
}

#[cfg(test)]
mod tests {
    use model::{Id, NodeId};

    use super::*;

    #[test]
    fn a_certificate_is_renewed_in_the_second_half_of_its_life_but_not_at_its_end() {
        let (from, to) = (Timestamp(1_000_000), Timestamp(2_000_000));
        let all: Vec<u64> = (0..1_000).map(|n| renewal(NodeId(Id(n * 7)), from, to).0).collect();
        assert!(all.iter().all(|at| (1_500_000..1_800_000).contains(at)));
        assert!(all.iter().collect::<std::collections::BTreeSet<_>>().len() > 100, "spread");
    }
}
