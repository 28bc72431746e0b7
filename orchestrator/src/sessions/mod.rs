//! Agent sessions: incoming frames become events for the leader loop, and orders go out in full or
//! as deltas.
//!
//! A session lives on the leader only; when leadership goes, every session ends and its agent
//! looks for the new leader.
//!
//! Deliberately absent: interpreting frames (the leader loop does) and authentication (the
//! transport does, by certificate). Read [`streams`] for logs and exec.

mod inbox;
mod outbox;
mod serve;
mod streams;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use model::object::{NodeDescription, Revision};
use model::wire::session::{AgentInstance, Capabilities, FromAgent};
use model::{Millis, NodeId, Timestamp};
use orchestrator_core::diagnosis::managers::AgentRefusal;
use orchestrator_core::leader::duplicates::{self, Holder, Verdict};
use parking_lot::Mutex;
use tokio::sync::watch;

pub use inbox::Inbox;
pub use outbox::Outbox;
pub use serve::{SessionTiming, for_managers, routes};
pub use streams::{NodeStream, OPEN_TIMEOUT, RequestBody, SAVE_PATH, StreamError, open_at};

/// A refused agent calls again sooner than this.
const REFUSAL_LIFE: Duration = Duration::from_secs(45);

/// A session event for the leader loop.
#[derive(Debug)]
pub struct SessionEvent {
    pub node: NodeId,
    /// Which of the node's sessions: an older one's events are of no interest.
    pub session: u64,
    pub what: SessionEventKind,
}

/// The kinds of events.
#[derive(Debug)]
pub enum SessionEventKind {
    /// An agent has sent its hello; orders go to `outbox` from now on.
    Began { description: NodeDescription, capabilities: Capabilities, outbox: Outbox },
    /// Any later frame from the agent.
    Frame { frame: FromAgent },
    /// The session is over.
    Ended,
}

/// Whether this manager leads, as the sessions must know it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderInfo {
    /// The term in which this manager leads; absent when it does not.
    pub leading: Option<u64>,
    /// Where the leader listens, `host:port`, if known.
    pub leader: Option<String>,
    /// Where every manager listens.
    pub managers: BTreeMap<NodeId, String>,
}

/// Asks whether this manager is still the leader of a term: [`crate::log::Log::confirm_leadership`].
pub type ConfirmLeadership = Box<dyn Fn(u64) -> BoxFuture<'static, bool> + Send + Sync>;

/// All sessions of this manager.
pub struct Sessions {
    events: inbox::InboxSender,
    leadership: watch::Receiver<LeaderInfo>,
    confirm_leadership: ConfirmLeadership,
    settings: watch::Receiver<SessionTiming>,
    next: AtomicU64,
    /// The newest session of each node, for streams.
    newest: Mutex<BTreeMap<NodeId, (u64, Outbox, Holder)>>,
    refused: Mutex<BTreeMap<NodeId, (AgentRefusal, Instant)>>,
    started: Instant,
    streams: streams::Streams,
}

impl Sessions {
    /// No session yet. Events come out of the inbox.
    #[must_use]
    pub fn new(
        leadership: watch::Receiver<LeaderInfo>,
        confirm_leadership: ConfirmLeadership,
        settings: watch::Receiver<SessionTiming>,
    ) -> (Arc<Sessions>, Inbox) {
        let (events, inbox) = inbox::channel();
        let sessions = Sessions {
            events,
            leadership,
            confirm_leadership,
            settings,
            next: AtomicU64::new(1),
            newest: Mutex::default(),
            refused: Mutex::default(),
            started: Instant::now(),
            streams: Default::default(),
        };
        (Arc::new(sessions), inbox)
    }

    /// How many nodes have a session here.
    #[must_use]
    pub fn count(&self) -> usize {
        self.newest.lock().len()
    }

    /// The ready nodes that have not applied `revision`; `None` unless this manager leads.
    pub async fn lagging_nodes(&self, revision: Revision) -> Option<Vec<NodeId>> {
        self.events.lagging_nodes(revision).await
    }

    fn outbox(&self, node: NodeId) -> Option<Outbox> {
        self.newest.lock().get(&node).map(|(_, outbox, _)| outbox.clone())
    }

    /// Notes for `status` that an agent was turned away.
    pub fn refuse(&self, node: NodeId, why: AgentRefusal) {
        self.refused.lock().insert(node, (why, Instant::now()));
    }

    /// The agents that are still being turned away.
    #[must_use]
    pub fn refused(&self) -> BTreeMap<NodeId, AgentRefusal> {
        let mut refused = self.refused.lock();
        refused.retain(|_, (_, at)| at.elapsed() < REFUSAL_LIFE);
        refused.iter().map(|(node, (why, _))| (*node, why.clone())).collect()
    }

    fn now(&self) -> Timestamp {
        Timestamp(Millis::from(self.started.elapsed()).0)
    }

    fn begin(
        &self,
        node: NodeId,
        instance: Option<AgentInstance>,
        outbox: &Outbox,
    ) -> Result<u64, Verdict> {
        let (now, silence) = (self.now(), self.settings.borrow().silence);
        let mut newest = self.newest.lock();
        let holder = newest.get_mut(&node).map(|(.., holder)| holder);
        match duplicates::judge(holder, instance, silence, now) {
            Verdict::Accept => {}
            refusal => return Err(refusal),
        }
        let session = self.next.fetch_add(1, Ordering::Relaxed);
        if let Some((_, old, _)) =
            newest.insert(node, (session, outbox.clone(), Holder::new(instance, now)))
        {
            old.close();
        }
        let mut refused = self.refused.lock();
        if matches!(refused.get(&node), Some((AgentRefusal::Certificate, _))) {
            refused.remove(&node);
        }
        Ok(session)
    }

    fn heard(&self, node: NodeId) {
        self.newest.lock().entry(node).and_modify(|(.., holder)| holder.heard_at = self.now());
    }

    fn end(&self, node: NodeId, session: u64) {
        let mut newest = self.newest.lock();
        if newest.get(&node).is_some_and(|(current, ..)| *current == session) {
            newest.remove(&node);
        }
    }
}
