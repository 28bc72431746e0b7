//! Ingress: every published port is open on every node, and leads to all tasks of its service.
//!
//! A user-space proxy, so that a connection that one task refuses is retried transparently on the
//! next. A task of this node is dialled directly, one of another node through that node's agent
//! ([`relay`]); both from the client's own address where the return path allows it ([`dial`]).
//! Connections to the ports of HTTP routes go to [`http_proxy`]. Other TCP connections reach the
//! proxy only if the kernel cannot carry them ([`offload`]).

pub mod dial;
pub mod drain;
mod fast_open;
mod http;
mod listener;
pub mod offload;
pub mod pump;
pub mod relay;
pub mod tcp;
pub mod udp;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::{Duration, Instant};

use agent_core::http::HttpConfig;
use agent_core::net::routes::{IngressRoutes, PublishedPort, Transport};
use arc_swap::ArcSwap;
use http_proxy::Proxy;
use model::wire::orders::Orders;
use model::{NodeId, TaskId};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use socket2::Socket;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tracing::{info, warn};

pub use listener::{IpFamily, ListenerKey};
use listener::{is_unsupported, listen};
use parking_lot::Mutex;

use super::handover::SocketKind;
use super::protocol::PortError;

/// File descriptors that one proxied connection may need: two sockets, a duplicate and two pipes.
const FDS_PER_CONNECTION: u64 = 7;
/// Connections when the limit on files is not known or unlimited.
const MAX_CONNECTIONS: usize = 100_000;
/// How long an unresponsive node is tried last.
const SUSPECT_PERIOD: Duration = Duration::from_secs(2);
/// How long a task is dialled from this host's address after the client's did not work.
const PLAIN_DIAL_PERIOD: Duration = Duration::from_secs(60);

/// The proxy of this node.
#[derive(Debug)]
pub struct Ingress {
    shared: Arc<IngressShared>,
    open: BTreeMap<ListenerKey, Listener>,
    /// Sockets of an earlier process that are to be used instead of new ones.
    inherited: BTreeMap<SocketKind, OwnedFd>,
}

#[derive(Debug)]
struct Listener {
    task: JoinHandle<()>,
    /// A second hold on the socket, to hand it on.
    socket: Socket,
    /// The position in the round over the port's tasks.
    turn: Arc<AtomicUsize>,
    /// Replies of a UDP port's tasks are forwarded for as long as this exists.
    replies: Option<Arc<udp::PortSocket>>,
}

/// State shared by all connections.
#[derive(Debug)]
pub struct IngressShared {
    pub routes: ArcSwap<IngressRoutes>,
    /// Counts changes of the routes.
    pub changed: watch::Sender<u64>,
    pub identity: ArcSwap<NodeIdentity>,
    pub places: Arc<Semaphore>,
    pub http: Arc<Proxy>,
    connections: drain::TaskConnections,
    udp: Arc<udp::TaskSockets>,
    /// The [`Listener::turn`] of each socket whose connections can be offloaded.
    turns: ArcSwap<BTreeMap<SocketAddrV4, Arc<AtomicUsize>>>,
    max: usize,
    /// Unresponsive nodes, which are tried last.
    suspects: RecentFailures<IpAddr>,
    /// Tasks towards which the client's address did not work as source.
    plain: RecentFailures<TaskId>,
    fast_open: fast_open::FastOpen,
}

/// This node's identity towards its peers.
#[derive(Clone, Default)]
pub struct NodeIdentity {
    pub node: NodeId,
    pub relay_key: Vec<u8>,
    pub relay_port: u16,
}

impl std::fmt::Debug for NodeIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity").field("node", &self.node).finish_non_exhaustive()
    }
}

impl Ingress {
    /// Nothing is open yet; these sockets of an earlier process are used instead of new ones.
    #[must_use]
    pub fn inheriting(inherited: BTreeMap<SocketKind, OwnedFd>) -> Ingress {
        let max = max_connections();
        let shared = Arc::new_cyclic(|shared| IngressShared {
            http: Proxy::new(Box::new(http::TaskDialer(shared.clone()))),
            connections: drain::TaskConnections::default(),
            udp: udp::TaskSockets::new(max),
            turns: ArcSwap::default(),
            max,
            routes: ArcSwap::from_pointee(IngressRoutes::default()),
            changed: watch::Sender::new(0),
            identity: ArcSwap::from_pointee(NodeIdentity::default()),
            places: Arc::new(Semaphore::new(max)),
            suspects: RecentFailures::new(SUSPECT_PERIOD),
            plain: RecentFailures::new(PLAIN_DIAL_PERIOD),
            fast_open: fast_open::FastOpen::new(),
        });
        Ingress { shared, open: BTreeMap::new(), inherited }
    }

