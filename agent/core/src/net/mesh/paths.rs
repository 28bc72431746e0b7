//! The paths to all other nodes.
//!
//! Input: orders, probes, the devices' endpoints, the time since the start. Output: [`Effect`]s,
//! each device's peers, routes, and what to report.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use model::object::Subnet;
use model::wire::mesh::{
    Generation, MeshMember, MeshOrder, MeshPath, MeshPorts, MeshReport, PathState, PublicKey,
    is_inside,
};
use model::wire::orders::Orders;

use super::path::Intervals;
use super::peer::{Fault, Peer};
use super::{Device, DeviceKind, Effect, KnownPath, Probe, Route, relay};
use crate::net::overlay::VXLAN_OVERHEAD_V4;

/// Between the probes of a working path. They also keep a NAT's mapping.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// In a large cluster it grows by this for each node, except for the paths to relays.
const INTERVAL_PER_NODE: Duration = Duration::from_millis(20);
/// Paths without traffic take turns, so that an idle node's work does not grow with the cluster.
const IDLE_INTERVAL_PER_NODE: Duration = Duration::from_millis(400);
/// Below the 30 s for which a NAT may remember a mapping.
const MAX_IDLE_INTERVAL: Duration = Duration::from_secs(20);
/// How long an endpoint is tried: enough for WireGuard to repeat a handshake. The two ends differ,
/// because handshakes that cross may both fail.
const DIRECT_PAUSES: [Duration; 2] = [Duration::from_secs(6), Duration::from_secs(7)];
/// How long a relay is tried. The session outlives a change of relay.
const RELAY_PAUSE: Duration = Duration::from_secs(2);
/// Faulty nodes in a report: every manager stores it, and the first few are enough.
const MAX_REPORTED: usize = 8;

/// What this node knows of its paths.
#[derive(Clone, Debug)]
pub struct Paths {
    node: NodeId,
    /// Absent until the managers have this node's key.
    own: Option<Arc<MeshMember>>,
    order: MeshOrder,
    ports: MeshPorts,
    mtu: u32,
    peers: BTreeMap<NodeId, Peer>,
    by_address: BTreeMap<Ipv4Addr, NodeId>,
    relays: BTreeMap<NodeId, Subnet>,
}

impl Paths {
    /// Starts from the paths that an earlier process knew. `mtu` is that of the devices.
    #[must_use]
    pub fn new(orders: &Orders, mtu: u32, known: &[KnownPath]) -> Paths {
        let mut paths = Paths {
            node: orders.node.id,
            own: None,
            order: MeshOrder::default(),
            ports: MeshPorts::below(orders.cluster.data_path_port),
            mtu,
            peers: BTreeMap::new(),
            by_address: BTreeMap::new(),
            relays: BTreeMap::new(),
        };
        paths.follow(orders, mtu, Duration::ZERO);
        for KnownPath { node, device, endpoint, is_selected } in known {
            if let Some(peer) = paths.peers.get_mut(node)
                && let Some(tunnel) = peer.tunnels.get_mut(&device.generation)
            {
                tunnel.path_mut(device.kind).known = Some(*endpoint);
                peer.selected = is_selected.then_some(*device).or(peer.selected);
            }
        }
        paths
    }

    /// Takes new orders.
    pub fn follow(&mut self, orders: &Orders, mtu: u32, now: Duration) {
        self.mtu = mtu;
        self.order = orders.cluster.mesh.clone().unwrap_or_default();
        self.own = orders.mesh.get(&self.node).cloned();
        self.relays = relay::blocks(orders);
        self.by_address = orders.mesh.iter().map(|(id, member)| (member.address, *id)).collect();
        self.peers.retain(|id, _| orders.mesh.contains_key(id));
        for (id, member) in orders.mesh.iter().filter(|(id, _)| **id != self.node) {
            let new = || Peer::new(member.clone());
            self.peers.entry(*id).or_insert_with(new).follow(member, &self.order, now);
        }
    }

    /// Takes the nodes whose data path port does not answer.
    pub fn set_silent(&mut self, silent: &BTreeSet<NodeId>) {
        self.peers.iter_mut().for_each(|(id, peer)| peer.is_silent = silent.contains(id));
    }

    /// The device has been opened, and may know nothing of its peers.
    pub fn opened(&mut self, device: Device) {
        let tunnels =
            self.peers.values_mut().filter_map(|it| it.tunnels.get_mut(&device.generation));
        tunnels.for_each(|tunnel| tunnel.path_mut(device.kind).restart());
    }

    /// Takes the endpoints that a device has now, and the bytes that it has sent to each.
    pub fn observe(
        &mut self,
        device: Device,
        peers: &BTreeMap<PublicKey, (Option<SocketAddr>, u64)>,
    ) {
        for tunnel in
            self.peers.values_mut().filter_map(|it| it.tunnels.get_mut(&device.generation))
        {
            let Some(&(Some(endpoint), sent)) = peers.get(&tunnel.key) else { continue };
            let path = tunnel.path_mut(device.kind);
            path.count(sent);
            path.endpoint = Some(endpoint);
            if path.is_up || path.is_untried() {
                path.known = Some(endpoint);
            }
        }
    }

