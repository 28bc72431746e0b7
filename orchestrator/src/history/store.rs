//! The history on a manager's disk: numbered segment files, of which the oldest is removed first.
//!
//! A segment has one line per write: Base64 of a JSON list of records, sealed with the log's data key. Nothing
//! is synced, so that the history never delays the log. Lines that a power failure has torn are skipped.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::PathBuf;
use std::sync::Arc;

use data_encoding::BASE64;
use model::api::{ADMIN_KINDS, HistoryRecord};

use crate::log::SecretKey;
use crate::log::seal::Seal;

/// 32 MiB in all, for about 70,000 records. A reader holds one segment in memory.
const SEGMENT_BYTES: u64 = 512 << 10;
const MAX_SEGMENTS: usize = 64;
const RECORDS_PER_LINE: usize = 256;
/// The seal's associated data, which names the format.
const FORMAT: &[u8] = b"history/1";
/// For records that only admins see. A manager of 0.2.0, which would show them to viewers after a
/// downgrade, cannot open these lines and skips them.
const ADMIN_FORMAT: &[u8] = b"history/1/admin";

/// The segment files. There is one writer, and any number of readers.
pub struct HistoryStore {
    folder: PathBuf,
    seal: Arc<Seal>,
    /// Removes the folder of a temporary store.
    _temporary: Option<tempfile::TempDir>,
}

impl HistoryStore {
    pub(crate) fn new(folder: PathBuf, seal: Arc<Seal>) -> HistoryStore {
        HistoryStore { folder, seal, _temporary: None }
    }

    /// A store that is removed when it is dropped, for an API without a manager.
    ///
    /// # Errors
    /// If no temporary directory can be created.
    pub fn temporary() -> io::Result<HistoryStore> {
        let directory = tempfile::tempdir()?;
        let (folder, seal) =
            (directory.path().to_owned(), Arc::new(Seal::new(&SecretKey::default())?));
        Ok(HistoryStore { folder, seal, _temporary: Some(directory) })
    }

    /// The numbers of the segments, oldest first.
    pub(crate) fn segments(&self) -> Vec<u64> {
        let files = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let mut numbers: Vec<u64> =
            files.filter_map(|file| file.file_name().to_str()?.parse().ok()).collect();
        numbers.sort_unstable();
        numbers
    }

    /// The records of a segment; none if it has been removed.
    pub(crate) fn read(&self, segment: u64) -> Vec<HistoryRecord> {
        let bytes = fs::read(self.path(segment)).unwrap_or_default();
        let decode = |line| -> Option<Vec<HistoryRecord>> {
            let sealed = BASE64.decode(line).ok()?;
            let open = |format| self.seal.unseal(format, &sealed).ok();
            serde_json::from_slice(&open(FORMAT).or_else(|| open(ADMIN_FORMAT))?).ok()
        };
        bytes.split(|byte| *byte == b'\n').filter_map(decode).flatten().collect()
    }

    pub(super) fn newest(&self) -> Option<HistoryRecord> {
        self.segments().into_iter().rev().find_map(|segment| self.read(segment).pop())
    }

    pub(super) fn append(&self, records: &[HistoryRecord]) -> io::Result<()> {
        let format = |it: &HistoryRecord| {
            if ADMIN_KINDS.contains(&&*it.kind) { ADMIN_FORMAT } else { FORMAT }
        };
        let runs = records.chunk_by(|a, b| format(a) == format(b));
        for chunk in runs.flat_map(|run| run.chunks(RECORDS_PER_LINE)) {
            let sealed = self.seal.seal(format(&chunk[0]), &serde_json::to_vec(chunk)?);
            let path = self.path(self.writable_segment()?);
            let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
            // The line feed comes first, so that a torn line does not spoil the next one.
            file.write_all(format!("\n{}", BASE64.encode(&sealed)).as_bytes())?;
        }
        Ok(())
    }

    fn writable_segment(&self) -> io::Result<u64> {
        // Not its parents: a manager's folder that was just removed must stay removed.
        if !self.folder.exists() {
            DirBuilder::new().mode(0o700).create(&self.folder)?;
        }
        let segments = self.segments();
        let Some(&newest) = segments.last() else { return Ok(1) };
        if self.path(newest).metadata()?.len() < SEGMENT_BYTES {
            return Ok(newest);
        }
        for old in segments.iter().rev().skip(MAX_SEGMENTS - 1) {
            fs::remove_file(self.path(*old))?;
        }
        Ok(newest + 1)
    }

    fn path(&self, segment: u64) -> PathBuf {
        self.folder.join(format!("{segment:010}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(revision: u64) -> HistoryRecord {
        HistoryRecord { revision, ..HistoryRecord::default() }
    }

    #[test]
    fn a_torn_line_loses_only_itself() {
        let store = HistoryStore::temporary().expect("a store");
        (1..=2).for_each(|revision| store.append(&[record(revision)]).expect("written"));
        let bytes = fs::read(store.path(1)).expect("a segment");
        fs::write(store.path(1), &bytes[..bytes.len() - 9]).expect("torn");
        assert_eq!(store.newest(), Some(record(1)));
        store.append(&[record(3)]).expect("written");
        assert_eq!(store.read(1), [record(1), record(3)]);
    }

    #[test]
    fn records_for_admins_keep_their_order_and_are_closed_to_older_managers() {
        let store = HistoryStore::temporary().expect("a store");
        let records = [record(1), HistoryRecord { kind: "token".into(), ..record(2) }, record(3)];
        store.append(&records).expect("written");
        assert_eq!(store.read(1), records);
        let text = fs::read_to_string(store.path(1)).expect("a segment");
        let lines = text.lines().skip(1).map(|it| BASE64.decode(it.as_bytes()).expect("Base64"));
        let opened = lines.map(|it| store.seal.unseal(b"history/1", &it).is_ok());
        assert_eq!(Vec::from_iter(opened), [true, false, true]);
    }

    #[test]
    fn the_oldest_segments_are_removed() {
        let store = HistoryStore::temporary().expect("a store");
        for revision in 1..=70 {
            store.append(&[record(revision)]).expect("written");
            let file =
                OpenOptions::new().write(true).open(store.path(revision)).expect("a new segment");
            file.set_len(SEGMENT_BYTES).expect("filled");
        }
        assert_eq!(store.segments(), (7..=70).collect::<Vec<_>>());
    }
}
