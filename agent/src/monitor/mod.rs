//! Samples the host and its containers, keeps their usage for a day, and raises the host's alerts.
//!
//! The history stays on this node, and managers fetch it when a client asks, so measuring costs the leader
//! nothing. The rules are in `agent_core::usage` and `agent_core::alerts`.

mod clock_skew;
mod forwarding;
mod host;
mod late_disks;
mod relays;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_core::alerts;
use agent_core::net::forward_probe;
use agent_core::usage::{Reading, TaskReading, UsageCounters, UsageStore};
use http::Method;
use model::TaskId;
use model::object::{HostAlert, HostConditions, NodeDescription};
use model::wire::agent_call::SAMPLE_INTERVAL;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use self::host::FileSystem;
use crate::clock;
use crate::dataplane::Networking;
use crate::disk::{self, Care};
use crate::engine::http::UnixEndpoint;
use crate::metrics::containers::{self, ContainerStats};
use crate::transport::{Identity, LeaderLink};

/// The history, in the agent's data directory.
pub const USAGE_FILE: &str = "usage.json";

/// The second sample comes early, so that a new node has rates at once.
const FIRST_INTERVAL: Duration = Duration::from_secs(2);
/// Samples between two saves: a power failure loses five minutes of history.
const SAVE_EVERY: u64 = 20;
/// Failed samples in a row after which the engine is reported; one may be a restart.
const ENGINE_FAILURES: u32 = 2;
const ENGINE_TIMEOUT: Duration = Duration::from_secs(5);
const BUSY_ENGINE_TIMEOUT: Duration = Duration::from_secs(20);

/// The node's usage history. Clones share it.
pub type SharedUsage = Arc<Mutex<UsageStore>>;

/// What is watched, and where the results go.
pub struct Monitor {
    pub engine: UnixEndpoint,
    pub data_dir: PathBuf,
    /// The certificate of the API over TCP, if that is on.
    pub api_certificate: Option<PathBuf>,
    pub identity: watch::Receiver<Arc<Identity>>,
    pub leader: LeaderLink,
    pub socket_alert: watch::Receiver<Option<HostAlert>>,
    pub usage: SharedUsage,
    pub net: Arc<dyn Networking>,
    /// Says that the engine has gone or come back.
    pub engine_changed: Arc<Notify>,
    /// Alerts are written here directly, because whoever else describes the host waits for the engine.
    pub description: watch::Sender<NodeDescription>,
}

/// What one sample needs of those before it.
#[derive(Default)]
struct SamplerState {
    relays: relays::RelayCheck,
    forwarding: forwarding::ForwardingCheck,
    late_disks: late_disks::LateDiskCheck,
    skew: clock_skew::SkewCheck,
    engine_root: Option<PathBuf>,
    engine_failures: u32,
    /// Its stream of events has ended since it last answered.
    is_engine_suspect: bool,
    /// By device.
    disk_thresholds: BTreeMap<u64, Option<u8>>,
}

impl Monitor {
    /// Samples until `stop`, then saves the history.
    pub async fn run(self, stop: CancellationToken) {
        let saved = tokio::fs::read(self.data_dir.join(USAGE_FILE)).await.unwrap_or_default();
        // A missing or damaged file costs only the charts.
        *self.usage.lock() = serde_json::from_slice(&saved).unwrap_or_default();
        drop(saved);
        let mut state = SamplerState::default();
        for round in 1.. {
            let sample = async {
                self.sample(&mut state).await;
                let is_early = round == 1 || state.engine_failures == 1;
                let pause = if is_early { FIRST_INTERVAL } else { SAMPLE_INTERVAL };
                state.is_engine_suspect |=
                    tokio::time::timeout(pause, self.engine_changed.notified()).await.is_ok();
            };
            if stop.run_until_cancelled(sample).await.is_none() {
                break;
            }
            if round % SAVE_EVERY == 0 {
                self.save().await;
            }
        }
        self.save().await;
    }