    /// Takes a probe, and returns the reply if it asks for one.
    pub fn receive(
        &mut self,
        device: Device,
        from: Ipv4Addr,
        probe: Probe,
        now: Duration,
    ) -> Option<Effect> {
        let public = self.public(device.generation);
        let peer = self.peers.get_mut(self.by_address.get(&from)?)?;
        if !probe.is_reply {
            peer.finds_us_silent = probe.is_filtered;
        }
        let tunnel = peer.tunnels.get_mut(&device.generation)?;
        tunnel.path_mut(device.kind).heard(&probe, now);
        tunnel.public = probe.public.filter(|it| !is_inside(it.ip()));
        match device.kind {
            DeviceKind::Direct => tunnel.observed = probe.observed.or(tunnel.observed),
            // The node doubts the direct path, and its traffic will want answers.
            DeviceKind::Relayed => tunnel.direct.is_in_use = true,
        }
        let reply = Probe { is_reply: true, public, observed: tunnel.direct.known, ..probe };
        (!probe.is_reply).then_some(Effect::Send { device, to: from, probe: reply })
    }

    /// The attempts and probes that are due. Call it a few times a second.
    pub fn tick(&mut self, now: Duration) -> Vec<Effect> {
        let mut effects = Vec::new();
        let Some(host) = self.own.as_ref().map(|own| own.host) else { return effects };
        for generation in self.order.generations() {
            self.tick_generation(generation, host, now, &mut effects);
        }
        let public = self.any_public();
        self.peers.values_mut().for_each(|peer| peer.select(public, now));
        effects
    }

    /// The peers of a device, each with the addresses that it may send from.
    #[must_use]
    pub fn peers_of(&self, device: Device) -> BTreeMap<PublicKey, Vec<Subnet>> {
        let peers = self.peers.iter().filter_map(|(id, peer)| {
            let block = self.relays.get(id).filter(|_| device.kind == DeviceKind::Direct);
            let allowed = block.copied().into_iter().chain([alone(peer.member.address)]);
            Some((peer.tunnels.get(&device.generation)?.key, allowed.collect()))
        });
        peers.collect()
    }

    /// The routes to nodes and through relays.
    #[must_use]
    pub fn routes(&self) -> BTreeMap<Subnet, Route> {
        let mut routes =
            BTreeMap::from_iter(self.relays.get(&self.node).map(|it| (*it, Route::Local)));
        for (id, peer) in &self.peers {
            let through =
                |device| Some(Route::Through { device, mtu: peer.path(device)?.mtu(self.mtu) });
            routes
                .extend(peer.selected.and_then(through).map(|it| (alone(peer.member.address), it)));
            if let Some(block) = self.relays.get(id) {
                routes.extend(peer.direct_device().and_then(through).map(|it| (*block, it)));
            }
        }
        routes
    }

