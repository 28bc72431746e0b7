//! The network namespaces of local containers: finds them, loads their rules, serves their DNS.
//!
//! A namespace is found where the engine mounts it, before the container's first instruction runs,
//! and identified by the addresses in it. The agent's container list arrives later and only adds to
//! that.

mod address_events;
mod lost_peers;
mod proxy;
mod serve;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_core::net::LocalContainer;
use agent_core::net::local::{self, netns_client};
use agent_core::net::lost::Suspects;
use agent_core::net::rules;
use agent_core::net::vip::VipIndex;
use agent_core::net::vip_holds::VipHolds;
use futures_util::{StreamExt, stream};
use model::wire::orders::Orders;
use model::{Millis, Timestamp};
use tokio::sync::{Notify, watch};
use tracing::{debug, warn};

use self::address_events::AddressEvents;
use self::serve::{NamespaceWork, ServedNamespace};
use super::dns::{DnsContext, DnsSockets};
use super::handover::SocketKind;
use super::ingress::IngressShared;
use super::interfaces::{self, Interface};
use super::kernel::netns::{Netns, Threads};
use super::kernel::nft;

/// The initial delay before looking again at a namespace that cannot be opened or watched. The
/// container's gate waits for us.
const INITIAL_RESCAN_DELAY: Duration = Duration::from_millis(5);
/// Pauses grow with the namespace's age, by this part of it.
const RESCAN_AGE_DIVISOR: u32 = 16;
/// After this time a namespace is assumed not to be ours, until new orders or the periodic pass rescan it.
const RESCAN_WINDOW: Duration = Duration::from_secs(120);
/// Namespaces under work at once.
const MAX_CONCURRENT: usize = 4;

/// All namespaces that may hold a container.
#[derive(Debug)]
pub struct Namespaces {
    /// The largest packet that containers may send on each encrypted network.
    pub route_mtus: BTreeMap<model::NetworkId, u32>,
    directories: Vec<PathBuf>,
    threads: Threads,
    directory: Arc<DnsContext>,
    ingress: Arc<IngressShared>,
    vips: VipIndex,
    holds: VipHolds,
    suspects: Suspects,
    suspected: watch::Sender<lost_peers::Addresses>,
    started: Instant,
    own: Netns,
    address_changed: Arc<Notify>,
    namespaces: BTreeMap<PathBuf, Namespace>,
    /// The paths from the agent's container list at the last discovery; `None` if files have changed
    /// since.
    listed: Option<BTreeSet<PathBuf>>,
    /// Namespaces that could not be opened, and since when.
    unopened: BTreeMap<PathBuf, Instant>,
    /// Sockets of an earlier process that are to be used instead of new ones.
    inherited: BTreeMap<SocketKind, OwnedFd>,
}

/// Which namespaces to scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanScope {
    /// Those that are new, have new addresses, or could not be served completely.
    Unfinished,
    All,
}

#[derive(Debug)]
struct Namespace {
    netns: Netns,
    found: Instant,
    addresses: BTreeSet<Ipv4Addr>,
    interfaces: BTreeMap<Ipv4Addr, Interface>,
    /// Set for a container on a cluster network.
    served: Option<ServedNamespace>,
    /// Until it is served, or as long as it may change.
    events: Option<AddressEvents>,
    /// The node has reserved addresses, so a network may be connected or disconnected at any time.
    may_change: bool,
}

impl Namespace {
    /// Reads the interfaces, if they may have changed. Returns whether they have.
    async fn scan(
        &mut self,
        path: &Path,
        which: ScanScope,
        threads: &Threads,
        wake: &Arc<Notify>,
    ) -> bool {
        let is_stale = match (&self.served, &self.events) {
            (Some(served), _) if !self.may_change => !served.complete,
            (served, Some(events)) => {
                events.take() || served.as_ref().is_some_and(|it| !it.complete)
            }
            (_, None) => {
                // Before reading, so that no address is missed. If it fails, the namespace is polled.
                self.events =
                    AddressEvents::subscribe(threads, &self.netns, wake.clone()).await.ok();
                true
            }
        };
        if !is_stale && which != ScanScope::All {
            return false;
        }
        match threads.inside(&self.netns, interfaces::read).await {
            Ok(interfaces) if interfaces == self.interfaces => false,
            Ok(interfaces) => {
                self.addresses = interfaces.keys().copied().collect();
                self.interfaces = interfaces;
                true
            }
            Err(error) => {
                debug!(path = %path.display(), %error, "cannot scan a namespace");
                self.events = None;
                false
            }
        }
    }
}

impl Namespaces {
    /// Looks for namespaces in these directories.
    ///
    /// # Errors
    /// When this process's own namespace cannot be identified.
    pub fn new(
        directories: Vec<PathBuf>,
        directory: Arc<DnsContext>,
        ingress: Arc<IngressShared>,
        inherited: BTreeMap<SocketKind, OwnedFd>,
    ) -> io::Result<Namespaces> {
        Ok(Namespaces {
            route_mtus: BTreeMap::new(),
            directories,
            threads: Threads::default(),
            directory,
            ingress,
            vips: VipIndex::default(),
            holds: VipHolds::default(),
            suspects: Suspects::default(),
            suspected: watch::Sender::new(BTreeSet::new()),
            started: Instant::now(),
            address_changed: Arc::default(),
            own: Netns::own()?,
            namespaces: BTreeMap::new(),
            listed: None,
            unopened: BTreeMap::new(),
            inherited,
        })
    }

