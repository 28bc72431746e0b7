//! Configures one container's network namespace: virtual IPs, DNS, and the MAC addresses that peers expect.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use agent_core::net::local::{ContainerEndpoint, NetnsClient};
use agent_core::net::names::VipSupport;
use agent_core::net::overlay::mac_of;
use agent_core::net::rules;
use agent_core::net::vip::{self, Forget, Removed, VipTable};
use model::NetworkId;
use model::wire::orders::Orders;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, info, warn};

use super::lost_peers;
use super::proxy::{self, ProxyListener};
use crate::dataplane::dns::{self, DnsClient, DnsContext, DnsServer, DnsSockets};
use crate::dataplane::ingress::IngressShared;
use crate::dataplane::interfaces::{self, Interface};
use crate::dataplane::kernel::container_rules::ContainerRules;
use crate::dataplane::kernel::netns::{Netns, Threads};
use crate::dataplane::kernel::{conntrack, nft};
use crate::dataplane::netns_dns::NetnsResolver;

#[derive(Debug, Default)]
pub struct ServedNamespace {
    /// The last pass could do everything.
    pub complete: bool,
    pub server: Option<DnsServer>,
    pub proxy: Option<ProxyListener>,
    lost_peers: Option<AbortOnDropHandle<()>>,
    vips: VipSupport,
    table: VipTable,
    /// Whether the kernel is believed to hold `table`.
    is_loaded: bool,
    rules: Option<ContainerRules>,
    /// Rules for MAC addresses of the user's, if there are any.
    own_macs: String,
    /// The limits that have been set on its routes, with the index of the interface.
    route_mtus: BTreeMap<NetworkId, Option<(u32, u32)>>,
    /// Backends whose connections may still have to be forgotten, and how much was so far.
    lingering: BTreeMap<Removed, Option<Forget>>,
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
pub struct NamespaceWork<'a> {
    pub threads: &'a Threads,
    pub directory: &'a Arc<DnsContext>,
    pub ingress: &'a Arc<IngressShared>,
    pub suspected: &'a watch::Sender<lost_peers::Addresses>,
    pub orders: &'a Orders,
    pub route_mtus: &'a BTreeMap<NetworkId, u32>,
    pub path: &'a Path,
    pub netns: &'a Netns,
    pub netns_client: NetnsClient,
    /// As they should be and as they are.
    pub interfaces: Vec<(ContainerEndpoint, Interface)>,
    pub inherited: Option<DnsSockets>,
}