    /// Opens and closes ports and applies these routes to new connections. Returns the ports that
    /// could not be opened; they are retried at the next call.
    pub async fn apply(
        &mut self,
        orders: &Orders,
        routes: IngressRoutes,
        http: HttpConfig,
        relay: SocketAddr,
    ) -> Vec<PortError> {
        let mut wanted: BTreeSet<ListenerKey> = BTreeSet::new();
        for (port, to) in &routes.ports {
            wanted.extend(ListenerKey::of(*port, &to.only_on));
        }
        wanted.extend(routes.http.keys().flat_map(|port| ListenerKey::of(*port, &[])));
        wanted.insert(ListenerKey::Relay { address: relay.ip(), port: relay.port() });
        let inside = orders.mesh.get(&orders.node.id).map(|own| own.address.into());
        wanted.extend(inside.map(|address| ListenerKey::Relay { address, port: relay.port() }));

        self.shared.identity.store(Arc::new(NodeIdentity {
            node: orders.node.id,
            relay_key: orders.cluster.relay_key.clone().into_bytes(),
            relay_port: relay.port(),
        }));
        self.shared.connections.set_tasks(routes.local.keys().copied());
        self.shared.http.configure(http, &orders.secrets);
        if **self.shared.routes.load() != routes {
            crate::metrics::keep_services(|name| {
                routes.ports.values().any(|to| to.service_name == name)
            });
            self.shared.routes.store(Arc::new(routes));
            self.shared.changed.send_modify(|count| *count += 1);
        }

        self.close_others(&wanted).await;
        // A wildcard listener would conflict with that of one address.
        self.inherited.retain(|it, _| matches!(it, SocketKind::Door(key) if wanted.contains(key)));
        let mut errors = Vec::new();
        for listener_key in wanted {
            if self.open.get(&listener_key).is_some_and(|open| !open.task.is_finished()) {
                continue;
            }
            let Err(error) = self.open_listener(listener_key) else { continue };
            let (port, message) = match listener_key {
                // This host has no IPv6, or not that address: nothing is missing.
                _ if listener_key.may_be_missing() && is_unsupported(&error) => continue,
                ListenerKey::Published { port, .. } => (Some(port), error.to_string()),
                ListenerKey::Relay { .. } => (None, format!("relay at {relay}: {error}")),
            };
            let service = port.map(|port| self.shared.service_at(port)).unwrap_or_default();
            errors.push(PortError { port, service, message });
        }
        self.inherited.clear();
        self.shared.turns.store(Arc::new(self.offloadable()));
        errors
    }

    /// The TCP sockets that this process has open for IPv4, without those of loopback and of HTTP
    /// routes.
    fn offloadable(&self) -> BTreeMap<SocketAddrV4, Arc<AtomicUsize>> {
        let routes = self.shared.routes.load();
        let turns = self.open.iter().filter_map(|(key, listener)| match key {
            ListenerKey::Published { port, family: IpFamily::V4, address }
                if port.transport == Transport::Tcp && !routes.http.contains_key(port) =>
            {
                let address = match address {
                    None => Ipv4Addr::UNSPECIFIED,
                    Some(IpAddr::V4(address)) if !address.is_loopback() => *address,
                    Some(_) => return None,
                };
                Some((SocketAddrV4::new(address, port.port), listener.turn.clone()))
            }
            ListenerKey::Published { .. } | ListenerKey::Relay { .. } => None,
        });
        turns.collect()
    }

    /// Duplicates all listening sockets for handover. This process stops accepting; its connections
    /// continue.
    ///
    /// # Errors
    /// When this process has too many files open.
    pub fn hand_over(&mut self) -> io::Result<Vec<(SocketKind, OwnedFd)>> {
        let mut sockets = Vec::new();
        for (listener_key, open) in &self.open {
            sockets.push((SocketKind::Door(*listener_key), open.socket.try_clone()?.into()));
        }
        for (_, open) in std::mem::take(&mut self.open) {
            open.task.abort();
            if let Some(replies) = open.replies {
                tokio::spawn(async move {
                    tokio::time::sleep(udp::LINGER).await;
                    drop(replies);
                });
            }
        }
        self.shared.http.retire();
        Ok(sockets)
    }

