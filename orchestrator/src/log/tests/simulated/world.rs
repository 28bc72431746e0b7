//! The managers, their watchers, and what they and the clients have seen.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::Router;
use futures_util::future::BoxFuture;
use model::NodeId;
use tempfile::TempDir;
use zeroize::Zeroizing;

use super::super::toy::{Toy, config, node};
use super::api;
use super::history::{Operation, is_linearizable};
use super::network::SimNetwork;
use crate::forward;
use crate::log::history::REPLACED_BY;
use crate::log::open::LogParts;
use crate::log::seal::Seal;
use crate::log::store::simulated::{DiskImage, SimulatedDisk};
use crate::log::threads::RaftThreads;
use crate::log::time::{Instant, sleep, timeout};
use crate::log::{
    Incarnation, Leadership, Log, LogConfig, PublishedState, RaftTiming, WatchEvent, latest,
};

/// Entries between two snapshots: few, so that some are taken and sent in every run.
const SNAPSHOT_EVERY: u64 = 25;

/// A host's identity and storage, which outlive the manager.
#[derive(Clone)]
pub(super) struct SimHost {
    pub(super) node: NodeId,
    pub(super) disk: SimulatedDisk,
    folder: Arc<TempDir>,
}

impl SimHost {
    fn new(number: u64, seed: u64) -> SimHost {
        SimHost {
            node: node(u128::from(number)),
            disk: SimulatedDisk::new(seed * 1_000 + number),
            folder: Arc::new(tempfile::tempdir().expect("a folder")),
        }
    }
}

/// A backup of a host's disks.
pub(super) struct Saved {
    log: DiskImage,
    files: Vec<(PathBuf, Vec<u8>)>,
}

impl SimHost {
    /// A copy of what is on its disks.
    pub(super) fn save(&self) -> Saved {
        let folder = self.folder.path().join("snapshots");
        let files = fs::read_dir(&folder).into_iter().flatten().map(|entry| {
            let path = entry.expect("an entry").path();
            let content = fs::read(&path).expect("a file");
            (path, content)
        });
        Saved { files: files.collect(), log: self.disk.save() }
    }

    /// Nothing is left: the node was a worker meanwhile. Its manager must not run.
    pub(super) fn wipe(&self) {
        for entry in fs::read_dir(self.folder.path()).expect("the folder") {
            let path = entry.expect("an entry").path();
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
                .expect("removed");
        }
        self.disk.put_back(&DiskImage::default());
    }

    /// Restores an older copy. Its manager must not be running.
    pub(super) fn put_back(&self, saved: &Saved) {
        let folder = self.folder.path().join("snapshots");
        fs::remove_dir_all(&folder).expect("removed");
        fs::create_dir(&folder).expect("made");
        for (path, content) in &saved.files {
            fs::write(path, content).expect("written");
        }
        self.disk.put_back(&saved.log);
    }
}

#[derive(Default)]
pub(super) struct Observations {
    pub(super) moments: u64,
    pub(super) operations: BTreeMap<String, Vec<Operation>>,
    /// The state at each position of each history, as the first who had it had it.
    states: BTreeMap<(Incarnation, u64), Toy>,
    leaders: BTreeMap<u64, NodeId>,
    problems: Vec<String>,
    trace: Vec<String>,
}

pub(super) struct SimCluster {
    pub(super) network: SimNetwork,
    seed: u64,
    timing: RaftTiming,
    hosts: Mutex<Vec<SimHost>>,
    /// Hosts that are being stopped, started or replaced.
    busy: Mutex<BTreeSet<usize>>,
    seal: Arc<Seal>,
    began: Instant,
    logs: Mutex<Vec<Option<Log<Toy>>>>,
    /// The client API of each manager.
    local: Mutex<BTreeMap<usize, Router>>,
    seen: Mutex<Observations>,
    /// Clients stop sending requests.
    pub(super) over: AtomicBool,
}