    async fn sample(&self, state: &mut SamplerState) {
        if state.engine_root.is_none() || state.engine_failures > 0 {
            let info = self.engine.get("/info", ENGINE_TIMEOUT).await;
            let root = info.ok().and_then(|info| info["DockerRootDir"].as_str().map(PathBuf::from));
            state.engine_root = root.or(state.engine_root.take());
        }
        let stats = containers::stats(&self.engine).await;
        // A busy engine may be late with its statistics.
        let timeout = if state.is_engine_suspect { ENGINE_TIMEOUT } else { BUSY_ENGINE_TIMEOUT };
        let is_up =
            stats.is_some() || self.engine.call(Method::GET, "/_ping", None, timeout).await.is_ok();
        state.is_engine_suspect &= !is_up;
        state.engine_failures = if is_up { 0 } else { state.engine_failures + 1 };
        let paths: Vec<PathBuf> =
            state.engine_root.iter().chain([&self.data_dir]).cloned().collect();
        let read = spawn_blocking(move || {
            let mut disks: Vec<_> =
                paths.iter().filter_map(|path| host::file_system(path)).collect();
            disks.dedup_by_key(|disk| disk.device);
            (host::counters(), disks)
        });
        let Ok((counters, disks)) = read.await else { return };
        let (disk_used, disk_capacity) = disks.first().map_or((0, 0), |d| (d.used, d.capacity));
        self.usage.lock().record(Reading {
            at: clock::now(),
            wall: clock::wall(),
            host: UsageCounters { disk: disk_used as f64, ..counters },
            disk_capacity,
            tasks: stats.iter().flatten().filter_map(task_reading).collect(),
        });
        let mut raised = self.certificate_alerts().await;
        raised.extend(disks.iter().filter_map(|disk| state.disk_alert(disk)));
        raised.extend(self.socket_alert.borrow().clone());
        let desired = self.net.desired();
        let probes = forward_probe::probes(&desired.orders, &desired.local);
        let running = Vec::from_iter(desired.local.iter().map(|it| it.task));
        let engine_root = state.engine_root.as_deref();
        let list = self.data_dir.join(crate::data_disks::LIST);
        let (mounts, forwarding, relays, skew) = tokio::join!(
            state.late_disks.alert(&self.engine, engine_root, list, &desired.orders, running),
            state.forwarding.alert(probes),
            state.relays.alert(&desired.orders),
            state.skew.alert(&self.leader)
        );
        raised.extend(mounts.into_iter().chain(forwarding).chain(relays).chain(skew));
        let threshold = disks.first().and_then(|disk| state.disk_thresholds[&disk.device]);
        let conditions = HostConditions {
            engine_down: state.engine_failures >= ENGINE_FAILURES,
            disk_pressure: threshold.is_some(),
            disk_full: disks.first().is_some_and(|it| {
                alerts::is_full(threshold, it.capacity - it.used, it.inodes_percent)
            }),
        };
        raised.extend(conditions.engine_down.then(alerts::engine_down));
        self.description.send_if_modified(|description| {
            let is_new = (&description.alerts, description.conditions) != (&raised, conditions);
            (description.alerts, description.conditions) = (raised, conditions);
            is_new
        });
        if let Some(counters) = self.net.traffic().await {
            self.usage.lock().traffic.record(counters, clock::wall());
        }
    }

    async fn certificate_alerts(&self) -> Vec<HostAlert> {
        let (identity, now) = (self.identity.borrow().clone(), clock::wall());
        let node = alerts::certificate(
            "the node certificate",
            (identity.valid_from, identity.valid_to),
            now,
            "It could not be renewed. On that host, `journalctl -u swarmctl-agent` shows why. Once it is invalid, a worker needs the command of `swarmctl token worker`.",
        );
        let api = async {
            let path = self.api_certificate.as_ref()?;
            let validity = transport::certificate::validity(&tokio::fs::read(path).await.ok()?)?;
            let remedy = format!(
                "Replace {} and its key; no restart is needed. `swarmctl cluster up` renews one that it has issued.",
                path.display()
            );
            alerts::certificate("the certificate of the API", validity, now, &remedy)
        };
        node.into_iter().chain(api.await).collect()
    }

    async fn save(&self) {
        let (usage, path) = (self.usage.clone(), self.data_dir.join(USAGE_FILE));
        let saved = spawn_blocking(move || {
            let bytes = serde_json::to_vec(&*usage.lock())?;
            disk::write(&path, &bytes, Care::Quick)
        });
        if let Ok(Err(error)) = saved.await {
            tracing::warn!(%error, "cannot save the usage history");
        }
    }
}

impl SamplerState {
    fn disk_alert(&mut self, disk: &FileSystem) -> Option<HostAlert> {
        let (percent, resource) =
            (disk.space_percent, "space").max((disk.inodes_percent, "inodes"));
        let reached = self.disk_thresholds.entry(disk.device).or_default();
        *reached = alerts::disk_threshold(percent, *reached);
        reached.map(|threshold| alerts::disk(&disk.path, resource, threshold))
    }
}

fn task_reading(stats: &ContainerStats) -> Option<(TaskId, TaskReading)> {
    let (service, task) = stats.ids?;
    let slot = stats.slot_name.rsplit('.').next()?.to_owned();
    Some((task, TaskReading { service, slot, counters: stats.usage.counters }))
}