    /// State shared by all connections.
    #[must_use]
    pub fn shared(&self) -> Arc<IngressShared> {
        self.shared.clone()
    }

    /// Closes every port. Proxied connections continue.
    pub async fn clear(&mut self) {
        self.close_others(&BTreeSet::new()).await;
        self.shared.routes.store(Arc::new(IngressRoutes::default()));
        self.shared.changed.send_modify(|count| *count += 1);
    }

    async fn close_others(&mut self, kept: &BTreeSet<ListenerKey>) {
        let closing = Vec::from_iter(self.open.extract_if(.., |key, _| !kept.contains(key)));
        for (listener_key, open) in closing {
            open.task.abort();
            // The socket is closed when its task has gone, not before.
            let _ = open.task.await;
            info!(port = %listener_key, "port closed");
        }
    }

    fn open_listener(&mut self, listener_key: ListenerKey) -> io::Result<()> {
        let socket = match self.inherited.remove(&SocketKind::Door(listener_key)) {
            Some(socket) => Socket::from(socket),
            None => listen(listener_key)?,
        };
        let copy = socket.try_clone()?;
        let shared = self.shared.clone();
        // Not at the same task on every node.
        let turn = Arc::new(AtomicUsize::new(rand::random::<u16>().into()));
        let mut replies = None;
        let task = match listener_key {
            ListenerKey::Published { port, .. } => match port.transport {
                Transport::Tcp => {
                    let listener = tokio::net::TcpListener::from_std(socket.into())?;
                    tokio::spawn(tcp::serve(shared, port, listener, turn.clone()))
                }
                Transport::Udp => {
                    let socket = replies.insert(Arc::new(udp::PortSocket::new(socket)?));
                    tokio::spawn(udp::serve(shared, port, socket.clone()))
                }
            },
            ListenerKey::Relay { .. } => {
                fast_open::disable(&socket)?;
                let listener = tokio::net::TcpListener::from_std(socket.into())?;
                tokio::spawn(relay::serve(shared, listener))
            }
        };
        info!(port = %listener_key, "port open");
        self.open.insert(listener_key, Listener { task, socket: copy, turn, replies });
        Ok(())
    }
}

/// As many as the limit on files allows, after raising that as far as it goes.
fn max_connections() -> usize {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return MAX_CONNECTIONS };
    if let Err(error) = setrlimit(Resource::RLIMIT_NOFILE, hard, hard) {
        warn!(%error, soft, "cannot raise the limit on open files");
    }
    let files = getrlimit(Resource::RLIMIT_NOFILE).map_or(soft, |(soft, _)| soft);
    usize::try_from(files / FDS_PER_CONNECTION).map_or(MAX_CONNECTIONS, |n| n.min(MAX_CONNECTIONS))
}

impl IngressShared {
    /// Connections that are open.
    #[must_use]
    pub fn busy(&self) -> usize {
        self.max - self.places.available_permits()
    }

    /// Returns when no TCP connection leads to this local task.
    pub async fn drained(&self, task: TaskId) {
        self.connections.drained(task).await;
        offload::drained(self, task).await;
    }

    /// The name of the service that a port belongs to.
    #[must_use]
    pub fn service_at(&self, port: PublishedPort) -> String {
        let routes = self.routes.load();
        routes.ports.get(&port).map_or_else(String::new, |port| port.service_name.clone())
    }
}

/// A set of recent events.
#[derive(Debug)]
struct RecentFailures<T> {
    lasts: Duration,
    list: Mutex<BTreeMap<T, Instant>>,
}

impl<T: Ord> RecentFailures<T> {
    fn new(lasts: Duration) -> RecentFailures<T> {
        RecentFailures { lasts, list: Mutex::new(BTreeMap::new()) }
    }

    fn add(&self, what: T) {
        let mut list = self.list.lock();
        list.retain(|_, since| since.elapsed() < self.lasts);
        list.insert(what, Instant::now());
    }

    fn has(&self, what: &T) -> bool {
        self.list.lock().get(what).is_some_and(|since| since.elapsed() < self.lasts)
    }
}
