//! Keeps a manager with a restored disk from helping to elect a leader that lacks committed entries.
//!
//! Raft assumes that voters forget nothing, but a disk restored from a backup may lack entries that
//! were committed with this manager's acknowledgement. So at startup a manager queries the others'
//! commit index. It votes only for candidates whose log reaches that far, and stands for election
//! only when its own does. A legitimate candidate has all committed entries, so this never blocks
//! one.
//!
//! Entries known only to unreachable managers cannot be detected, so those managers are retried
//! until this one has caught up.

use std::sync::{Arc, Weak};

use futures_util::future::join_all;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;

use super::history::LogHandshake;
use super::latest;
use super::lineage::Relation;
use super::state_machine::StateMachine;
use super::time::{Instant, sleep};
use super::types::LogId;
use super::{Leader, Log, LogInner};

/// Under this name the store keeps the floor.
const FLOOR: &str = "floor";

/// The position that this manager knows to be committed but does not have yet.
pub(super) struct CommitFloor {
    floor: Mutex<Option<LogId>>,
    /// Whether the others have been queried.
    asked: latest::Sender<bool>,
}

impl CommitFloor {
    /// The floor that a store keeps.
    pub(super) fn open(store: &super::store::Store) -> std::io::Result<CommitFloor> {
        let floor = Mutex::new(store.kept(FLOOR)?.flatten());
        Ok(CommitFloor { floor, asked: latest::Sender::new(false) })
    }
}

impl<M: StateMachine> LogInner<M> {
    /// The last entry that is known to be committed: by others, or because this log's history begins with it.
    fn committed_at_least(&self) -> Option<LogId> {
        (*self.commit_floor.floor.lock()).max(self.history.lineage().began)
    }

    /// Whether this manager may stand for election: its log has all that it ever acknowledged, as
    /// far as its peers know.
    pub(super) fn may_lead(&self) -> bool {
        self.is_admitted()
            && self.history.held_by().is_none()
            && *self.commit_floor.asked.subscribe().borrow()
            && self.store.last() >= self.committed_at_least()
    }

    /// Whether a candidate whose log ends with `last` may have this manager's vote; if not, why.
    pub(super) async fn supports(&self, last: Option<LogId>) -> Result<(), &'static str> {
        // An error means that the log ends.
        let _ = self.commit_floor.asked.subscribe().wait_for(|asked| *asked).await;
        if !self.is_admitted() {
            return Err("this manager's log is new; it votes when it has caught up");
        }
        if last < self.committed_at_least() {
            return Err("the candidate lacks entries that are known to be committed");
        }
        Ok(())
    }

    async fn commit_floor(self: &Arc<Self>, handshake: &LogHandshake) {
        let own = self.history.lineage();
        if own.relation(self.store.last(), &handshake.lineage) != Relation::Same {
            return;
        }
        if let Some(vote) = handshake.leads {
            // As its next heartbeat would: so no vote is given twice in a term.
            let heartbeat = AppendEntriesRequest {
                vote,
                prev_log_id: None,
                entries: Vec::new(),
                leader_commit: None,
            };
            // Raft may have stopped.
            let _ = self.raft.append_entries(heartbeat).await;
        }
        let risen = {
            let mut floor = self.commit_floor.floor.lock();
            let risen = handshake.committed > *floor;
            *floor = (*floor).max(handshake.committed);
            risen
        };
        if risen && handshake.committed > self.store.last() {
            tracing::info!(
                last = self.store.last().map(|id| id.index),
                committed = handshake.committed.map(|id| id.index),
                "this manager's log is behind; it catches up before it stands for election"
            );
            // Persist it, in case no peer is reachable after the next start.
            if let Err(error) = self.store.keep(FLOOR, &handshake.committed).await {
                tracing::error!(%error, "cannot write how far the log is committed");
            }
        }
    }
}

/// Queries each peer's commit index, until it responds or this manager has caught up.
pub(super) async fn ask<M: StateMachine>(log: Weak<LogInner<M>>) {
    let Some(inner) = log.upgrade() else { return };
    let timing = inner.timing;
    let others = Log(inner.clone()).voters().filter(|voter| voter.node != inner.node);
    let mut others: Vec<Leader> =
        others.map(|member| Leader { node: member.node, address: member.address }).collect();
    // Elections wait for this. Of managers that answer at all nearly every one does sooner.
    let deadline = Instant::now() + timing.election_max * 2;
    drop(inner);
    while let Some(inner) = log.upgrade() {
        let own = inner.handshake();
        let asked =
            others.iter().map(|it| inner.peers.exchange_handshake(it, &own, timing.heartbeat));
        let answers = join_all(asked).await;
        let mut silent = Vec::new();
        for (other, answer) in others.into_iter().zip(answers) {
            match answer {
                Ok(Some(handshake)) => {
                    inner.meet(other.node, &handshake).await;
                    inner.commit_floor(&handshake).await;
                }
                // The first release does not support this query.
                Ok(None) => {}
                Err(_) => silent.push(other),
            }
        }
        others = silent;
        let late = Instant::now() >= deadline;
        if others.is_empty() || late {
            inner.commit_floor.asked.send_if_modified(|asked| !std::mem::replace(asked, true));
            inner.allow_elections();
        }
        if others.is_empty() || (late && Log(inner.clone()).read().await.is_ok()) {
            return;
        }
        drop(inner);
        sleep(if late { timing.election_max * 2 } else { timing.heartbeat / 4 }).await;
    }
}