    /// Waits until a watched namespace has other addresses. Cancel safe.
    pub async fn address_changed(&self) {
        self.address_changed.notified().await;
    }

    /// Makes the next scan look for namespaces that have appeared or gone.
    pub fn files_changed(&mut self) {
        self.listed = None;
    }

    /// A monotonic clock.
    fn now(&self) -> Timestamp {
        Timestamp(Millis::from(self.started.elapsed()).0)
    }

    /// When a pass is due even if nothing changes.
    #[must_use]
    pub fn next_pass(&self) -> Option<Duration> {
        let hold_end = self.holds.next_end().map(|end| Duration::from(end.since(self.now())));
        hold_end.into_iter().chain(self.next_rescan()).min()
    }

    /// When to rescan new namespaces that cannot be opened or watched yet.
    fn next_rescan(&self) -> Option<Duration> {
        self.namespaces
            .values()
            .filter(|namespace| namespace.served.is_none() && namespace.events.is_none())
            .map(|namespace| namespace.found)
            .chain(self.unopened.values().copied())
            .map(|since| since.elapsed())
            .min()
            .filter(|age| *age < RESCAN_WINDOW)
            .map(|age| (age / RESCAN_AGE_DIVISOR).max(INITIAL_RESCAN_DELAY))
    }

    /// Addresses by namespace, for tasks without a cluster address.
    #[must_use]
    pub fn addresses(&self, path: &str) -> Option<&BTreeSet<Ipv4Addr>> {
        self.namespaces.get(Path::new(path)).map(|namespace| &namespace.addresses)
    }

    /// Addresses of local containers that are not tasks.
    #[must_use]
    pub fn standalone(&self, orders: &Orders) -> BTreeSet<Ipv4Addr> {
        let attachments = orders.tasks.values().flat_map(|task| &task.attachments);
        let ordered: BTreeSet<Ipv4Addr> = attachments.map(|a| a.address).collect();
        let here = self.namespaces.values().flat_map(|namespace| &namespace.addresses);
        here.filter(|address| !ordered.contains(*address)).copied().collect()
    }

    /// Whether a path leads to this process's own namespace: the host's.
    #[must_use]
    pub fn is_own(&self, path: &str) -> bool {
        self.own.id_at(Path::new(path)) == Some(self.own.id())
    }

    /// Scans the namespaces and their addresses. Returns whether any address has changed.
    pub async fn scan(&mut self, local: &[LocalContainer], which: ScanScope) -> bool {
        let listed: BTreeSet<PathBuf> =
            local.iter().filter_map(|c| c.netns.as_deref()).map(PathBuf::from).collect();
        let is_current = self.listed.as_ref() == Some(&listed) && self.unopened.is_empty();
        let has_lost = (which == ScanScope::All || !is_current) && self.discover(listed);
        let mut scans = Vec::new();
        for (path, namespace) in &mut self.namespaces {
            scans.push(namespace.scan(path, which, &self.threads, &self.address_changed));
        }
        let changed: Vec<bool> =
            stream::iter(scans).buffer_unordered(MAX_CONCURRENT).collect().await;
        has_lost || changed.contains(&true)
    }

    /// Opens new namespaces and forgets those that are gone. Returns whether any is gone.
    fn discover(&mut self, listed: BTreeSet<PathBuf>) -> bool {
        let entries = self.directories.iter().flat_map(std::fs::read_dir).flatten().flatten();
        // The engine creates a file before it mounts the namespace, and may remove it long after.
        let mounted: BTreeMap<PathBuf, u64> = entries
            .map(|entry| entry.path())
            .chain(listed.iter().cloned())
            .filter_map(|path| self.own.id_at(&path).map(|id| (path, id)))
            .collect();
        self.listed = Some(listed);
        let before = self.namespaces.len();
        self.namespaces.retain(|path, namespace| mounted.get(path) == Some(&namespace.netns.id()));
        let has_lost = self.namespaces.len() < before;
        let mut known: BTreeSet<u64> = self.namespaces.values().map(|it| it.netns.id()).collect();
        known.insert(self.own.id());
        let unopened = std::mem::take(&mut self.unopened);
        for (path, _) in mounted.into_iter().filter(|(_, id)| known.insert(*id)) {
            let found = unopened.get(&path).copied().unwrap_or_else(Instant::now);
            let Ok(netns) = Netns::open(&path) else {
                self.unopened.insert(path, found);
                continue;
            };
            let namespace = Namespace {
                netns,
                found,
                addresses: BTreeSet::new(),
                interfaces: BTreeMap::new(),
                served: None,
                events: None,
                may_change: false,
            };
            self.namespaces.insert(path, namespace);
        }
        has_lost
    }

