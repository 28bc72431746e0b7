//! The API's backend: the replicated log, the sessions, the clock.

use std::sync::Arc;

use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use model::object::{NodeState, Revision};
use model::wire::session::StreamRequest;
use model::{Millis, NodeId};
use orchestrator_core::State;
use orchestrator_core::command::{AppliedEntry, Batch};
use orchestrator_core::upgrade::{ManagerStates, ResyncScope};

use crate::attempt;
use crate::backend::{
    ClusterApi, LogTrouble, Members, NodeStream, ProposeError, Reachability, ReadError,
    StateChange, StreamError,
};
use crate::consistency::{Consistency, TransferError};
use crate::leader::Clock;
use crate::log::{self, HistoryMismatch, Leadership, Log, MemberRole};
use crate::sessions::{self, OPEN_TIMEOUT, RequestBody, Sessions};
use crate::traces;
use crate::transport::Pool;

/// The API's [`ClusterApi`] on a manager.
pub struct LiveCluster {
    pub log: Log<State>,
    pub sessions: Arc<Sessions>,
    pub consistency: Arc<Consistency>,
    pub clock: Arc<Clock>,
    /// Connections to the other managers.
    pub pool: Arc<Pool>,
}

impl ClusterApi for LiveCluster {
    fn node(&self) -> NodeId {
        self.log.node()
    }

    fn read(&self) -> BoxFuture<'_, Result<Arc<State>, ReadError>> {
        async {
            let read = self.log.read().await;
            attempt::note_read(&read);
            let read = read.inspect_err(|error| tracing::debug!(%error, "a read found no leader"));
            read.map(|published| published.state.clone()).map_err(|_| ReadError::NoLeader)
        }
        .boxed()
    }

    fn state(&self) -> Arc<State> {
        self.log.state().state.clone()
    }

    fn propose(
        &self,
        batch: Batch,
        by: Option<String>,
    ) -> BoxFuture<'_, Result<Arc<AppliedEntry>, ProposeError>> {
        let now = self.clock.now();
        async move {
            let traced = traces::follow(&self.log.state().state, &batch);
            let outcome = self.log.propose_batch(now, by, batch).await;
            traces::written(traced, outcome.as_ref().ok().map(|done| &*done.applied));
            attempt::note_write(&outcome);
            outcome.map(|done| done.applied).map_err(|error| match error {
                log::LogProposeError::NotLeader { .. } => ProposeError::NoLeader,
                log::LogProposeError::Refused { why } => ProposeError::Refused { why },
                log::LogProposeError::Unknown { waited_ms } => ProposeError::Unknown { waited_ms },
                log::LogProposeError::Stopped { why } => ProposeError::Stopped { why },
            })
        }
        .boxed()
    }

    fn watch(&self) -> (Arc<State>, BoxStream<'static, StateChange>) {
        let (start, changes) = self.log.watch();
        let state_changes = stream::unfold(changes, |mut changes| async move {
            let change = match changes.next_throttled().await? {
                log::WatchEvent::Update(update) => StateChange::Applied {
                    after: update.after.state.clone(),
                    applied: update.applied.iter().map(|(_, applied)| applied.clone()).collect(),
                },
                log::WatchEvent::Reset(published) => StateChange::Reset(published.state.clone()),
            };
            Some((change, changes))
        });
        (start.state.clone(), state_changes.boxed())
    }

    fn lagging_nodes(&self, revision: Revision) -> BoxFuture<'_, Result<Vec<NodeId>, ReadError>> {
        async move { self.sessions.lagging_nodes(revision).await.ok_or(ReadError::NoLeader) }
            .boxed()
    }

    fn members(&self) -> Members {
        let state = self.log.state();
        // A manager's agent and its Raft share a host: the node's state covers both.
        let reachability = |m: &log::Member| match state.state.node(m.node).map(|n| n.status.state)
        {
            // A learner has no vote yet, so it does not count towards the quorum.
            _ if m.member_role == MemberRole::Learner => Reachability::Unknown,
            Some(NodeState::Ready) => Reachability::Reachable,
            Some(NodeState::Down | NodeState::Disconnected) => Reachability::Unreachable,
            Some(NodeState::Unknown) | None => Reachability::Unknown,
        };
        let members = self.log.members();
        let Leadership { leader, is_leading, .. } = self.log.leadership();
        // This manager leads only while it reaches a quorum; another counts as leader only while it
        // is heard from.
        let hears = self.log.hears_leader();
        let leads = |node: &NodeId| if *node == self.log.node() { is_leading } else { hears };
        let trouble = |m: &log::Member| match (m.history_mismatch, m.behind) {
            (Some(HistoryMismatch::LeftBehind), _) => Some(LogTrouble::LeftBehind),
            (Some(HistoryMismatch::Foreign), _) => Some(LogTrouble::Foreign),
            (Some(HistoryMismatch::Outdated), _) => Some(LogTrouble::Outdated),
            (None, Some(entries @ 1..)) => Some(LogTrouble::Behind { entries }),
            (None, Some(0) | None) => None,
        };
        Members {
            logs: members.iter().filter_map(|m| Some((m.node, trouble(m)?))).collect(),
            states: self.consistency.last(),
            refused: self.sessions.refused(),
            left_behind: self.log.left_behind(),
            leader: leader.map(|leader| leader.node).filter(leads),
            managers: members.iter().map(|m| (m.node, reachability(m))).collect(),
        }
    }

    fn compare_states(&self) -> BoxFuture<'_, ManagerStates> {
        self.consistency.compare().boxed()
    }

    fn resync(&self, node: NodeId) -> BoxFuture<'_, Result<(), TransferError>> {
        self.consistency.resync(node, ResyncScope::Everything).boxed()
    }

    fn replaced_state(&self, node: NodeId) -> BoxFuture<'_, Result<State, TransferError>> {
        self.consistency.replaced(node).boxed()
    }

    fn open_stream(
        &self,
        node: NodeId,
        request: StreamRequest,
        body: RequestBody,
    ) -> BoxFuture<'_, Result<NodeStream, StreamError>> {
        async move {
            let leadership = self.log.leadership();
            let elsewhere = leadership.leader.filter(|leader| leader.node != self.log.node());
            let opened = match elsewhere {
                Some(leader) => sessions::open_at(&self.pool, &leader, node, &request, body).await,
                None => self.sessions.open(node, request, body).await,
            };
            opened.map_err(|error| match error {
                sessions::StreamError::NotConnected(_) => StreamError::NotConnected,
                sessions::StreamError::Timeout(_) => {
                    StreamError::Timeout { waited_ms: Millis::from(OPEN_TIMEOUT).0 }
                }
                sessions::StreamError::Malformed(_)
                | sessions::StreamError::Body(_)
                | sessions::StreamError::Relay(_) => StreamError::Broken { why: error.to_string() },
            })
        }
        .boxed()
    }
}
