//! Tells whether a mount's source was replaced on the host. A container keeps the file or directory
//! of its start, so what it writes afterwards is in no backup or move.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use agent_core::generations::{FoundCopy, Host};
use model::Timestamp;
use model::spec::Mount;
use model::wire::inventory::CopyOrder;

use crate::generations;
use crate::inventory::{has_changed, has_content};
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

/// Marks the files at `place` as stale unless their writer has started on them. It has run until
/// `end`, so files that have changed since may have been put there afterwards.
pub(crate) fn mark_stale(place: &Path, order: &CopyOrder, host: Host, end: Option<Timestamp>) {
    let stale = |found: &FoundCopy| found.stale(order, host);
    let (mut is_replaced, mut is_stamped) = (false, false);
    // A file system without generations has none to mark.
    let _ = generations::update(place, |found| {
        (is_replaced, is_stamped) = (stale(found).is_some(), found.stamp.is_some());
        None
    });
    // An edited file gets its former stamp, and an emptied directory must not pass for data.
    if is_replaced
        && (is_stamped || has_content(place).unwrap_or(false))
        && end.is_none_or(|end| has_changed(place, end) != Some(true))
    {
        let _ = generations::update(place, stale);
    }
}
