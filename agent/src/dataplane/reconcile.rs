//! The data plane's reconcile loop: makes the kernel, DNS and routes match the orders.
//!
//! Level-triggered. Each pass compares the full desired state with the observed state and applies
//! the difference in an order that drops no traffic: routes to new tasks, then virtual IPs, then
//! DNS and ingress. Routes to old tasks are removed last.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use agent_core::http::RouteCache;
use agent_core::net::LocalContainer;
use agent_core::net::names::NameTable;
use agent_core::net::routes::IngressRoutes;
use agent_core::net::{marks, mesh, offload, rules};
use model::NodeId;
use model::object::Revision;
use model::wire::mesh::MeshReport;
use model::wire::orders::{NetworkOrder, Orders};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};
use tracing::{error, warn};
use transport::backoff::Backoff;

use super::dns::DnsContext;
use super::firewall_watch::FirewallWatch;
use super::handover::SocketKind;
use super::ingress::offload::Offload;
use super::ingress::{Ingress, IngressShared};
use super::kernel::links::Links;
use super::kernel::transaction::{self, Generation};
use super::kernel::{KernelError, nft};
use super::mesh::Mesh;
use super::netns::{Namespaces, ScanScope};
use super::overlay::{self, Overlay};
use super::protocol::PortError;
use super::watch::{self as wakers, Directories};
use super::{DataPlaneConfig, Desired, ask, probe, routing_watch, update};

/// Everything is read from the kernel again this often, whatever seems to be there.
const RESYNC_INTERVAL: Duration = Duration::from_secs(60);
/// Several changes of links in a row are one piece of damage.
const DEBOUNCE: Duration = Duration::from_millis(50);
/// A pass that could not be completed is tried again after this.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(15));
/// After this many attempts the revision counts as applied anyway: one broken container must not
/// block the cluster.
const MAX_TRIES: u32 = 4;
/// Requests that wait for the loop.
const MAX_REQUESTS: usize = 64;

/// A request to the loop, other than desired state.
#[derive(Debug)]
pub enum ReconcilerRequest {
    /// Bridge and tunnel of a network, now. Returns the network's MTU.
    Ensure { network: Box<NetworkOrder>, done: oneshot::Sender<Result<u32, String>> },
    /// Remove all our kernel state.
    Clear(oneshot::Sender<Result<(), String>>),
    /// Hand the listening sockets over to another process.
    HandOver(oneshot::Sender<Result<HandedOver, String>>),
}

/// The sockets for the successor.
pub type HandedOver = Vec<(SocketKind, OwnedFd)>;

/// A handle to the running loop. When the last clone is dropped, the loop ends and leaves the
/// kernel as it is: containers keep their networks and virtual addresses.
#[derive(Clone, Debug)]
pub struct ReconcilerHandle {
    /// The last one wins.
    pub desired: watch::Sender<Desired>,
    requests: mpsc::Sender<ReconcilerRequest>,
    /// The revision that names and routes on this host follow.
    pub applied: watch::Receiver<Revision>,
    pub port_errors: watch::Receiver<Vec<PortError>>,
    /// Nodes that live and do not answer through the tunnel.
    pub silent: watch::Receiver<BTreeSet<NodeId>>,
    pub ingress: Arc<IngressShared>,
    /// Closed once this process carries no packets of WireGuard any more.
    pub mesh: watch::Receiver<Option<MeshReport>>,
}

impl ReconcilerHandle {
    /// Sends a request to the loop.
    ///
    /// # Errors
    /// The kernel rejected a change, or the loop has stopped.
    pub async fn request<T>(
        &self,
        make: impl FnOnce(oneshot::Sender<Result<T, String>>) -> ReconcilerRequest,
    ) -> Result<T, String> {
        ask(&self.requests, make).await.ok_or("the data plane has stopped")?
    }
}

