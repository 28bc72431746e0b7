//! Where new data is assembled, and how it takes a volume's place.
//!
//! A rename needs one file system, so the data of volumes is staged in a volume, and that of a
//! directory beside it.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_core::generations::FoundCopy;
use http::Method;
use model::object::OperationOutcome;
use model::spec::Labels;
use model::storage::{STAGING_PREFIX, VolumeName};

use super::Context;
use super::error::{Result, blocking, permanent, transient};
use super::mount_point::{self, is_mount_point};
use crate::engine::labels::OPERATION;
use crate::inventory::files;

/// Bytes that are left free for the host's services.
const RESERVE: u64 = 256 << 20;
/// Says that the data is complete and on disk. It has the volume's labels.
const READY: &str = "ready";
/// Says that some volume may have been replaced.
const INSTALLING: &str = "installing";

/// The private directory for one volume's new data.
pub(super) struct Staging(pub PathBuf);

/// Those beside directories, which the engine cannot list.
#[derive(Clone, Default)]
pub(super) struct StagedDirectories(Arc<Mutex<BTreeSet<PathBuf>>>);

impl StagedDirectories {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn staging_volume(context: &Context) -> VolumeName {
    VolumeName(format!("{STAGING_PREFIX}{}", context.token))
}

/// A private directory in the operation's volume.
pub(super) async fn scratch(context: &Context, name: &str) -> Result<PathBuf> {
    let labels = Labels::from([(OPERATION.to_owned(), context.token.clone())]);
    let path = context.engine.ensure(&staging_volume(context), &labels).await?.join(name);
    DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
    Ok(path)
}

fn beside(context: &Context, directory: &Path, index: usize) -> PathBuf {
    directory.with_file_name(format!(".{}-{index}", staging_volume(context).0))
}

impl Staging {
    pub(super) async fn open(
        context: &Context,
        name: &VolumeName,
        index: usize,
    ) -> Result<Staging> {
        let current = context.engine.locate(name).await?.map(|it| it.path);
        current.as_deref().map_or(Ok(()), mount_point::check_single_disk)?;
        let path = match current.as_ref().filter(|_| name.is_directory()) {
            Some(directory) => {
                let path = beside(context, directory, index);
                context.staged.lock().insert(path.clone());
                path
            }
            None => scratch(context, &index.to_string()).await?,
        };
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
        Ok(Staging(path))
    }

    pub(super) fn data(&self) -> PathBuf {
        self.0.join("data")
    }

    pub(super) fn is_ready(&self) -> bool {
        self.0.join(READY).exists()
    }

    /// The data must be on disk.
    pub(super) async fn mark_ready(&self, labels: &Labels) -> Result<()> {
        self.write(READY, serde_json::to_vec(labels)?).await
    }

    /// Writes a small file durably.
    pub(super) async fn write(&self, name: &str, content: Vec<u8>) -> Result<()> {
        let path = self.0.join(name);
        blocking(move || crate::disk::write(&path, &content, crate::disk::Care::Durable)).await
    }
}

/// A file and a directory do not replace each other.
pub(super) async fn check_kind(context: &Context, name: &VolumeName, is_file: bool) -> Result<()> {
    let found = context.engine.locate(name).await?.and_then(|it| it.path.metadata().ok());
    let other = match found {
        Some(it) if is_file && !it.is_file() => "not a file",
        Some(it) if !is_file && !it.is_dir() => "a file",
        _ => return Ok(()),
    };
    Err(permanent(format!("{name} is {other} here; remove it, or choose another node")))
}

/// By the rule of the inventory, on which the managers have decided.
pub(super) fn has_content(path: &Path) -> io::Result<bool> {
    Ok(path.is_file() || has_entries(path)? && crate::inventory::has_content(path)?)
}

pub(super) async fn check_absent(context: &Context, names: &[VolumeName]) -> Result<()> {
    for name in names {
        if context.engine.locate(name).await?.map_or(Ok(false), |it| has_content(&it.path))? {
            return Err(permanent(format!(
                "{name} has content here that the managers do not know of yet; try again in a minute"
            )));
        }
    }
    Ok(())
}

/// Fails unless `root`, the content of `outer`, has the files of each of the `mounted` paths in it.
pub(super) fn check_inner<'a>(
    outer: &VolumeName,
    root: &Path,
    mounted: impl IntoIterator<Item = &'a VolumeName>,
) -> Result<()> {
    for inner in mounted.into_iter().filter(|it| *it != outer) {
        let Ok(below) = Path::new(&inner.0).strip_prefix(&outer.0) else { continue };
        let (root, found) = (root.canonicalize()?, root.join(below).canonicalize());
        if !found.is_ok_and(|it| it.starts_with(root)) {
            return Err(permanent(format!(
                "{} is missing or a link out of {outer}, so its files would be left out; mount the link's target instead",
                inner.0
            )));
        }
    }
    Ok(())
}

fn has_entries(path: &Path) -> io::Result<bool> {
    match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        entries => Ok(entries?.next().is_some()),
    }
}

/// Writes out the whole file system, which costs less than a sync of each file.
pub(super) async fn flush(path: &Path) -> Result<()> {
    let directory = File::open(path)?;
    blocking(move || Ok(rustix::fs::syncfs(directory)?)).await
}

