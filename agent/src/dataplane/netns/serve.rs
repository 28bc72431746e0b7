//! Configures one container's network namespace: virtual IPs, DNS, and the MAC addresses that peers expect.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use agent_core::net::local::{ContainerEndpoint, NetnsClient};
use agent_core::net::names::VipSupport;
use agent_core::net::overlay::{Mac, mac_of};
use agent_core::net::rules;
use agent_core::net::vip::{self, Forget, Removed, VipTable};
use model::NetworkId;
use model::wire::orders::Orders;
use tracing::{debug, info, warn};

use super::proxy::{self, ProxyListener};
use crate::dataplane::dns::{self, DnsClient, DnsContext, DnsServer, DnsSockets};
use crate::dataplane::engine_dns::EngineResolver;
use crate::dataplane::ingress::IngressShared;
use crate::dataplane::interfaces::{self, Interface};
use crate::dataplane::kernel::container_rules::ContainerRules;
use crate::dataplane::kernel::netns::{Netns, Threads};
use crate::dataplane::kernel::{conntrack, nft};

#[derive(Debug)]
pub struct ServedNamespace {
    /// The last pass could do everything.
    pub complete: bool,
    pub server: Option<DnsServer>,
    pub proxy: Option<ProxyListener>,
    pub who: DnsClient,
    pub table: VipTable,
    /// Whether the kernel is believed to hold `table`.
    is_loaded: bool,
    rules: Option<ContainerRules>,
    /// Rules for MAC addresses of the user's, if there are any.
    pub own_macs: String,
    /// The limits that have been set on its routes, with the index of the interface.
    route_mtus: BTreeMap<NetworkId, Option<(u32, u32)>>,
    /// Backends whose connections may still have to be forgotten, and how much was so far.
    pub lingering: BTreeMap<Removed, Option<Forget>>,
}

impl ServedNamespace {
    /// Makes the next pass replace the rules.
    pub fn distrust(&mut self) {
        self.is_loaded = false;
        if let Some(rules) = &mut self.rules {
            rules.distrust();
        }
    }
}

/// The work of one pass in one namespace.
pub struct NamespaceWork {
    pub path: PathBuf,
    pub netns: Netns,
    pub netns_client: NetnsClient,
    /// As they should be and as they are.
    pub interfaces: Vec<(ContainerEndpoint, Interface)>,
    pub table: VipTable,
    pub ingress: Arc<IngressShared>,
    pub old: Option<ServedNamespace>,
    pub inherited: Option<DnsSockets>,
}

/// Rules first, so that a name is answered only when its address works.
pub async fn serve(
    threads: &Threads,
    directory: Arc<DnsContext>,
    orders: &Orders,
    route_mtus: &BTreeMap<NetworkId, u32>,
    work: NamespaceWork,
) -> (PathBuf, ServedNamespace) {
    let NamespaceWork { path, netns, netns_client, interfaces, mut table, ingress, old, inherited } =
        work;
    let fresh = old.is_none();
    let mut served = old.unwrap_or_else(|| ServedNamespace {
        complete: false,
        server: None,
        proxy: None,
        who: DnsClient {
            netns_client: netns_client.clone(),
            vips: VipSupport::Missing,
            engine: None,
        },
        table: VipTable::default(),
        is_loaded: false,
        rules: None,
        own_macs: String::new(),
        route_mtus: BTreeMap::new(),
        lingering: BTreeMap::new(),
    });
    let mut complete = true;
    let taken_over = inherited.is_some();
    let sockets = if taken_over {
        inherited
    } else if served.server.is_none() {
        match threads.inside(&netns, dns::open).await {
            Ok(sockets) => Some(sockets),
            Err(error) => {
                debug!(path = %path.display(), %error, "no DNS in a container yet");
                complete = false;
                None
            }
        }
    } else {
        None
    };
    complete &= correct_macs(threads, &netns, &interfaces).await;
    complete &= limit_routes(threads, &netns, orders, &interfaces, route_mtus, &mut served).await;
    let others: Vec<(String, Mac)> = interfaces
        .into_iter()
        .map(|(wanted, interface)| (wanted.mac, mac_of(wanted.address), interface.name))
        .filter(|(own, known, _)| own != known)
        .map(|(_, known, name)| (name, known))
        .collect();
    let own_macs = rules::own_macs(&others);
    if own_macs != served.own_macs {
        match nft::load_inside(threads, &netns, own_macs.clone()).await {
            Ok(()) => served.own_macs = own_macs,
            Err(error) => {
                warn!(path = %path.display(), %error, "mac_address does not work on this kernel");
                complete = false;
            }
        }
    }
    if served.proxy.is_none() && !table.proxied.is_empty() {
        let socket = threads.inside(&netns, proxy::open).await;
        match socket.and_then(|socket| ProxyListener::start(ingress, socket)) {
            Ok(listener) => served.proxy = Some(listener),
            Err(error) => {
                debug!(path = %path.display(), %error, "no HTTP proxy in a container yet");
                complete = false;
            }
        }
    }
    if let Some(listener) = &served.proxy {
        listener.set(&table.proxied);
        table.proxy = Some(listener.address);
    }
    if !served.is_loaded || table != served.table {
        let loaded = load(threads, &netns, served.rules.take(), table.clone()).await;
        served.is_loaded = loaded.is_ok();
        match loaded {
            Ok((rules, vips)) => {
                served.who.vips = vips;
                served.rules = Some(rules);
            }
            Err(error) => {
                warn!(path = %path.display(), %error, "a container's rules could not be loaded");
                served.who.vips = VipSupport::Missing;
                complete = false;
            }
        }
    }
    for gone in vip::removed(&served.table, &table) {
        served.lingering.entry(gone).or_insert(None);
    }
    // A backend that came back is in use again.
    served.lingering.retain(|gone, _| {
        !table.services.get(&gone.vip).is_some_and(|b| b.contains(&gone.backend))
    });
    served.table = table;
    served.who.engine = netns_client
        .is_standalone
        .then(|| EngineResolver { threads: threads.clone(), netns: netns.clone() });
    served.who.netns_client = netns_client;
    forget(threads, &netns, orders, &mut served).await;
    if let Some(server) = &served.server {
        server.set(served.who.clone());
    } else if let Some(sockets) = sockets.filter(|_| complete || taken_over) {
        // Its first answer opens the container's gate.
        match DnsServer::start(directory, sockets, served.who.clone()) {
            Ok(server) => served.server = Some(server),
            Err(error) => {
                warn!(path = %path.display(), %error, "no DNS in a container");
                complete = false;
            }
        }
    }
    if fresh && complete {
        info!(path = %path.display(), services = served.table.services.len(), "container wired");
    }
    served.complete = complete;
    (path, served)
}