/// The loop and all it keeps.
pub struct Reconciler {
    config: DataPlaneConfig,
    overlay: Overlay,
    mesh: Mesh,
    namespaces: Namespaces,
    guard: FirewallWatch,
    /// Orders have been applied and not cleared since.
    active: bool,
    directory: Arc<DnsContext>,
    ingress: Ingress,
    offload: Offload,
    http_routes: RouteCache,
    applied: watch::Sender<Revision>,
    port_errors: watch::Sender<Vec<PortError>>,
    /// The orders that names follow.
    named: Arc<Orders>,
    tries: u32,
    /// The host's ruleset after the last whole pass.
    resynced: Option<Generation>,
    /// Orders to ignore: the initial empty ones, which would remove an earlier process's kernel
    /// state, and those that were cleared.
    void: Arc<Orders>,
}

/// Whether a pass trusts its cached state.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    Changes,
    /// Most mounts, and a namespace without addresses, need nothing.
    IfAddressesChanged,
    Whole,
}

impl Reconciler {
    /// Starts the loop, with the sockets of an earlier process if there was one. It does nothing to the
    /// kernel's links before the first orders come.
    ///
    /// # Errors
    /// The netlink socket cannot be opened: not root, or not Linux.
    pub fn start(config: DataPlaneConfig, handed: HandedOver) -> io::Result<ReconcilerHandle> {
        let (desired, desired_there) = watch::channel(Desired::default());
        let (requests, requests_there) = mpsc::channel(MAX_REQUESTS);
        let (applied_there, applied) = watch::channel(Revision::default());
        let (errors_there, port_errors) = watch::channel(Vec::new());
        let (silent_there, silent) = watch::channel(BTreeSet::new());
        let (mesh_there, mesh) = watch::channel(None);
        let directory = Arc::new(DnsContext::new(config.resolv_conf.clone()));
        let (listeners, dns) =
            handed.into_iter().partition(|(what, _)| matches!(what, SocketKind::Door(_)));
        let ingress = Ingress::inheriting(listeners);
        let directories = config.netns_directories.clone();
        let namespaces = Namespaces::new(directories, directory.clone(), ingress.shared(), dns)?;
        let reconciler = Reconciler {
            mesh: Mesh::start(Links::open()?, config.mesh_directory(), mesh_there),
            overlay: Overlay::new(Links::open()?, &config),
            config,
            namespaces,
            guard: FirewallWatch::new()?,
            active: false,
            directory,
            ingress,
            offload: Offload::default(),
            http_routes: RouteCache::default(),
            applied: applied_there,
            port_errors: errors_there,
            named: Arc::default(),
            tries: 0,
            resynced: None,
            void: Arc::default(),
        };
        let ingress = reconciler.ingress.shared();
        tokio::spawn(async move {
            if let Err(error) = reconciler.run(desired_there, requests_there, silent_there).await {
                error!(%error, "the data plane has stopped");
            }
        });
        Ok(ReconcilerHandle { desired, requests, applied, port_errors, silent, ingress, mesh })
    }

