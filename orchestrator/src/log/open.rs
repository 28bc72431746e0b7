//! Opens this manager's log: settings, threads, storage, recovery.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use model::{Millis, NodeId};
use openraft::errors::{InitializeError, RaftError};
use openraft::{BasicNode, SnapshotPolicy};
use std::collections::BTreeMap;

use super::catch_up::{self, CatchUp};
use super::commit_floor::{self, CommitFloor};
use super::group_commit::GroupCommit;
use super::history::{self, History};
use super::lag::{self, Lag};
use super::leader_timeout::{self, LeaderTimeout};
use super::leadership::{self, Leadership};
use super::level::{self, LevelSource};
use super::net::RaftPeers;
use super::seal::{DATA_KEY, Seal, SealError, SecretKey};
use super::snapshot::Snapshots;
use super::state_machine::{Driver, Publisher, StateMachine};
use super::store::Store;
use super::threads::RaftThreads;
use super::types::Voter;
use super::{Log, LogInner, Raft, SNAPSHOTS, alone, latest};
use crate::transport::{Carrier, Pool};

/// Where and how to open the log.
#[derive(Clone)]
pub struct LogConfig {
    pub node: NodeId,
    /// This manager's own directory; created if it is missing.
    pub folder: PathBuf,
    pub timing: RaftTiming,
    /// Entries between two snapshots. The log keeps twice as many behind a snapshot.
    pub snapshot_every: u64,
    /// Opens the data key where it is locked.
    pub unlock: Option<SecretKey>,
    /// Become the only voter, at this address, regardless of earlier voters: for when most managers
    /// are lost permanently. Refused while they answer.
    pub alone: Option<String>,
    pub level: LevelSource,
}

/// Raft's timing. The time from leader loss to the next write is about `election_max` (the lease,
/// during which no other is elected) plus the shortest of the followers' random election timeouts.
#[derive(Clone, Copy, Debug)]
pub struct RaftTiming {
    /// The leader's heartbeat interval, and the timeout of each heartbeat. The lease must outlast
    /// two lost ones.
    pub heartbeat: Duration,
    /// Shortest wait, after the lease, before an election.
    pub election_min: Duration,
    /// Longest such wait, and the lease.
    pub election_max: Duration,
    /// How long a proposal waits for its answer.
    pub propose: Duration,
}

/// The lease of managers of the first release, which may be among the voters while hosts are
/// upgraded: this long after a heartbeat they may elect another leader.
const MIN_LEASE: Duration = Duration::from_millis(260);

impl Default for RaftTiming {
    /// The next write about 0.75 s after a leader is lost and below 1 s, for managers whose answers
    /// take up to 300 ms: far apart, or busy. An election needs 0.8 s without a heartbeat.
    fn default() -> Self {
        RaftTiming {
            heartbeat: Duration::from_millis(330),
            election_min: Duration::from_millis(340),
            election_max: Duration::from_millis(460),
            propose: Duration::from_secs(5),
        }
    }
}

impl RaftTiming {
    /// For managers whose answers take `factor` times as long.
    #[must_use]
    pub fn times(self, factor: u32) -> RaftTiming {
        RaftTiming {
            heartbeat: self.heartbeat * factor,
            election_min: self.election_min * factor,
            election_max: self.election_max * factor,
            propose: self.propose * factor,
        }
    }

    /// How long a lease that has run out is waited for before the leader counts as lost. Long, for
    /// on a starved machine it comes back; a leader that was replaced learns of it at once.
    pub(super) fn lease_wait(self) -> Duration {
        self.election_max * 6
    }

    /// How long after a quorum's acknowledgement reads are served locally; after it a quorum is
    /// consulted. Below every voter's lease by a tenth, for clocks that run at different speeds.
    pub(super) fn read_lease(self) -> Duration {
        self.election_max.min(MIN_LEASE) * 9 / 10
    }
}

