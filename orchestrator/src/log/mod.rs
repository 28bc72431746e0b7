//! The replicated log: the only way to change the cluster's state.
//!
//! [`Log`] proposes entries, reads the state they lead to, tracks the leader, and changes
//! membership. It is Raft by openraft, with our storage ([`store`], [`snapshot`]) and our transport
//! ([`net`], [`routes`]); no type of openraft leaves this module. A [`StateMachine`] interprets the
//! entries.
//!
//! Raft runs on a thread of its own, so that load elsewhere in this program does not delay a
//! heartbeat. Everything on disk is sealed ([`seal`]).
//!
//! Read next: [`state_machine`] for how entries become state, [`leadership`] for who may decide.

mod alone;
mod answer;
mod catch_up;
mod codec;
mod commit_floor;
mod copy;
mod group_commit;
mod history;
mod lag;
pub mod latest;
mod leader_timeout;
mod leadership;
mod level;
mod lineage;
mod members;
mod net;
mod open;
mod resync;
mod routes;
mod runtime;
pub(crate) mod seal;
mod snapshot;
mod state;
mod state_machine;
mod store;
mod threads;
pub(crate) mod time;
mod types;
mod watch;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use model::{Millis, NodeId};
use openraft::ReadPolicy;
use openraft::errors::{
    ClientWriteError, Fatal, ForwardReason, ForwardToLeader, LinearizableReadError, RaftError,
};
use telemetry::Span;

pub use self::answer::{CommittedEntry, LogExtent, LogProposeError, LogReadError};
pub(crate) use self::history::GREETING;
pub use self::history::HistoryMismatch;
pub use self::leadership::{Leader, Leadership};
pub use self::level::LevelSource;
pub use self::lineage::Incarnation;
pub use self::members::{MAX_PROMOTION_LAG, Member, MemberRole, MembershipError};
pub use self::open::{LogConfig, OpenError, RaftTiming};
pub use self::seal::{SealError, SecretKey};
pub use self::state_machine::{PublishedState, StateMachine, StateUpdate};
pub use self::watch::{StateWatch, WatchEvent};

use self::state_machine::{Driver, Publisher};
use self::time::{Instant, timeout};
use self::types::{Text, TypeConfig};
use crate::counters::{COMMITTED, PROPOSED};

/// Largest entry, bytes of JSON. Secrets and configs are at most 500 KB each; a plan is cut below.
pub const MAX_ENTRY: usize = 8 << 20;

/// The folder of snapshots, in the manager's.
pub(crate) const SNAPSHOTS: &str = "snapshots";

type Raft<M> = openraft::Raft<TypeConfig, Driver<M>>;

/// This manager's part of the replicated log. Clones share it.
pub struct Log<M: StateMachine>(Arc<LogInner<M>>);

struct LogInner<M: StateMachine> {
    raft: Raft<M>,
    metrics: latest::Receiver<types::Metrics>,
    group_commit: group_commit::GroupCommit,
    node: NodeId,
    timing: RaftTiming,
    publisher: Arc<Publisher<M>>,
    leadership: latest::Receiver<Leadership>,
    /// When this manager started.
    began: Instant,
    silence: leader_timeout::LeaderTimeout,
    /// The latest term in which this manager started a leadership transfer.
    handed_over: AtomicU64,
    peers: net::RaftPeers,
    store: store::Store,
    snapshots: Arc<snapshot::Snapshots>,
    history: Arc<history::History>,
    commit_floor: commit_floor::CommitFloor,
    lag: lag::Lag,
    catch_up: catch_up::CatchUp,
    threads: threads::RaftThreads,
}

impl<M: StateMachine> Clone for Log<M> {
    fn clone(&self) -> Self {
        Log(self.0.clone())
    }
}