    /// Runs until all handles are dropped.
    ///
    /// # Errors
    /// When namespaces or links cannot be watched.
    async fn run(
        mut self,
        mut desired: watch::Receiver<Desired>,
        mut requests: mpsc::Receiver<ReconcilerRequest>,
        silent: watch::Sender<BTreeSet<NodeId>>,
    ) -> io::Result<()> {
        self.overlay.prepare_host().await;
        // Ends with this.
        let mut aside = JoinSet::new();
        aside.spawn(probe::run(self.config.advertise, desired.clone(), silent, self.mesh.clone()));
        let mut directories = Directories::new(&self.config.netns_directories)?;
        let mut links = wakers::links()?;
        let mut losses = routing_watch::losses(&mut aside)?;
        let mut resync = interval(RESYNC_INTERVAL);
        resync.set_missed_tick_behavior(MissedTickBehavior::Delay);
        resync.tick().await;
        let mut again: Option<Instant> = None;
        let mut backoff = BACKOFF;
        loop {
            let next_pass = self.namespaces.next_pass().map(|pause| Instant::now() + pause);
            let wake = [again, next_pass].into_iter().flatten().min();
            let pass = tokio::select! {
                changed = desired.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    self.tries = 0;
                    Pass::Changes
                }
                request = requests.recv() => match request {
                    None => return Ok(()),
                    Some(ReconcilerRequest::HandOver(done)) => {
                        self.offload.stop().await;
                        let _ = done.send(self.hand_over().map_err(|error| error.to_string()));
                        return Ok(());
                    }
                    Some(ReconcilerRequest::Ensure { network, done }) => {
                        let orders = desired.borrow().orders.clone();
                        let outcome = self.overlay.ensure(&network, &orders).await;
                        let _ = done.send(outcome.map_err(|error| error.to_string()));
                        continue;
                    }
                    Some(ReconcilerRequest::Clear(done)) => {
                        self.void = desired.borrow_and_update().orders.clone();
                        let _ = done.send(self.clear().await.map_err(|error| error.to_string()));
                        continue;
                    }
                },
                Some(()) = directories.changed() => {
                    self.namespaces.files_changed();
                    Pass::IfAddressesChanged
                }
                () = self.namespaces.address_changed() => Pass::IfAddressesChanged,
                Some(()) = links.announced.recv(), if self.overlay.has_obsolete_bridges() => {
                    self.overlay.links_changed();
                    Pass::Changes
                }
                Some(()) = links.changed.recv() => {
                    tokio::time::sleep(DEBOUNCE).await;
                    while links.changed.try_recv().is_ok() {}
                    self.overlay.links_changed();
                    Pass::Changes
                }
                Some(loss) = losses.recv() => {
                    let Some(what) = self.overlay.misses(loss).filter(|_| self.active) else { continue };
                    warn!("this host has lost {what}; restoring it");
                    tokio::time::sleep(DEBOUNCE).await;
                    while losses.try_recv().is_ok() {}
                    self.overlay.prepare_host().await;
                    self.overlay.links_changed();
                    Pass::Changes
                }
                () = sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => {
                    Pass::Changes
                }
                () = self.guard.due(), if self.active => {
                    if self.guard.scan().await {
                        continue;
                    }
                    self.overlay.rules_changed();
                    self.offload.distrust();
                    Pass::Changes
                }
                _ = resync.tick() => Pass::Whole,
            };
            if directories.refresh() {
                self.namespaces.files_changed();
            }
            if pass == Pass::IfAddressesChanged {
                let local = desired.borrow().local.clone();
                if !self.active || !self.namespaces.scan(&local, ScanScope::Unfinished).await {
                    continue;
                }
            }
            let now = desired.borrow_and_update().clone();
            let first = now.orders.fence.revision == Revision::default();
            if first || Arc::ptr_eq(&now.orders, &self.void) {
                continue;
            }
            let complete = self.pass(&now, pass).await;
            if self.tries == 0 {
                backoff.reset();
            }
            self.tries = if complete { 0 } else { self.tries + 1 };
            again = (!complete).then(|| Instant::now() + backoff.next_delay());
            if complete || self.tries >= MAX_TRIES {
                update(&self.applied, now.orders.fence.revision);
            }
        }
    }

    /// One pass. False when something should be tried again.
    async fn pass(&mut self, desired: &Desired, pass: Pass) -> bool {
        let Desired { orders, local } = desired;
        // Without the host's address the overlay fails below, and the mesh still has to drop removed nodes.
        let mtu = self.overlay.mesh_mtu(orders).await.unwrap_or(mesh::device_mtu(u32::MAX));
        self.mesh.follow(orders, mtu);
        self.lower_route_mtus(orders).await;
        let had_mesh = std::mem::replace(&mut self.guard.has_mesh, orders.cluster.mesh.is_some());
        if !self.active && self.namespaces.has_inherited_sockets() {
            // Queries are waiting since the handover, and the firewall's programs can take seconds
            // on a busy host. The predecessor has left the overlay in place.
            self.update_names(orders);
            self.namespaces.scan(local, ScanScope::Unfinished).await;
            self.namespaces.apply(orders).await;
        }
        if !self.active || pass == Pass::Whole || had_mesh != self.guard.has_mesh {
            self.active = true;
            // Our tables are loaded below.
            self.guard.scan().await;
        }
        if pass == Pass::Whole {
            self.overlay.distrust();
            // Packets that meet the replacement of a table may miss its rules.
            if self.resynced.is_none() || self.resynced != ruleset_generation() {
                self.overlay.rules_changed();
            }
            self.namespaces.distrust();
            self.offload.distrust();
            self.overlay.prepare_host().await;
        }
        let which = if pass == Pass::Whole { ScanScope::All } else { ScanScope::Unfinished };
        self.namespaces.scan(local, which).await;
        let standalone = self.namespaces.standalone(orders);
        self.overlay.http_ports = self.http_routes.follow(orders).into_keys().collect();
        let later = self.overlay.apply(orders, &standalone).await;
        let later = later.inspect_err(|error| warn!(%error, "the overlay is not complete"));
        let has_namespaces = self.namespaces.apply(orders).await;
        self.update_names(orders);
        let mut routes = IngressRoutes::new(orders, &self.with_engine_addresses(orders, local));
        let http = self.http_routes.configure(orders, &mut routes);
        let relay = (self.config.advertise, overlay::port(orders)).into();
        let errors = self.ingress.apply(orders, routes, http, relay).await;
        update(&self.port_errors, errors);
        self.apply_offload(orders, local).await;
        if pass == Pass::Whole {
            self.resynced = ruleset_generation();
        }
        let Ok(later) = later else { return false };
        let is_pruned = self.overlay.remove(&later).await;
        if is_pruned {
            self.mesh.acknowledge(orders);
        }
        has_namespaces && is_pruned
    }

    /// Containers have to send smaller packets before their network moves into the mesh. Limits that
    /// end are lifted later in the pass, when it has moved out.
    async fn lower_route_mtus(&mut self, orders: &Orders) {
        let mtus = self.overlay.route_mtus(orders);
        let is_moving = |id| self.named.networks.contains_key(id) && !self.named.encrypts([*id]);
        let is_urgent = mtus.keys().any(is_moving);
        self.namespaces.route_mtus = mtus;
        if is_urgent {
            self.namespaces.apply(&self.named).await;
        }
    }

    fn update_names(&mut self, orders: &Arc<Orders>) {
        if !Arc::ptr_eq(&self.named, orders) {
            self.directory.follow(&self.named, orders);
            self.named = orders.clone();
        }
    }

    async fn apply_offload(&mut self, orders: &Orders, local: &[LocalContainer]) {
        let shared = self.ingress.shared();
        // Rules in `DOCKER-USER` would see forwarded packets with other addresses than the client's
        // SYN had, and might drop them after the handshake.
        let enabled = !self.config.no_offload && !self.guard.has_users_rules();
        self.offload.apply(&shared, enabled).await;
        self.offload.follow_tasks(&shared, orders, local).await;
    }

    /// A task without a cluster network is reached at its engine address.
    fn with_engine_addresses(
        &self,
        orders: &Orders,
        local: &[LocalContainer],
    ) -> Vec<LocalContainer> {
        let on_ours = |task| orders.tasks.get(task).is_some_and(|t| !t.attachments.is_empty());
        let mut list = local.to_vec();
        for container in &mut list {
            if container.engine_address.is_some() || on_ours(&container.task) {
                continue;
            }
            let Some(path) = container.netns.as_deref() else { continue };
            match self.namespaces.addresses(path) {
                Some(addresses) => container.engine_address = addresses.first().copied(),
                None => container.host_network |= self.namespaces.is_own(path),
            }
        }
        list
    }

    fn hand_over(&mut self) -> io::Result<HandedOver> {
        let mut sockets = self.ingress.hand_over()?;
        sockets.extend(self.namespaces.hand_over()?);
        Ok(sockets)
    }

    /// Takes everything back.
    async fn clear(&mut self) -> Result<(), KernelError> {
        self.active = false;
        self.offload.stop().await;
        self.ingress.clear().await;
        self.namespaces.clear().await;
        self.directory.set(NameTable::default());
        self.named = Arc::default();
        self.overlay.clear().await?;
        self.mesh.clear().await;
        self.guard.clear().await?;
        let removal = ["inet", "ip", "arp"].map(rules::nothing).concat()
            + &rules::removal("ip", offload::rules::TABLE)
            + &mesh::rules::table(None)
            + marks::NO_TRANSLATION;
        match nft::load_here(removal).await {
            // No program, no rules.
            Ok(()) | Err(KernelError::NoNft) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

fn ruleset_generation() -> Option<Generation> {
    transaction::open_socket().and_then(|socket| Generation::current(&socket)).ok()
}