impl SimCluster {
    pub(super) fn new(seed: u64, managers: u64) -> Arc<SimCluster> {
        SimCluster::with_timing(seed, managers, RaftTiming::default())
    }

    pub(super) fn with_timing(seed: u64, managers: u64, timing: RaftTiming) -> Arc<SimCluster> {
        Arc::new(SimCluster {
            network: SimNetwork::new(seed),
            seed,
            timing,
            hosts: Mutex::new((1..=managers).map(|number| SimHost::new(number, seed)).collect()),
            busy: Mutex::default(),
            seal: Arc::new(Seal::new(&Zeroizing::new([9; 32])).expect("random bytes")),
            began: Instant::now(),
            logs: Mutex::new((0..managers).map(|_| None).collect()),
            local: Mutex::default(),
            seen: Mutex::default(),
            over: AtomicBool::new(false),
        })
    }

    pub(super) fn seen(&self) -> MutexGuard<'_, Observations> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn logs(&self) -> MutexGuard<'_, Vec<Option<Log<Toy>>>> {
        self.logs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many hosts there are.
    pub(super) fn size(&self) -> usize {
        self.hosts.lock().unwrap_or_else(PoisonError::into_inner).len()
    }

    pub(super) fn host(&self, at: usize) -> SimHost {
        self.hosts.lock().unwrap_or_else(PoisonError::into_inner)[at].clone()
    }

    /// Another node, with nothing on its disk, takes the place of a host.
    pub(super) fn replace(&self, at: usize) {
        let mut hosts = self.hosts.lock().unwrap_or_else(PoisonError::into_inner);
        let number = hosts.iter().map(|host| host.node.0.0).max().unwrap_or(0) + 1;
        let number = u64::try_from(number).expect("few hosts");
        hosts[at] = SimHost::new(number, self.seed);
        drop(hosts);
        self.note(format!("{at} is now node {number}"));
    }

    /// Claims the host for the caller to stop and start; false if it is already claimed.
    pub(super) fn take(&self, at: usize) -> bool {
        self.busy.lock().unwrap_or_else(PoisonError::into_inner).insert(at)
    }

    pub(super) fn give_back(&self, at: usize) {
        self.busy.lock().unwrap_or_else(PoisonError::into_inner).remove(&at);
    }

    pub(super) fn note(&self, what: impl std::fmt::Display) {
        let line = format!("{:>6} {what}", self.began.elapsed().as_millis());
        if std::env::var_os("RAFT_TRACE").is_some() {
            println!("{line}");
        }
        self.seen().trace.push(line);
    }

    pub(super) fn problem(&self, what: String) {
        self.note(format!("PROBLEM {what}"));
        self.seen().problems.push(what);
    }

    pub(super) fn log(&self, host: usize) -> Option<Log<Toy>> {
        self.logs()[host].clone()
    }

    /// The client API of a host's manager.
    pub(super) fn local(&self, at: usize) -> Router {
        self.local.lock().unwrap_or_else(PoisonError::into_inner)[&at].clone()
    }

    /// The manager that claims to be the leader.
    pub(super) fn leader(&self) -> Option<(usize, Log<Toy>)> {
        let logs = self.logs();
        let leads = |log: &&Log<Toy>| log.leadership().is_leading;
        let found = logs.iter().enumerate().find(|(_, l)| l.as_ref().is_some_and(|l| leads(&l)));
        found.and_then(|(at, log)| Some((at, log.clone()?)))
    }

    /// The manager of a host starts with what is on its disk. The power may go meanwhile, `cuts`
    /// after this many writes; then it starts again.
    pub(super) async fn start(self: &Arc<Self>, at: usize, cuts: Option<u32>) {
        let host = self.host(at);
        for writes in [cuts, None] {
            let before = host.disk.power_cuts();
            host.disk.cut_power_in(writes);
            let began = self.begin(at, &host, None).await;
            host.disk.cut_power_in(None);
            if host.disk.power_cuts() == before {
                if let Err(why) = began {
                    self.problem(format!("{at} does not start: {why}"));
                }
                return;
            }
            self.note(format!("{at} loses power as it starts"));
            self.network.unplug(host.node);
            let half_started = self.logs()[at].take();
            if let Some(log) = half_started {
                end(log).await;
            }
        }
    }

    /// Forces a host's manager to continue as the only one.
    pub(super) async fn start_alone(self: &Arc<Self>, at: usize) -> Result<(), String> {
        let host = self.host(at);
        self.note(format!("{at} is told to go on alone"));
        self.begin(at, &host, Some(host.node.to_string())).await
    }

    async fn begin(
        self: &Arc<Self>,
        at: usize,
        host: &SimHost,
        alone: Option<String>,
    ) -> Result<(), String> {
        let line = self.network.line(host.node);
        let life = line.life;
        let store = host.disk.open(self.seal.clone()).map_err(|e| e.to_string())?;
        let config = LogConfig {
            timing: self.timing,
            snapshot_every: SNAPSHOT_EVERY,
            alone,
            ..config(host.node, host.folder.path())
        };
        let seal = self.seal.clone();
        let carrier = Arc::new(line.clone());
        let parts = LogParts { seal, store, threads: RaftThreads::lent(), carrier };
        if config.alone.is_some() {
            // Its port is open but not served yet.
            let waits = Router::new().fallback(std::future::pending::<()>);
            self.network.plug(host.node, life, waits);
        }
        let log = Log::begin(config, parts).await.map_err(|e| e.to_string())?;
        let api = api::api(log.clone());
        let others = log.routes().merge(forward::managers(log.clone(), api.clone()));
        self.network.plug(host.node, life, others);
        let local = forward::local(log.clone(), line, api);
        self.local.lock().unwrap_or_else(PoisonError::into_inner).insert(at, local);
        self.note(format!("{at} runs, from position {}", log.state().position));
        tokio::spawn(self.clone().watch(at, log.clone()));
        tokio::spawn(self.clone().watch_leadership(at, host.node, log.clone()));
        tokio::spawn(self.clone().supervise(at, host.disk.clone(), log.watch_leadership()));
        self.logs()[at] = Some(log);
        Ok(())
    }

    /// Restarts a manager that has exited, as the agent does.
    fn supervise(
        self: Arc<Self>,
        at: usize,
        disk: SimulatedDisk,
        mut leadership: latest::Receiver<Leadership>,
    ) -> BoxFuture<'static, ()> {
        let cuts = disk.power_cuts();
        Box::pin(async move {
            while leadership.changed().await.is_ok() {}
            // Managers are stopped at the end; one that exits early is reported as missing.
            let over = self.over.load(Ordering::Relaxed);
            if over || disk.power_cuts() != cuts || !self.take(at) {
                return;
            }
            let ended = self.logs()[at].take();
            if let Some(log) = ended {
                self.note(format!("{at} has ended by itself"));
                let replaced = log.0.store.kept::<serde_json::Value>(REPLACED_BY);
                if !matches!(replaced, Ok(Some(by)) if !by.is_null()) {
                    self.problem(format!("the log of {at} ends without a reason"));
                }
                self.network.unplug(self.host(at).node);
                log.0.store.clone().close().await;
                end(log).await;
                self.start(at, None).await;
            }
            self.give_back(at);
        })
    }