impl<M: StateMachine> Log<M> {
    /// This manager's node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.0.node
    }

    /// The cluster history that this log belongs to.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.0.history.lineage().incarnation
    }

    /// The message for clients if this manager is held; `None` while it participates.
    #[must_use]
    pub fn left_behind(&self) -> Option<&'static str> {
        self.0.history.held_by().map(|_| history::LEFT_BEHIND)
    }

    /// The times that this log was opened with.
    #[must_use]
    pub fn timing(&self) -> RaftTiming {
        self.0.timing
    }

    /// Proposes `entry` if this manager is the leader, and returns the result.
    ///
    /// Waits at most [`RaftTiming::propose`]. A lease that has run out for a moment (a starved machine)
    /// is waited for, not reported.
    ///
    /// # Errors
    /// See [`LogProposeError`]: each says whether anything was written.
    pub async fn propose(
        &self,
        entry: M::Entry,
    ) -> Result<CommittedEntry<M::Applied>, LogProposeError> {
        let began = Instant::now();
        let mut spans =
            Span::of_current("orchestrator", "raft write", telemetry::SpanKind::Internal);
        let outcome = self.write(entry).await;
        count(began.elapsed(), &outcome);
        for span in &mut spans {
            match &outcome {
                Ok(done) => span.set("swarm.log.position", done.position),
                Err(error) => span.fail(error.to_string()),
            }
        }
        outcome
    }

    async fn write(&self, entry: M::Entry) -> Result<CommittedEntry<M::Applied>, LogProposeError> {
        let text = serde_json::to_vec(&entry)
            .map_err(|e| LogProposeError::Refused { why: format!("it has no text form: {e}") })?;
        if text.len() > MAX_ENTRY {
            let why = format!("{} bytes are more than an entry may have ({MAX_ENTRY})", text.len());
            return Err(LogProposeError::Refused { why });
        }
        let text = Text(Bytes::from(text));
        let started = Instant::now();
        loop {
            let left = self.0.timing.propose.saturating_sub(started.elapsed());
            let write = timeout(left, self.0.group_commit.write(text.clone())).await;
            match write.ok().flatten() {
                Some(Ok(written)) => {
                    // An entry that was replaced by a snapshot is in the state, but its outcome is
                    // not known.
                    let applied = written.data.applied.and_then(|any| any.downcast().ok());
                    let applied = applied.ok_or(LogProposeError::Unknown { waited_ms: 0 })?;
                    return Ok(CommittedEntry { position: written.log_id.index, applied });
                }
                Some(Err(ClientWriteError::ForwardToLeader(forward))) => {
                    if forward.reason == ForwardReason::LeaseExpired
                        && started.elapsed() < self.0.timing.lease_wait()
                    {
                        self.lease_renewal().await;
                        continue;
                    }
                    return Err(LogProposeError::NotLeader { leader: self.leader_of(forward) });
                }
                Some(Err(
                    ClientWriteError::ChangeMembershipError(_)
                    | ClientWriteError::PreconditionFailed(_),
                )) => {
                    let why = "the log took it for a change of members".to_owned();
                    return Err(LogProposeError::Refused { why });
                }
                Some(Err(ClientWriteError::LogEntryDiscarded(_))) | None => {
                    let waited_ms = Millis::from(started.elapsed()).0;
                    // Any call reports the failure that has ended Raft, such as that of a write.
                    let is_running =
                        timeout(self.0.timing.lease_wait(), self.0.raft.is_initialized());
                    if let Ok(Err(Fatal::StorageError(error))) = is_running.await {
                        return Err(LogProposeError::Stopped { why: error.to_string() });
                    }
                    return Err(LogProposeError::Unknown { waited_ms });
                }
            }
        }
    }

    /// The state, containing everything that was acknowledged anywhere before this call.
    ///
    /// On the leader this costs nothing while its lease holds; on a follower one question to the
    /// leader and the wait until its entries have arrived here.
    ///
    /// # Errors
    /// When no leader can be reached within the lease's time.
    pub async fn read(&self) -> Result<Arc<PublishedState<M>>, LogReadError> {
        let published = self.0.publisher.current.load_full();
        if self.leads_for_sure() {
            return Ok(published);
        }
        let position = self.read_position().await?;
        let mut reached = self.0.publisher.position.subscribe();
        let wait = reached.wait_for(|at| *at >= position);
        match timeout(self.0.timing.propose, wait).await {
            Ok(Ok(_)) => Ok(self.0.publisher.current.load_full()),
            Ok(Err(_)) => Err(LogReadError::Stopped),
            Err(_) => Err(LogReadError::NoLeader { leader: self.leadership().leader }),
        }
    }

    /// Whether this manager was the leader of `term`, with no successor, at some moment of this
    /// call. Free while its lease holds; otherwise a quorum is asked.
    pub async fn confirm_leadership(&self, term: u64) -> bool {
        let is_leader = self.leads_for_sure() || self.own_read_position().await.is_ok();
        is_leader && self.0.metrics.borrow().current_term == term
    }

    /// The local state. May be stale, but never goes backwards.
    #[must_use]
    pub fn state(&self) -> Arc<PublishedState<M>> {
        self.0.publisher.current.load_full()
    }

    /// Every change from now on, and the state from which they count.
    #[must_use]
    pub fn watch(&self) -> (Arc<PublishedState<M>>, StateWatch<M>) {
        StateWatch::begin(self.0.publisher.clone())
    }

    /// How far this manager's log has come.
    #[must_use]
    pub fn extent(&self) -> LogExtent {
        let metrics = self.0.metrics.borrow();
        LogExtent {
            last: metrics.last_log_index.unwrap_or(0),
            applied: metrics.last_applied.map_or(0, |id| id.index),
            snapshot: metrics.snapshot.map_or(0, |id| id.index),
        }
    }

    /// The current leader.
    #[must_use]
    pub fn leadership(&self) -> Leadership {
        self.0.leadership.borrow().clone()
    }

    /// A watch on the current leader.
    #[must_use]
    pub fn watch_leadership(&self) -> latest::Receiver<Leadership> {
        self.0.leadership.clone()
    }

    /// Hands the leadership over, if this manager leads and another can. Takes at most a few
    /// election times.
    pub async fn hand_over(&self) {
        let others = self.voters().filter(|voter| voter.node != self.0.node);
        // The most up-to-date voter takes over fastest.
        if self.leadership().is_leading
            && let Some(next) = others.max_by_key(|m| m.matched)
            && let Err(error) = self.transfer_leader(next.node).await
        {
            tracing::warn!(%error, "the leadership could not be transferred; the others will elect a leader");
        }
    }

    /// Hands the leadership over and ends this manager's part.
    ///
    /// Everything acknowledged is on disk before this is called, so it is a courtesy to the others,
    /// not a duty.
    pub async fn stop(&self) {
        self.hand_over().await;
        if let Err(error) = self.0.raft.shutdown().await {
            tracing::warn!(%error, "raft did not stop cleanly");
        }
        self.0.store.clone().close().await;
        let snapshots = self.0.snapshots.clone();
        if time::blocking(move || snapshots.close()).await.is_err() {
            tracing::warn!("the folder of snapshots was not closed cleanly");
        }
        self.abandon();
    }

    /// Ends this manager's part at once, as a power failure would: nothing is handed over, nothing
    /// more is sent. For tests and benchmarks.
    pub fn abandon(&self) {
        self.0.threads.end();
    }

    /// Waits until the log has ended: stopped, or because its disk failed.
    pub async fn ended(&self) {
        let mut leadership = self.watch_leadership();
        while leadership.changed().await.is_ok() {}
    }

    /// The runtime on which Raft runs, for serving its RPCs.
    ///
    /// `None` once the log has stopped.
    #[must_use]
    pub fn runtime(&self) -> Option<tokio::runtime::Handle> {
        self.0.threads.handle()
    }

    /// Whether this manager leads and no other can, at this moment.
    ///
    /// True while a quorum acknowledged something within the lease, and an entry of this term has
    /// been applied (so nothing acknowledged in an earlier term is missing here). The state must be
    /// taken before this is called: then a pause of this process between the two does no harm.
    fn leads_for_sure(&self) -> bool {
        if !self.0.leadership.borrow().is_leading {
            return false;
        }
        let metrics = self.0.metrics.borrow();
        if metrics.membership_config.voter_ids().all(|id| id.0 == self.0.node) {
            return metrics.state.is_leader();
        }
        // The target of a leadership transfer may be elected within the lease.
        metrics.state.is_leader()
            && metrics.current_term > self.0.handed_over.load(Ordering::Relaxed)
            && metrics.last_quorum_acked.is_some_and(|at| at.elapsed() < self.0.timing.read_lease())
    }

    /// Waits for a quorum's next acknowledgement, at most for a heartbeat. Between distant managers
    /// the lease holds only briefly after each, and a fixed pause could miss it every time.
    async fn lease_renewal(&self) {
        let before = self.0.metrics.borrow().last_quorum_acked;
        let wait = self.0.raft.wait(Some(self.0.timing.heartbeat));
        // The caller tries again in any case.
        let _ = wait.metrics(|now| now.last_quorum_acked != before, "lease renewal").await;
    }

    /// The position that a read must have reached, from the leader.
    async fn read_position(&self) -> Result<u64, LogReadError> {
        match self.own_read_position().await {
            Err(LogReadError::NoLeader { leader: Some(leader) }) if leader.node != self.0.node => {
                let asked = self.0.peers.read_position(&leader).await;
                asked.ok_or(LogReadError::NoLeader { leader: Some(leader) })
            }
            answer => answer,
        }
    }

    /// The position that a read must have reached, confirmed by a quorum that this manager leads.
    async fn own_read_position(&self) -> Result<u64, LogReadError> {
        let read = self.0.raft.get_read_linearizer(ReadPolicy::ReadIndex);
        match timeout(self.0.timing.lease_wait(), read).await {
            Ok(Ok(read)) => Ok(read.read_log_id().log_id().index),
            Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => {
                Err(LogReadError::NoLeader { leader: self.leader_of(forward) })
            }
            Ok(Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)))) | Err(_) => {
                Err(LogReadError::NoLeader { leader: None })
            }
            Ok(Err(RaftError::Fatal(_))) => Err(LogReadError::Stopped),
        }
    }

    fn leader_of(&self, forward: ForwardToLeader<TypeConfig>) -> Option<Leader> {
        Some(Leader { node: forward.leader_id?.0, address: forward.leader_node?.addr })
    }
}

fn count<A>(took: Duration, outcome: &Result<CommittedEntry<A>, LogProposeError>) {
    let outcome = match outcome {
        Ok(_) => {
            COMMITTED.observe(&[], took.as_secs_f64());
            "written"
        }
        Err(LogProposeError::NotLeader { .. }) => "not_leader",
        Err(LogProposeError::Refused { .. }) => "refused",
        Err(LogProposeError::Unknown { .. } | LogProposeError::Stopped { .. }) => "unknown",
    };
    PROPOSED.add(&[outcome], 1);
}
