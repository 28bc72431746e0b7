//! Installs staged data in a directory that is the root of a disk, and so cannot be renamed.
//!
//! Its files are copied aside, and then overwritten. Meanwhile it is marked as an old copy, so that
//! no task starts on a mixture if the operation is cancelled.

use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use agent_core::generations::{FoundCopy, Stamp};
use model::object::generation::Generation;

use super::error::{Result, blocking, permanent};
use super::staging::{Staging, check_space, flush, has_content};
use super::{rsync, survey};
use crate::data_disks::is_mount_root;
use crate::generations;
use crate::mount_table::MountTable;

/// Says that the former files are aside and on disk.
const KEPT: &str = "kept";

/// A bind mount may have its parent's device, and a Btrfs subvolume has its own without any mount.
pub(super) fn is_mount_point(path: &Path, staging: &Staging) -> bool {
    let device = |it: &Path| it.metadata().ok().map(|it| it.dev());
    is_mount_root(path) || device(path).is_some_and(|it| Some(it) != device(&staging.0))
}

/// Overwriting would empty whatever is mounted inside, and a rename would take it along.
pub(super) fn check_single_disk(path: &Path) -> Result<()> {
    let mounts = MountTable::of("self");
    mounts.inside(path).next().map_or(Ok(()), |it| {
        let (inner, outer) = (it.point.display(), path.display());
        Err(permanent(format!("{inner} is mounted inside of {outer}; unmount it, take it out of /var/lib/swarmctl/data-disks and /etc/fstab, and try again. Then move its share of the files onto it")))
    })
}

/// Fails unless the staged files fit on the disk, and its present ones beside it.
pub(super) async fn check_room(path: &Path, staging: &Staging) -> Result<()> {
    let (old, new) = (path.to_owned(), staging.data());
    let (old, new) = blocking(move || Ok((survey::walk(&old)?, survey::walk(&new)?))).await?;
    check_space(&staging.0, old.bytes_on_disk, old.files)?;
    match new.bytes_on_disk.saturating_sub(old.bytes_on_disk) {
        0 => Ok(()),
        bytes => check_space(path, bytes, new.files.saturating_sub(old.files)),
    }
}

/// Goes on after a crash at any point. `aside` is awaited only if there is content to keep.
pub(super) async fn overwrite(
    path: &Path,
    staging: &Staging,
    generation: Option<Generation>,
    aside: impl Future<Output = Result<PathBuf>>,
) -> Result<()> {
    if !staging.0.join(KEPT).exists() {
        if has_content(path)? {
            let aside = aside.await?;
            rsync::mirror(path, &aside).await?;
            flush(&aside).await?;
        }
        staging.write(KEPT, Vec::new()).await?;
    }
    let retired = Generation { is_retired: true, ..generation.clone().unwrap_or_default() };
    stamp(path, Some(retired)).await?;
    // Emptied first, because the disk may have no room for two versions of a file.
    let empty = staging.0.join("empty");
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&empty)?;
    rsync::mirror(&empty, path).await?;
    rsync::mirror(&staging.data(), path).await?;
    flush(path).await?;
    stamp(path, generation).await?;
    Ok(std::fs::rename(staging.data(), staging.0.join("installed"))?)
}

async fn stamp(path: &Path, generation: Option<Generation>) -> Result<()> {
    let path = path.to_owned();
    blocking(move || {
        let Some(generation) = generation else { return generations::replace(&path, None) };
        let own = |it: &FoundCopy| {
            Some(Stamp { generation, directory: it.directory.clone(), marked_at: it.now })
        };
        // Its file system may have no attributes.
        let _ = generations::update(&path, own);
        Ok(())
    })
    .await
}
