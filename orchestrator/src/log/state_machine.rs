//! Binds a [`StateMachine`] to Raft: applies committed entries, publishes the state, snapshots it.
//!
//! Entries are applied in the batches in which they become ready; after each batch the state is
//! published once, then the proposers get their responses. So a proposer always reads its own
//! write.

use std::io::{self, BufReader, BufWriter, Write as _};
use std::sync::Arc;

use arc_swap::ArcSwap;
use futures_util::{Stream, StreamExt as _};
use model::FeatureLevel;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{broadcast, oneshot};

use super::snapshot::{Snapshot, SnapshotFile, Snapshots};
use super::time::blocking;
use super::types::{ApplyReply, Entry, LogId, SnapshotMeta, StoredMembers, Text, TypeConfig};
use super::{codec, latest};

/// Entries applied between two publications at most.
const BATCH: usize = 1024;

/// A batch of up to this many bytes is applied on Raft's thread, which is quicker than handing it
/// over. A larger one would delay heartbeats.
pub(super) const MAX_INLINE_BYTES: usize = 16 << 10;

/// Batches that a slow watcher may be behind before it has to start from the state again.
const BACKLOG: usize = 1024;

/// The replicated state, which interprets the log's entries.
pub trait StateMachine: Clone + Send + Sync + 'static {
    /// A proposal. Stored as JSON, so it must stay readable by later versions.
    type Entry: Serialize + DeserializeOwned + Clone + Send + Sync + 'static;
    /// The result of applying an entry.
    type Applied: Send + Sync + 'static;

    /// The state before the first entry. Entries that name no level are of `level`.
    fn empty(level: FeatureLevel) -> Self;

    /// The level that a program must support to continue from this state.
    fn level(&self) -> FeatureLevel {
        FeatureLevel::LATEST
    }

    /// Takes one entry in; `position` is its index in the log. Must be deterministic.
    fn apply(&mut self, position: u64, entry: Self::Entry) -> Self::Applied;

    /// Writes the state for [`StateMachine::load`].
    ///
    /// # Errors
    /// Only those of `out`.
    fn save(&self, out: &mut dyn io::Write) -> io::Result<()>;

    /// The state that was saved. If it names no level, it is of `level`.
    ///
    /// # Errors
    /// Reading `input` fails, or its format is unknown to this version.
    fn load(input: &mut dyn io::Read, level: FeatureLevel) -> io::Result<Self>;
}

/// The state at a position of the log.
#[derive(Debug)]
pub struct PublishedState<M> {
    /// Index of the last entry in it; 0 before the first.
    pub position: u64,
    pub state: Arc<M>,
}

/// Entries that have just been applied, oldest first, and the state after them.
pub struct StateUpdate<M: StateMachine> {
    /// The state after the last of `applied`.
    pub after: Arc<PublishedState<M>>,
    /// Position and outcome of each of the machine's entries.
    pub applied: Vec<(u64, Arc<M::Applied>)>,
}

/// Where the state is published.
pub(crate) struct Publisher<M: StateMachine> {
    pub(crate) current: ArcSwap<PublishedState<M>>,
    /// `None` marks a state that was replaced rather than reached by applying entries.
    pub(crate) updates: broadcast::Sender<Option<Arc<StateUpdate<M>>>>,
    /// The position of `current`.
    pub(crate) position: latest::Sender<u64>,
    /// Who waits for the state at a position, which may lie within a batch.
    captures: Mutex<Vec<(u64, oneshot::Sender<M>)>>,
}

impl<M: StateMachine> Publisher<M> {
    pub(crate) fn new(level: FeatureLevel) -> Arc<Publisher<M>> {
        let state = Arc::new(M::empty(level));
        Arc::new(Publisher {
            current: ArcSwap::from_pointee(PublishedState { position: 0, state }),
            updates: broadcast::Sender::new(BACKLOG),
            position: latest::Sender::new(0),
            captures: Mutex::default(),
        })
    }

