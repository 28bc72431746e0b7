//! Connects [`LeaderState`] to this manager: the latest state, and an outbox for each session.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use model::object::Revision;
use model::wire::session::FromManager;
use model::{Millis, NodeId, Timestamp};
use orchestrator_core::State;
use orchestrator_core::command::Batch;
use orchestrator_core::leader::{Effects, LeaderState, OutgoingFrame};
use orchestrator_core::plan::{PlanLimits, heartbeat, heartbeat_timeout};
use telemetry::TraceContext;

use crate::counters;
use crate::log::StateUpdate;
use crate::sessions::{Outbox, SessionEvent, SessionEventKind, SessionTiming};
use crate::traces;

pub(super) struct LeaderSessions {
    state: Arc<State>,
    leader: LeaderState,
    /// The outbox of each node's latest session.
    outboxes: BTreeMap<NodeId, (u64, Outbox)>,
}

impl LeaderSessions {
    pub(super) fn new(term: u64, state: Arc<State>, now: Timestamp) -> LeaderSessions {
        let leader = LeaderState::new(term, &state, now);
        LeaderSessions { state, leader, outboxes: BTreeMap::new() }
    }

    pub(super) fn state(&self) -> &State {
        &self.state
    }

    /// The planner's next wake-up time.
    pub(super) fn wake_at(&self) -> Option<Timestamp> {
        self.leader.wake_at
    }

    /// The timing settings for agents, from the cluster spec.
    pub(super) fn settings(&self) -> SessionTiming {
        SessionTiming { heartbeat: heartbeat(&self.state), silence: heartbeat_timeout(&self.state) }
    }

    /// This leadership follows that of `node`, which has been silent for this long.
    pub(super) fn succeeds(&mut self, node: NodeId, silence: Millis) {
        self.leader.live.succeeds(node, silence);
    }

    /// The loop was stalled for this long, until now.
    pub(super) fn slept(&mut self, lost: Millis, now: Timestamp) {
        self.leader.slept(lost, now);
    }

    /// Whether the node's agent has been seen in this term, or is not expected.
    pub(super) fn has_heard(&self, node: NodeId) -> bool {
        self.leader.has_heard(&self.state, node)
    }

    pub(super) fn lagging_nodes(&self, revision: Revision) -> Vec<NodeId> {
        self.leader.lagging_nodes(&self.state, revision)
    }

    /// Records whether the hosts of agents not yet seen are reachable.
    pub(super) fn found(&mut self, answers: &[(NodeId, bool)]) {
        for (node, answers) in answers {
            self.leader.found(*node, *answers);
        }
    }

    /// The state did not come from the one before by entries.
    pub(super) fn reset(&mut self, state: Arc<State>) {
        self.state = state;
        let sent = self.leader.reset(&self.state);
        self.send(sent);
    }

    /// Entries have been applied, oldest first.
    pub(super) fn applied(&mut self, updates: &[Arc<StateUpdate<State>>]) {
        let Some(last) = updates.last() else { return };
        self.state = last.after.state.clone();
        let entries = updates.iter().flat_map(|u| u.applied.iter().map(|(_, applied)| &**applied));
        let sent = self.leader.applied(&self.state, entries);
        self.send(sent);
        traces::settle(&self.state);
    }

    /// Something happened on a session.
    pub(super) fn event(&mut self, event: SessionEvent, now: Timestamp) {
        let SessionEvent { node, session, what } = event;
        match what {
            SessionEventKind::Began { description, capabilities, outbox } => {
                self.outboxes.insert(node, (session, outbox));
                let sent =
                    self.leader.began(&self.state, (node, session), description, capabilities, now);
                self.send(sent);
            }
            SessionEventKind::Frame { frame } => {
                let sent = self.leader.heard(&self.state, (node, session), frame, now);
                self.send(sent);
            }
            SessionEventKind::Ended => {
                self.leader.ended(node, session);
                if self.outboxes.get(&node).is_some_and(|(newest, _)| *newest == session) {
                    self.outboxes.remove(&node);
                }
            }
        }
    }

    /// The pending reports, unless some are in flight.
    pub(super) fn reports(&mut self) -> Vec<Batch> {
        let Effects { batches, frames } = self.leader.reports(&self.state, &PlanLimits::default());
        self.send(frames);
        batches
    }

    /// Each batch of [`LeaderSessions::reports`] is in the log, or perhaps not.
    pub(super) fn reported(&mut self, written: &[bool]) {
        for written in written {
            let sent = self.leader.reported(*written);
            self.send(sent);
        }
    }

    /// The batches to propose, and the requests that caused them if tracing is enabled.
    pub(super) fn plan(&mut self, now: Timestamp) -> Vec<(Batch, Vec<TraceContext>)> {
        if !self.leader.is_due(now) {
            return Vec::new();
        }
        let (began, began_at) = (Instant::now(), SystemTime::now());
        let Effects { batches, frames } =
            self.leader.plan(&self.state, now, &PlanLimits::default());
        let commands = batches.iter().map(|batch| batch.commands.len()).sum();
        counters::planned(began.elapsed(), commands);
        let causes = traces::planned(&self.state, began_at, &batches);
        self.send(frames);
        batches.into_iter().zip(causes).collect()
    }

    /// Each batch of the plan has its answer: whether all of it is in the log.
    pub(super) fn settled(&mut self, as_planned: &[bool]) {
        for as_planned in as_planned {
            self.leader.settled(&self.state, *as_planned);
        }
    }

    fn send(&self, sent: impl IntoIterator<Item = OutgoingFrame>) {
        for OutgoingFrame { node, session, frame } in sent {
            let newest = self.outboxes.get(&node).filter(|(newest, _)| *newest == session);
            let Some((_, outbox)) = newest else { continue };
            match frame {
                FromManager::Orders { orders } => outbox.snapshot(*orders),
                FromManager::Delta { mut delta } => {
                    traces::ordered(self.state.node(node).map(|node| &**node), &mut delta);
                    outbox.delta(*delta);
                }
                frame => outbox.send(frame),
            }
        }
    }
}
