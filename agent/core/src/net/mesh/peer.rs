//! Another node of the mesh: its paths, the endpoints to try, and the path that gets the traffic.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use model::wire::mesh::{Generation, MeshMember, MeshOrder, MeshPhase, PublicKey};

use super::path::Path;
use super::{Device, DeviceKind};

/// How long a node has no good path before that is reported: WireGuard repeats a lost handshake
/// after 5 s.
const GRACE: Duration = Duration::from_secs(15);

#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub member: Arc<MeshMember>,
    pub tunnels: BTreeMap<Generation, Tunnel>,
    /// It stays while no path works.
    pub selected: Option<Device>,
    /// Its data path port does not answer inside WireGuard.
    pub is_silent: bool,
    /// It says the same of this node.
    pub finds_us_silent: bool,
    has_worked: bool,
    /// When all paths were last down, for as long as its silence may stem from that.
    cut_at: Option<Duration>,
}

/// The two paths to one key of a node.
#[derive(Clone, Debug, Default)]
pub(super) struct Tunnel {
    pub key: PublicKey,
    pub direct: Path,
    pub relayed: Path,
    /// Where managers see the node, if it is behind NAT.
    pub public: Option<SocketAddr>,
    /// Where the node sees this one.
    pub observed: Option<SocketAddr>,
    quality: Quality,
    good_at: Duration,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Quality {
    #[default]
    Down,
    /// Relayed, though no NAT is in the way.
    Detour,
    Good,
}

/// What has been wrong with a node's paths for some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Unreachable,
    Blocked,
}

impl Tunnel {
    pub fn path(&self, kind: DeviceKind) -> &Path {
        match kind {
            DeviceKind::Direct => &self.direct,
            DeviceKind::Relayed => &self.relayed,
        }
    }

    pub fn path_mut(&mut self, kind: DeviceKind) -> &mut Path {
        match kind {
            DeviceKind::Direct => &mut self.direct,
            DeviceKind::Relayed => &mut self.relayed,
        }
    }

    /// The endpoints for the direct path, likeliest first. Two nodes behind NAT that both try the
    /// other's public one open the way for each other.
    pub fn candidates(&self, advertised: SocketAddr, own: IpAddr) -> Vec<SocketAddr> {
        // Hosts behind different NATs may have the same address.
        let advertised = Some(advertised).filter(|it| it.ip() != own);
        let others = [advertised, self.public].into_iter().filter(|it| *it != self.direct.known);
        std::iter::once(self.direct.known).chain(others).flatten().collect()
    }
}

impl Peer {
    pub fn new(member: Arc<MeshMember>) -> Peer {
        Peer {
            member,
            tunnels: BTreeMap::new(),
            selected: None,
            is_silent: false,
            finds_us_silent: false,
            has_worked: false,
            cut_at: None,
        }
    }

    /// Keeps the tunnels whose key is still the member's, and adds the others.
    pub fn follow(&mut self, member: &Arc<MeshMember>, order: &MeshOrder, now: Duration) {
        let mut old = std::mem::take(&mut self.tunnels);
        for generation in order.generations() {
            let Some(&key) = member.keys.get(&generation) else { continue };
            let kept = old.remove(&generation).filter(|tunnel| tunnel.key == key);
            let previous = self.tunnels.values().last();
            let (direct, relayed) = previous
                .map(|it| (it.direct.successor(), it.relayed.successor()))
                .unwrap_or_default();
            let new = Tunnel { key, direct, relayed, good_at: now, ..Tunnel::default() };
            self.tunnels.insert(generation, kept.unwrap_or(new));
        }
        self.selected = self.selected.filter(|it| self.tunnels.contains_key(&it.generation));
        self.member = member.clone();
    }

    /// Rates the tunnels and selects the best path; of equals, that with the newer key.
    /// `own_public` is where managers see this node, if it is behind NAT.
    pub fn select(&mut self, own_public: Option<SocketAddr>, now: Duration) {
        let has_nat = own_public.is_some() || self.tunnels.values().any(|it| it.public.is_some());
        for tunnel in self.tunnels.values_mut() {
            tunnel.quality = match (tunnel.direct.is_up, tunnel.relayed.is_up) {
                (false, false) => Quality::Down,
                (false, true) if !has_nat => Quality::Detour,
                (true, _) | (false, true) => Quality::Good,
            };
            if tunnel.quality == Quality::Good || !self.member.alive {
                tunnel.good_at = now;
            }
        }
        let best = self.working().max_by_key(|device| (self.quality(device.generation), *device));
        self.selected = best.or(self.selected).or(self.direct_device());
        self.has_worked |= best.is_some();
        self.cut_at = match best {
            None => self.has_worked.then_some(now),
            Some(_) => self.cut_at.filter(|it| now < *it + GRACE),
        };
    }

    /// The newest direct device that works, or else the oldest.
    pub fn direct_device(&self) -> Option<Device> {
        let working = self.working().filter(|device| device.kind == DeviceKind::Direct).max();
        working.or(self.paths().map(|(device, _)| device).next())
    }

    pub fn path(&self, device: Device) -> Option<&Path> {
        Some(self.tunnels.get(&device.generation)?.path(device.kind))
    }

    pub fn paths(&self) -> impl Iterator<Item = (Device, &Path)> {
        self.tunnels.iter().flat_map(|(generation, tunnel)| {
            Device::pair(*generation).map(|device| (device, tunnel.path(device.kind)))
        })
    }

    /// Whether its paths are as the phase demands.
    pub fn is_ready_for(&self, order: &MeshOrder) -> bool {
        let (old, new) = (self.quality(order.generation), self.quality(order.generation.next()));
        match order.phase {
            MeshPhase::Steady => true,
            MeshPhase::Checking => !self.member.alive || old.min(new) == Quality::Good,
            // Also if it counts as down: it may be cut off from the managers only.
            MeshPhase::Rotating => new >= old,
        }
    }

    /// Whether WireGuard reaches it, and traffic does not.
    pub fn is_filtered(&self) -> bool {
        self.is_silent && self.cut_at.is_none() && self.working().next().is_some()
    }

    pub fn fault(&self, now: Duration) -> Option<Fault> {
        if self.is_silent {
            return Some(Fault::Unreachable);
        }
        let is_faulty = self.tunnels.values().any(|tunnel| now >= tunnel.good_at + GRACE);
        is_faulty.then(|| self.working().next().map_or(Fault::Unreachable, |_| Fault::Blocked))
    }

    fn working(&self) -> impl Iterator<Item = Device> {
        self.paths().filter(|(_, path)| path.is_up).map(|(device, _)| device)
    }

    fn quality(&self, generation: Generation) -> Quality {
        self.tunnels.get(&generation).map_or(Quality::Down, |tunnel| tunnel.quality)
    }
}