    fn publish(&self, position: u64, machine: &M) -> Arc<PublishedState<M>> {
        let published = Arc::new(PublishedState { position, state: Arc::new(machine.clone()) });
        self.current.store(published.clone());
        self.position.send_if_modified(|at| std::mem::replace(at, position) != position);
        self.reached(position, machine);
        published
    }

    /// The state at exactly `position`. The receiver fails if that has been passed.
    pub(super) fn capture(&self, position: u64) -> oneshot::Receiver<M> {
        let (sender, receiver) = oneshot::channel();
        self.captures.lock().push((position, sender));
        let current = self.current.load();
        self.reached(current.position, &current.state);
        receiver
    }

    fn reached(&self, position: u64, machine: &M) {
        let mut captures = self.captures.lock();
        for (wanted, sender) in
            captures.extract_if(.., |(at, to)| *at <= position || to.is_closed())
        {
            if wanted == position {
                // The caller may have given up.
                let _ = sender.send(machine.clone());
            }
        }
    }
}

/// The machine, as Raft drives it.
pub(crate) struct Driver<M: StateMachine> {
    machine: M,
    /// The last entry and the last membership that have been applied.
    meta: SnapshotMeta,
    snapshots: Arc<Snapshots>,
    publisher: Arc<Publisher<M>>,
}

impl<M: StateMachine> Driver<M> {
    /// A machine before its first entry; Raft brings it up to date from snapshot and log.
    pub(crate) fn new(snapshots: Arc<Snapshots>, publisher: Arc<Publisher<M>>) -> Driver<M> {
        let machine = M::empty(publisher.current.load().state.level());
        Driver { machine, meta: SnapshotMeta::default(), snapshots, publisher }
    }

    /// Applies a batch, publishes, answers.
    fn take(&mut self, batch: Vec<EntryResponder<TypeConfig>>) -> io::Result<()> {
        let mut answers = Vec::new();
        let mut applied = Vec::new();
        for (entry, responder) in batch {
            let position = entry.log_id.index;
            let outcome = match entry.payload {
                EntryPayload::Blank => None,
                EntryPayload::Membership(members) => {
                    self.meta.last_membership = StoredMembers::new(Some(entry.log_id), members);
                    None
                }
                EntryPayload::Normal(text) => {
                    let outcome =
                        Arc::new(self.machine.apply(position, parse::<M>(position, &text)?));
                    applied.push((position, outcome.clone()));
                    Some(outcome as Arc<dyn std::any::Any + Send + Sync>)
                }
            };
            self.meta.last_log_id = Some(entry.log_id);
            self.publisher.reached(position, &self.machine);
            answers.extend(responder.map(|responder| (responder, ApplyReply { applied: outcome })));
        }
        let after = self.publisher.publish(self.position(), &self.machine);
        if !applied.is_empty() {
            // Having no watchers is not an error.
            let _ = self.publisher.updates.send(Some(Arc::new(StateUpdate { after, applied })));
        }
        for (responder, reply) in answers {
            responder.send(reply);
        }
        Ok(())
    }

    /// Runs `change` on a blocking thread, where the previous state is freed too.
    async fn off_thread(
        &mut self,
        change: impl FnOnce(&mut Self) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let empty = Driver::new(self.snapshots.clone(), self.publisher.clone());
        // After an error Raft stops, so the empty one is never used.
        let mut driver = std::mem::replace(self, empty);
        *self = blocking(move || change(&mut driver).map(|()| driver)).await??;
        Ok(())
    }

    /// Replaces the state with that of a snapshot.
    fn install(&mut self, meta: SnapshotMeta, snapshot: SnapshotFile) -> io::Result<()> {
        let open = self.snapshots.hold()?;
        let mut input = BufReader::new(self.snapshots.reader(&snapshot.path)?);
        let machine = M::load(&mut input, self.machine.level())?;
        self.snapshots.keep(&meta, snapshot)?;
        drop(open);
        self.meta = meta;
        self.reset(machine);
        Ok(())
    }