impl NamespaceWork<'_> {
    /// Rules first, so that a name is answered only when its address works. Returns whether
    /// everything could be done.
    pub async fn serve(
        mut self,
        served: &mut Option<ServedNamespace>,
        mut table: VipTable,
    ) -> bool {
        let (threads, netns, path) = (self.threads, self.netns, self.path.display());
        let (fresh, taken_over) = (served.is_none(), self.inherited.is_some());
        let served = served.get_or_insert_default();
        served.lost_peers.get_or_insert_with(|| {
            let watching =
                lost_peers::run(threads.clone(), netns.clone(), self.suspected.subscribe());
            AbortOnDropHandle::new(tokio::spawn(watching))
        });
        let mut sockets = self.inherited.take();
        if !taken_over && served.server.is_none() {
            match threads.inside(netns, dns::open).await {
                Ok(opened) => sockets = Some(opened),
                Err(error) => debug!(%path, %error, "no DNS in a container yet"),
            }
        }
        let mut complete = self.correct_macs().await;
        complete &= self.limit_routes(served).await;
        let others = self.interfaces.iter().filter(|(it, _)| it.mac != mac_of(it.address));
        let others = others.map(|(wanted, it)| (it.name.clone(), mac_of(wanted.address)));
        let own_macs = rules::own_macs(&Vec::from_iter(others));
        if own_macs != served.own_macs {
            match nft::load_inside(threads, netns, own_macs.clone()).await {
                Ok(()) => served.own_macs.clone_from(&own_macs),
                Err(error) => warn!(%path, %error, "mac_address does not work on this kernel"),
            }
            complete &= own_macs == served.own_macs;
        }
        if served.proxy.is_none() && !table.proxied.is_empty() {
            let socket = threads.inside(netns, proxy::open).await;
            match socket.and_then(|socket| ProxyListener::start(self.ingress.clone(), socket)) {
                Ok(listener) => served.proxy = Some(listener),
                Err(error) => debug!(%path, %error, "no HTTP proxy in a container yet"),
            }
            complete &= served.proxy.is_some();
        }
        if let Some(listener) = &served.proxy {
            listener.set(&table.proxied);
            table.proxy = Some(listener.address);
        }
        if !served.is_loaded || table != served.table {
            served.vips = VipSupport::Missing;
            match self.load(served.rules.take(), table.clone()).await {
                Ok((rules, vips)) => (served.rules, served.vips) = (Some(rules), vips),
                Err(error) => warn!(%path, %error, "a container's rules could not be loaded"),
            }
            served.is_loaded = served.rules.is_some();
            complete &= served.is_loaded;
        }
        for gone in vip::removed(&served.table, &table) {
            served.lingering.entry(gone).or_insert(None);
        }
        // A backend that came back is in use again.
        served.lingering.retain(|gone, _| {
            !table.services.get(&gone.vip).is_some_and(|b| b.contains(&gone.backend))
        });
        served.table = table;
        if let Err(error) = self.forget(served).await {
            debug!(%error, "connections to removed backends could not be flushed");
        }
        let resolver = NetnsResolver { threads: threads.clone(), netns: netns.clone() };
        let who = DnsClient { netns_client: self.netns_client, vips: served.vips, resolver };
        if let Some(server) = &served.server {
            server.set(who);
        } else if let Some(sockets) = sockets.filter(|_| complete || taken_over) {
            // Its first answer opens the container's gate.
            match DnsServer::start(self.directory.clone(), sockets, who) {
                Ok(server) => served.server = Some(server),
                Err(error) => warn!(%path, %error, "no DNS in a container"),
            }
        }
        served.complete = complete && served.server.is_some();
        if fresh && served.complete {
            info!(%path, services = served.table.services.len(), "container wired");
        }
        served.complete
    }

    /// Gives interfaces the MAC addresses that other nodes send to, where the engine did not. False when one
    /// could not be changed.
    async fn correct_macs(&self) -> bool {
        for (wanted, interface) in self.interfaces.iter().filter(|(w, i)| w.mac != i.mac) {
            let (index, mac) = (interface.index, wanted.mac);
            if let Err(error) =
                self.threads.inside(self.netns, move || interfaces::set_mac(index, mac)).await
            {
                warn!(address = %wanted.address, %error, "a container has the wrong MAC address");
                return false;
            }
            info!(address = %wanted.address, "corrected the MAC address that the engine gave");
        }
        true
    }

    /// Leaves room for WireGuard on encrypted networks. False when a route could not be changed.
    async fn limit_routes(&self, served: &mut ServedNamespace) -> bool {
        for (wanted, interface) in &self.interfaces {
            let (network, address, index) = (wanted.network, wanted.address, interface.index);
            let mtu = self.route_mtus.get(&network).copied();
            let set = served.route_mtus.entry(network).or_default();
            let subnet = self.orders.networks.get(&network).map(|network| network.subnet);
            let Some(subnet) = subnet.filter(|_| mtu.zip(Some(index)) != *set) else { continue };
            let limit = move || interfaces::set_route_mtu(index, address, subnet, mtu);
            if let Err(error) = self.threads.inside(self.netns, limit).await {
                debug!(%address, %error, "cannot set the MTU of a container's route yet");
                return false;
            }
            *set = mtu.zip(Some(index));
        }
        true
    }

    /// With virtual addresses if the kernel can, else with the DNS diversion alone.
    async fn load(
        &self,
        rules: Option<ContainerRules>,
        table: VipTable,
    ) -> io::Result<(ContainerRules, VipSupport)> {
        let mut rules = match rules {
            Some(rules) => rules,
            None => self.threads.inside(self.netns, ContainerRules::open).await?,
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
    async fn forget(&self, served: &mut ServedNamespace) -> io::Result<()> {
        let all = served.lingering.keys().map(|it| (*it, vip::forget(self.orders, it.backend)));
        let due = BTreeMap::from_iter(all.filter(|(it, due)| served.lingering[it] != Some(*due)));
        if due.is_empty() {
            return Ok(());
        }
        let what = due.clone();
        let flush = move || {
            if let Err(error) = lost_peers::abort_forgotten(&what) {
                debug!(%error, "connections to removed backends could not be reset");
            }
            conntrack::forget(&what)
        };
        let count = self.threads.inside(self.netns, flush).await?;
        debug!(count, "flushed connections to removed backends");
        served.lingering.extend(due.into_iter().map(|(gone, done)| (gone, Some(done))));
        served.lingering.retain(|_, done| *done != Some(Forget::All));
        Ok(())
    }
}