/// Gives interfaces the MAC addresses that other nodes send to, where the engine did not. False when one
/// could not be changed.
async fn correct_macs(
    threads: &Threads,
    netns: &Netns,
    interfaces: &[(ContainerEndpoint, Interface)],
) -> bool {
    for (wanted, interface) in interfaces.iter().filter(|(w, i)| w.mac != i.mac) {
        let (index, mac) = (interface.index, wanted.mac);
        if let Err(error) = threads.inside(netns, move || interfaces::set_mac(index, mac)).await {
            warn!(address = %wanted.address, %error, "a container has the wrong MAC address");
            return false;
        }
        info!(address = %wanted.address, "corrected the MAC address that the engine gave");
    }
    true
}

/// Leaves room for WireGuard on encrypted networks. False when a route could not be changed.
async fn limit_routes(
    threads: &Threads,
    netns: &Netns,
    orders: &Orders,
    interfaces: &[(ContainerEndpoint, Interface)],
    wanted: &BTreeMap<NetworkId, u32>,
    served: &mut ServedNamespace,
) -> bool {
    for &(ContainerEndpoint { network, address, .. }, Interface { index, .. }) in interfaces {
        let (mtu, set) =
            (wanted.get(&network).copied(), served.route_mtus.entry(network).or_default());
        let subnet = orders.networks.get(&network).map(|network| network.subnet);
        let Some(subnet) = subnet.filter(|_| mtu.zip(Some(index)) != *set) else { continue };
        let limit = move || interfaces::set_route_mtu(index, address, subnet, mtu);
        if let Err(error) = threads.inside(netns, limit).await {
            debug!(%address, %error, "cannot set the MTU of a container's route yet");
            return false;
        }
        *set = mtu.zip(Some(index));
    }
    true
}

/// With virtual addresses if the kernel can, else with the DNS diversion alone.
async fn load(
    threads: &Threads,
    netns: &Netns,
    rules: Option<ContainerRules>,
    table: VipTable,
) -> io::Result<(ContainerRules, VipSupport)> {
    let mut rules = match rules {
        Some(rules) => rules,
        None => threads.inside(netns, ContainerRules::open).await?,
    };
    let load = move || {
        let Err(error) = rules.load(table) else { return Ok((rules, VipSupport::Work)) };
        warn!(%error, "virtual addresses cannot be translated here; names resolve to task addresses");
        rules.load(VipTable::default())?;
        Ok((rules, VipSupport::Missing))
    };
    tokio::task::spawn_blocking(load).await?
}

/// Connections to removed backends: the idle ones at once, the rest when the backend has gone.
async fn forget(threads: &Threads, netns: &Netns, orders: &Orders, served: &mut ServedNamespace) {
    let mut now: BTreeMap<Removed, Forget> = BTreeMap::new();
    for (gone, so_far) in &served.lingering {
        let due = vip::forget(orders, gone.backend);
        if *so_far != Some(due) {
            now.insert(*gone, due);
        }
    }
    if now.is_empty() {
        return;
    }
    let what = now.clone();
    match threads.inside(netns, move || conntrack::forget(&what)).await {
        Ok(count) => debug!(count, "flushed connections to removed backends"),
        Err(error) => {
            debug!(%error, "connections to removed backends could not be flushed");
            return;
        }
    }
    for (gone, due) in now {
        match due {
            Forget::Idle => {
                served.lingering.insert(gone, Some(due));
            }
            Forget::All => {
                served.lingering.remove(&gone);
            }
        }
    }
}