    /// Whether the paths allow this node to acknowledge the step.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.own.is_some() && self.peers.values().all(|peer| peer.is_ready_for(&self.order))
    }

    /// Whether the traffic to some live node has no working path.
    #[must_use]
    pub fn has_outage(&self) -> bool {
        let live = self.peers.values().filter(|peer| peer.member.alive);
        live.filter_map(|peer| peer.path(peer.selected?)).any(|path| !path.is_up)
    }

    /// The part of this node's report that concerns paths.
    #[must_use]
    pub fn report(&self, now: Duration) -> MeshReport {
        let with = |fault| {
            let faulty = self.peers.iter().filter(|(_, peer)| peer.fault(now) == Some(fault));
            faulty.map(|(id, _)| *id).take(MAX_REPORTED).collect()
        };
        let filtered = self.peers.iter().filter(|(_, peer)| peer.is_filtered());
        MeshReport {
            is_behind_nat: self.any_public().is_some(),
            unreachable: with(Fault::Unreachable),
            filtered: filtered.map(|(id, _)| *id).take(MAX_REPORTED).collect(),
            blocked: with(Fault::Blocked),
            ..MeshReport::default()
        }
    }

    /// For [`Paths::new`] in the next process.
    #[must_use]
    pub fn known(&self) -> Vec<KnownPath> {
        let known = self.peers.iter().flat_map(|(&node, peer)| {
            peer.paths().filter_map(move |(device, path)| {
                let is_selected = peer.selected == Some(device);
                Some(KnownPath { node, device, endpoint: path.known?, is_selected })
            })
        });
        known.collect()
    }

    /// The selected path to each node, by name. Nodes that are down are left out unless they answer.
    #[must_use]
    pub fn describe(&self) -> Vec<MeshPath> {
        let mut paths = Vec::from_iter(self.peers.values().filter_map(|peer| {
            let path = self.describe_working(peer).or(peer.member.alive.then(MeshPath::default))?;
            Some(MeshPath { hostname: peer.member.hostname.clone(), ..path })
        }));
        paths.sort_by(|a, b| a.hostname.cmp(&b.hostname));
        paths
    }

    fn describe_working(&self, peer: &Peer) -> Option<MeshPath> {
        let device = peer.selected?;
        let path = peer.path(device).filter(|path| path.is_up)?;
        if peer.is_silent || peer.finds_us_silent {
            return Some(MeshPath { filtered: true, ..MeshPath::default() });
        }
        let (state, via) = match (device.kind, path.endpoint?) {
            (DeviceKind::Relayed, SocketAddr::V4(endpoint)) => {
                let (relay, _) =
                    self.relays.iter().find(|(_, block)| block.contains(*endpoint.ip()))?;
                (PathState::Relayed, self.peers.get(relay)?.member.hostname.clone())
            }
            (_, endpoint) => (PathState::Direct, endpoint.to_string()),
        };
        Some(MeshPath {
            state,
            via,
            round_trip_micros: u64::try_from(path.round_trip.as_micros()).ok()?,
            mtu: path.mtu(self.mtu).saturating_sub(VXLAN_OVERHEAD_V4),
            ..MeshPath::default()
        })
    }

    fn tick_generation(
        &mut self,
        generation: Generation,
        host: IpAddr,
        now: Duration,
        effects: &mut Vec<Effect>,
    ) {
        let [direct, relayed] = Device::pair(generation);
        let (public, relays) = (self.public(generation), self.usable_relays(direct));
        let count = u32::try_from(self.peers.len()).unwrap_or(u32::MAX);
        let in_use = PROBE_INTERVAL.max(INTERVAL_PER_NODE * count);
        let idle = (IDLE_INTERVAL_PER_NODE * count).min(MAX_IDLE_INTERVAL).max(in_use);
        for (id, peer) in &mut self.peers {
            let is_filtered = peer.is_filtered();
            let Some(tunnel) = peer.tunnels.get_mut(&generation) else { continue };
            let (key, to) = (tunnel.key, peer.member.address);

            let candidates =
                tunnel.candidates((peer.member.host, direct.port(self.ports)).into(), host);
            let (is_first, pause) =
                (tunnel.direct.is_untried(), DIRECT_PAUSES[usize::from(*id < self.node)]);
            if let Some(endpoint) = tunnel.direct.attempt(&candidates, pause, now) {
                // At the first, the kernel may still have a session from before this process.
                effects.extend((!is_first).then_some(Effect::Reset { device: direct, key }));
                effects.push(Effect::SetEndpoint { device: direct, key, endpoint });
            }

            let needs_relay = tunnel.direct.is_doubtful() || peer.selected == Some(relayed);
            if needs_relay {
                let blocks = relays.iter().filter(|(relay, _)| relay != id);
                let endpoint =
                    |block| SocketAddr::from((relay::alias(block, to), self.ports.control()));
                let mut candidates = Vec::from_iter(blocks.map(|(_, block)| endpoint(*block)));
                candidates.sort_by_key(|it| Some(*it) != tunnel.relayed.known);
                if let Some(endpoint) = tunnel.relayed.attempt(&candidates, RELAY_PAUSE, now) {
                    effects.push(Effect::SetEndpoint { device: relayed, key, endpoint });
                }
            } else {
                tunnel.relayed.restart();
            }

            let intervals = if peer.member.is_relay {
                Intervals { in_use: PROBE_INTERVAL, idle: PROBE_INTERVAL }
            } else {
                Intervals { in_use, idle }
            };
            let observed = tunnel.direct.known;
            for device in std::iter::once(direct).chain(needs_relay.then_some(relayed)) {
                for size in tunnel.path_mut(device.kind).probes(now, intervals, self.mtu) {
                    let probe = Probe {
                        is_reply: false,
                        sent_at: now,
                        size,
                        public,
                        observed,
                        is_filtered,
                    };
                    effects.push(Effect::Send { device, to, probe });
                }
            }
        }
    }

    /// Only those that answer on this very device, so that a generation's relayed paths outlive the
    /// generation before.
    fn usable_relays(&self, device: Device) -> Vec<(NodeId, Subnet)> {
        let usable = self.relays.iter().filter_map(|(id, block)| {
            let path = self.peers.get(id)?.path(device)?;
            // After a restart, one that has worked is used before it has answered.
            ((path.is_up || path.known.is_some()) && !path.is_doubtful()).then_some((*id, *block))
        });
        usable.collect()
    }

    /// Where a manager sees this node, if that is not its own address.
    fn public(&self, generation: Generation) -> Option<SocketAddr> {
        let host = self.own.as_ref()?.host;
        let tunnels =
            self.relays.keys().filter_map(|id| self.peers.get(id)?.tunnels.get(&generation));
        tunnels.filter(|it| it.direct.is_up).filter_map(|it| it.observed).find(|it| it.ip() != host)
    }

    fn any_public(&self) -> Option<SocketAddr> {
        self.order.generations().find_map(|generation| self.public(generation))
    }
}

fn alone(address: Ipv4Addr) -> Subnet {
    Subnet { address, prefix: 32 }
}
