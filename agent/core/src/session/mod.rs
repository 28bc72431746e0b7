//! The state machine of the agent's session with the leader: discovery, messages and timeouts.
//!
//! Input: manager frames and connection results ([`SessionEvent`]), the host's state
//! ([`SessionContext`]), the time. Output: [`SessionEffect`]s in execution order, and the next
//! wake-up time ([`Session::wake_at`]).
//!
//! Without a session, all known managers are dialled in parallel and the first leader to respond
//! wins (see `search`). Pending calls continue, because a deposed leader may respond faster than
//! its successor, which has the higher term.
//!
//! Deliberately absent: fencing of orders (see [`crate::acceptance`]), and I/O.

mod reports;
mod search;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use model::lease::Renewal;
use model::object::{NodeDescription, Revision};
use model::wire::inventory::Inventory;
use model::wire::orders::{Fence, Orders, OrdersDelta};
use model::wire::session::{FromAgent, FromManager, NO_ACK, StreamRequest, TIMEOUT_FACTOR};
use model::{Millis, NodeId, ServiceId, Timestamp};

pub use reports::ReportQueue;

use search::LeaderSearch;

/// Reports that were not acknowledged are sent again after this. It doubles, because repeated reports
/// of all nodes would otherwise keep a leader that is behind from catching up.
const RESEND_INTERVAL: Millis = Millis(2_000);
const MAX_RESEND_INTERVAL: Millis = Millis(32_000);
/// Lower bounds for the timing that a leader sends.
const MIN_PERIOD: Millis = Millis(10);
const MIN_SILENCE: Millis = Millis(100);
/// How long to wait for the leader to acknowledge that this node is leaving.
const GOODBYE_TIMEOUT: Millis = Millis(2_000);
/// A session that lasted this long was a good one: after it the search begins without a long pause.
const STABLE_AFTER: Millis = Millis(5_000);

/// The agent's side of its session.
#[derive(Clone, Debug, Default)]
pub struct Session {
    /// Where managers listened when the host joined.
    joined: Vec<String>,
    search: LeaderSearch,
    talk: Option<ActiveSession>,
    /// The term of the last session, which may have ended before its orders came; 0 before the first.
    term: u64,
    farewell: Option<Farewell>,
    awaited: BTreeSet<ServiceId>,
    /// The latest, which each new leader gets.
    inventory: Option<Inventory>,
    inventory_seq: u64,
    /// It has ended permanently.
    over: bool,
    /// The time of the last call, and the wake-up time requested then.
    polled_at: Timestamp,
    wake_at: Timestamp,
    /// Those of the event that is being handled.
    effects: Vec<SessionEffect>,
}

/// The host state that a session reads.
pub struct SessionContext<'h> {
    /// By a clock that is never set.
    pub now: Timestamp,
    /// The orders that hold.
    pub have: Option<Fence>,
    /// Where managers listen, by the orders.
    pub managers: &'h BTreeMap<NodeId, String>,
    /// Names and routes are those of this revision.
    pub applied: Revision,
    /// The orders ask for the host's volumes.
    pub needs_inventory: bool,
    pub reports: &'h mut ReportQueue,
}

/// An input to the session.
#[derive(Clone, Debug, PartialEq)]
pub enum SessionEvent {
    /// A frame came on the connection of this call.
    Frame {
        call: u64,
        frame: FromManager,
    },
    /// The call came to nothing, or its connection has ended.
    Ended {
        call: u64,
    },
    /// The orders that came last are older than those that hold.
    Old,
    /// The changes that came last do not follow on the orders that hold.
    Gap,
    Described {
        description: Box<NodeDescription>,
    },
    /// HTTP requests now wait for these services, which have no task.
    Awaited {
        services: BTreeSet<ServiceId>,
    },
    /// Ask the leader to renew leases. Without a session the request is dropped.
    RenewLeases {
        request: Renewal,
    },
    /// The host's volumes have been listed, as its orders ask.
    Scanned {
        inventory: Inventory,
    },
    /// The host has another certificate, which only a new session shows.
    Renewed,
    /// End the session and send the reason to the leader.
    Leave {
        farewell: Farewell,
    },
    /// Time has passed, or the [`SessionContext`] has changed.
    Poll,
}

/// Why an agent ends its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Farewell {
    /// The node leaves the cluster permanently.
    ForGood,
    /// The agent stops, the containers run on, and it will be back within this time.
    BackWithin(Millis),
}

