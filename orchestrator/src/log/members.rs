//! Raft membership: learners, voters, and the operations that change them.
//!
//! The operations are idempotent. They report failures; the caller decides on retries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::NodeId;
use openraft::errors::{ChangeMembershipError, ClientWriteError, ForwardReason, RaftError};
use openraft::{BasicNode, ChangeMembers};

use super::time::{Instant, timeout};
use super::types::{TypeConfig, Voter};
use super::{HistoryMismatch, Leader, Log, StateMachine};

/// How far a learner may be behind and still be made a voter, in entries. A voter that is far
/// behind counts for the quorum but cannot help it.
pub const MAX_PROMOTION_LAG: u64 = 512;

/// How long a change of members may take.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// One manager in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub node: NodeId,
    /// `host:port`.
    pub address: String,
    pub member_role: MemberRole,
    /// The last entry that it is known to have; only the leader knows of others.
    pub matched: Option<u64>,
    /// How long ago it last answered the leader; only the leader knows of others.
    pub silent_for: Option<Duration>,
    /// Entries that it has lacked for more than a second; only the leader knows of others.
    pub behind: Option<u64>,
    /// Why it takes no part; only the leader knows of others.
    pub history_mismatch: Option<HistoryMismatch>,
}

/// Whether a member votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberRole {
    /// Counts for quorums.
    Voter,
    /// Gets every entry, counts for nothing.
    Learner,
}

/// Why a membership change failed.
#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    /// Nothing changed. Retry at the leader.
    #[error("this manager does not lead the cluster")]
    NotLeader { leader: Option<Leader> },
    /// Nothing changed. Try again when it has caught up.
    #[error("manager {node} is {entries} entries behind")]
    Behind { node: NodeId, entries: u64 },
    /// Nothing changed. Try again soon.
    #[error("manager {node} has not caught up for the first time, or is unreachable")]
    Newcomer { node: NodeId },
    /// Nothing changed. Try again soon.
    #[error("another change of members is under way")]
    InProgress,
    /// Nothing changed, and trying again is of no use.
    #[error("{why}")]
    Refused { why: String },
    /// Possibly changed, or partly. Check the members before retrying.
    #[error("no answer from the log; the members may have changed")]
    Unknown,
}

impl<M: StateMachine> Log<M> {
    /// The managers in the log, by the newest membership that this manager knows.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        let metrics = self.0.metrics.borrow();
        let voters: BTreeSet<Voter> = metrics.membership_config.voter_ids().collect();
        let member = |(id, node): (&Voter, &BasicNode)| {
            let (matched, silent_for, history_mismatch) = if id.0 == self.0.node {
                (metrics.last_log_index, Some(Duration::ZERO), None)
            } else {
                let matched = metrics.replication.as_ref().and_then(|all| all.get(id)?.as_ref());
                let heard = metrics.heartbeat.as_ref().and_then(|all| all.get(id)?.as_ref());
                let leads = metrics.replication.is_some();
                let mismatch = self.0.history.history_mismatch(id.0).filter(|_| leads);
                (matched.map(|it| it.index), heard.map(|at| at.elapsed()), mismatch)
            };
            // Nothing of the log reaches a manager of another history.
            let received = if history_mismatch.is_some() { Some(0) } else { matched };
            let behind = received.map(|at| self.0.lag.of(at));
            let member_role =
                if voters.contains(id) { MemberRole::Voter } else { MemberRole::Learner };
            let (node, address) = (id.0, node.addr.clone());
            Member { node, address, member_role, matched, silent_for, behind, history_mismatch }
        };
        metrics.membership_config.nodes().map(member).collect()
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = Member> + use<M> {
        self.members().into_iter().filter(|member| member.member_role == MemberRole::Voter)
    }

