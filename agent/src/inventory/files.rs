//! Tells which single files that tasks mount have been written to. Only those are data: the others
//! are configuration, which ties no task to a node.
//!
//! A container cannot replace a mounted file, so its writes keep the inode. Most editors, Git and
//! package managers make a new one.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::SystemTime;

use model::object::VolumeContent;
use model::wire::inventory::VolumeReport;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use transport::disk::{self, Care};

use crate::generations::is_stamped;
use crate::sqlite_files::{is_database, may_have_journal};

/// In the agent's data directory. It outlives the cluster.
pub(crate) const LIST: &str = "mounted-files.json";

/// A file as it was when a task first had it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct MountedFile {
    /// Numbers of inodes are used again, so the time of its creation belongs to it.
    inode: (u64, Option<SystemTime>),
    modified: SystemTime,
    is_written: bool,
}

impl MountedFile {
    fn of(metadata: &Metadata) -> io::Result<Self> {
        let inode = (metadata.ino(), metadata.created().ok());
        Ok(Self { inode, modified: metadata.modified()?, is_written: false })
    }
}

/// What the tasks of this node have to do with a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    None,
    /// One can write to it from now on.
    Writable,
    /// It was made or moved here for one, so it is data from the start.
    Delivered,
}

/// Reports the file as empty until it is data.
///
/// # Errors
/// `NotFound` unless it is a regular file.
pub(crate) fn look(list: &Path, path: &str, access: Access) -> io::Result<VolumeReport> {
    static WRITER: Mutex<()> = Mutex::new(());
    let metadata = std::fs::metadata(path)?;
    if !metadata.is_file() {
        return Err(ErrorKind::NotFound.into());
    }
    let mut found = MountedFile::of(&metadata)?;
    let _guard = WRITER.lock();
    let bytes = crate::disk::if_found(std::fs::read(list))?;
    let mut all: BTreeMap<String, MountedFile> =
        bytes.map(|it| serde_json::from_slice(&it)).transpose()?.unwrap_or_default();
    let (known, modified) = (all.get(path), found.modified);
    if let Some(known) = known.filter(|it| it.is_written || it.inode == found.inode) {
        let is_written = known.is_written || known.modified != modified;
        found = MountedFile { is_written, ..known.clone() };
    }
    // SQLite commits to a journal in the container, and may leave the file untouched for days.
    let is_mounted = access == Access::Writable || known.is_some();
    found.is_written |= access == Access::Delivered
        || is_stamped(path.as_ref())
        || is_mounted && may_have_journal(path.as_ref());
    let is_written = found.is_written;
    if (access != Access::None || is_written) && known != Some(&found) {
        all.insert(path.to_owned(), found);
        // A full disk must not hide the write.
        if let Err(error) = disk::write_json(list, &all, Care::Durable) {
            tracing::warn!(%error, path, "cannot record a mounted file");
        }
    }
    let content = if is_written { VolumeContent::Data } else { VolumeContent::Empty };
    let (modified, has_sqlite) = (Some(modified.into()), is_database(path.as_ref()));
    Ok(VolumeReport { modified, is_file: true, has_sqlite, ..content.into() })
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_a_write_to_the_mounted_inode_makes_a_file_data() -> io::Result<()> {
        let home = tempfile::tempdir()?;
        let [list, file, new] = [LIST, "app.db", "new"].map(|it| home.path().join(it));
        let is_data = |access| {
            look(&list, &file.to_string_lossy(), access).expect("a file").content
                == VolumeContent::Data
        };
        let write = |path: &Path, second| {
            let file = File::options().create(true).append(true).open(path)?;
            file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(second))
        };
        let replace = |second| write(&new, second).and_then(|()| fs::rename(&new, &file));

        write(&file, 1)?;
        assert!(!is_data(Access::None));
        write(&file, 2)?;
        assert!(!is_data(Access::Writable), "no task had it");
        replace(3)?;
        assert!(!is_data(Access::Writable), "an editor has saved it");
        write(&file, 4)?;
        assert!(is_data(Access::None));
        replace(5)?;
        assert!(is_data(Access::Writable), "it stays data");
        Ok(())
    }

    #[test]
    fn database_in_wal_mode_is_data_once_a_task_has_it() -> io::Result<()> {
        let home = tempfile::tempdir()?;
        let [list, file] = [LIST, "app.db"].map(|it| home.path().join(it));
        fs::write(&file, "SQLite format 3\0\x10\0\x02")?;
        let content = |access| look(&list, &file.to_string_lossy(), access).map(|it| it.content);
        assert_eq!(content(Access::None)?, VolumeContent::Empty);
        assert_eq!(content(Access::Writable)?, VolumeContent::Data);
        Ok(())
    }
}