/// An action for the caller to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum SessionEffect {
    /// Request a session from the manager at this address. The first frame is the hello, with `have`.
    Call { call: u64, address: String, have: Option<Fence> },
    /// End the connection of this call.
    HangUp { call: u64 },
    /// Send a frame to the leader, on the connection of this call.
    Send { call: u64, frame: Box<FromAgent> },
    /// Take orders in; [`SessionEvent::Old`] when they are older than those that hold.
    Orders { orders: Box<Orders> },
    /// Take changes in; [`SessionEvent::Gap`] when they do not follow.
    Delta { delta: Box<OrdersDelta> },
    /// Serve a request over a stream of its own.
    Open { stream: u64, request: StreamRequest },
    /// Extend the deadlines of these tasks.
    ExtendLeases { renewal: Renewal },
    /// There is a session.
    Began { address: String, node: NodeId },
    /// The session has ended.
    Lost { why: SessionEnd },
}

/// Why a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionEnd {
    #[error("it is no longer the leader")]
    NotLeader,
    #[error("it sent nothing for too long")]
    Silent,
    #[error("it ended the session")]
    Closed,
    #[error("its orders are stale")]
    Old,
    #[error("the certificate was renewed")]
    Renewed,
    /// Permanently.
    #[error("the node has been removed from the cluster")]
    Removed,
    /// Closed as requested; no other session follows.
    #[error("the agent has said goodbye")]
    Left,
}

/// An established session.
#[derive(Clone, Debug)]
struct ActiveSession {
    call: u64,
    address: String,
    node: NodeId,
    since: Timestamp,
    period: Millis,
    silence: Millis,
    heard: Timestamp,
    beat_at: Timestamp,
    seq: u64,
    /// The revision that the last heartbeat reported.
    applied: Revision,
    /// When the reports that are not acknowledged yet are sent again.
    resend_at: Option<Timestamp>,
    resend_interval: Millis,
    /// The heartbeat whose reply confirms that the leader has received the goodbye, and when it was sent.
    goodbye: Option<(u64, Timestamp)>,
}

impl Session {
    /// Starts searching for the leader at `now`. `chance` seeds the jitter and should differ
    /// between agents.
    #[must_use]
    pub fn new(joined: Vec<String>, chance: u64, now: Timestamp) -> Session {
        let search = LeaderSearch::new(chance, now);
        Session { joined, polled_at: now, wake_at: search.next_at(), search, ..Session::default() }
    }

    /// The next wake-up time, regardless of events.
    #[must_use]
    pub fn wake_at(&self) -> Timestamp {
        self.wake_at
    }

    /// The call whose connection carries the session.
    #[must_use]
    pub fn call(&self) -> Option<u64> {
        self.talk.as_ref().map(|talk| talk.call)
    }

    /// Takes an event, and everything that has become due.
    #[must_use]
    pub fn handle(
        &mut self,
        event: SessionEvent,
        host: &mut SessionContext<'_>,
    ) -> Vec<SessionEffect> {
        if self.over {
            return Vec::new();
        }
        self.oversleep(host.now);
        match event {
            SessionEvent::Frame { call, frame } => self.frame(call, frame, host),
            SessionEvent::Ended { call } if self.call() == Some(call) => {
                self.lose(SessionEnd::Closed, host.now)
            }
            SessionEvent::Ended { call } => drop(self.search.take(call)),
            SessionEvent::Old => self.lose(SessionEnd::Old, host.now),
            SessionEvent::Gap => self.send(FromAgent::Resend),
            SessionEvent::Described { description } => {
                self.send(FromAgent::Description { description: *description });
            }
            SessionEvent::Awaited { services } => {
                if let Some(talk) =
                    self.talk.as_mut().filter(|_| !services.is_subset(&self.awaited))
                {
                    talk.beat_at = host.now;
                }
                self.awaited = services;
            }
            SessionEvent::RenewLeases { request } => self.send(FromAgent::Heartbeat {
                seq: NO_ACK,
                applied: host.applied,
                back_within: None,
                awaited: BTreeSet::new(),
                renew: Some(request),
            }),
            SessionEvent::Scanned { inventory } => {
                if self.inventory.as_ref() != Some(&inventory) {
                    self.inventory = Some(inventory.clone());
                    self.inventory_seq += 1;
                    self.send(FromAgent::Inventory { seq: self.inventory_seq, inventory });
                }
            }
            SessionEvent::Renewed => self.lose(SessionEnd::Renewed, host.now),
            SessionEvent::Leave { farewell } => self.farewell = Some(farewell),
            SessionEvent::Poll => {}
        }
        self.talk_on(host);
        if !self.over {
            self.search_on(host);
        }
        std::mem::take(&mut self.effects)
    }

