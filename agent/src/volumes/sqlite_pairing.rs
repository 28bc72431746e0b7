//! Pairs an SQLite file that is mounted alone with the journal in the volume around it.
//!
//! The two can part: a restore brings an older journal, and another mount point has none. SQLite would
//! apply the one and not miss the other. So between two containers the file records its journal.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use rustix::fs::{XattrFlags, getxattr, removexattr, setxattr};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::disk;
use crate::sqlite_files::{SUFFIXES, digest, journal, kept};

const ATTRIBUTE: &str = "trusted.swarmctl.journal";

#[derive(Serialize, Deserialize)]
struct Pairing {
    /// Of the database. The record is void once anything has changed that.
    modified: (i64, i64),
    /// When the container ended, which tells a repeated note from a later one.
    ended: Option<Timestamp>,
    journals: Journals,
    mount_point: PathBuf,
}

/// The digest for each of [`SUFFIXES`].
type Journals = [Option<u128>; 2];

fn journals(database: &Path) -> io::Result<Journals> {
    let [wal, rollback] = SUFFIXES.map(|suffix| {
        let path = journal(database, suffix);
        let has_content = disk::if_found(fs::metadata(&path))?.is_some_and(|it| it.len() > 0);
        has_content.then(|| digest(&path).map(u128::from_le_bytes)).transpose()
    });
    Ok([wal?, rollback?])
}

fn modified(file: &Path) -> io::Result<(i64, i64)> {
    fs::metadata(file).map(|it| (it.mtime(), it.mtime_nsec()))
}

fn read(file: &Path) -> Option<Pairing> {
    let mut buffer = [0; 4096];
    let length = getxattr(file, ATTRIBUTE, &mut buffer[..]).ok()?;
    serde_json::from_slice(&buffer[..length]).ok()
}

/// Records the journals that lie beside the file's mount point, a path of the host.
pub(super) fn note(file: &Path, mount_point: &Path, ended: Option<Timestamp>) -> io::Result<()> {
    if ended.is_some() && read(file).is_some_and(|it| it.ended >= ended) {
        return Ok(());
    }
    let (modified, journals) = (modified(file)?, journals(mount_point)?);
    let pairing = Pairing { modified, ended, journals, mount_point: mount_point.to_owned() };
    match setxattr(file, ATTRIBUTE, &serde_json::to_vec(&pairing)?, XattrFlags::empty()) {
        Ok(()) | Err(Errno::NOTSUP) => File::open(file)?.sync_all(),
        Err(error) => Err(error.into()),
    }
}

/// A container has started with the file, and changes its journal.
pub(super) fn forget(file: &Path) {
    // A record that stays can only reject a task.
    let _ = removexattr(file, ATTRIBUTE);
}

/// Fails if a new container would see other journals than the last one has left.
pub(super) fn check(file: &Path, mount_point: Option<&Path>) -> io::Result<()> {
    let Some(pairing) = read(file) else { return Ok(()) };
    let place = mount_point.filter(|_| kept(file).next().is_none()).unwrap_or(file);
    if pairing.modified != modified(file)? || pairing.journals == journals(place)? {
        return Ok(());
    }
    let (name, there) = (file.display(), place.display());
    let own = SUFFIXES.into_iter().zip(pairing.journals).find(|it| it.1.is_some());
    Err(io::Error::other(match own {
        None => format!("{there}-wal or -journal is not the SQLite journal of {name}; remove it"),
        Some((suffix, _)) if place == pairing.mount_point => format!(
            "{there}{suffix} is no longer the SQLite journal of {name}. After a restore, copy that file back from the replaced volume. To give up its commits, remove it and run `touch {name}`"
        ),
        Some((suffix, _)) => format!(
            "{name} lacks what is in its SQLite journal, {}{suffix}. Mount it as before, and run `PRAGMA wal_checkpoint(TRUNCATE)` in it first. To give up those commits, run `touch {name}`",
            pairing.mount_point.display()
        ),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_starts_only_with_the_journal_that_it_was_left_with() -> io::Result<()> {
        let home = tempfile::tempdir()?;
        let [file, point, other] = ["app.db", "point", "other"].map(|it| home.path().join(it));
        fs::write(&file, "pages")?;
        let write = |text: &str| fs::write(journal(&point, "-wal"), text);
        let passes = || [Some(&*point), Some(&other), None].map(|it| check(&file, it).is_ok());
        write("new rows")?;
        assert_eq!(passes(), [true; 3]);
        note(&file, &point, Some(Timestamp::UNIX_EPOCH))?;
        assert_eq!(passes(), [true, false, false]);
        write("old rows")?;
        note(&file, &point, Some(Timestamp::UNIX_EPOCH))?;
        assert_eq!(passes(), [false; 3]);
        write("")?;
        note(&file, &point, None)?;
        write("old rows")?;
        assert_eq!(passes(), [false, true, true]);
        File::open(&file)?.set_modified(std::time::UNIX_EPOCH)?;
        assert_eq!(passes(), [true; 3]);
        Ok(())
    }
}
