//! Raft's log on disk: a redb database, a write-ahead log, and the newest entries in memory.
//!
//! Two tables. `log`: index -> sealed entry. `meta`: name -> JSON (vote, purged, committed, and what
//! [`super::history`] keeps; in the clear: they hold positions only). Every change goes through the
//! [`writer`] thread, appends by way of the [`wal`]. Reads of what replication and `apply` need next
//! are answered from memory ([`tail`]); older entries come from the database.
//!
//! `committed` is written along with the next batch instead of by one of its own: it only saves
//! work after a restart, and the leader resends it.

mod file;
mod reserve;
#[cfg(test)]
pub(super) mod simulated;
mod tail;
#[cfg(test)]
mod tests;
mod wal;
mod writer;

use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use model::FeatureLevel;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{BasicNode, EntryPayload, OptionalSend, RaftLogReader};
use parking_lot::{Mutex, RwLock};
use redb::{
    Database, ReadableDatabase as _, ReadableTable as _, StorageBackend, Table, TableDefinition,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::tail::Tail;
use self::wal::{Checkpoint, Row, Wal};
use self::writer::{Flushed, LogChange, LogWriter, Note, WriteQueue};
use super::codec;
use super::seal::Seal;
use super::time::blocking;
use super::types::{CommittedLeader, Entry, LogId, Members, TypeConfig, Vote, Voter};

const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
const META: TableDefinition<&str, &[u8]> = TableDefinition::new("meta");

/// Bytes of file pages that redb keeps. Nearly every read is answered by the tail, so little.
const PAGE_CACHE: usize = 8 << 20;

/// Bytes that one replication message takes from the file at most; the rest comes in the next.
const READ_LIMIT: usize = 2 << 20;

/// How many terms a forced start skips. The managers left behind may keep electing leaders, and
/// orders of later terms win, so their terms must stay lower. No cluster has a million elections.
const FORCED_TERM_JUMP: u64 = 1 << 20;

/// The same disk may be put back twice, and does not know the term of the first time, which agents
/// remember. So the clock counts too, in microseconds: far more of them pass than elections.
fn forced_term(last: u64, now: model::Timestamp) -> u64 {
    (last + FORCED_TERM_JUMP).max(now.0 * 1_000)
}

/// The log and the votes of this manager.
#[derive(Clone)]
pub(crate) struct Store {
    shared: Arc<SharedStore>,
    jobs: WriteQueue,
}

/// Reads the log; shares everything with the store that it comes from.
pub(crate) struct LogReader {
    shared: Arc<SharedStore>,
}

struct SharedStore {
    /// `None` once closed, even if handles remain: another process may then open the file.
    db: RwLock<Option<Database>>,
    seal: Arc<Seal>,
    level: AtomicU32,
    tail: Mutex<Tail>,
}

impl Store {
    /// Opens or creates the log in `file`, and replays the write-ahead log beside it.
    ///
    /// After an unclean stop the file's every checksum is verified first, because a log that reads
    /// back wrong is worse than one that does not open.
    pub(crate) fn open(file: &Path, seal: Arc<Seal>) -> io::Result<Store> {
        if !file.try_exists()? {
            file::create(file)?;
        }
        let backend = reserve::ReservedFile::open(file)?;
        let (store, writer) =
            Store::of(|builder| builder.create_with_backend(backend), file::open_wal(file)?, seal)?;
        writer.spawn()?;
        Ok(store)
    }

    /// Like [`Store::open`], with the database from `open`. The caller runs the writer.
    fn of(
        open: impl FnOnce(&redb::Builder) -> Result<Database, redb::DatabaseError>,
        wal: impl StorageBackend,
        seal: Arc<Seal>,
    ) -> io::Result<(Store, LogWriter)> {
        let unclean = Arc::new(AtomicBool::new(false));
        let mut builder = Database::builder();
        let seen = unclean.clone();
        builder.set_cache_size(PAGE_CACHE).set_repair_callback(move |_| {
            seen.store(true, Ordering::Relaxed);
        });
        let mut db = open(&builder).map_err(io::Error::other)?;
        if unclean.load(Ordering::Relaxed) {
            let sound = db.check_integrity().map_err(io::Error::other)?;
            tracing::info!(sound, "the log was not closed; its checksums have been verified");
        }
        let write = db.begin_write().map_err(io::Error::other)?;
        let mut log = write.open_table(LOG).map_err(io::Error::other)?;
        let mut meta = write.open_table(META).map_err(io::Error::other)?;
        let level = AtomicU32::new(file::read_level(&meta)?.0);
        let wal = Wal::new(Box::new(wal), seal.clone());
        let (rows, committed) = wal.replay(Checkpoint::read(&meta)?)?;
        insert_rows(&mut log, &rows)?;
        Checkpoint { generation: None, committed }.write(&mut meta)?;
        // Under a wrong key no record is valid. This fails then, so that they are not discarded.
        let last = log.last().map_err(io::Error::other)?.map(|(index, value)| {
            open_entry(&seal, index.value(), value.value()).map(|entry| entry.log_id)
        });
        let mut tail = Tail::starting_after(last.transpose()?);
        tail.committed = committed;
        tail.vote = read_meta(&meta, "vote")?;
        tail.purged = read_meta(&meta, "purged")?;
        tail.last = tail.last.max(tail.purged);
        tail.first = tail.first.max(tail.purged.map_or(0, |id| id.index + 1));
        drop((log, meta));
        write.commit().map_err(io::Error::other)?;
        wal.allocate()?;
        let shared = Arc::new(SharedStore {
            db: RwLock::new(Some(db)),
            seal,
            level,
            tail: Mutex::new(tail),
        });
        let (jobs, writer) = LogWriter::new(shared.clone(), wal);
        Ok((Store { shared, jobs }, writer))
    }

    /// Adds an entry that makes `node` the only member, as if it had been elected and written it.
    /// `keep` derives the metadata to store from the previous entry and this one.
    ///
    /// Raft then elects it without other votes, and everything in the log counts as committed. A
    /// log that is new stays so.
    pub(super) async fn make_alone(
        &self,
        node: Voter,
        address: &str,
        keep: impl FnOnce(LogId, LogId) -> Vec<(&'static str, serde_json::Value)>,
    ) -> io::Result<()> {
        let (last, vote) = {
            let tail = self.shared.tail.lock();
            (tail.last, tail.vote)
        };
        let Some(last) = last else { return Ok(()) };
        let term = vote.map_or(0, |v| v.leader_id.term).max(last.leader_id.term);
        let term = forced_term(term, std::time::SystemTime::now().into());
        let leader_id = CommittedLeader { term, node_id: node };
        let nodes = std::collections::BTreeMap::from([(node, BasicNode::new(address))]);
        let voters = vec![std::collections::BTreeSet::from([node])];
        let members = Members::new(voters, nodes).map_err(io::Error::other)?;
        let log_id = LogId { leader_id, index: last.index + 1 };
        let entry = Entry { log_id, payload: EntryPayload::Membership(members) };
        let vote = Vote { leader_id, committed: true };
        let mut notes = vec![Note::of("vote", &vote)?];
        for (name, value) in keep(last, log_id) {
            notes.push(Note::of(name, &value)?);
        }
        {
            let mut tail = self.shared.tail.lock();
            tail.push(std::slice::from_ref(&entry));
            tail.vote = Some(vote);
        }
        self.run(LogChange::Notes(notes, vec![entry])).await
    }

    /// Stores `value` as named metadata.
    pub(super) async fn keep<T: Serialize>(&self, name: &'static str, value: &T) -> io::Result<()> {
        self.run(LogChange::Notes(vec![Note::of(name, value)?], Vec::new())).await
    }

    /// Reads a metadata value by name.
    pub(super) fn kept<T: DeserializeOwned>(&self, name: &'static str) -> io::Result<Option<T>> {
        let db = self.shared.db.read();
        let read = db.as_ref().ok_or_else(writer::gone)?.begin_read().map_err(io::Error::other)?;
        read_meta(&read.open_table(META).map_err(io::Error::other)?, name)
    }

    /// The level of entries that name none, 3 at most. No program below it may open the disk.
    pub(super) fn level(&self) -> FeatureLevel {
        FeatureLevel(self.shared.level.load(Ordering::Relaxed))
    }

    pub(super) async fn set_level(&self, level: FeatureLevel) -> io::Result<()> {
        match file::format_of(level) {
            Some(format) => self.keep(file::FORMAT, &format).await?,
            None => self.run(LogChange::RemoveNote(file::FORMAT)).await?,
        }
        self.shared.level.store(level.0, Ordering::Relaxed);
        Ok(())
    }

    /// The entries after position `after`, up to `last`. Fails if one has been purged.
    pub(super) async fn entries(&self, after: u64, last: u64) -> io::Result<Vec<Entry>> {
        let reader = LogReader { shared: self.shared.clone() };
        let entries = reader.read(after + 1, last + 1, usize::MAX).await?;
        if after + entries.len() as u64 != last {
            return Err(io::Error::other(format!("the log lacks entries after position {after}")));
        }
        Ok(entries)
    }

    /// The last entry.
    pub(super) fn last(&self) -> Option<LogId> {
        self.shared.tail.lock().last
    }

    /// The latest membership in the log itself; earlier ones are in the snapshot. Only before Raft
    /// starts, while the database has every entry.
    pub(super) fn members(&self) -> io::Result<Option<Members>> {
        let db = self.shared.db.read();
        let read = db.as_ref().ok_or_else(writer::gone)?.begin_read().map_err(io::Error::other)?;
        let log = read.open_table(LOG).map_err(io::Error::other)?;
        for row in log.iter().map_err(io::Error::other)?.rev() {
            let (index, value) = row.map_err(io::Error::other)?;
            let entry = open_entry(&self.shared.seal, index.value(), value.value())?;
            if let EntryPayload::Membership(members) = entry.payload {
                return Ok(Some(members));
            }
        }
        Ok(None)
    }

    /// Whether nothing was ever written.
    pub(crate) fn is_new(&self) -> bool {
        let tail = self.shared.tail.lock();
        tail.last.is_none() && tail.vote.is_none()
    }

    /// Flushes pending writes, stops the writer thread, and closes the file.
    pub(crate) async fn close(self) {
        // The writer has logged any error.
        let _ = self.run(LogChange::Close).await;
    }

    async fn run(&self, change: LogChange) -> io::Result<()> {
        self.jobs.submit(change).await.map_err(|_| writer::gone())?
    }
}

impl SharedStore {
    /// Entries from `start` to before `end`, from the file, at most `limit` bytes (but one entry).
    fn from_file(&self, start: u64, end: u64, limit: usize) -> io::Result<Vec<Entry>> {
        let db = self.db.read();
        let read = db.as_ref().ok_or_else(writer::gone)?.begin_read().map_err(io::Error::other)?;
        let log = read.open_table(LOG).map_err(io::Error::other)?;
        let mut entries = Vec::new();
        let mut bytes = 0;
        for row in log.range(start..end).map_err(io::Error::other)? {
            let (index, value) = row.map_err(io::Error::other)?;
            bytes += value.value().len();
            if bytes > limit && !entries.is_empty() {
                break;
            }
            entries.push(open_entry(&self.seal, index.value(), value.value())?);
        }
        Ok(entries)
    }
}

impl LogReader {
    async fn read(&self, start: u64, end: u64, limit: usize) -> io::Result<Vec<Entry>> {
        let (file_end, newer) = {
            let tail = self.shared.tail.lock();
            (end.min(tail.first), tail.range(start, end, limit))
        };
        if start >= file_end {
            return Ok(newer);
        }
        let shared = self.shared.clone();
        let older = blocking(move || shared.from_file(start, file_end, limit));
        let mut entries = older.await??;
        // If the limit truncated the read from the file, appending newer entries would leave a gap.
        if entries.last().is_none_or(|last| last.log_id.index + 1 == file_end)
            && limit == usize::MAX
        {
            entries.extend(newer);
        }
        Ok(entries)
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + std::fmt::Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.read(start, end, usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start, end, READ_LIMIT).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.tail.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for Store {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let tail = self.shared.tail.lock();
        Ok(LogState { last_purged_log_id: tail.purged, last_log_id: tail.last })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader { shared: self.shared.clone() }
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.keep("vote", vote).await?;
        self.shared.tail.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let mut tail = self.shared.tail.lock();
        tail.committed = committed.or(tail.committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.shared.tail.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        self.shared.tail.lock().push(&entries);
        self.jobs.send(LogChange::Append(entries), Flushed::Raft(callback))
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let from = last_log_id.map_or(0, |id| id.index + 1);
        self.shared.tail.lock().truncate(from, last_log_id);
        self.run(LogChange::Truncate(from)).await?;
        // Once more: an earlier checkpoint may have counted the removed entries meanwhile.
        self.shared.tail.lock().truncate(from, last_log_id);
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.shared.tail.lock().purge(log_id);
        self.run(LogChange::Purge(log_id)).await
    }
}

/// The associated data of the entry at `index`.
fn place(index: u64) -> [u8; 12] {
    let mut place = *b"log\0\0\0\0\0\0\0\0\0";
    place[4..].copy_from_slice(&index.to_be_bytes());
    place
}

fn open_entry(seal: &Seal, index: u64, value: &[u8]) -> io::Result<Entry> {
    let plain = seal.unseal(&place(index), value).map_err(|e| {
        io::Error::new(io::ErrorKind::InvalidData, format!("log entry {index}: {e}"))
    })?;
    codec::decode(plain)
}

fn read_meta<T: DeserializeOwned>(
    table: &impl redb::ReadableTable<&'static str, &'static [u8]>,
    name: &'static str,
) -> io::Result<Option<T>> {
    let value = table.get(name).map_err(io::Error::other)?;
    Ok(value.map(|v| serde_json::from_slice(v.value())).transpose()?)
}

fn write_meta(
    table: &mut Table<&'static str, &'static [u8]>,
    name: &'static str,
    value: &impl Serialize,
) -> io::Result<()> {
    table.insert(name, serde_json::to_vec(value)?.as_slice()).map(drop).map_err(io::Error::other)
}

fn insert_rows(log: &mut Table<u64, &'static [u8]>, rows: &[Row]) -> io::Result<()> {
    rows.iter()
        .try_for_each(|(index, sealed)| log.insert(index, &**sealed).map(drop))
        .map_err(io::Error::other)
}