/// Why the log does not open. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("the manager's folder {} cannot be used", folder.display())]
    Folder { folder: PathBuf, source: io::Error },
    #[error("the manager's data key does not open")]
    Key(#[from] SealError),
    #[error("the log in {} does not open", file.display())]
    Store { file: PathBuf, source: io::Error },
    #[error("the snapshots in {} cannot be read", folder.display())]
    Snapshots { folder: PathBuf, source: io::Error },
    #[error("the raft settings do not fit together: {0}")]
    Timing(String),
    #[error("raft does not start: {0}")]
    Raft(String),
    #[error("this manager is in a cluster already")]
    InCluster,
    #[error("the log contains no membership")]
    Members { source: io::Error },
    #[error(
        "{answer} of {all} managers answer (this one and {managers}): the cluster has not lost its majority, and a forced start \
         would split it. Managers that are lost are removed with `swarmctl node demote NAME` and `swarmctl node rm NAME`; to leave running ones behind all \
         the same, stop them first (systemctl stop swarmctl-agent)"
    )]
    Majority { answer: usize, all: usize, managers: String },
}

/// The dependencies of a log.
pub(super) struct LogParts {
    pub(super) seal: Arc<Seal>,
    pub(super) store: Store,
    pub(super) threads: RaftThreads,
    pub(super) carrier: Arc<dyn Carrier>,
}

impl<M: StateMachine> Log<M> {
    /// Opens the log in `config.folder`, and rejoins the cluster recorded in it.
    ///
    /// A log that is new takes part in nothing until it is [`Log::bootstrap`]ped, or until a leader
    /// adds this manager.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub async fn open(config: LogConfig, pool: Arc<Pool>) -> Result<Log<M>, OpenError> {
        let folder = &config.folder;
        let in_folder = |source| OpenError::Folder { folder: folder.clone(), source };
        std::fs::create_dir_all(folder).map_err(in_folder)?;
        let seal = Arc::new(Seal::open(&folder.join(DATA_KEY), config.unlock.as_ref())?);
        let file = folder.join("log.redb");
        let store =
            Store::open(&file, seal.clone()).map_err(|source| OpenError::Store { file, source })?;
        let threads = RaftThreads::start().map_err(in_raft)?;
        Log::begin(config, LogParts { seal, store, threads, carrier: Arc::new(pool) }).await
    }

    /// Takes part with these parts.
    pub(super) async fn begin(config: LogConfig, parts: LogParts) -> Result<Log<M>, OpenError> {
        let LogConfig { node, folder, timing, snapshot_every, unlock: _, alone, level } = config;
        let LogParts { seal, store, threads, carrier } = parts;
        let in_store = |source| OpenError::Store { file: folder.join("log.redb"), source };
        let kept = folder.join(SNAPSHOTS);
        let snapshots = Snapshots::open(&kept, seal)
            .map_err(|source| OpenError::Snapshots { folder: kept, source })?;
        let snapshots = Arc::new(snapshots);
        level::settle(&store, &level, &*carrier, timing).await.map_err(in_store)?;
        let (mut history, mut refused) = History::open(&store).await.map_err(in_store)?;
        if let Some(address) = alone {
            let peers = RaftPeers::new(carrier.clone(), timing, snapshots.clone(), history.clone());
            alone::begin(&store, &snapshots, &history, &peers, Voter(node), &address).await?;
            (history, refused) = History::open(&store).await.map_err(in_store)?;
            // A forced start queries no peers.
            CatchUp::forget(&folder);
        }
        let commit_floor = CommitFloor::open(&store).map_err(in_store)?;
        let catch_up = CatchUp::in_folder(&folder, store.is_new())
            .map_err(|source| OpenError::Folder { folder: folder.clone(), source })?;
        let publisher = Publisher::new(store.level());
        let raft_threads = threads.handle().expect("just started");
        let peers = RaftPeers::new(carrier, timing, snapshots.clone(), history.clone());
        let settings = Arc::new(settings(timing, snapshot_every)?);
        let driver = Driver::new(snapshots.clone(), publisher.clone());
        let start = Raft::new(Voter(node), settings, peers.clone(), store.clone(), driver);
        let raft = raft_threads.spawn(start).await.map_err(in_raft)?.map_err(in_raft)?;
        // Raft knows no members until it runs, and a response proves that it does. Otherwise a
        // forced start could appear to have peers and would not begin its history.
        raft.is_initialized().await.map_err(in_raft)?;
        let (told, leadership) = latest::channel(Leadership::default());
        raft_threads.spawn(leadership::follow(raft.metrics(), timing, told));
        let (group_commit, submit) = GroupCommit::new(raft.clone(), publisher.position.subscribe());
        raft_threads.spawn(submit);
        let log = Log(Arc::new(LogInner {
            metrics: raft.metrics(),
            raft,
            group_commit,
            node,
            timing,
            publisher,
            leadership,
            began: super::time::Instant::now(),
            silence: LeaderTimeout::default(),
            handed_over: AtomicU64::new(0),
            peers,
            store,
            snapshots,
            history,
            commit_floor,
            lag: Lag::default(),
            catch_up,
            threads,
        }));
        raft_threads.spawn(history::greet_refusing(Arc::downgrade(&log.0), refused));
        raft_threads.spawn(level::follow(Arc::downgrade(&log.0)));
        raft_threads.spawn(lag::watch(Arc::downgrade(&log.0)));
        raft_threads.spawn(commit_floor::ask(Arc::downgrade(&log.0)));
        if !log.0.is_admitted() {
            raft_threads.spawn(catch_up::catch_up(Arc::downgrade(&log.0)));
        } else if log.voters().map(|voter| voter.node).eq([node]) {
            // A sole voter need not wait for an election timeout. If Raft stops here, the
            // leadership watch reports it.
            let _ = log.0.raft.trigger().elect(false).await;
        }
        raft_threads.spawn(leader_timeout::watch(Arc::downgrade(&log.0)));
        Ok(log)
    }

    /// Makes this manager the first of a new cluster, reachable at `address`.
    ///
    /// # Errors
    /// [`OpenError::InCluster`] when the log is not new.
    pub async fn bootstrap(&self, address: &str) -> Result<(), OpenError> {
        let members = BTreeMap::from([(Voter(self.0.node), BasicNode::new(address))]);
        if self.is_new().await {
            self.0.admit();
        }
        match self.0.raft.initialize(members).await {
            Ok(()) => Ok(()),
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Err(OpenError::InCluster),
            Err(error) => Err(in_raft(error)),
        }
    }

    /// Whether this manager has ever taken part in a cluster.
    pub async fn is_new(&self) -> bool {
        self.0.raft.is_initialized().await.is_ok_and(|yes| !yes)
    }
}