    /// The power of a host goes: now, or in the middle of a write, after this many more.
    pub(super) async fn crash(&self, at: usize, writes: Option<u32>) {
        let host = self.host(at);
        let before = host.disk.power_cuts();
        if writes.is_some() {
            host.disk.cut_power_in(writes);
            for _ in 0..300 {
                if host.disk.power_cuts() > before {
                    break;
                }
                sleep(Duration::from_millis(1)).await;
            }
        }
        self.network.unplug(host.node);
        let torn = host.disk.power_cuts() > before;
        if !torn {
            host.disk.cut_power();
        }
        let Some(log) = self.logs()[at].take() else { return };
        let how = if torn { " as it writes" } else { "" };
        self.note(format!("{at} loses power{how}"));
        end(log).await;
    }

    /// Stops a manager gracefully.
    pub(super) async fn stop(&self, at: usize) {
        let Some(log) = self.logs()[at].take() else { return };
        self.note(format!("{at} is told to stop"));
        let host = self.host(at);
        let _ = timeout(Duration::from_secs(5), log.stop()).await;
        self.network.unplug(host.node);
        host.disk.cut_power();
        end(log).await;
    }

    /// Follows one incarnation of a manager: every entry comes once, complete and in order.
    async fn watch(self: Arc<Self>, at: usize, log: Log<Toy>) {
        let (start, mut changes) = log.watch();
        drop(log);
        let (mut position, mut puts) = (start.position, start.state.puts);
        self.agree(at, &start);
        while let Some(event) = changes.next().await {
            match event {
                WatchEvent::Update(update) => {
                    let after = &update.after;
                    let came = update.applied.len() as u64;
                    let in_order = update.applied.windows(2).all(|two| two[0].0 < two[1].0);
                    let first = update.applied.first().map_or(u64::MAX, |(at, _)| *at);
                    if puts + came != after.state.puts || !in_order || first <= position {
                        self.problem(format!(
                            "the watch of {at} had {puts} puts at {position}, got {came} from \
                             {first} on, and is to have {} at {}",
                            after.state.puts, after.position
                        ));
                    }
                    (position, puts) = (after.position, after.state.puts);
                    self.agree(at, after);
                }
                WatchEvent::Reset(state) => {
                    if state.position < position {
                        self.problem(format!("the watch of {at} goes back from {position}"));
                    }
                    (position, puts) = (state.position, state.state.puts);
                    self.agree(at, &state);
                }
            }
        }
    }

