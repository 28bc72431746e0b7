//! Stores generations in an extended attribute of each volume's directory or file. The rules are in
//! [`agent_core::generations`].
//!
//! There they outlive the agent's own files, follow a rename, and end with the directory. Without
//! `CAP_SYS_ADMIN`, a container can neither see nor change a `trusted` attribute.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use agent_core::generations::{FoundCopy, Stamp};
use model::object::generation::Generation;
use rustix::fs::{Mode, OFlags, XattrFlags, fgetxattr, fremovexattr, fsetxattr};
use rustix::io::Errno;

const ATTRIBUTE: &str = "trusted.swarmctl.generation";
const MAX_STAMP: usize = 4096;

/// By inode, so that a disk that hangs holds few others up. Programs use `flock` on their
/// directories themselves.
static LOCKS: [Mutex<()>; 64] = [const { Mutex::new(()) }; 64];

/// Writes the stamp that `decide` makes of what is there, and returns the generation afterwards.
/// A stamp that cannot be written, as on a full disk, is logged and leaves the old one in place.
///
/// # Errors
/// If the path is neither a directory nor a regular file, or its file system lacks extended attributes.
pub(crate) fn update(
    path: &Path,
    decide: impl FnOnce(&FoundCopy) -> Option<Stamp>,
) -> io::Result<Option<Generation>> {
    let directory = open(path)?;
    let metadata = directory.metadata()?;
    let lock = &LOCKS[(metadata.ino() % LOCKS.len() as u64) as usize];
    let _held = lock.lock().unwrap_or_else(PoisonError::into_inner);
    let born = metadata.created().ok().and_then(|it| it.duration_since(std::time::UNIX_EPOCH).ok());
    let mut found = FoundCopy {
        stamp: read(&directory)?,
        directory: format!("{}:{}", metadata.ino(), born.unwrap_or_default().as_nanos()),
        unused_id: model::Id(rand::random()),
        now: std::time::SystemTime::now().into(),
    };
    let mut decided = decide(&found);
    if let Some(stamp) = &mut decided {
        let mounts = crate::mount_table::MountTable::of("self");
        stamp.generation.writer.disk =
            crate::data_disks::disk_of(&mounts, path).unwrap_or_default();
    }
    let written = decided.filter(|stamp| {
        let result = write(&directory, stamp);
        // The managers must not hear of what a power loss could take back.
        if let (Err(_), Some(old)) = (&result, &found.stamp) {
            let _ = write(&directory, old);
        }
        let path = path.display();
        result
            .map_err(|error| tracing::warn!(%path, %error, "cannot record the generation"))
            .is_ok()
    });
    found.stamp = written.or(found.stamp);
    Ok(found.generation())
}

/// Whether a service has had it as its data, here or where it was copied from.
pub(crate) fn is_stamped(path: &Path) -> bool {
    stamp_of(path).is_some()
}

pub(crate) fn stamp_of(path: &Path) -> Option<Stamp> {
    open(path).and_then(|it| read(&it)).ok()?
}

/// The stamp of a file. Without one it gets that of its `former` version, which an editor has replaced.
pub(crate) fn inherit(path: &Path, former: Option<Stamp>) -> Option<Stamp> {
    let _ = update(path, |found| {
        let former = former.filter(|_| found.stamp.is_none())?;
        Some(Stamp { directory: found.directory.clone(), ..former })
    });
    stamp_of(path)
}

/// Gives the directory a generation that was not written in it, such as a snapshot's, or none.
pub(crate) fn replace(path: &Path, generation: Option<Generation>) -> io::Result<()> {
    match fremovexattr(open(path)?, ATTRIBUTE) {
        Ok(()) | Err(Errno::NODATA) => {}
        Err(Errno::NOTSUP) => return Ok(()),
        Err(error) => return Err(error.into()),
    }
    let stamp = generation.map(|generation| Stamp {
        generation,
        directory: String::new(),
        marked_at: model::Timestamp(0),
    });
    update(path, |_| stamp).map(drop)
}

fn open(path: &Path) -> io::Result<File> {
    // Opening a device has effects of its own.
    let kind = if path.is_file() { OFlags::NONBLOCK } else { OFlags::DIRECTORY };
    let flags = OFlags::RDONLY | kind | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

fn read(directory: &File) -> io::Result<Option<Stamp>> {
    let mut buffer = [0; MAX_STAMP];
    match fgetxattr(directory, ATTRIBUTE, &mut buffer[..]) {
        Ok(length) => Ok(serde_json::from_slice(&buffer[..length]).ok()),
        Err(Errno::NODATA) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn write(directory: &File, stamp: &Stamp) -> io::Result<()> {
    fsetxattr(directory, ATTRIBUTE, &serde_json::to_vec(stamp)?, XattrFlags::empty())?;
    directory.sync_all()
}
