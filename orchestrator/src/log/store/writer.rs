//! The log's writer thread: makes all pending jobs durable with one sync.
//!
//! While a batch is being synced, the next jobs gather; so the cost of a sync is shared by as many
//! entries as arrived meanwhile, and a lone entry is not delayed. Appends go to the
//! [write-ahead log](super::wal). Anything else causes a checkpoint: one transaction of the
//! database, which also takes the entries of the write-ahead log.
//!
//! The first error ends it: the state on disk is then unknown, every later job is refused, and Raft
//! stops this manager.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::storage::IOFlushed;
use redb::{Durability, ReadableTable as _};
use serde::Serialize;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

use super::super::time::timeout;
use super::super::types::{Entry, LogId, TypeConfig};
use super::super::{codec, runtime, threads};
use super::wal::{Checkpoint, Row, Wal};
use super::{LOG, META, SharedStore, insert_rows, place, write_meta};

/// Jobs in one batch at most: bounds the memory and the longest wait, not the throughput.
pub(super) const BATCH: usize = 4096;

/// After this long without a job the database is made complete, so that any version can open it.
pub(super) const IDLE_CHECKPOINT: Duration = Duration::from_secs(1);

/// One change of the log.
pub(super) enum LogChange {
    Append(Vec<Entry>),
    /// Metadata and entries, in one transaction.
    Notes(Vec<Note>, Vec<Entry>),
    RemoveNote(&'static str),
    /// Remove everything from this index on.
    Truncate(u64),
    /// Remove everything up to this entry.
    Purge(LogId),
    /// Move all earlier entries to the database.
    Checkpoint,
    /// A checkpoint, after which the writer stops.
    Close,
}

/// A named metadata value, as JSON.
pub(super) struct Note {
    name: &'static str,
    value: Vec<u8>,
}

impl Note {
    pub(super) fn of<T: Serialize>(name: &'static str, value: &T) -> io::Result<Note> {
        Ok(Note { name, value: serde_json::to_vec(value)? })
    }
}

/// A waiter for a change to become durable.
pub(super) enum Flushed {
    Raft(IOFlushed<TypeConfig>),
    Channel(oneshot::Sender<io::Result<()>>),
}

type WriteJob = (LogChange, Flushed);

/// Hands jobs to the writer, which ends when the last of these is gone.
#[derive(Clone)]
pub(super) struct WriteQueue(UnboundedSender<WriteJob>);

impl WriteQueue {
    pub(super) fn send(&self, change: LogChange, flushed: Flushed) -> io::Result<()> {
        self.0.send((change, flushed)).map_err(|_| gone())
    }

    /// Queues the change at once; the receiver fails if the writer has ended.
    pub(super) fn submit(&self, change: LogChange) -> oneshot::Receiver<io::Result<()>> {
        let (done, result) = oneshot::channel();
        let _ = self.send(change, Flushed::Channel(done));
        result
    }
}

/// The writer has ended.
pub(super) fn gone() -> io::Error {
    io::Error::other("the log is closed, or a write to it has failed")
}

/// Executes the jobs of a [`WriteQueue`], in order.
pub(super) struct LogWriter {
    shared: Arc<SharedStore>,
    jobs: UnboundedReceiver<WriteJob>,
    wal: Wal,
    /// The entries that only the write-ahead log has.
    logged: Vec<Row>,
    /// Saved with each batch.
    committed: Option<LogId>,
}

impl LogWriter {
    pub(super) fn new(shared: Arc<SharedStore>, wal: Wal) -> (WriteQueue, LogWriter) {
        let (queue, jobs) = unbounded_channel();
        let committed = shared.tail.lock().committed;
        (WriteQueue(queue), LogWriter { shared, jobs, wal, logged: Vec::new(), committed })
    }

    /// Runs it on a thread of its own.
    pub(super) fn spawn(self) -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let run = move || {
            threads::hurry();
            runtime.block_on(self.run(|| async {}));
        };
        std::thread::Builder::new().name("raft-log".to_owned()).spawn(run).map(drop)
    }

    /// `latency` is awaited before each batch: a simulated disk takes no time by itself.
    pub(super) async fn run<F: Future>(mut self, latency: impl Fn() -> F) {
        loop {
            let first = self.next_job().await;
            latency().await;
            let (changes, waiters) = self.take_batch(first);
            let result = self.write(&changes);
            if let Err(error) = &result {
                tracing::error!(%error, "the log cannot be written; this manager stops");
            }
            let ends = result.is_err() || changes.iter().any(|c| matches!(c, LogChange::Close));
            if ends {
                *self.shared.db.write() = None;
            }
            waiters.into_iter().for_each(|waiter| report(waiter, &result));
            if ends {
                return;
            }
        }
    }

