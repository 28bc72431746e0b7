//! The session with the leader: orders come down, heartbeats and reports go up.
//!
//! It runs on a dedicated thread, so that load on this host never delays a heartbeat.
//! [`agent_core::session`] decides what to send and when to abandon a manager; this module owns the
//! connections, one for each [`call`]. Bulk data uses separate connections, see `stream`.

mod agent_call;
pub mod call;
mod compare_paths;
mod stream;
mod volume_sizes;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use agent_core::lease;
use agent_core::session::{
    Farewell, Session as Core, SessionContext, SessionEffect, SessionEnd, SessionEvent,
};
use model::object::{NodeDescription, Revision};
use model::wire::session::{AgentInstance, Capabilities, FromAgent, PROTOCOL};
use model::{Millis, Timestamp};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::engine::files::TaskFiles;
use crate::orders::OrderStore;
use crate::transport::Identity;
use crate::worker::SharedReports;
pub use agent_call::HostServices;
use call::{CallEvent, SessionCall};

/// How long the first session waits for the engine's first description of the host.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(5);
/// Capacity of the queue of frames from managers.
const EVENT_QUEUE: usize = 32;

/// See [`AgentInstance::id`].
static INSTANCE: LazyLock<u64> = LazyLock::new(rand::random);

/// The session's links to the rest of the agent.
pub struct Session {
    /// Another host is known to run as this node.
    pub is_clone: bool,
    pub identity: watch::Receiver<Arc<Identity>>,
    pub order_store: Arc<OrderStore>,
    pub reports: SharedReports,
    pub applied: watch::Receiver<Revision>,
    pub description: watch::Receiver<NodeDescription>,
    pub host: Arc<HostServices>,
    /// Where renewed leases are written.
    pub files: TaskFiles,
    pub data_dir: std::path::PathBuf,
    /// Managers known from joining, tried when none of those in the orders is the leader.
    pub managers: Vec<String>,
    /// Publishes the session's state.
    pub session_state: watch::Sender<SessionState>,
    /// Set to send the leader a goodbye.
    pub farewell: watch::Receiver<Option<Farewell>>,
    /// The runtime of everything but heartbeats.
    pub main: Handle,
}

/// The state of the session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SessionState {
    /// Searching for the leader.
    #[default]
    Searching,
    Trouble(String),
    /// The leader's address.
    Connected(String),
    /// The goodbye has been sent to the leader.
    Left,
    /// The node has been removed from the cluster.
    Removed,
}

/// Runs sessions on a dedicated thread until `stop`.
///
/// # Errors
/// When the thread cannot be spawned.
pub fn spawn(session: Session, stop: CancellationToken) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let run = move || runtime.block_on(stop.run_until_cancelled(session.run()));
    std::thread::Builder::new().name(String::from("session")).spawn(run).map(drop)
}

/// The currently open connections.
struct Open {
    calls: BTreeMap<u64, SessionCall>,
    events: mpsc::Sender<CallEvent>,
    /// The streams of the established session.
    streams: Option<stream::EngineStreams>,
    /// The last error that was logged.
    last_error: String,
    is_duplicate: bool,
}

impl Session {
    async fn run(mut self) {
        // A host must not report zero CPUs just because its engine is slow to start.
        let known = self.description.wait_for(|d| !d.engine.version.is_empty());
        // Connect even without an engine: DNS names and routes still need a session.
        let _ = timeout(ENGINE_TIMEOUT, known).await.is_ok_and(|known| known.is_ok());
        let began = Instant::now();
        let mut core = Core::new(self.managers.clone(), rand::random(), Timestamp(0));
        let (events, mut inbox) = mpsc::channel(EVENT_QUEUE);
        let mut open = Open {
            calls: BTreeMap::new(),
            events,
            streams: None,
            last_error: String::new(),
            is_duplicate: self.is_clone,
        };
        let mut awaited = self.host.net.awaited();
        // The data plane outlives the agent, so requests may be waiting already.
        awaited.mark_changed();
        let mut renewals = interval(Duration::from_millis(lease::RENEW_INTERVAL.0));
        renewals.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut inventory = crate::inventory::spawn(
            &self.main,
            self.host.engine.clone(),
            self.order_store.latest(),
            self.reports.rescan.clone(),
            self.data_dir.clone(),
        );
        loop {
            let wake = began + Duration::from_millis(core.wake_at().0);
            let event = tokio::select! {
                Some((call, received)) = inbox.recv() => match received {
                    Ok(frame) => SessionEvent::Frame { call, frame },
                    Err(error) => {
                        open.is_duplicate |= matches!(error, call::SessionCallError::Duplicate);
                        let ended = open.calls.remove(&call);
                        // Errors from other managers do not matter during a session.
                        let matters = core.call().is_none_or(|current| current == call);
                        if let Some(ended) = ended.filter(|_| matters) {
                            self.complain(&mut open, &format!("{}: {error}", ended.address));
                        }
                        SessionEvent::Ended { call }
                    }
                },
                Ok(()) = self.applied.changed() => SessionEvent::Poll,
                () = self.reports.changed() => SessionEvent::Poll,
                Ok(()) = self.description.changed() => {
                    let description = Box::new(self.description.borrow_and_update().clone());
                    SessionEvent::Described { description }
                }
                Ok(()) = awaited.changed() => {
                    SessionEvent::Awaited { services: awaited.borrow_and_update().clone() }
                }
                Ok(()) = inventory.changed() => {
                    let latest = inventory.borrow_and_update().clone();
                    latest.map_or(SessionEvent::Poll, |inventory| SessionEvent::Scanned { inventory })
                }
                Ok(()) = self.identity.changed() => SessionEvent::Renewed,
                Ok(()) = self.farewell.changed() => {
                    let farewell = *self.farewell.borrow_and_update();
                    farewell.map_or(SessionEvent::Poll, |farewell| SessionEvent::Leave { farewell })
                }
                _ = renewals.tick() => self.renew_leases().unwrap_or(SessionEvent::Poll),
                () = sleep_until(wake) => SessionEvent::Poll,
            };
            let mut events = VecDeque::from([event]);
            while let Some(event) = events.pop_front() {
                let Millis(now) = began.elapsed().into();
                for effect in self.decide(&mut core, event, Timestamp(now)) {
                    events.extend(self.execute(&mut open, effect).await);
                    let state = self.session_state.borrow();
                    if matches!(*state, SessionState::Removed | SessionState::Left) {
                        return;
                    }
                }
            }
        }
    }

