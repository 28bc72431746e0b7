//! Tells whether a mount's source was replaced on the host. A container keeps the file or directory
//! of its start, so what it writes afterwards is in no backup or move.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use model::Timestamp;
use model::spec::Mount;

use crate::generations;
use crate::inventory::has_changed;
use crate::mount_table::MountTable;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Detachment {
    None,
    /// No write since is evident.
    Idle,
    Written,
}

/// What the container gets of the data at `place`.
pub(crate) fn source_of(mount: &Mount, place: &Path) -> PathBuf {
    // An empty part would add a slash, which no single file takes.
    place.join(mount.subpath()).components().collect()
}

/// Compares a container's mount at `target` with its source on the `host`.
pub(crate) fn detachment(host: &Path, pid: u64, target: &str) -> io::Result<Detachment> {
    let inner = format!("/proc/{pid}/root{target}");
    let (new, old) = (host.metadata()?, std::fs::metadata(&inner)?);
    // A link in the target would be followed on the host, and a sandbox shows no mounts.
    if (new.dev(), new.ino()) == (old.dev(), old.ino())
        || !MountTable::of(pid).has_point(target.as_ref())
    {
        return Ok(Detachment::None);
    }
    // A further edit makes the new inode younger, and tidying up changes the old one.
    let changed_at = old.ctime().saturating_mul(1_000).saturating_add(old.ctime_nsec() / 1_000_000);
    let changed_at = Timestamp(changed_at.cast_unsigned());
    let since = new.created().map_or(changed_at, |it| changed_at.min(it.into()));
    let is_written = has_changed(inner.as_ref(), since).unwrap_or(true);
    Ok(if is_written { Detachment::Written } else { Detachment::Idle })
}

/// For data at `place` that was replaced under its writer. A copy with the generation lacks the later
/// writes all the same. Without that, the managers let no database start there until the user chooses it.
pub(crate) fn disown(place: &Path) -> io::Result<()> {
    let is_copied = generations::update(place, |_| None)?.is_some_and(|it| it.is_copied);
    if is_copied { generations::replace(place, None) } else { Ok(()) }
}