    async fn next_job(&mut self) -> WriteJob {
        let unawaited = |change| (change, Flushed::Channel(oneshot::channel().0));
        let job = if self.wal.is_active() {
            let job = timeout(IDLE_CHECKPOINT, self.jobs.recv()).await;
            job.unwrap_or_else(|_| Some(unawaited(LogChange::Checkpoint)))
        } else {
            self.jobs.recv().await
        };
        job.unwrap_or_else(|| unawaited(LogChange::Close))
    }

    fn take_batch(&mut self, first: WriteJob) -> (Vec<LogChange>, Vec<Flushed>) {
        // Entries are queued before they are committed. So this position is safe to save if it is
        // read first and the queue is then emptied.
        let committed = self.shared.tail.lock().committed;
        let queued = std::iter::from_fn(|| self.jobs.try_recv().ok());
        let batch: (Vec<_>, _) = [first].into_iter().chain(queued).take(BATCH).unzip();
        if batch.0.len() < BATCH {
            self.committed = committed;
        }
        batch
    }

    fn write(&mut self, changes: &[LogChange]) -> io::Result<()> {
        let mut rows = Vec::new();
        for change in changes {
            match change {
                LogChange::Append(entries) => rows.extend(self.sealed(entries)?),
                _ => return self.checkpoint(changes, None),
            }
        }
        let is_logged = self.wal.append(&rows, self.committed)?;
        self.logged.extend(rows);
        if is_logged { Ok(()) } else { self.checkpoint(&[], Some(runtime::draw())) }
    }

    /// Commits the logged entries and then `changes`. With a `generation`, the write-ahead log takes
    /// the next appends.
    fn checkpoint(&mut self, changes: &[LogChange], generation: Option<u64>) -> io::Result<()> {
        let db = self.shared.db.read();
        let mut write = db.as_ref().ok_or_else(gone)?.begin_write().map_err(io::Error::other)?;
        let mut log = write.open_table(LOG).map_err(io::Error::other)?;
        let mut meta = write.open_table(META).map_err(io::Error::other)?;
        insert_rows(&mut log, &std::mem::take(&mut self.logged))?;
        for change in changes {
            match change {
                LogChange::Append(entries) => insert_rows(&mut log, &self.sealed(entries)?)?,
                LogChange::Notes(notes, entries) => {
                    insert_rows(&mut log, &self.sealed(entries)?)?;
                    for Note { name, value } in notes {
                        meta.insert(name, value.as_slice()).map_err(io::Error::other)?;
                    }
                }
                LogChange::RemoveNote(name) => drop(meta.remove(name).map_err(io::Error::other)?),
                LogChange::Truncate(from) => {
                    log.retain_in(*from.., |_, _| false).map_err(io::Error::other)?;
                }
                LogChange::Purge(upto) => {
                    log.retain_in(..=upto.index, |_, _| false).map_err(io::Error::other)?;
                    write_meta(&mut meta, "purged", upto)?;
                }
                LogChange::Checkpoint | LogChange::Close => {}
            }
        }
        Checkpoint { generation, committed: self.committed }.write(&mut meta)?;
        let end = log.last().map_err(io::Error::other)?.map_or(0, |(index, _)| index.value() + 1);
        drop((log, meta));
        write.set_durability(Durability::Immediate).map_err(io::Error::other)?;
        write.commit().map_err(io::Error::other)?;
        self.wal.reset(generation);
        self.shared.tail.lock().written(end);
        Ok(())
    }

    fn sealed(&self, entries: &[Entry]) -> io::Result<Vec<Row>> {
        let row = |entry: &Entry| {
            let index = entry.log_id.index;
            Ok((index, self.shared.seal.seal(&place(index), &codec::encode(entry)?).into()))
        };
        entries.iter().map(row).collect()
    }
}

fn report(waiter: Flushed, result: &io::Result<()>) {
    let result = result.as_ref().copied().map_err(|e| io::Error::new(e.kind(), e.to_string()));
    match waiter {
        Flushed::Raft(flushed) => flushed.io_completed(result),
        // A dropped receiver no longer needs the result.
        Flushed::Channel(done) => drop(done.send(result)),
    }
}
