//! Distinguishes a dead leader from a slow one.
//!
//! A manager on busy processors, on a slow disk or in a virtual machine that is being moved may be
//! seconds late and still healthy. The kernel of its host accepts connections for it all the same;
//! for a process that has ended, or from a host that is off, it does not. So a manager that has
//! missed a heartbeat connects to the leader's port, without sending data. While that works, it
//! waits: it neither stands for election nor lets others be elected, until the leader itself would
//! count its lease as lost. When it does not work, Raft's usual times apply, so a loss costs no
//! more than without this.
//!
//! The leader triggers its heartbeats from here, not from Raft's timer, so an idle manager wakes
//! about once per heartbeat.

use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use model::NodeId;
use parking_lot::Mutex;

use super::open::RaftTiming;
use super::state_machine::StateMachine;
use super::time::{Instant, timeout};
use super::{Leader, Log, LogInner};

/// When the leader was last seen, and whether this manager waits for it.
#[derive(Default)]
pub(super) struct LeaderTimeout {
    /// `None` until a leader is seen, and after the last one stepped down.
    heard: Mutex<Option<Instant>>,
    /// The leader that was seen then.
    sender: Mutex<Option<NodeId>>,
    awaited: AtomicBool,
}

/// The leader's status, as far as it is known without a probe.
enum LeaderContact {
    /// Last seen this long ago.
    Heard(Duration),
    /// Silent for longer than between two heartbeats.
    Silent(Leader),
    /// This manager leads.
    Own,
    /// Silent for too long, or unknown.
    Nobody,
}

impl LeaderTimeout {
    /// A message of a leader has come.
    pub(super) fn note_heard(&self, leader: NodeId) {
        *self.heard.lock() = Some(Instant::now());
        *self.sender.lock() = Some(leader);
    }
}

impl<M: StateMachine> Log<M> {
    /// Whether the leader that this manager knows has been seen recently; also true while this one
    /// leads. One that fell silent is kept as the last known until another is elected, which
    /// without a quorum never happens.
    #[must_use]
    pub fn hears_leader(&self) -> bool {
        let heard = self.0.silence.heard.lock().unwrap_or(self.0.began);
        self.leadership().is_leading || heard.elapsed() < self.0.timing.lease_wait()
    }

    /// The leader that this manager followed last, and how long it has been silent. Returned once,
    /// because afterwards that manager may be a healthy follower, which sends nothing either.
    pub fn take_predecessor(&self) -> Option<(NodeId, Duration)> {
        let silence = &self.0.silence;
        let sender = silence.sender.lock().take();
        sender.zip(silence.heard.lock().map(|at| at.elapsed()))
    }
}

impl<M: StateMachine> LogInner<M> {
    /// Whether `candidate` may not be elected because the leader is waited for. A leader that asks
    /// for votes itself was restarted, and is waited for no more.
    pub(super) fn keeps_leader_from(&self, candidate: NodeId) -> bool {
        let led = self.leadership.borrow().leader.as_ref().is_some_and(|l| l.node == candidate);
        if led {
            *self.silence.heard.lock() = None;
            self.wait_for_leader(false);
        }
        self.silence.awaited.load(Ordering::Relaxed)
    }

    fn wait_for_leader(&self, awaited: bool) {
        self.silence.awaited.store(awaited, Ordering::Relaxed);
        self.allow_elections();
    }

    /// Enables or disables elections on this manager according to the current state.
    pub(super) fn allow_elections(&self) {
        let awaited = self.silence.awaited.load(Ordering::Relaxed);
        let may_stand = !awaited && self.may_lead();
        self.raft.runtime_config().elect(may_stand);
    }

    fn who_leads(&self) -> LeaderContact {
        if self.metrics.borrow().state.is_leader() {
            return LeaderContact::Own;
        }
        let leader = self.leadership.borrow().leader.clone();
        let silent = self.silence.heard.lock().map(|at| at.elapsed());
        match leader.filter(|leader| leader.node != self.node).zip(silent) {
            Some((_, silent)) if silent < self.timing.doubt() => LeaderContact::Heard(silent),
            Some((it, silent)) if silent < self.timing.lease_wait() => LeaderContact::Silent(it),
            Some(_) | None => LeaderContact::Nobody,
        }
    }
}

impl RaftTiming {
    /// After this silence a heartbeat is late, and the leader is probed.
    fn doubt(self) -> Duration {
        self.heartbeat * 13 / 10
    }
}

/// Monitors the leader, or sends its heartbeats, until the log closes. Runs on Raft's thread.
pub(super) async fn watch<M: StateMachine>(log: Weak<LogInner<M>>) {
    let Some(mut leadership) = log.upgrade().map(|inner| inner.leadership.clone()) else { return };
    while let Some(inner) = log.upgrade() {
        let (timing, peers, leads) = (inner.timing, inner.peers.clone(), inner.who_leads());
        let raft = inner.raft.clone();
        drop(inner);
        let (awaited, pause) = match leads {
            LeaderContact::Heard(silent) => (true, timing.doubt().saturating_sub(silent)),
            LeaderContact::Silent(leader) => {
                (peers.accepts_connections(&leader, timing.heartbeat).await, timing.heartbeat / 4)
            }
            LeaderContact::Own => {
                // If Raft has stopped, the leadership watch ends.
                let _ = raft.trigger().heartbeat().await;
                (false, timing.heartbeat)
            }
            LeaderContact::Nobody => (false, timing.heartbeat / 2),
        };
        drop(raft);
        let Some(inner) = log.upgrade() else { return };
        inner.wait_for_leader(awaited);
        drop(inner);
        // A lower bound, so that a stopped clock does not cause a busy loop.
        let pause = pause.max(Duration::from_millis(1));
        if let Ok(Err(_)) = timeout(pause, leadership.changed()).await {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_whose_host_is_off_is_known_to_be_gone_before_the_first_election() {
        let timing = RaftTiming::default();
        let known = timing.doubt() + timing.heartbeat;
        assert!(known <= timing.election_max + timing.election_min, "{known:?}");
    }
}
