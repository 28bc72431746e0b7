//! The log's writer thread: commits all pending jobs in one fsync'd transaction.
//!
//! While a transaction is being synced, the next jobs gather; so the cost of an fsync is shared by
//! as many entries as arrived meanwhile, and a lone entry is not delayed. The first error ends it:
//! the state on disk is then unknown, every later job is refused, and Raft stops this manager.

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

use openraft::storage::IOFlushed;
use redb::{Durability, WriteTransaction};
use serde::Serialize;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

use super::super::types::{Entry, LogId, TypeConfig, Vote};
use super::super::{codec, threads};
use super::{LOG, META, SharedStore, place};

/// Jobs in one transaction at most: bounds the memory and the longest wait, not the throughput.
const BATCH: usize = 4096;

/// One change of the log.
pub(super) enum WriteJob {
    Append {
        entries: Vec<Entry>,
        /// Written in the same transaction.
        notes: Vec<Note>,
        flushed: Flushed,
    },
    Vote {
        vote: Vote,
        done: oneshot::Sender<io::Result<()>>,
    },
    /// Store a metadata value.
    Note {
        note: Note,
        done: oneshot::Sender<io::Result<()>>,
    },
    /// Remove everything from index `from` on.
    Truncate {
        from: u64,
        done: oneshot::Sender<io::Result<()>>,
    },
    /// Remove everything up to `upto`.
    Purge {
        upto: LogId,
        done: oneshot::Sender<io::Result<()>>,
    },
    /// Everything up to `upto` is committed. No caller waits for it to be written.
    Committed {
        upto: LogId,
    },
    /// Flush pending jobs, then stop.
    Close {
        done: oneshot::Sender<()>,
    },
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

/// A waiter for entries to become durable.
pub(super) enum Flushed {
    Raft(IOFlushed<TypeConfig>),
    Channel(oneshot::Sender<io::Result<()>>),
}

/// Hands jobs to the thread, which ends when the last of these is gone.
#[derive(Clone)]
pub(super) struct LogWriter {
    jobs: UnboundedSender<WriteJob>,
}

impl LogWriter {
    pub(super) fn start(shared: Arc<SharedStore>) -> io::Result<LogWriter> {
        let (writer, mut waiting) = LogWriter::new();
        std::thread::Builder::new().name("raft-log".to_owned()).spawn(move || {
            threads::hurry();
            let mut progress = CommitProgress::default();
            while let Some(first) = waiting.blocking_recv() {
                if write(&shared, first, &mut waiting, &mut progress).is_break() {
                    break;
                }
            }
            end(&shared, &mut progress);
        })?;
        Ok(writer)
    }

    /// A writer whose jobs the caller executes.
    pub(super) fn new() -> (LogWriter, UnboundedReceiver<WriteJob>) {
        let (jobs, waiting) = unbounded_channel();
        (LogWriter { jobs }, waiting)
    }