fn in_raft(error: impl ToString) -> OpenError {
    OpenError::Raft(error.to_string())
}

fn settings(timing: RaftTiming, snapshot_every: u64) -> Result<openraft::Config, OpenError> {
    let settings = openraft::Config {
        cluster_name: "swarmctl".to_owned(),
        heartbeat_interval: Millis::from(timing.heartbeat).0,
        election_timeout_min: Millis::from(timing.election_min).0,
        election_timeout_max: Millis::from(timing.election_max).0,
        // The transport monitors a transfer's progress; this only ends a hung one.
        install_snapshot_timeout: 600_000,
        max_payload_entries: 512,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_every),
        // So that the older of the two snapshots that are kept is enough to start from.
        max_in_snapshot_log_to_keep: snapshot_every.saturating_mul(2),
        replication_lag_threshold: snapshot_every.saturating_mul(2),
        purge_batch_size: 256,
        // A manager whose disk was restored from a backup receives the missing entries again; see
        // `commit_floor` for its vote.
        allow_log_reversion: Some(true),
        // A returning follower must not depose a leader that all others can reach.
        enable_pre_vote: Some(true),
        // The state is in memory and `committed` on disk may be old: be elected again.
        enable_leader_restore: Some(false),
        // `leader_timeout` triggers the heartbeats.
        enable_tick: false,
        // Until the others have been queried.
        enable_elect: false,
        backoff: Some("50ms 100ms ..500ms".to_owned()),
        ..openraft::Config::default()
    };
    settings.validate().map_err(|e| OpenError::Timing(e.to_string()))
}