    fn renew_leases(&self) -> Option<SessionEvent> {
        let orders = self.order_store.latest().borrow().clone()?;
        let request = lease::request(&orders, crate::clock::uptime()?)?;
        Some(SessionEvent::RenewLeases { request })
    }

    fn decide(&self, core: &mut Core, event: SessionEvent, now: Timestamp) -> Vec<SessionEffect> {
        let (none, orders) = (BTreeMap::new(), self.order_store.latest().borrow().clone());
        let mut context = SessionContext {
            now,
            have: orders.as_ref().map(|orders| orders.fence),
            managers: orders.as_ref().map_or(&none, |orders| &orders.cluster.managers),
            applied: *self.applied.borrow(),
            needs_inventory: orders.as_ref().is_some_and(|it| it.cluster.inventory.is_some()),
            reports: &mut self.reports.lock(),
        };
        core.handle(event, &mut context)
    }

    /// Executes an effect of the core; returns the immediately resulting event, if any.
    async fn execute(&self, open: &mut Open, effect: SessionEffect) -> Option<SessionEvent> {
        match effect {
            SessionEffect::Call { call, address, have } => {
                let tls = self.identity.borrow().session_config();
                let begun = SessionCall::begin(call, address, tls, open.events.clone());
                let hello = FromAgent::Hello {
                    protocol: PROTOCOL,
                    description: self.description.borrow().clone(),
                    have,
                    capabilities: Capabilities::CURRENT,
                    instance: Some(AgentInstance {
                        id: *INSTANCE,
                        is_duplicate: open.is_duplicate,
                    }),
                };
                let _ = begun.send(&hello).await;
                open.calls.insert(call, begun);
            }
            SessionEffect::HangUp { call } => drop(open.calls.remove(&call)),
            SessionEffect::Send { call, frame } => {
                let known = open.calls.get(&call)?;
                if !known.send(&frame).await {
                    open.calls.remove(&call);
                    return Some(SessionEvent::Ended { call });
                }
            }
            SessionEffect::Orders { orders } => {
                return (!self.order_store.accept_snapshot(*orders)).then_some(SessionEvent::Old);
            }
            SessionEffect::Delta { delta } => {
                return (!self.order_store.delta(*delta)).then_some(SessionEvent::Gap);
            }
            SessionEffect::Open { stream, request } => {
                let streams = open.streams.clone()?;
                self.main.spawn(streams.serve(stream, request));
            }
            SessionEffect::ExtendLeases { renewal } => {
                let orders = self.order_store.latest().borrow().clone()?;
                for (task, deadline) in lease::deadlines(&orders, &renewal) {
                    self.files.extend_lease(task, deadline);
                }
            }
            SessionEffect::Began { address, node } => {
                tracing::info!(address, %node, "session with the leader");
                open.streams = Some(stream::EngineStreams::new(&address, self));
                open.last_error.clear();
                self.session_state.send_replace(SessionState::Connected(address));
            }
            SessionEffect::Lost { why: SessionEnd::Removed } => {
                tracing::warn!("this node has been removed from the cluster");
                self.session_state.send_replace(SessionState::Removed);
            }
            SessionEffect::Lost { why: SessionEnd::Left } => {
                self.session_state.send_replace(SessionState::Left);
            }
            SessionEffect::Lost { why: SessionEnd::NotLeader } => {
                tracing::info!("the leader has changed");
                self.session_state.send_replace(SessionState::Searching);
            }
            SessionEffect::Lost { why } => {
                let session_state = self.session_state.borrow().clone();
                // Otherwise the connection has already reported a more specific error.
                if let SessionState::Connected(leader) = session_state {
                    self.complain(open, &format!("{leader}: {why}"));
                }
            }
        }
        None
    }

    fn complain(&self, open: &mut Open, why: &str) {
        // Log each new error once, not on every attempt.
        if open.last_error != why {
            tracing::warn!(why, "no session with this manager");
            why.clone_into(&mut open.last_error);
        }
        self.session_state.send_replace(SessionState::Trouble(why.to_owned()));
    }
}