    /// Adds `node` as a learner. It must be reachable at `address`.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn add_learner(&self, node: NodeId, address: &str) -> Result<(), MembershipError> {
        if self.member(node).is_ok() {
            return Ok(());
        }
        let nodes = BTreeMap::from([(Voter(node), BasicNode::new(address))]);
        self.change(ChangeMembers::AddNodes(nodes), true).await
    }

    /// Changes the `address` of `node`.
    ///
    /// # Errors
    /// See [`MembershipError`]; a change that is not in the log yet can be retried.
    pub async fn move_to(&self, node: NodeId, address: &str) -> Result<(), MembershipError> {
        if self.member(node)?.address == address {
            return Ok(());
        }
        // Raft keeps its existing connections, even to replicate this change.
        self.0.peers.moved(node, address);
        let nodes = BTreeMap::from([(Voter(node), BasicNode::new(address))]);
        self.change(ChangeMembers::SetNodes(nodes), true).await
    }

    /// Makes a learner a voter, if it has nearly caught up.
    ///
    /// # Errors
    /// [`MembershipError::Behind`] or [`MembershipError::Newcomer`] until it has.
    pub async fn promote(&self, node: NodeId) -> Result<(), MembershipError> {
        let member = self.member(node)?;
        if member.member_role == MemberRole::Voter {
            return Ok(());
        }
        let entries = self.extent().last.saturating_sub(member.matched.unwrap_or(0));
        if member.matched.is_none() || entries > MAX_PROMOTION_LAG {
            return Err(MembershipError::Behind { node, entries });
        }
        if !self.0.peers.is_admitted(node, &member.address).await {
            return Err(MembershipError::Newcomer { node });
        }
        self.change(ChangeMembers::AddVoterIds(BTreeSet::from([Voter(node)])), true).await
    }

    /// Takes a voter's vote; it stays a learner. A leader that loses its own hands over first.
    ///
    /// # Errors
    /// The last voter cannot be demoted.
    pub async fn demote(&self, node: NodeId) -> Result<(), MembershipError> {
        if self.voters().all(|voter| voter.node != node) {
            return Ok(());
        }
        self.not_the_last(node)?;
        self.change(ChangeMembers::RemoveVoters(BTreeSet::from([Voter(node)])), true).await
    }

    /// Takes a manager out of the log, whatever it was.
    ///
    /// Its id must never come back with an empty log: a manager that rejoins gets a new one.
    ///
    /// # Errors
    /// The last voter cannot be removed.
    pub async fn remove(&self, node: NodeId) -> Result<(), MembershipError> {
        let ids = BTreeSet::from([Voter(node)]);
        match self.member(node).ok().map(|m| m.member_role) {
            None => Ok(()),
            Some(MemberRole::Learner) => self.change(ChangeMembers::RemoveNodes(ids), false).await,
            Some(MemberRole::Voter) => {
                self.not_the_last(node)?;
                self.change(ChangeMembers::RemoveVoters(ids), false).await
            }
        }
    }

    /// Transfers leadership to `node`, and waits until another manager leads.
    ///
    /// # Errors
    /// [`MembershipError::Unknown`] when none does after a few election timeouts; a manager without
    /// a vote cannot lead.
    pub async fn transfer_leader(&self, node: NodeId) -> Result<(), MembershipError> {
        let before = self.leadership();
        if before.leader.as_ref().is_none_or(|l| l.node != self.0.node) {
            return Err(MembershipError::NotLeader { leader: before.leader });
        }
        if node == self.0.node {
            return Ok(());
        }
        // Raft would wait for it forever, and write nothing meanwhile.
        if self.voters().all(|voter| voter.node != node) {
            return Err(MembershipError::Refused { why: format!("manager {node} has no vote") });
        }
        self.0.handed_over.fetch_max(before.term, Ordering::Relaxed);
        let requested = self.0.raft.trigger().transfer_leader(Voter(node)).await;
        requested.map_err(|_| MembershipError::Unknown)?;
        let mut leadership = self.watch_leadership();
        let other =
            leadership.wait_for(|now| now.leader.as_ref().is_some_and(|l| l.node != self.0.node));
        match timeout(self.0.timing.election_max * 4, other).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(MembershipError::Unknown),
        }
    }

    fn member(&self, node: NodeId) -> Result<Member, MembershipError> {
        let found = self.members().into_iter().find(|m| m.node == node);
        found.ok_or(MembershipError::Refused { why: format!("manager {node} is not in the log") })
    }

    fn not_the_last(&self, node: NodeId) -> Result<(), MembershipError> {
        let others = self.voters().any(|voter| voter.node != node);
        let why = format!("manager {node} is the last one with a vote");
        if others { Ok(()) } else { Err(MembershipError::Refused { why }) }
    }

    /// Changes the membership; `stay` controls whether removed voters remain as learners.
    async fn change(
        &self,
        change: ChangeMembers<Voter, BasicNode>,
        stay: bool,
    ) -> Result<(), MembershipError> {
        let started = Instant::now();
        loop {
            let done = self.0.raft.change_membership(change.clone(), stay);
            // Joint consensus is two entries, and each may wait for a peer that is coming up.
            return match timeout(CHANGE_TIMEOUT, done).await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))))
                    if forward.reason == ForwardReason::LeaseExpired
                        && started.elapsed() < self.0.timing.lease_wait() =>
                {
                    self.lease_renewal().await;
                    continue;
                }
                Ok(Err(RaftError::APIError(error))) => Err(self.explain(error)),
                Ok(Err(RaftError::Fatal(_))) | Err(_) => Err(MembershipError::Unknown),
            };
        }
    }

    fn explain(&self, error: ClientWriteError<TypeConfig>) -> MembershipError {
        match error {
            ClientWriteError::ForwardToLeader(forward) => {
                MembershipError::NotLeader { leader: self.leader_of(forward) }
            }
            ClientWriteError::ChangeMembershipError(
                ChangeMembershipError::InProgress(_)
                | ChangeMembershipError::UncommittedLeaderLog(_),
            )
            | ClientWriteError::PreconditionFailed(_) => MembershipError::InProgress,
            ClientWriteError::ChangeMembershipError(other) => {
                MembershipError::Refused { why: other.to_string() }
            }
            ClientWriteError::LogEntryDiscarded(_) => MembershipError::Unknown,
        }
    }
}