    /// A stall of this host is not the leader's silence: its frames are waiting to be read.
    fn oversleep(&mut self, now: Timestamp) {
        let lost = now.since(self.wake_at.max(self.polled_at));
        if let Some(talk) = self.talk.as_mut().filter(|talk| lost > talk.period) {
            talk.heard = now.min(talk.heard + lost);
        }
        self.polled_at = now;
    }

    fn frame(&mut self, call: u64, frame: FromManager, host: &mut SessionContext<'_>) {
        let Some(talk) = self.talk.as_mut().filter(|talk| talk.call == call) else {
            return self.answer(call, frame, host);
        };
        talk.heard = host.now;
        match frame {
            FromManager::Welcome { heartbeat, silence, .. } => {
                (talk.period, talk.silence) = (heartbeat.max(MIN_PERIOD), silence.max(MIN_SILENCE));
                talk.beat_at = talk.beat_at.min(host.now + talk.period);
            }
            FromManager::NotLeader { leader, managers } => {
                self.lose(SessionEnd::NotLeader, host.now);
                let calls = self.search.redirect(leader, managers.into_values(), host.now);
                self.dial(calls, host);
            }
            FromManager::HeartbeatAck { seq } => {
                if talk.goodbye.is_some_and(|(wanted, _)| seq >= wanted) {
                    self.finish(SessionEnd::Left);
                }
            }
            FromManager::Orders { orders } if orders.node.id != talk.node => {
                self.lose(SessionEnd::Closed, host.now);
            }
            FromManager::Orders { orders } => self.effects.push(SessionEffect::Orders { orders }),
            FromManager::Delta { delta } => self.effects.push(SessionEffect::Delta { delta }),
            FromManager::LeasesRenewed { renewal } => {
                self.effects.push(SessionEffect::ExtendLeases { renewal });
            }
            FromManager::StatusAck { seq } => {
                // While a later batch is in flight, another would repeat it.
                if host.reports.acknowledged(seq) {
                    (talk.resend_at, talk.resend_interval) = (None, RESEND_INTERVAL);
                }
            }
            FromManager::Open { stream, request } => {
                self.effects.push(SessionEffect::Open { stream, request })
            }
            FromManager::Removed => self.finish(SessionEnd::Removed),
            // It is only ever a first frame.
            FromManager::Duplicate => {}
        }
    }

    /// Handles a manager's first frame in response to a session request.
    fn answer(&mut self, call: u64, frame: FromManager, host: &mut SessionContext<'_>) {
        let Some(address) = self.search.take(call) else { return };
        let now = host.now;
        match frame {
            // A leader of an older term has been deposed and does not know it yet.
            FromManager::Welcome { node, term, heartbeat, silence }
                if host.have.is_none_or(|have| have.term <= term) && self.term <= term =>
            {
                self.term = term;
                self.effects.extend(self.call().map(|call| SessionEffect::HangUp { call }));
                self.effects.push(SessionEffect::Began { address: address.clone(), node });
                host.reports.start_over();
                self.talk = Some(ActiveSession {
                    call,
                    address,
                    node,
                    since: now,
                    period: heartbeat.max(MIN_PERIOD),
                    silence: silence.max(MIN_SILENCE),
                    heard: now,
                    beat_at: now,
                    seq: 0,
                    applied: host.applied,
                    resend_at: None,
                    resend_interval: RESEND_INTERVAL,
                    goodbye: None,
                });
                if let Some(inventory) = self.inventory.clone() {
                    self.send(FromAgent::Inventory { seq: self.inventory_seq, inventory });
                }
                return;
            }
            FromManager::NotLeader { leader, managers } if self.talk.is_none() => {
                let calls = self.search.redirect(leader, managers.into_values(), host.now);
                self.dial(calls, host);
            }
            FromManager::Removed => self.finish(SessionEnd::Removed),
            FromManager::NotLeader { .. }
            | FromManager::Duplicate
            | FromManager::Welcome { .. }
            | FromManager::HeartbeatAck { .. }
            | FromManager::LeasesRenewed { .. }
            | FromManager::Orders { .. }
            | FromManager::Delta { .. }
            | FromManager::StatusAck { .. }
            | FromManager::Open { .. } => {}
        }
        self.effects.push(SessionEffect::HangUp { call });
    }

    fn dial(&mut self, calls: impl IntoIterator<Item = (u64, String)>, host: &SessionContext<'_>) {
        // Until the first session the orders come from disk, where they may be outdated.
        let have = host.have.filter(|_| self.term > 0);
        for (call, address) in calls {
            self.effects.push(SessionEffect::Call { call, address, have });
        }
    }

