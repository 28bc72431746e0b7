//! Connects [`LeaderState`] to this manager: the latest state, and an outbox for each session.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use model::wire::session::FromManager;
use model::{NodeId, Timestamp};
use orchestrator_core::State;
use orchestrator_core::command::Batch;
use orchestrator_core::leader::{Effects, LeaderState, OutgoingFrame};
use orchestrator_core::plan::{PlanLimits, heartbeat, heartbeat_timeout};
use telemetry::TraceContext;

use crate::log::{StateWatch, WatchEvent};
use crate::sessions::{Outbox, SessionEvent, SessionEventKind, SessionTiming};
use crate::{counters, traces};

pub(super) struct LeaderSessions {
    pub(super) state: Arc<State>,
    pub(super) core: LeaderState,
    /// The outbox of each node's latest session.
    outboxes: BTreeMap<NodeId, (u64, Outbox)>,
}

impl LeaderSessions {
    pub(super) fn new(term: u64, state: Arc<State>, now: Timestamp) -> LeaderSessions {
        let core = LeaderState::new(term, &state, now);
        LeaderSessions { state, core, outboxes: BTreeMap::new() }
    }

    /// The timing settings for agents, from the cluster spec.
    pub(super) fn settings(&self) -> SessionTiming {
        SessionTiming { heartbeat: heartbeat(&self.state), silence: heartbeat_timeout(&self.state) }
    }

    /// Takes `first`, and everything that has been applied since.
    pub(super) fn applied(&mut self, first: WatchEvent<State>, changes: &mut StateWatch<State>) {
        let mut updates = Vec::new();
        for event in std::iter::once(first).chain(std::iter::from_fn(|| changes.try_next())) {
            match event {
                WatchEvent::Update(update) => updates.push(update),
                WatchEvent::Reset(published) => {
                    updates.clear();
                    self.state = published.state.clone();
                    let sent = self.core.reset(&self.state);
                    self.send(sent);
                }
            }
        }
        let Some(last) = updates.last() else { return };
        self.state = last.after.state.clone();
        let entries = updates.iter().flat_map(|u| u.applied.iter().map(|(_, applied)| &**applied));
        let sent = self.core.applied(&self.state, entries);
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
                    self.core.began(&self.state, (node, session), description, capabilities, now);
                self.send(sent);
            }
            SessionEventKind::Frame { frame } => {
                let sent = self.core.heard(&self.state, (node, session), frame, now);
                self.send(sent);
            }
            SessionEventKind::Ended => {
                self.core.ended(node, session);
                if self.outboxes.get(&node).is_some_and(|(newest, _)| *newest == session) {
                    self.outboxes.remove(&node);
                }
            }
        }
    }

    /// The pending reports, unless some are in flight.
    pub(super) fn reports(&mut self) -> Vec<Batch> {
        let Effects { batches, frames } = self.core.reports(&self.state, &PlanLimits::default());
        self.send(frames);
        batches
    }

    /// Each batch of [`LeaderSessions::reports`] is in the log, or perhaps not.
    pub(super) fn reported(&mut self, written: &[bool]) {
        for written in written {
            let sent = self.core.reported(*written);
            self.send(sent);
        }
    }

    /// The batches to propose, and the requests that caused them if tracing is enabled.
    pub(super) fn plan(&mut self, now: Timestamp) -> Vec<(Batch, Vec<TraceContext>)> {
        if !self.core.is_due(now) {
            return Vec::new();
        }
        let (began, began_at) = (Instant::now(), SystemTime::now());
        let Effects { batches, frames } = self.core.plan(&self.state, now, &PlanLimits::default());
        counters::PLANS.observe(&[], began.elapsed().as_secs_f64());
        counters::PLANNED.add(&[], batches.iter().map(|batch| batch.commands.len() as u64).sum());
        let causes = traces::planned(&self.state, began_at, &batches);
        self.send(frames);
        batches.into_iter().zip(causes).collect()
    }

    fn send(&self, sent: impl IntoIterator<Item = OutgoingFrame>) {
        for OutgoingFrame { node, session, mut frame } in sent {
            let newest = self.outboxes.get(&node).filter(|(newest, _)| *newest == session);
            let Some((_, outbox)) = newest else { continue };
            if let FromManager::Delta { delta } = &mut frame {
                traces::ordered(self.state.node(node).map(|node| &**node), delta);
            }
            outbox.send(frame);
        }
    }
}
