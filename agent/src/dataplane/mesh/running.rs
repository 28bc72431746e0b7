//! The mesh's loop: brings keys, devices, peers and routes to what [`Paths`] asks for, and reports.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::time::Duration;

use agent_core::net::mesh::{Device, Effect, KnownPath, Paths, Route};
use model::object::Subnet;
use model::wire::mesh::{MeshOrder, MeshPorts, MeshReport, SUBNET};
use rtnetlink::packet_route::route::RouteType;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tracing::{debug, info, warn};
use transport::backoff::Backoff;
use wireguard::Settings;

use super::devices::{self, OpenDevice};
use super::socket::MeshSocket;
use super::store::{Keys, Store};
use super::{Event, MeshInput, control};
use crate::dataplane::kernel::links::Links;
use crate::dataplane::update;

/// Half the pause after an unanswered probe.
const TICK: Duration = Duration::from_millis(250);
/// How often the devices are read. That also shows whether they still exist.
const OBSERVE_INTERVAL: Duration = Duration::from_secs(1);
/// Links and routes are set again after this, and sooner while something does not work.
const RESYNC_INTERVAL: Duration = Duration::from_secs(60);
const REPAIR_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(10));
/// Probes and requests that wait for the loop.
const MAX_EVENTS: usize = 4_096;

/// Why the loop has ended. It leaves links and routes in place.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The orders have no mesh any more.
    Unordered,
    Released,
}

pub(super) struct RunningMesh {
    links: Links,
    store: Store,
    input: MeshInput,
    paths: Paths,
    started: Instant,
    keys: Keys,
    devices: BTreeMap<Device, OpenDevice>,
    socket: Option<MeshSocket>,
    /// As last set; `None` if the kernel may have others.
    routes: Option<BTreeMap<Subnet, Route>>,
    saved: Vec<KnownPath>,
    error: Option<String>,
    acknowledged: u64,
}

impl RunningMesh {
    pub async fn new(links: Links, store: Store, input: MeshInput) -> RunningMesh {
        let saved = store.paths().await;
        RunningMesh {
            paths: Paths::new(&input.orders, input.mtu, &saved),
            links,
            store,
            input,
            started: Instant::now(),
            keys: Keys::new(),
            devices: BTreeMap::new(),
            socket: None,
            routes: None,
            saved,
            error: None,
            acknowledged: 0,
        }
    }

