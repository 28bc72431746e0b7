//! Tells which single files that tasks mount have been written to. Only those are data: the others
//! are configuration, which ties no task to a node.
//!
//! A container cannot replace a mounted file, so its writes keep the inode. Most editors, Git and
//! package managers make a new one, which lacks the stamp of its generation. So the list has a copy.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::SystemTime;

use agent_core::generations::Stamp;
use model::object::VolumeContent;
use model::wire::inventory::VolumeReport;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use transport::disk::{self, Care};

use crate::generations;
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
    /// None for a database, which nobody edits: another file in its place is other data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    stamp: Option<Stamp>,
}

impl MountedFile {
    fn of(metadata: &Metadata) -> io::Result<Self> {
        let inode = (metadata.ino(), metadata.created().ok());
        Ok(Self { inode, modified: metadata.modified()?, is_written: false, stamp: None })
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

/// Reports it as a file only once it is data, and then as empty if a blank one has taken its place.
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
    let is_replaced = known.is_some_and(|it| it.inode != found.inode);
    if let Some(known) = known.filter(|it| it.is_written || it.inode == found.inode) {
        let is_written = known.is_written || known.modified != modified;
        found = MountedFile { is_written, ..known.clone() };
    }
    let (has_sqlite, is_blank) = (is_database(path.as_ref()), metadata.len() == 0);
    let former = found.stamp.clone().filter(|_| !has_sqlite && !is_blank);
    let stamp = generations::inherit(path.as_ref(), former);
    // SQLite commits to a journal in the container, and may leave the file untouched for days.
    let is_mounted = access == Access::Writable || known.is_some();
    found.is_written |= access == Access::Delivered
        || stamp.is_some()
        || is_mounted && may_have_journal(path.as_ref());
    let is_emptied = is_replaced && is_blank && stamp.is_none();
    found.stamp = stamp.or(found.stamp).filter(|_| !has_sqlite);
    let is_written = found.is_written;
    if (access != Access::None || is_written) && known != Some(&found) {
        all.insert(path.to_owned(), found);
        // A full disk must not hide the write.
        if let Err(error) = disk::write_json(list, &all, Care::Durable) {
            tracing::warn!(%error, path, "cannot record a mounted file");
        }
    }
    let content =
        if is_written && !is_emptied { VolumeContent::Data } else { VolumeContent::Empty };
    Ok(VolumeReport {
        modified: Some(modified.into()),
        is_file: is_written,
        has_sqlite,
        ..content.into()
    })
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
            let mut file = File::options().create(true).append(true).open(path)?;
            io::Write::write_all(&mut file, b"row")?;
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
    fn edited_file_keeps_its_generation_but_a_blank_one_or_a_database_does_not() -> io::Result<()> {
        let home = tempfile::tempdir()?;
        let [list, file, new] = [LIST, "state", "new"].map(|it| home.path().join(it));
        let look = || look(&list, &file.to_string_lossy(), Access::Delivered);
        fs::write(&file, "row")?;
        let generation = model::object::generation::Generation::default();
        generations::replace(&file, Some(generation))?;
        if !generations::is_stamped(&file) {
            test_kit::skip("trusted attributes need root");
            return Ok(());
        }
        look()?;
        for (text, content, is_stamped) in [
            ("edited", VolumeContent::Data, true),
            ("", VolumeContent::Empty, false),
            ("put back", VolumeContent::Data, true),
            ("SQLite format 3\0\x10\0\x01", VolumeContent::Data, false),
        ] {
            fs::write(&new, text)?;
            fs::rename(&new, &file)?;
            assert_eq!((look()?.content, generations::is_stamped(&file)), (content, is_stamped));
        }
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
