//! The overlay on this host: bridges and tunnels of its networks, the routes to them, the host's rules.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use agent_core::net::overlay::{self, KernelChange, Segment, Table, Underlay};
use agent_core::net::{marks, mesh, routes, rules};
use http::Method;
use model::NetworkId;
use model::wire::orders::{NetworkOrder, Orders};
use model::wire::start::DATA_PATH_PORT;
use tracing::{info, warn};

use super::DataPlaneConfig;
use super::kernel::links::Links;
use super::kernel::owned_table::OwnedTable;
use super::kernel::{KernelError, forwarding, nft, sysctl};
use super::routing_watch::Loss;
use crate::engine::http::UnixEndpoint;

/// The next full pass asks again.
const PING_TIMEOUT: Duration = Duration::from_millis(500);

/// The last applied state, so that only differences are applied.
#[derive(Debug)]
pub struct Overlay {
    links: Links,
    advertise: IpAddr,
    engine: Option<UnixEndpoint>,
    /// Networks that a container waits for and that are not in the orders yet.
    ensured: BTreeMap<NetworkId, Segment>,
    segments: Option<Vec<Segment>>,
    /// Those that were applied before the kernel reported a change.
    doubted: Option<Vec<Segment>>,
    /// The kernel had networks that are not wanted when it was last read.
    has_obsolete: bool,
    /// The kernel has the routing rules of release 0.1.0.
    has_old_policy: bool,
    /// The last data plane was of release dfe08d7, whose sockets have no mark. Its open connections
    /// need the networks in the main table, and so does a downgrade.
    keeps_main_routes: bool,
    host_rules: String,
    /// A copy of the mesh's rules that outlasts a flush. The other outlasts this process.
    owned_rules: Option<OwnedTable>,
    underlay: Option<Underlay>,
    /// The firewall treats them like published ports.
    pub http_ports: BTreeSet<routes::PublishedPort>,
    /// The underlay that the log knows of.
    logged: Option<Underlay>,
}

impl Overlay {
    /// Tunnels begin at the host's own address for [`DataPlaneConfig::advertise`].
    #[must_use]
    pub fn new(links: Links, config: &DataPlaneConfig) -> Overlay {
        Overlay {
            links,
            advertise: config.advertise,
            engine: config.engine.as_ref().map(UnixEndpoint::new),
            ensured: BTreeMap::new(),
            segments: None,
            doubted: None,
            has_obsolete: false,
            has_old_policy: false,
            keeps_main_routes: false,
            host_rules: String::new(),
            owned_rules: None,
            underlay: None,
            http_ports: BTreeSet::new(),
            logged: None,
        }
    }

    /// Host setup that all networks need.
    pub async fn prepare_host(&mut self) {
        self.has_old_policy = self.links.has_old_policy().await;
        self.keeps_main_routes |= self.has_old_policy && !self.links.has_old_overlay_rule().await;
        if self.has_old_policy
            && let Err(error) = nft::load_here(marks::translation()).await
        {
            warn!(%error, "connections from before the upgrade may break");
        }
        forwarding::ensure().await;
        sysctl::prepare_host();
        if let Err(error) = self.links.ensure_policy().await {
            warn!(%error, "containers may not be reached from this host");
        }
    }

