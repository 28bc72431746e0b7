//! Snapshots of files that are in use.
//!
//! One of an SQLite database restores as after a power loss, unless the database's own file was
//! written meanwhile: its journal alone may grow. It may not start over, because SQLite would replay the
//! first part of the old one onto the newer database. The same holds for the append-only files of Redis
//! and their manifest.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use model::object::{OperationOutcome, SnapshotState};
use model::storage::VolumeName;
use model::wire::volumes::{FilePass, SnapshotContent, SnapshotSeries};
use walkdir::WalkDir;
use walkdir::os::unix::MetadataExt as _;

use super::error::{Result, blocking};
use super::{Context, backup};
use crate::sqlite_files::is_database;

/// A further one reads only what has changed, so it is more likely to fall between two writes.
const MAX_PASSES: usize = 4;
/// File times come from a clock that may be a tick behind.
const CLOCK_TICK: Duration = Duration::from_millis(20);
const REDIS_MANIFEST: &str = ".aof.manifest";
const SQLITE_JOURNALS: [&str; 2] = ["-wal", "-journal"];

/// The start of an SQLite journal. It has random numbers, which change when that starts over.
type Header = [u8; 32];

/// Reads the files again while a database changes under it, and ends as broken if that goes on.
pub(super) async fn snapshot(
    context: &Context,
    series: &SnapshotSeries,
    volumes: Vec<VolumeName>,
) -> Result<OperationOutcome> {
    let mut roots = Vec::new();
    for name in &volumes {
        roots.push(context.engine.existing(name).await?.path);
    }
    let mut passes = 0;
    loop {
        let (began, roots) = (SystemTime::now() - CLOCK_TICK, roots.clone());
        let listed = roots.clone();
        let before =
            blocking(move || Ok(Vec::from_iter(listed.iter().flat_map(|it| journals(it))))).await?;
        let content = SnapshotContent::Files { volumes: volumes.clone(), pass: FilePass::Live };
        let outcome = backup::snapshot(context, series, content).await?;
        let changed = blocking(move || {
            Ok(roots
                .iter()
                .find_map(|it| changed_database(it, began))
                .or_else(|| restarted(before)))
        });
        let Some(file) = changed.await? else { return Ok(outcome) };
        passes += 1;
        if passes == MAX_PASSES {
            let reason = format!(
                "the database in {} kept changing while it was read; use `mode: dump` or `mode: stop`",
                file.display()
            );
            return Ok(OperationOutcome { state: SnapshotState::Broken, reason, ..outcome });
        }
    }
}

fn journals(root: &Path) -> Vec<(PathBuf, Header)> {
    let files = WalkDir::new(root).into_iter().flatten().filter(|it| it.file_type().is_file());
    let found = files.map(walkdir::DirEntry::into_path).filter(|path| {
        let database = |suffix| path.to_str()?.strip_suffix(suffix);
        SQLITE_JOURNALS.into_iter().filter_map(database).any(|it| is_database(it.as_ref()))
    });
    found.filter_map(|path| Some((path.clone(), header(&path)?))).collect()
}

fn restarted(journals: Vec<(PathBuf, Header)>) -> Option<PathBuf> {
    journals.into_iter().find(|(path, old)| header(path) != Some(*old)).map(|it| it.0)
}

fn header(path: &Path) -> Option<Header> {
    let mut bytes = Header::default();
    File::open(path).and_then(|mut it| it.read_exact(&mut bytes)).ok().map(|()| bytes)
}

fn changed_database(root: &Path, since: SystemTime) -> Option<PathBuf> {
    let since = since.duration_since(UNIX_EPOCH).unwrap_or_default();
    let since = (since.as_secs().cast_signed(), i64::from(since.subsec_nanos()));
    let mut files = WalkDir::new(root).into_iter().flatten().filter(|it| it.file_type().is_file());
    let found = files.find(|it| {
        it.metadata().is_ok_and(|it| (it.ctime(), it.ctime_nsec()) >= since)
            && (it.file_name().to_string_lossy().ends_with(REDIS_MANIFEST)
                || is_database(it.path()))
    });
    found.map(walkdir::DirEntry::into_path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn journal_may_grow_but_not_start_over() -> std::io::Result<()> {
        let root = tempfile::tempdir()?;
        let log = root.path().join("app.db-wal");
        std::fs::write(root.path().join("app.db"), "SQLite format 3\0\x10\0\x02")?;
        for (after, spoils) in [(&[1; 99][..], false), (&[2; 64], true), (&[], true)] {
            std::fs::write(&log, [1; 64])?;
            let before = journals(root.path());
            std::fs::write(&log, after)?;
            assert_eq!(restarted(before), spoils.then(|| log.clone()));
        }
        Ok(())
    }

    #[test]
    fn only_a_changed_database_spoils_a_snapshot() -> std::io::Result<()> {
        for (name, content, spoils) in [
            ("a/b/app.db", "SQLite format 3\0\x10\0\x02", true),
            ("a/b/appendonly.aof.manifest", "file", true),
            ("a/b/app.db-wal", "frames of a write-ahead log", false),
            ("a/b/appendonly.aof.1.incr.aof", "SET", false),
        ] {
            let (root, now) = (tempfile::tempdir()?, SystemTime::now());
            let (file, minute) = (root.path().join(name), Duration::from_secs(60));
            std::fs::create_dir_all(root.path().join("a/b"))?;
            std::fs::write(&file, content)?;
            assert_eq!(changed_database(root.path(), now - minute), spoils.then_some(file));
            assert_eq!(changed_database(root.path(), now + minute), None);
        }
        Ok(())
    }
}