    pub async fn run(
        mut self,
        inputs: &mut watch::Receiver<MeshInput>,
        report: &watch::Sender<Option<MeshReport>>,
    ) -> Outcome {
        let (sender, mut events) = mpsc::channel(MAX_EVENTS);
        let _control = control::listen(&self.store.directory, sender.clone())
            .inspect_err(|error| warn!(%error, "WireGuard's paths cannot be shown or handed over"));
        let (mut ticks, mut observations) = (interval(TICK), interval(OBSERVE_INTERVAL));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        observations.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut backoff, mut repair_at) = (REPAIR_BACKOFF, Instant::now());
        let mut resync_at = Instant::now();
        let successor = loop {
            let mut has_news = false;
            tokio::select! {
                Ok(()) = inputs.changed() => {
                    self.input = inputs.borrow_and_update().clone();
                    self.paths.follow(&self.input.orders, self.input.mtu, self.started.elapsed());
                    self.paths.set_silent(&self.input.findings.silent);
                    has_news = true;
                }
                Some(event) = events.recv() => {
                    match event {
                        Event::Release(successor) => break Some(successor),
                        Event::Describe(done) => drop(done.send(self.paths.describe())),
                        Event::Probe { device, from, probe, at } => {
                            let reply = self.paths.receive(device, from, probe, at - self.started);
                            self.perform(Vec::from_iter(reply)).await;
                        }
                    }
                    continue;
                }
                _ = observations.tick() => has_news = !self.observe().await,
                _ = ticks.tick() => {}
            }
            let orders = self.input.orders.clone();
            let Some(order) = &orders.cluster.mesh else { break None };
            let (now, is_broken) =
                (Instant::now(), self.error.is_some() || self.paths.has_outage());
            if now >= if is_broken { repair_at } else { resync_at } {
                (repair_at, resync_at) = (now + backoff.next_delay(), now + RESYNC_INTERVAL);
                (self.routes, has_news) = (None, true);
            } else if !is_broken {
                backoff.reset();
            }
            if has_news {
                let outcome = self.configure(order, &sender).await;
                self.note(outcome);
            }
            let effects = self.paths.tick(self.started.elapsed());
            let is_routed = self.route().await;
            self.perform(effects).await;
            let is_applied = self.input.applied_step == Some(order.step) && self.error.is_none();
            if is_applied
                && is_routed
                && self.paths.is_ready()
                && self.input.findings.allow(&orders)
            {
                self.acknowledged = order.step;
            }
            update(report, Some(self.report()));
        };
        self.close().await;
        successor.map_or(Outcome::Unordered, |_| Outcome::Released)
    }

    /// Does all that it can despite an error: a removed node must go from the devices that work.
    async fn configure(
        &mut self,
        order: &MeshOrder,
        events: &mpsc::Sender<Event>,
    ) -> io::Result<()> {
        let wanted = Vec::from_iter(Device::all(order));
        let mut outcome = self.ensure_keys(order).await;
        for (_, open) in Vec::from_iter(self.devices.extract_if(.., |it, _| !wanted.contains(it))) {
            open.close().await;
        }
        outcome = outcome.and(devices::remove_others(&self.links, &wanted).await);
        let mut indexes = BTreeMap::new();
        for device in wanted {
            match self.ensure_device(device).await {
                Ok(index) => _ = indexes.insert(index, device),
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
        if self.socket.is_none() {
            let socket = MeshSocket::open(self.ports(), events.clone()).await;
            let port = self.ports().control();
            self.socket =
                Some(socket.map_err(|error| io::Error::other(format!("{port}/udp: {error}")))?);
        }
        self.socket.iter().for_each(|socket| socket.set_devices(indexes.clone()));
        outcome
    }

    async fn ensure_keys(&mut self, order: &MeshOrder) -> io::Result<()> {
        if !self.keys.keys().copied().eq(order.generations()) {
            let keys = self
                .store
                .keys(self.input.orders.node.id, order.generations().collect(), self.keys.clone())
                .await;
            self.keys =
                keys.map_err(|error| io::Error::other(format!("saving its key: {error}")))?;
        }
        Ok(())
    }

    /// Returns the index of its link.
    async fn ensure_device(&mut self, device: Device) -> io::Result<u32> {
        let (name, port) = (device.name(), device.port(self.ports()));
        let MeshInput { orders, mtu, .. } = &self.input;
        let open = match self.devices.entry(device) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(place) => {
                let key = self.keys.get(&device.generation).ok_or(io::ErrorKind::NotFound)?.clone();
                let mtu = u16::try_from(*mtu).map_err(io::Error::other)?;
                let settings = Settings { name: name.clone(), key, port, mtu };
                let open = place.insert(OpenDevice::open(&self.links, settings).await?);
                self.routes = None;
                self.paths.opened(device);
                self.paths.observe(device, &open.observe().await?);
                open
            }
        };
        open.set_peers(self.paths.peers_of(device)).await?;
        let address = orders.mesh.get(&orders.node.id).map(|own| own.address);
        self.links.ensure_mesh_link(&name, *mtu, address).await.map_err(io::Error::other)
    }

    /// Reads the endpoints and saves the paths. Returns false if a device has gone.
    async fn observe(&mut self) -> bool {
        let mut is_whole = true;
        for (device, mut open) in std::mem::take(&mut self.devices) {
            let link = nix::net::if_::if_nametoindex(device.name().as_str());
            match link.map_err(io::Error::from).and(open.observe().await) {
                Ok(endpoints) => {
                    self.paths.observe(device, &endpoints);
                    self.devices.insert(device, open);
                }
                Err(error) => {
                    warn!(name = device.name(), %error, "this host has lost a WireGuard device; restoring it");
                    open.close().await;
                    is_whole = false;
                }
            }
        }
        let known = self.paths.known();
        if known != self.saved {
            if let Err(error) = self.store.save_paths(&known).await {
                warn!(%error, "cannot save WireGuard's paths");
            }
            self.saved = known;
        }
        is_whole
    }

    /// Returns whether all routes are in place. Those that are not are tried again at the next call.
    async fn route(&mut self) -> bool {
        let (wanted, old) = (self.paths.routes(), self.routes.take());
        let (mut set, mut outcome) = (BTreeMap::new(), Ok(()));
        for (to, route) in &wanted {
            if old.as_ref().and_then(|old| old.get(to)) != Some(route)
                && let Err(error) = self.links.set_mesh_route(*to, *route).await
            {
                outcome = Err(error);
                continue;
            }
            set.insert(*to, *route);
        }
        if old.is_none_or(|old| old.keys().any(|to| !wanted.contains_key(to))) {
            let keep = |to, kind| {
                to == SUBNET
                    || wanted
                        .get(&to)
                        .is_some_and(|it| (*it == Route::Local) == (kind == RouteType::Local))
            };
            outcome = outcome.and(self.links.ensure_mesh_unreachable().await);
            outcome = outcome.and(self.links.prune_mesh_routes(keep).await);
        }
        self.routes = Some(set);
        outcome.inspect_err(|error| debug!(%error, "a route of the mesh is missing")).is_ok()
    }

    async fn perform(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            let (Effect::Reset { device, .. }
            | Effect::SetEndpoint { device, .. }
            | Effect::Send { device, .. }) = effect;
            let Some(open) = self.devices.get_mut(&device) else { continue };
            let outcome = match effect {
                Effect::Reset { key, .. } => open.reset(key).await,
                Effect::SetEndpoint { key, endpoint, .. } => open.set_endpoint(key, endpoint).await,
                Effect::Send { to, probe, .. } => {
                    self.socket.iter().for_each(|socket| socket.send(device, to, &probe));
                    continue;
                }
            };
            if let Err(error) = outcome {
                debug!(name = device.name(), %error, "cannot change a peer");
            }
        }
    }

    fn note(&mut self, outcome: io::Result<()>) {
        let error = outcome.err().map(|error| error.to_string());
        match &error {
            _ if error == self.error => {}
            Some(error) => warn!(error, "WireGuard does not work"),
            None => info!("WireGuard works again"),
        }
        self.error = error;
    }

    fn report(&self) -> MeshReport {
        let is_open =
            |generation| self.devices.keys().any(|device| device.generation == generation);
        let keys = self.keys.iter().filter(|(generation, _)| is_open(**generation));
        MeshReport {
            step: self.acknowledged,
            keys: keys.map(|(generation, key)| (*generation, key.public())).collect(),
            implementation: self.devices.values().next().map(|open| open.implementation),
            error: self.error.clone(),
            ..self.paths.report(self.started.elapsed())
        }
    }

    async fn close(mut self) {
        self.observe().await;
        if let Some(socket) = self.socket {
            socket.close().await;
        }
        futures_util::future::join_all(self.devices.into_values().map(OpenDevice::close)).await;
    }

    fn ports(&self) -> MeshPorts {
        MeshPorts::below(self.input.orders.cluster.data_path_port)
    }
}