    /// Loads rules and starts DNS wherever something differs from the orders.
    ///
    /// Returns false if something failed and should be retried.
    pub async fn apply(&mut self, orders: &Orders) -> bool {
        let now = self.now();
        self.vips.follow(orders);
        self.holds.follow(orders, now);
        super::update(&self.suspected, self.suspects.follow(orders, now));
        let may_change = local::reservations(orders).next().is_some();
        let mut passes = Vec::new();
        for (path, namespace) in &mut self.namespaces {
            if !std::mem::replace(&mut namespace.may_change, may_change) && may_change {
                // The next scan subscribes.
                self.address_changed.notify_one();
            }
            let Some(netns_client) = netns_client(orders, &namespace.addresses) else {
                if namespace.served.take().is_some() {
                    let _ = nft::load_inside(&self.threads, &namespace.netns, rules::nothing("ip"))
                        .await;
                }
                continue;
            };
            let wanted = local::endpoints_behind(orders, &namespace.addresses);
            let found =
                wanted.iter().map(|it| Some((*it, namespace.interfaces.get(&it.address)?.clone())));
            let interfaces = match found.collect::<Option<Vec<_>>>() {
                Some(interfaces) => interfaces,
                // The engine is still at work on it.
                None if namespace.served.is_none() => continue,
                None => Vec::new(),
            };
            // Corrected below; an incomplete namespace is rescanned.
            for (wanted, _) in &interfaces {
                if let Some(known) = namespace.interfaces.get_mut(&wanted.address) {
                    known.mac = wanted.mac;
                }
            }
            let mut table = self.vips.table(&netns_client);
            table.held = self.holds.addresses(&netns_client);
            let id = namespace.netns.id();
            let inherited = self
                .inherited
                .remove(&SocketKind::DnsUdp { netns: id })
                .zip(self.inherited.remove(&SocketKind::DnsTcp { netns: id }))
                .map(|(udp, tcp)| DnsSockets { udp: udp.into(), tcp: tcp.into() });
            namespace.events.take_if(|_| !may_change);
            let work = NamespaceWork {
                threads: &self.threads,
                directory: &self.directory,
                ingress: &self.ingress,
                suspected: &self.suspected,
                orders,
                route_mtus: &self.route_mtus,
                path,
                netns: &namespace.netns,
                netns_client,
                interfaces,
                inherited,
            };
            passes.push(work.serve(&mut namespace.served, table));
        }
        let done: Vec<bool> = stream::iter(passes).buffer_unordered(MAX_CONCURRENT).collect().await;
        !done.contains(&false)
    }

    /// Whether DNS sockets of the previous process are not served yet.
    #[must_use]
    pub fn has_inherited_sockets(&self) -> bool {
        !self.inherited.is_empty()
    }

    /// Loads every namespace's rules again, whatever was loaded before.
    pub fn distrust(&mut self) {
        self.namespaces.values_mut().flat_map(|it| &mut it.served).for_each(|it| it.distrust());
    }

    /// Duplicates all DNS sockets for handover. This process stops answering.
    ///
    /// # Errors
    /// When this process has too many files open.
    pub fn hand_over(&mut self) -> io::Result<Vec<(SocketKind, OwnedFd)>> {
        let mut sockets = Vec::new();
        for namespace in self.namespaces.values() {
            let netns = namespace.netns.id();
            if let Some(ServedNamespace { server: Some(server), .. }) = &namespace.served {
                let [udp, tcp] = server.sockets()?;
                sockets.push((SocketKind::DnsUdp { netns }, udp));
                sockets.push((SocketKind::DnsTcp { netns }, tcp));
            }
        }
        let namespaces = std::mem::take(&mut self.namespaces).into_values();
        namespaces.filter_map(|it| it.served?.proxy).for_each(proxy::ProxyListener::retire);
        Ok(sockets)
    }

    /// Takes rules and sockets out of every namespace.
    pub async fn clear(&mut self) {
        self.holds = VipHolds::default();
        self.files_changed();
        for (_, namespace) in std::mem::take(&mut self.namespaces) {
            if namespace.served.is_some() {
                let text = rules::nothing("ip");
                if let Err(error) = nft::load_inside(&self.threads, &namespace.netns, text).await {
                    warn!(%error, "cannot remove a container's rules");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Engine 20.10 leaves the file of a stopped container for up to a minute.
    #[tokio::test]
    async fn a_file_without_a_namespace_is_not_polled() {
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::write(directory.path().join("stopped"), "").expect("written");
        let dns = Arc::new(DnsContext::new(directory.path().join("resolv.conf")));
        let ingress = crate::dataplane::ingress::Ingress::inheriting(BTreeMap::new()).shared();
        let mut namespaces =
            Namespaces::new(vec![directory.path().into()], dns, ingress, BTreeMap::new())
                .expect("this process has a namespace");
        assert!(!namespaces.scan(&[], ScanScope::All).await);
        assert_eq!(namespaces.next_rescan(), None);
    }
}