    /// Continues from another manager's `machine`, after applying the `later` entries that this one
    /// has applied. An error of `keep`, which gets the old state and the new one, changes nothing.
    pub(super) async fn replace(
        &mut self,
        mut machine: M,
        later: Vec<Entry>,
        keep: impl FnOnce(&M, &M) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let old = self.machine.clone();
        let catch_up = move || {
            for Entry { log_id, payload } in later {
                if let EntryPayload::Normal(text) = payload {
                    machine.apply(log_id.index, parse::<M>(log_id.index, &text)?);
                }
            }
            keep(&old, &machine).map(|()| machine)
        };
        let machine = blocking(catch_up).await??;
        // The next start must not replay the log into the old state.
        let mut builder =
            Builder { machine: Some(machine.clone()), ..self.get_snapshot_builder().await };
        builder.build_snapshot().await?;
        self.reset(machine);
        Ok(())
    }

    fn reset(&mut self, machine: M) {
        self.machine = machine;
        self.publisher.publish(self.position(), &self.machine);
        // Having no watchers is not an error.
        let _ = self.publisher.updates.send(None);
    }

    pub(super) fn position(&self) -> u64 {
        self.meta.last_log_id.map_or(0, |id| id.index)
    }
}

/// A version that cannot read an entry must not skip it.
fn parse<M: StateMachine>(position: u64, text: &Text) -> io::Result<M::Entry> {
    serde_json::from_slice(&text.0).map_err(|e| {
        let what = format!("entry {position} is of a kind unknown to this version: {e}");
        io::Error::new(io::ErrorKind::InvalidData, what)
    })
}

impl<M: StateMachine> RaftStateMachine<TypeConfig> for Driver<M> {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder<M>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembers)> {
        Ok((self.meta.last_log_id, self.meta.last_membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut batches = entries.ready_chunks(BATCH);
        while let Some(batch) = batches.next().await {
            let batch = batch.into_iter().collect::<io::Result<Vec<_>>>()?;
            let bytes: usize = batch.iter().map(|(entry, _)| codec::payload(entry).len()).sum();
            if bytes <= MAX_INLINE_BYTES {
                self.take(batch)?;
            } else {
                self.off_thread(|driver| driver.take(batch)).await?;
            }
        }
        Ok(())
    }

    /// A snapshot that cannot be written stops the manager, so it waits while the disk is full.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder<M>> {
        if !force && !self.snapshots.has_room() {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder<M> {
        let (meta, snapshots) = (self.meta.clone(), self.snapshots.clone());
        Builder { machine: Some(self.machine.clone()), meta, snapshots }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> io::Result<()> {
        let meta = meta.clone();
        self.off_thread(|driver| driver.install(meta, snapshot)).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let current = self.snapshots.current()?;
        Ok(current.map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

/// Writes a snapshot of a state that no later entry touches.
pub(crate) struct Builder<M: StateMachine> {
    /// Moves to the writing thread: freeing what later entries have replaced takes time too.
    machine: Option<M>,
    meta: SnapshotMeta,
    snapshots: Arc<Snapshots>,
}

impl<M: StateMachine> RaftSnapshotBuilder<TypeConfig> for Builder<M> {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let machine = self.machine.take().ok_or_else(|| io::Error::other("built already"))?;
        let (meta, snapshots) = (self.meta.clone(), self.snapshots.clone());
        let write = move || {
            let _open = snapshots.hold()?;
            let file = snapshots.write(&meta, |out| {
                let mut out = BufWriter::new(out);
                machine.save(&mut out)?;
                out.flush()
            })?;
            snapshots.keep(&meta, file)?;
            let current = snapshots.current()?;
            current.ok_or_else(|| io::Error::other("the snapshot is gone as soon as written"))
        };
        let (meta, snapshot) = blocking(write).await??;
        Ok(Snapshot { meta, snapshot })
    }
}