pub(super) fn check_space(path: &Path, bytes: u64, files: u64) -> Result<()> {
    let stat = rustix::fs::statvfs(path).map_err(io::Error::from)?;
    let (free, needed) = (stat.f_bavail * stat.f_frsize, bytes.saturating_add(RESERVE));
    if free < needed {
        return Err(permanent(format!(
            "not enough disk space: {} MiB are free, and {} MiB are needed, {} of them as a reserve",
            free >> 20,
            needed >> 20,
            RESERVE >> 20
        )));
    }
    // Btrfs reports no inodes at all.
    if stat.f_files > 0 && stat.f_favail < files {
        return Err(permanent(format!(
            "not enough inodes: {} are free, and {files} are needed",
            stat.f_favail
        )));
    }
    Ok(())
}

/// An error is permanent only as long as no volume has been touched.
pub(super) async fn install(
    context: &Context,
    volumes: &[VolumeName],
    absent: &[VolumeName],
) -> Result<OperationOutcome> {
    let retried = |error: super::error::VolumeError| transient(error.0.message);
    let mut all = Vec::new();
    for (index, name) in volumes.iter().enumerate() {
        all.push((name, Staging::open(context, name, index).await.map_err(retried)?));
    }
    let has_begun = all.iter().any(|(_, it)| it.0.join(INSTALLING).exists());
    let check = async {
        for (name, staging) in &all {
            if !staging.is_ready() || !(has_begun || staging.data().exists()) {
                return Err(permanent(format!(
                    "the staged copy of {name} has been removed, perhaps by a prune"
                )));
            }
            if !has_begun {
                check_kind(context, name, staging.data().is_file()).await?;
            }
            context.engine.check_unused(name).await?;
            if let Some(old) = context.engine.locate(name).await?.filter(|_| !has_begun)
                && is_mount_point(&old.path, staging)
            {
                mount_point::check_room(&old.path, staging).await?;
            }
        }
        check_absent(context, if has_begun { &[] } else { absent }).await
    };
    check.await.map_err(|error| if has_begun { retried(error) } else { error })?;
    let mut outcome = OperationOutcome::default();
    for (name, staging) in &all {
        outcome.kept.extend(replace(context, name, staging).await.map_err(retried)?);
    }
    Ok(outcome)
}

/// Goes on after a crash at any point. Returns where the former content is, if there was any.
async fn replace(
    context: &Context,
    name: &VolumeName,
    staging: &Staging,
) -> Result<Option<String>> {
    staging.write(INSTALLING, Vec::new()).await?;
    let labels: Labels = serde_json::from_slice(&fs::read(staging.0.join(READY))?)?;
    let path = context.engine.ensure(name, &labels).await?;
    let base =
        if name.is_directory() { path.to_string_lossy().into_owned() } else { name.0.clone() };
    let aside = VolumeName(format!("{base}-replaced-{}", context.token));
    if staging.data().exists() {
        let data = staging.data();
        // Its file system may have no attributes.
        let generation =
            blocking(move || crate::generations::update(&data, FoundCopy::installed)).await;
        let aside = async { context.engine.ensure(&aside, &Labels::new()).await };
        if is_mount_point(&path, staging) {
            mount_point::overwrite(&path, staging, generation.ok().flatten(), aside).await?;
        } else {
            // Not on another thread, where a rename could overlap the clean-up of a cancelled job.
            if path.is_file() || has_entries(&path)? {
                fs::rename(&path, aside.await?)?;
            }
            fs::rename(staging.data(), &path)?;
        }
    }
    // Unless the inventory lists it, the managers take it for lost.
    if path.is_file() {
        let (list, name) = (context.data_dir.join(files::LIST), name.0.clone());
        blocking(move || files::look(&list, &name, files::Access::Delivered)).await?;
    }
    if !name.is_directory() {
        context.engine.0.expect_volume(&name.0);
    }
    let kept = context.engine.locate(&aside).await?.map(|it| it.path).filter(|it| it.exists());
    // Under another name it is no old copy, and may be mounted.
    if let Some(kept) = kept.clone() {
        blocking(move || crate::generations::replace(&kept, None)).await?;
    }
    // A new volume's directory is new too.
    for renamed in [kept.clone(), Some(path)].into_iter().flatten() {
        blocking(move || renamed.ancestors().take(3).try_for_each(|it| File::open(it)?.sync_all()))
            .await?;
    }
    Ok(kept.map(|_| aside.0))
}

/// Removes all that is staged for the operation.
pub(super) async fn remove(context: &Context, volumes: &[VolumeName]) -> Result<()> {
    for (index, name) in volumes.iter().enumerate().filter(|(_, it)| it.is_directory()) {
        let staged = beside(context, &context.engine.ensure(name, &Labels::new()).await?, index);
        context.staged.lock().remove(&staged);
        blocking(move || remove_tree(&staged)).await?;
    }
    let path = format!("/volumes/{}", staging_volume(context).0);
    context.engine.find(Method::DELETE, &path).await.map(drop)
}

pub(super) fn remove_tree(path: &Path) -> io::Result<()> {
    fs::remove_dir_all(path)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounted_path_must_not_lead_out_of_the_directory_around_it() -> io::Result<()> {
        let (root, outside) = (tempfile::tempdir()?, tempfile::tempdir()?);
        fs::create_dir(root.path().join("real"))?;
        std::os::unix::fs::symlink("real", root.path().join("near"))?;
        std::os::unix::fs::symlink(outside.path(), root.path().join("far"))?;
        for (inner, passes) in
            [("/s/real", true), ("/s/near", true), ("/t", true), ("/s/far", false)]
        {
            let found =
                check_inner(&VolumeName("/s".into()), root.path(), [&VolumeName(inner.into())]);
            assert_eq!(found.is_ok(), passes, "{inner}");
        }
        Ok(())
    }
}