    /// Handles the expired timers of the search, and sets the wake-up time.
    fn search_on(&mut self, host: &SessionContext<'_>) {
        let late = self.search.overdue(host.now).into_iter();
        self.effects.extend(late.map(|call| SessionEffect::HangUp { call }));
        if self.talk.is_none() {
            let calls = self.search.due(host, &self.joined);
            self.dial(calls, host);
        }
        let wake_at =
            self.talk.as_ref().map_or_else(|| self.search.next_at(), ActiveSession::wake_at);
        self.wake_at = self.search.overdue_at().map_or(wake_at, |at| at.min(wake_at));
    }

    fn talk_on(&mut self, host: &mut SessionContext<'_>) {
        let now = host.now;
        let Some(talk) = &mut self.talk else { return };
        if talk.goodbye.is_some_and(|(_, at)| now.since(at) >= GOODBYE_TIMEOUT) {
            self.finish(SessionEnd::Left);
            return;
        }
        let silent = now.since(talk.heard);
        if talk.beat_at <= now && silent > talk.silence {
            // With a single manager, no other could be the leader.
            let mut known = host.managers.values().chain(&self.joined);
            let alone = known.all(|known| *known == talk.address);
            if !alone || silent.0 > talk.silence.0 * u64::from(TIMEOUT_FACTOR) {
                self.lose(SessionEnd::Silent, now);
                return;
            }
        }
        let call = talk.call;
        let mut send =
            |frame| self.effects.push(SessionEffect::Send { call, frame: Box::new(frame) });
        let is_leaving = self.farewell.is_some() && talk.goodbye.is_none();
        let back_within = match self.farewell {
            Some(Farewell::BackWithin(time)) => Some(time),
            Some(Farewell::ForGood) if is_leaving => {
                send(FromAgent::Leaving);
                None
            }
            Some(Farewell::ForGood) | None => None,
        };
        let wants_ack = talk.beat_at <= now || is_leaving;
        if wants_ack || talk.applied != host.applied {
            talk.seq += u64::from(wants_ack);
            talk.applied = host.applied;
            let (seq, applied) = (if wants_ack { talk.seq } else { NO_ACK }, talk.applied);
            let awaited = self.awaited.clone();
            send(FromAgent::Heartbeat { seq, applied, back_within, awaited, renew: None });
            if talk.beat_at <= now {
                talk.beat_at = now + talk.period;
            }
        }
        if is_leaving {
            talk.goodbye = Some((talk.seq, now));
        }
        if talk.resend_at.is_none_or(|at| now >= at) {
            talk.resend_at = None;
            // Reports that accumulated while waiting for the acknowledgement are sent as one batch.
            // After a boot, the leader must hear of a missing disk before it replaces the tasks.
            if (!host.needs_inventory || self.inventory.is_some())
                && let Some((seq, statuses)) = host.reports.batch()
            {
                talk.resend_at = Some(now + talk.resend_interval);
                talk.resend_interval = talk.resend_interval.doubled(1).min(MAX_RESEND_INTERVAL);
                send(FromAgent::Statuses { seq, statuses });
            }
        }
    }

    fn send(&mut self, frame: FromAgent) {
        if let Some(call) = self.call() {
            self.effects.push(SessionEffect::Send { call, frame: Box::new(frame) });
        }
    }

    /// The session is over, and the search begins.
    fn lose(&mut self, why: SessionEnd, now: Timestamp) {
        let Some(talk) = self.talk.take() else { return };
        self.effects
            .extend([SessionEffect::HangUp { call: talk.call }, SessionEffect::Lost { why }]);
        let may_lead = matches!(why, SessionEnd::Closed | SessionEnd::Renewed);
        let led = may_lead.then_some(talk.address);
        self.search.begin(now, now.since(talk.since) >= STABLE_AFTER, led);
    }

    /// The session is over, and there will be no other.
    fn finish(&mut self, why: SessionEnd) {
        self.over = true;
        let talk = self.talk.take().map(|talk| talk.call);
        let calls = self.search.end().into_iter().chain(talk);
        self.effects.extend(calls.map(|call| SessionEffect::HangUp { call }));
        self.effects.push(SessionEffect::Lost { why });
    }
}

impl ActiveSession {
    fn wake_at(&self) -> Timestamp {
        let goodbye = self.goodbye.map(|(_, at)| at + GOODBYE_TIMEOUT);
        [self.resend_at, goodbye].into_iter().flatten().fold(self.beat_at, Timestamp::min)
    }
}
