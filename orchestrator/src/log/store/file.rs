//! The log's files: their format, atomic creation, and online copying.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use model::FeatureLevel;
use redb::backends::FileBackend;
use redb::{
    Database, ReadTransaction, ReadableDatabase as _, ReadableTable as _, Table, TableDefinition,
    WriteTransaction,
};

use super::super::types::LogId;
use super::wal::Checkpoint;
use super::writer::{self, LogChange};
use super::{LOG, META, PAGE_CACHE, Store, read_meta};

/// The note that names the format. Up to level 3 each release wrote another, so it is also the
/// disk's feature level.
pub(super) const FORMAT: &str = "format";

/// The format from level 3 on, at which entries and snapshots name their own level.
const VERSIONED: u32 = 2;

pub(super) fn format_of(level: FeatureLevel) -> Option<u32> {
    match level {
        FeatureLevel::V1 => None,
        FeatureLevel::V2 => Some(1),
        _ => Some(VERSIONED),
    }
}

/// The disk's level. Refuses a format of a newer version.
pub(super) fn read_level(meta: &Table<&'static str, &'static [u8]>) -> io::Result<FeatureLevel> {
    match read_meta::<u32>(meta, FORMAT)? {
        None => Ok(FeatureLevel::V1),
        Some(1) => Ok(FeatureLevel::V2),
        Some(VERSIONED) => Ok(FeatureLevel::V3),
        Some(found) => Err(io::Error::new(
            io::ErrorKind::Unsupported,
            format!(
                "it has format {found}, this program reads {VERSIONED}: start the version that wrote it"
            ),
        )),
    }
}

/// Creates an empty log atomically, because redb cannot open a file whose creation was cut short by
/// a power failure. So an existing `file` was once complete, and is never recreated.
pub(super) fn create(file: &Path) -> io::Result<()> {
    let beside = file.with_extension("new");
    transport::disk::remove(&beside)?;
    let db = Database::create(&beside).map_err(io::Error::other)?;
    db.close().map_err(io::Error::other)?;
    File::open(&beside)?.sync_all()?;
    fs::rename(&beside, file)?;
    sync_parent(file)
}

/// Opens or creates the write-ahead log of the database in `file`, whose lock covers both.
pub(super) fn open_wal(file: &Path) -> io::Result<FileBackend> {
    let wal = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(file.with_extension("wal"))?;
    sync_parent(file)?;
    Ok(FileBackend::new(wal))
}

fn sync_parent(file: &Path) -> io::Result<()> {
    file.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}

impl Store {
    /// Copies the current log into the empty `file`, if `covers` confirms that the purged entries
    /// are stored elsewhere. Blocking; writes continue meanwhile.
    pub(in crate::log) fn copy_into(
        &self,
        file: File,
        covers: impl FnOnce(Option<LogId>) -> bool,
    ) -> io::Result<bool> {
        self.jobs.submit(LogChange::Checkpoint).blocking_recv().map_err(|_| writer::gone())??;
        let db = self.shared.db.read();
        let read = db.as_ref().ok_or_else(writer::gone)?.begin_read().map_err(io::Error::other)?;
        if !covers(read_meta(&read.open_table(META).map_err(io::Error::other)?, "purged")?) {
            return Ok(false);
        }
        copy(&read, file).map_err(io::Error::other)?;
        Ok(true)
    }
}

fn copy(read: &ReadTransaction, file: File) -> Result<(), redb::Error> {
    let to = Database::builder()
        .set_cache_size(PAGE_CACHE)
        .create_with_backend(FileBackend::new(file))?;
    let write = to.begin_write()?;
    copy_table(read, &write, LOG)?;
    copy_table(read, &write, META)?;
    // The copy stands alone, even if the write-ahead log is in use again.
    let mut meta = write.open_table(META)?;
    Checkpoint { generation: None, ..Checkpoint::read(&meta)? }.write(&mut meta)?;
    drop(meta);
    write.commit()?;
    to.close()?;
    Ok(())
}

/// Copies rows verbatim, without decrypting them.
fn copy_table<K: redb::Key + 'static, V: redb::Value + 'static>(
    read: &ReadTransaction,
    write: &WriteTransaction,
    table: TableDefinition<K, V>,
) -> Result<(), redb::Error> {
    let mut to = write.open_table(table)?;
    for row in read.open_table(table)?.iter()? {
        let (key, value) = row?;
        to.insert(key.value(), value.value())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use zeroize::Zeroizing;

    use super::*;
    use crate::log::seal::Seal;

    #[tokio::test]
    async fn a_log_of_a_newer_version_is_refused_and_stays_as_it_is() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("log.redb");
        let seal = Arc::new(Seal::new(&Zeroizing::new([9; 32])).expect("random bytes"));
        let store = Store::open(&file, seal.clone()).expect("a new log");
        store.keep("format", &3).await.expect("written");
        store.close().await;
        let refused = Store::open(&file, seal.clone()).err().expect("refused").to_string();
        assert!(refused.contains("format 3, this program reads 2"), "{refused}");
        let refused = Store::open(&file, seal).err().expect("refused again").to_string();
        assert!(refused.contains("format 3, this program reads 2"), "{refused}");
    }
}