    pub(super) fn send(&self, job: WriteJob) -> io::Result<()> {
        self.jobs.send(job).map_err(|_| gone())
    }
}

/// The writer has ended.
pub(super) fn gone() -> io::Error {
    io::Error::other("the log is closed, or a write to it has failed")
}

/// Writes `first` and the jobs queued behind it. Breaks when nothing more may be written.
pub(super) fn write(
    shared: &SharedStore,
    first: WriteJob,
    waiting: &mut UnboundedReceiver<WriteJob>,
    progress: &mut CommitProgress,
) -> ControlFlow<()> {
    let mut batch = vec![first];
    while batch.len() < BATCH {
        match waiting.try_recv() {
            Ok(job) => batch.push(job),
            Err(_) => break,
        }
    }
    if batch.iter().all(|job| matches!(job, WriteJob::Committed { .. })) {
        // Not worth a transaction of its own.
        progress.note(&batch);
        return ControlFlow::Continue(());
    }
    let result = commit(shared, &batch, progress);
    if let Err(error) = &result {
        tracing::error!(%error, "the log cannot be written; this manager stops");
        progress.failed = true;
    }
    let closing = batch.iter().any(|job| matches!(job, WriteJob::Close { .. }));
    if closing {
        shared.close();
    }
    report(shared, batch, result);
    if progress.failed || closing { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}

/// After the last job: saves the commit position, so that a restart has less to redo.
pub(super) fn end(shared: &SharedStore, progress: &mut CommitProgress) {
    if progress.unwritten.is_some() && !progress.failed {
        // Nothing is lost if it fails.
        let _ = commit(shared, &[], progress);
    }
    shared.close();
}

/// The commit position, if not yet written to the file.
#[derive(Default)]
pub(super) struct CommitProgress {
    unwritten: Option<LogId>,
    /// A write failed: the state on disk is unknown.
    failed: bool,
}

impl CommitProgress {
    fn note(&mut self, batch: &[WriteJob]) {
        let told = batch.iter().rev().find_map(|job| match job {
            WriteJob::Committed { upto } => Some(*upto),
            _ => None,
        });
        self.unwritten = told.or(self.unwritten);
    }
}

/// Writes `batch` in order, in one transaction.
fn commit(
    shared: &SharedStore,
    batch: &[WriteJob],
    progress: &mut CommitProgress,
) -> io::Result<()> {
    let db = shared.db();
    let db = db.as_ref().ok_or_else(gone)?;
    let mut write = db.begin_write().map_err(io::Error::other)?;
    {
        let mut log = write.open_table(LOG).map_err(io::Error::other)?;
        for job in batch {
            match job {
                WriteJob::Append { entries, .. } => {
                    for entry in entries {
                        let index = entry.log_id.index;
                        let value = shared.seal.seal(&place(index), &codec::encode(entry)?);
                        log.insert(index, value.as_slice()).map_err(io::Error::other)?;
                    }
                }
                WriteJob::Truncate { from, .. } => {
                    log.retain_in(*from.., |_, _| false).map_err(io::Error::other)?;
                }
                WriteJob::Purge { upto, .. } => {
                    log.retain_in(..=upto.index, |_, _| false).map_err(io::Error::other)?;
                }
                WriteJob::Vote { .. }
                | WriteJob::Note { .. }
                | WriteJob::Committed { .. }
                | WriteJob::Close { .. } => {}
            }
        }
    }
    for job in batch {
        match job {
            WriteJob::Vote { vote, .. } => put(&write, &Note::of("vote", vote)?)?,
            WriteJob::Purge { upto, .. } => put(&write, &Note::of("purged", upto)?)?,
            WriteJob::Note { note, .. } => put(&write, note)?,
            WriteJob::Append { notes, .. } => {
                notes.iter().try_for_each(|note| put(&write, note))?
            }
            WriteJob::Truncate { .. } | WriteJob::Committed { .. } | WriteJob::Close { .. } => {}
        }
    }
    progress.note(batch);
    if let Some(committed) = progress.unwritten.take() {
        put(&write, &Note::of("committed", &committed)?)?;
    }
    write.set_durability(Durability::Immediate).map_err(io::Error::other)?;
    write.commit().map_err(io::Error::other)
}

/// Sends the result to every job's owner.
fn report(shared: &SharedStore, batch: Vec<WriteJob>, result: io::Result<()>) {
    let again = || match &result {
        Ok(()) => Ok(()),
        Err(e) => Err(io::Error::new(e.kind(), e.to_string())),
    };
    for job in batch {
        match job {
            WriteJob::Append { entries, flushed, .. } => {
                if result.is_ok()
                    && let Some(last) = entries.last()
                {
                    shared.tail().written(last.log_id.index + 1);
                }
                match flushed {
                    Flushed::Raft(flushed) => flushed.io_completed(again()),
                    Flushed::Channel(done) => {
                        let _ = done.send(again());
                    }
                }
            }
            // A dropped receiver no longer needs the result.
            WriteJob::Vote { done, .. }
            | WriteJob::Note { done, .. }
            | WriteJob::Truncate { done, .. }
            | WriteJob::Purge { done, .. } => {
                let _ = done.send(again());
            }
            WriteJob::Committed { .. } => {}
            WriteJob::Close { done } => {
                let _ = done.send(());
            }
        }
    }
}

fn put(write: &WriteTransaction, note: &Note) -> io::Result<()> {
    let mut meta = write.open_table(META).map_err(io::Error::other)?;
    meta.insert(note.name, note.value.as_slice()).map_err(io::Error::other)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;
    use openraft::storage::RaftLogStorage as _;
    use zeroize::Zeroizing;

    use super::super::super::seal::Seal;
    use super::super::super::types::{CommittedLeader, Voter};
    use super::super::{Store, read_meta};
    use super::*;

    fn entry(index: u64) -> Entry {
        let leader_id = CommittedLeader { term: 1, node_id: Voter::default() };
        Entry { log_id: LogId { leader_id, index }, payload: EntryPayload::Blank }
    }

    #[tokio::test]
    async fn an_entry_counts_as_committed_on_disk_only_when_it_is_there() {
        let home = tempfile::tempdir().expect("a directory");
        let seal = Arc::new(Seal::new(&Zeroizing::new([9; 32])).expect("random bytes"));
        let opened = Store::open(&home.path().join("log.redb"), seal).expect("opens");
        // A writer that writes only on demand.
        let (jobs, mut waiting) = LogWriter::new();
        let mut store = Store { shared: opened.shared.clone(), jobs };
        for index in 0..2 {
            let entries = vec![entry(index)];
            let (done, _) = oneshot::channel();
            let job =
                WriteJob::Append { entries, notes: Vec::new(), flushed: Flushed::Channel(done) };
            store.jobs.send(job).expect("queued");
        }
        store.save_committed(Some(entry(1).log_id)).await.expect("queued");

        let mut progress = CommitProgress::default();
        let on_disk = || -> Option<LogId> {
            let db = opened.shared.db();
            let read = redb::ReadableDatabase::begin_read(db.as_ref().expect("open"));
            let meta = read.expect("reads").open_table(META).expect("a table");
            read_meta(&meta, "committed").expect("reads")
        };
        let mut next = || [waiting.try_recv().expect("a job")];
        commit(&opened.shared, &next(), &mut progress).expect("written");
        assert_eq!(on_disk(), None, "a crash now leaves one entry");
        commit(&opened.shared, &next(), &mut progress).expect("written");
        commit(&opened.shared, &next(), &mut progress).expect("written");
        assert_eq!(on_disk(), Some(entry(1).log_id));
    }
}
