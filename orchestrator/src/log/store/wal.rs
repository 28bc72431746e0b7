//! The write-ahead log in front of the database: an append costs one page instead of a transaction.
//!
//! The file has a fixed size, so a sync writes no metadata. Each record begins on a new page, so a
//! torn write cannot damage an earlier one. Integers are big endian:
//!
//! ```text
//! record = length of body (u32) | body | tag
//! body   = commit position (a `codec` header) | (index (u64) | length (u32) | sealed entry)*
//! ```
//!
//! The tag authenticates the body, its offset and the generation. A checkpoint moves the records to
//! the database and stores a new random generation there, which voids them all at once. So the
//! file is never erased, and one that is left beside a restored database is ignored.

use std::io;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use model::FeatureLevel;
use redb::{StorageBackend, Table};
use serde::{Deserialize, Serialize};

use super::super::codec;
use super::super::seal::{OVERHEAD, Seal};
use super::super::types::LogId;
use super::{file, read_meta, write_meta};

/// The alignment of records, in bytes.
pub(super) const PAGE: usize = 4096;
/// The size of the file, in bytes. Part of the format: replay refuses any other.
pub(super) const CAPACITY: usize = 256 * PAGE;

/// In bytes. A larger batch goes straight to the database, which is cheaper than writing it twice.
pub(super) const MAX_RECORD: usize = 16 * PAGE;

/// Stands in for the commit position while the database alone is incomplete. Versions without a
/// write-ahead log cannot parse it, so they refuse to start, and quote it.
const DOWNGRADE_GUARD: &str = "a newer version was interrupted and left entries in log.wal: start \
    and stop that version once before you downgrade";

/// The same for a finalized upgrade: programs of level 1 do not check the format.
const LEVEL_GUARD: &str = "the cluster's upgrade was finalized, and this version is too old for it: \
    install the version that wrote this disk";

/// A log index and its sealed entry.
pub(super) type Row = (u64, Bytes);

/// What the database knows of the write-ahead log.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    /// `None` if the database is complete by itself.
    pub(super) generation: Option<u64>,
    pub(super) committed: Option<LogId>,
}

impl Checkpoint {
    pub(super) fn read(meta: &Table<&'static str, &'static [u8]>) -> io::Result<Checkpoint> {
        match read_meta(meta, "wal")? {
            Some(checkpoint) => Ok(checkpoint),
            None => Ok(Checkpoint { generation: None, committed: read_meta(meta, "committed")? }),
        }
    }

    pub(super) fn write(self, meta: &mut Table<&'static str, &'static [u8]>) -> io::Result<()> {
        let is_finalized =
            !matches!(file::read_level(meta), Ok(FeatureLevel::V1 | FeatureLevel::V2));
        if is_finalized || self.generation.is_some() {
            let guard = if is_finalized { LEVEL_GUARD } else { DOWNGRADE_GUARD };
            write_meta(meta, "wal", &self)?;
            return write_meta(meta, "committed", &guard);
        }
        meta.remove("wal").map_err(io::Error::other)?;
        match self.committed {
            Some(committed) => write_meta(meta, "committed", &committed),
            None => meta.remove("committed").map(drop).map_err(io::Error::other),
        }
    }
}

/// The open write-ahead log.
pub(super) struct Wal {
    file: Box<dyn StorageBackend>,
    seal: Arc<Seal>,
    generation: Option<u64>,
    /// Where the next record begins.
    offset: usize,
}

impl Wal {
    /// It accepts no record before [`Wal::reset`].
    pub(super) fn new(file: Box<dyn StorageBackend>, seal: Arc<Seal>) -> Wal {
        Wal { file, seal, generation: None, offset: 0 }
    }

    /// Gives a new file its size. Real zeros, because filling a hole would change metadata.
    pub(super) fn allocate(&self) -> io::Result<()> {
        if self.file.len()? != CAPACITY as u64 {
            self.file.set_len(0)?;
            for offset in (0..CAPACITY as u64).step_by(PAGE) {
                self.file.write(offset, &[0; PAGE])?;
            }
        }
        Ok(self.file.sync_data()?)
    }

    /// Whether the database depends on it.
    pub(super) fn is_active(&self) -> bool {
        self.generation.is_some()
    }

    /// A checkpoint with this generation is durable.
    pub(super) fn reset(&mut self, generation: Option<u64>) {
        (self.generation, self.offset) = (generation, 0);
    }

    /// Writes and syncs one record. Returns false if the rows need a checkpoint instead.
    pub(super) fn append(&mut self, rows: &[Row], committed: Option<LogId>) -> io::Result<bool> {
        let Some(generation) = self.generation else { return Ok(false) };
        let mut body = codec::with_header(&committed)?;
        for (index, sealed) in rows {
            if body.len() + sealed.len() > MAX_RECORD {
                return Ok(false);
            }
            body.put_u64(*index);
            body.put_u32(sealed.len() as u32);
            body.put_slice(sealed);
        }
        let size = record_size(body.len());
        if self.offset + size > CAPACITY {
            return Ok(false);
        }
        let mut record = Vec::with_capacity(size);
        record.put_u32(body.len() as u32);
        record.put_slice(&body);
        record.put_slice(&self.seal.seal(&associated_data(generation, self.offset, &body), &[]));
        record.resize(size, 0);
        self.file.write(self.offset as u64, &record)?;
        self.file.sync_data()?;
        self.offset += size;
        Ok(true)
    }

    /// The rows that were appended after `checkpoint`, and the commit position after them.
    /// Fails if the file is missing, or damaged before its last record.
    pub(super) fn replay(&self, checkpoint: Checkpoint) -> io::Result<(Vec<Row>, Option<LogId>)> {
        let (mut rows, mut committed) = (Vec::new(), checkpoint.committed);
        let Some(generation) = checkpoint.generation else { return Ok((rows, committed)) };
        if self.file.len()? != CAPACITY as u64 {
            return Err(damaged("is missing or truncated"));
        }
        let mut content = vec![0; CAPACITY];
        self.file.read(0, &mut content)?;
        let mut expected = 0;
        for offset in (0..CAPACITY).step_by(PAGE) {
            let Some(mut body) = self.body_at(&content, generation, offset) else { continue };
            // Only the last record can be torn, because each is synced before the next.
            if offset != expected {
                return Err(damaged(&format!("is corrupt at byte {expected}")));
            }
            expected += record_size(body.len());
            committed = codec::header(&mut body)?;
            while body.has_remaining() {
                let (index, length) = (body.get_u64(), body.get_u32());
                rows.push((index, body.split_to(length as usize)));
            }
        }
        Ok((rows, committed))
    }

    fn body_at(&self, content: &[u8], generation: u64, offset: usize) -> Option<Bytes> {
        let (length, rest) = content[offset..].split_first_chunk()?;
        let (body, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        self.seal.unseal(&associated_data(generation, offset, body), rest.get(..OVERHEAD)?).ok()?;
        Some(Bytes::copy_from_slice(body))
    }
}

fn record_size(body: usize) -> usize {
    (size_of::<u32>() + body + OVERHEAD).next_multiple_of(PAGE)
}

fn associated_data(generation: u64, offset: usize, body: &[u8]) -> Vec<u8> {
    [b"wal\0", &generation.to_be_bytes()[..], &(offset as u64).to_be_bytes(), body].concat()
}

fn damaged(how: &str) -> io::Error {
    let message = format!(
        "log.wal beside it {how}, and may have held acknowledged entries: restore this manager \
         from a backup, or remove it from the cluster and join it again"
    );
    io::Error::new(io::ErrorKind::InvalidData, message)
}