    /// What it was, unless it is no longer wanted.
    pub(super) fn misses(&self, loss: Loss) -> Option<&'static str> {
        let mut segments = self.segments.iter().flatten();
        match loss {
            Loss::Policy => Some("policy routing"),
            Loss::Forwarding => Some("IPv4 forwarding"),
            Loss::Settings => segments
                .any(|it| sysctl::is_bridge_reset(&it.bridge))
                .then_some("the settings of a bridge"),
            Loss::Route(to) => {
                segments.any(|it| it.subnet().address == to).then_some("a network's route")
            }
            Loss::Remote(address) => segments
                .any(|it| it.remote.contains_key(&address))
                .then_some("an entry of a tunnel"),
        }
    }

    /// Links were changed externally: reread them from the kernel.
    pub fn links_changed(&mut self) {
        self.doubted = self.segments.take();
    }

    /// Whether a bridge may be waiting for its last port to go, to be deleted then.
    #[must_use]
    pub fn has_obsolete_bridges(&self) -> bool {
        self.has_obsolete
    }

    /// The host's rules were changed externally: reload them.
    pub fn rules_changed(&mut self) {
        self.host_rules.clear();
    }

    /// Rereads the host's network and the links from the kernel.
    pub fn distrust(&mut self) {
        self.underlay = None;
        self.links_changed();
    }

    /// Applies rules, links and routes to new tasks. Returns the removals, to apply once the old
    /// routes are unused.
    ///
    /// `standalone`: addresses of containers that are not in the orders.
    ///
    /// # Errors
    /// The kernel rejected a change; safe to retry.
    pub async fn apply(
        &mut self,
        orders: &Orders,
        standalone: &BTreeSet<Ipv4Addr>,
    ) -> Result<Vec<KernelChange>, KernelError> {
        self.ensured.retain(|id, _| !orders.networks.contains_key(id));
        let underlay = self.underlay(orders).await?;
        let mut segments = overlay::desired(orders, &underlay);
        segments.extend(self.ensured.values().cloned());
        for segment in segments.iter_mut().filter(|segment| segment.learning) {
            let subnet = segment.subnet();
            segment.published.extend(standalone.iter().filter(|a| subnet.contains(**a)));
        }
        let inside = orders.peers.keys().filter_map(|id| Some(orders.mesh.get(id)?.address.into()));
        let outside = orders.peers.values().filter_map(|peer| peer.address.parse().ok());
        let peers: BTreeSet<IpAddr> = outside.chain(inside).collect();
        let mesh_chains = mesh::rules::chains(orders, underlay.port);
        let published = &routes::published(orders) | &self.http_ports;
        let text = rules::host(&segments, &peers, underlay.port, &published)
            + &rules::routing(&segments)
            + &mesh::rules::table(mesh_chains.as_deref());
        self.guard_mesh(mesh_chains).await?;
        if text != self.host_rules {
            // Without these rules networks are only as far apart as the engine keeps them.
            match nft::load_here(text.clone()).await {
                Ok(()) => self.host_rules.clone_from(&text),
                Err(error) => warn!(%error, "the host's rules could not be loaded"),
            }
        }
        let is_loaded = text == self.host_rules;
        if !is_loaded && orders.enforces(orders.networks.keys().copied()) {
            // A new tunnel would accept clear packets.
            return Err(KernelError::refused("nft", "encrypted networks need the host's rules"));
        }
        if is_loaded && std::mem::take(&mut self.has_old_policy) {
            self.links.retire_old_policy().await?;
        }
        if self.segments.as_ref() == Some(&segments) {
            return Ok(Vec::new());
        }
        let is_repair = self.doubted.take().is_some_and(|applied| applied == segments);
        // Reading the kernel's entries takes as long as the networks are large.
        let known = self.segments.take().filter(|_| is_loaded);
        let steps = match known.and_then(|known| overlay::diff_remotes(&known, &segments)) {
            Some(steps) => steps,
            None => {
                for segment in &segments {
                    // `sysctl --system` and the like know nothing of it.
                    sysctl::prepare_bridge(&segment.bridge);
                }
                let mut kernel = self.links.read().await?;
                let obsolete = overlay::obsolete(&segments, &kernel).map(|it| it.0.clone());
                let obsolete = BTreeSet::from_iter(obsolete);
                self.has_obsolete = !obsolete.is_empty();
                if self.has_obsolete && self.may_be_restoring_bridges().await {
                    kernel.retain(|id, _| !obsolete.contains(id));
                }
                overlay::diff(&segments, &kernel, &underlay)
            }
        };
        let (mut later, first): (Vec<KernelChange>, Vec<KernelChange>) =
            steps.into_iter().partition(KernelChange::removes_entry);
        if !is_loaded {
            // Without marks containers need the routes that the kernel created.
            later.retain(|step| !matches!(step, KernelChange::DeleteRoute { .. }));
        }
        if self.keeps_main_routes {
            later.retain(|step| !deletes_subnet_from_main(step));
        }
        if !first.is_empty() {
            if is_repair {
                warn!(steps = first.len(), "the links of a network were changed; restoring them");
            }
            self.links.perform(&first).await?;
        }
        self.segments = Some(segments);
        Ok(later)
    }

    /// The MTU of WireGuard's devices.
    ///
    /// # Errors
    /// No link has this host's address.
    pub async fn mesh_mtu(&mut self, orders: &Orders) -> Result<u32, KernelError> {
        Ok(mesh::device_mtu(self.underlay(orders).await?.mtu))
    }

    /// The largest packet that containers may send on each encrypted network.
    #[must_use]
    pub fn route_mtus(&self, orders: &Orders) -> BTreeMap<NetworkId, u32> {
        let encrypted = orders.networks.values().filter(|network| orders.encrypts([network.id]));
        let mtu = |network| Some(mesh::container_mtu(overlay::mtu(network, self.logged.as_ref()?)));
        encrypted.filter_map(|network| Some((network.id, mtu(network)?))).collect()
    }

    /// Removes obsolete entries. Returns false if some remain.
    pub async fn remove(&mut self, stale: &[KernelChange]) -> bool {
        if stale.is_empty() {
            return true;
        }
        let removed = self.links.perform(stale).await;
        if let Err(error) = &removed {
            warn!(%error, "cannot remove stale overlay routes");
            self.segments = None;
        }
        removed.is_ok()
    }

    /// Makes bridge and tunnel of one network, now. Returns its MTU.
    ///
    /// # Errors
    /// The kernel rejected a change; safe to retry.
    pub async fn ensure(
        &mut self,
        network: &NetworkOrder,
        orders: &Orders,
    ) -> Result<u32, KernelError> {
        let underlay = self.underlay(orders).await?;
        let mut segment = overlay::segment(network, orders, &underlay);
        if network.encrypted && !orders.networks.contains_key(&network.id) {
            // These orders may be too old to say that it is encrypted.
            segment = Segment { flood: BTreeSet::new(), ..segment.without_remotes() };
        }
        let mtu = segment.mtu;
        if !orders.networks.contains_key(&network.id) {
            self.ensured.insert(network.id, segment.clone());
        }
        // The request may be from other orders than the last pass. The next pass adds their remotes.
        let links = segment.without_remotes();
        if self.segments.iter().flatten().any(|have| have.without_remotes() == links) {
            return Ok(mtu);
        }
        // Only this network: the rest has its turn when the orders come.
        let kernel = self.links.read().await?;
        let id = overlay::link_id(network.id);
        let one = kernel.into_iter().filter(|(found, _)| *found == id).collect();
        let mut steps = overlay::diff(&[segment], &one, &underlay);
        steps.retain(|step| !step.removes_entry());
        self.links.perform(&steps).await?;
        self.segments = None;
        Ok(mtu)
    }

    /// Removes all our links, routes and routing rules.
    ///
    /// # Errors
    /// The kernel rejected the request.
    pub async fn clear(&mut self) -> Result<(), KernelError> {
        self.ensured.clear();
        self.owned_rules = None;
        self.links_changed();
        self.rules_changed();
        let kernel = self.links.read().await?;
        self.links.perform(&overlay::delete_all(&kernel)).await?;
        self.links.remove_policy().await
    }

    /// An engine that starts sets up the bridges of its networks before it answers. If one vanishes
    /// meanwhile, a record stays that nobody can remove, and that blocks its subnet from the next start on.
    async fn may_be_restoring_bridges(&self) -> bool {
        let Some(engine) = &self.engine else { return false };
        engine.call(Method::GET, "/_ping", None, PING_TIMEOUT).await.is_err()
    }

    /// Comes before anything is sent to an address of the mesh.
    async fn guard_mesh(&mut self, chains: Option<String>) -> Result<(), KernelError> {
        self.owned_rules.take_if(|table| chains.as_ref().is_none_or(|it| !table.holds(it)));
        if let Some(chains) = chains.filter(|_| self.owned_rules.is_none()) {
            self.links.ensure_mesh_unreachable().await?;
            let table = OwnedTable::load(mesh::rules::TABLE, chains).await;
            self.owned_rules = Some(table.map_err(|source| KernelError::running("nft", source))?);
        }
        Ok(())
    }

    async fn underlay(&mut self, orders: &Orders) -> Result<Underlay, KernelError> {
        let port = port(orders);
        if let Some(underlay) = self.underlay.filter(|underlay| underlay.port == port) {
            return Ok(underlay);
        }
        let underlay = self.links.underlay(self.advertise, port).await?;
        if self.logged != Some(underlay) {
            info!(address = %underlay.local, mtu = underlay.mtu, port, "the overlay uses this address");
            self.logged = Some(underlay);
        }
        self.underlay = Some(underlay);
        Ok(underlay)
    }
}

/// The port of tunnels and, over TCP, of relays.
#[must_use]
pub fn port(orders: &Orders) -> u16 {
    match orders.cluster.data_path_port {
        0 => DATA_PATH_PORT,
        port => port,
    }
}

fn deletes_subnet_from_main(step: &KernelChange) -> bool {
    matches!(step, KernelChange::DeleteRoute { route, .. } if route.table == Table::Main && route.to.prefix < 32)
}