    /// Equal positions, equal states.
    pub(super) fn agree(&self, at: usize, published: &PublishedState<Toy>) {
        let position = published.position;
        let Some(history) = self.log(at).map(|log| log.incarnation()) else { return };
        let same = {
            let mut seen = self.seen();
            let known = seen
                .states
                .entry((history, position))
                .or_insert_with(|| (*published.state).clone());
            *known == *published.state
        };
        if !same {
            self.problem(format!("{at} has another state than others at {position}"));
        }
    }

    async fn watch_leadership(self: Arc<Self>, at: usize, node: NodeId, log: Log<Toy>) {
        let mut leadership = log.watch_leadership();
        drop(log);
        loop {
            let now = leadership.borrow_and_update().clone();
            if now.is_leading {
                let first = *self.seen().leaders.entry(now.term).or_insert(node);
                if first != node {
                    self.problem(format!("{node} and {first} lead term {}", now.term));
                }
                self.note(format!("{at} leads term {}", now.term));
            }
            if leadership.changed().await.is_err() {
                return;
            }
        }
    }

    /// The violations, or else the trace.
    pub(super) fn verdict(&self) -> Result<Vec<String>, String> {
        let mut seen = self.seen();
        let histories = std::mem::take(&mut seen.operations);
        for (key, operations) in &histories {
            if !is_linearizable(operations) {
                seen.problems.push(format!("what clients saw of {key} is not linearizable"));
            }
        }
        let operations: usize = histories.values().map(Vec::len).sum();
        let terms = seen.leaders.len();
        seen.trace.push(format!("{operations} operations, {terms} leaders"));
        if seen.problems.is_empty() {
            return Ok(std::mem::take(&mut seen.trace));
        }
        Err(seen.problems.join("; "))
    }
}

/// Drops the manager's remaining in-memory state.
pub(super) async fn end(log: Log<Toy>) {
    let _ = timeout(Duration::from_secs(20), log.0.raft.shutdown()).await;
    log.abandon();
}
