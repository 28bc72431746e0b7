//! Buffers recent events and object changes for subscribers.
//!
//! Every manager fills it from the same changes, so a subscriber can resume at another manager.
//! Memory is bounded: the oldest items are evicted, and requesting them is an error. It holds no
//! objects; changed objects are rendered in their current state.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};

use futures_util::StreamExt as _;
use model::api::Event;
use orchestrator_core::access::ownership;
use orchestrator_core::command::{ChangeKind, ObjectKey, ObjectRef};
use orchestrator_core::state::State;
use parking_lot::Mutex;
use tokio::sync::{broadcast, watch};
use tokio_util::task::AbortOnDropHandle;

use super::events;
use super::watch::Rendered;
use crate::backend::{ClusterApi, StateChange};

/// Events kept, about 300 bytes each. Docker's engine keeps 256.
const MAX_EVENTS: usize = 4_096;

/// Changes of objects kept, about 100 bytes each: minutes of a busy cluster.
const MAX_CHANGES: usize = 65_536;

/// How many steps a subscriber may lag before it has to restart.
const BACKLOG: usize = 1_024;

/// An object of any kind.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Watched {
    ById(ObjectRef),
    ByKey(ObjectKey),
}

/// The objects that changed, each with its last change.
pub(super) type ChangedObjects = Vec<(Watched, ChangeKind)>;

/// An event, and the stack that its object had.
pub(super) struct StackEvent {
    pub(super) event: Event,
    pub(super) stack: Option<String>,
}

/// What one batch of entries did.
pub(super) struct BufferedChanges {
    pub(super) after: Arc<State>,
    pub(super) touched: ChangedObjects,
    pub(super) events: Vec<Arc<StackEvent>>,
    /// Changes were missed before this: restart from `after`.
    pub(super) reset: bool,
    /// The changes in full and brief form, rendered on first use.
    pub(super) rendered: [OnceLock<Vec<Rendered>>; 2],
}

/// The recent events and changes.
pub(super) struct EventBuffer {
    kept: Mutex<BufferContent>,
    steps: broadcast::Sender<Arc<BufferedChanges>>,
    /// The latest buffered revision.
    reached: watch::Sender<u64>,
}

#[derive(Default)]
struct BufferContent {
    now: Arc<State>,
    /// Everything after this revision is in `changes`.
    from: u64,
    /// The changed objects, by revision.
    changes: VecDeque<(u64, ChangedObjects)>,
    /// Length of all lists in `changes`.
    number: usize,
    events: VecDeque<Arc<StackEvent>>,
}

/// A position in the event buffer.
pub(super) struct BufferPosition {
    /// The state at this position.
    pub(super) now: Arc<State>,
    /// The subsequent changes.
    pub(super) steps: broadcast::Receiver<Arc<BufferedChanges>>,
}

/// The requested revision is no longer buffered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TooOld {
    pub(super) oldest: u64,
}

impl EventBuffer {
    /// Subscribes to the cluster's changes. The task ends when their stream does.
    pub(super) fn follow(cluster: &dyn ClusterApi) -> (Arc<EventBuffer>, AbortOnDropHandle<()>) {
        let (now, mut state_changes) = cluster.watch();
        let event_buffer = Arc::new(EventBuffer::new(now));
        let kept = event_buffer.clone();
        let task = tokio::spawn(async move {
            while let Some(next) = state_changes.next().await {
                kept.take(next);
            }
        });
        (event_buffer, AbortOnDropHandle::new(task))
    }

    fn new(now: Arc<State>) -> EventBuffer {
        let kept = BufferContent { from: now.revision().0, now, ..BufferContent::default() };
        let reached = watch::Sender::new(kept.from);
        EventBuffer { kept: Mutex::new(kept), steps: broadcast::Sender::new(BACKLOG), reached }
    }

    /// Buffers a state change.
    fn take(&self, change: StateChange) {
        let mut kept = self.kept.lock();
        let reset = matches!(change, StateChange::Reset(_));
        let (after, touched, events) = match change {
            StateChange::Applied { after, applied } => {
                let mut touched = BTreeMap::new();
                let changes = applied.iter().flat_map(|a| a.changes.iter());
                let mut events = Vec::new();
                for change in changes {
                    if let Some(event) = events::of(&kept.now, &after, change) {
                        let stack = [&after, &kept.now]
                            .into_iter()
                            .find_map(|state| ownership::of_object(state, change.object));
                        events
                            .push(Arc::new(StackEvent { event, stack: stack.map(str::to_owned) }));
                    }
                    // The last change wins.
                    touched.insert(Watched::ById(change.object), change.kind);
                }
                let keyed = applied.iter().flat_map(|entry| &entry.keyed);
                touched.extend(keyed.map(|it| (Watched::ByKey(it.key.clone()), it.kind)));
                let touched = Vec::from_iter(touched);
                kept.note(after.revision().0, touched.clone());
                kept.events.extend(events.iter().cloned());
                let surplus = kept.events.len().saturating_sub(MAX_EVENTS);
                kept.events.drain(..surplus);
                (after, touched, events)
            }
            StateChange::Reset(after) => {
                kept.from = after.revision().0;
                kept.changes.clear();
                kept.number = 0;
                (after, Vec::new(), Vec::new())
            }
        };
        kept.now = after.clone();
        let step = BufferedChanges { after, touched, events, reset, rendered: Default::default() };
        self.reached.send_replace(kept.now.revision().0);
        // Having no subscribers is fine. Sent under the lock, so that new positions have no gap.
        let _ = self.steps.send(Arc::new(step));
    }

    /// Waits until everything up to `revision` has been buffered.
    pub(super) async fn has_reached(&self, revision: u64) {
        // Fails only when the buffer is dropped, and then nobody is waiting.
        let _ = self.reached.subscribe().wait_for(|reached| *reached >= revision).await;
    }

    fn position(&self, kept: &BufferContent) -> BufferPosition {
        BufferPosition { now: kept.now.clone(), steps: self.steps.subscribe() }
    }

    /// The current position.
    pub(super) fn here(&self) -> BufferPosition {
        self.position(&self.kept.lock())
    }

    /// The buffered events and the current position.
    pub(super) fn with_events(&self) -> (Vec<Arc<StackEvent>>, BufferPosition) {
        let kept = self.kept.lock();
        (kept.events.iter().cloned().collect(), self.position(&kept))
    }

    /// The objects changed after `revision`, each once, and the current position.
    pub(super) fn since(&self, revision: u64) -> Result<(ChangedObjects, BufferPosition), TooOld> {
        let kept = self.kept.lock();
        if revision < kept.from {
            return Err(TooOld { oldest: kept.from });
        }
        let first = kept.changes.partition_point(|(at, _)| *at <= revision);
        let later = kept.changes.range(first..).flat_map(|(_, touched)| touched);
        let touched = BTreeMap::from_iter(later.cloned());
        Ok((Vec::from_iter(touched), self.position(&kept)))
    }
}

impl BufferContent {
    fn note(&mut self, revision: u64, touched: ChangedObjects) {
        self.number += touched.len();
        self.changes.push_back((revision, touched));
        while self.number > MAX_CHANGES {
            let Some((at, oldest)) = self.changes.pop_front() else { break };
            self.number -= oldest.len();
            self.from = at;
        }
    }
}
