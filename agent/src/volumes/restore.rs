//! Reads snapshots: the data of volumes into staging, and a cluster's backup with its images.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use data_encoding::BASE64;
use model::api::BackupSnapshot;
use model::spec::Labels;
use model::storage::VolumeName;
use model::wire::volumes::{DatabaseFiles, DumpLoader, FetchJob};
use tokio::io::AsyncReadExt as _;
use tokio::process::ChildStdout;

use super::backup::{DUMP, IMAGES, SEALED, whole_snapshots};
use super::engine::Engine;
use super::error::{Result, blocking, permanent};
use super::program::{Priority, Running};
use super::restic::Restic;
use super::staging::{Staging, check_absent, check_space, flush, has_content, remove_tree};
use super::{Context, commands, images, relay};

/// The API's limit for a backup.
const MAX_FILE: u64 = 64 << 20;

pub(super) async fn fetch(context: &Context, job: &FetchJob) -> Result<()> {
    check_absent(context, &job.absent).await?;
    let restic = context.restic(&job.access)?;
    let snapshot = whole_snapshots(&restic).await?.into_iter().find(|it| it.id == job.snapshot);
    let snapshot =
        snapshot.ok_or_else(|| permanent("the snapshot is no longer in the repository"))?;
    images::ensure(context, job.operation, &job.images).await?;
    commands::remove_container(context).await?;
    for (index, (saved, name)) in job.volumes.iter().enumerate() {
        context.engine.check_only_tasks_use(name).await?;
        super::staging::check_kind(context, name, false).await?;
        let staging = Staging::open(context, name, index).await?;
        if staging.is_ready() {
            continue;
        }
        let tree = staging.0.join("tree");
        for leftover in [tree.clone(), staging.data()] {
            blocking(move || remove_tree(&leftover)).await?;
        }
        if index == 0 {
            check_space(&staging.0, snapshot.bytes, 1)?;
        }
        let lacking = || permanent(format!("the snapshot lacks {saved}"));
        let path = snapshot.volumes.get(&saved.0).ok_or_else(lacking)?.trim_start_matches('/');
        let pattern = String::from_iter(
            path.chars().flat_map(|c| "\\*?[]".contains(c).then_some('\\').into_iter().chain([c])),
        );
        let (include, target) = (format!("/{pattern}"), tree.to_string_lossy());
        let arguments =
            ["restore", "--no-lock", &snapshot.id, "--include", &include, "--target", &target];
        restic.run(&arguments, Priority::Normal).await?;
        let (restored, data) = (path_within(&tree, path)?, staging.data());
        let mut generation = snapshot.generations.get(&saved.0).cloned();
        if path != DUMP || snapshot.dump_owner.is_none() {
            fs::rename(restored, &data)?;
        } else if job.loader.is_none() && job.accepts_dump_file {
            fs::rename(&tree, &data)?;
            generation = None;
        } else {
            let loader = job.loader.as_ref();
            load_dump(context, loader, &snapshot, &restored, &data, Priority::Normal).await?;
        }
        if let Some(path) = lacking_file(&job.database_files, name, &data)? {
            return Err(permanent(format!(
                "the snapshot has nothing in {} of {name}, so the database would start empty. Give the service the version, data directory and options that it had then, by a deploy that may need --accept-data-loss, or restore with --into NAME",
                path.display()
            )));
        }
        for inner in &job.left_out {
            let (data, name, inner) = (data.clone(), name.clone(), inner.clone());
            blocking(move || leave_out(&data, &name, &inner)).await?;
        }
        blocking(move || crate::generations::replace(&data, generation)).await?;
        flush(&staging.0).await?;
        staging.mark_ready(&Labels::new()).await?;
    }
    // Someone may have put the data back during the download.
    check_absent(context, &job.absent).await
}

/// Removes `inner` from `data`, the staged content of `outer`, unless a link leads there.
fn leave_out(data: &Path, outer: &VolumeName, inner: &VolumeName) -> io::Result<()> {
    let Ok(below) = Path::new(&inner.0).strip_prefix(&outer.0) else { return Ok(()) };
    let path = data.canonicalize()?.join(below);
    if path.canonicalize().is_ok_and(|it| it == path && it.is_dir()) {
        remove_tree(&path)?;
    }
    Ok(())
}

/// Where the database would look in vain, if `data` were the volume.
pub(super) fn lacking_file<'a>(
    expected: &'a DatabaseFiles,
    name: &VolumeName,
    data: &Path,
) -> Result<Option<&'a PathBuf>> {
    let Some(paths) = expected.get(name) else { return Ok(None) };
    for path in paths.iter().map(|it| data.join(it)) {
        if path.is_symlink() || has_content(&path)? {
            return Ok(None);
        }
    }
    Ok(paths.first())
}

/// Neither a tag nor a link must lead out of what was restored.
pub(super) fn path_within(tree: &Path, path: &str) -> Result<PathBuf> {
    let (found, root) =
        (tree.join(path.trim_start_matches('/')).canonicalize(), tree.canonicalize()?);
    let found = found.ok().filter(|it| it.starts_with(root));
    found.ok_or_else(|| permanent(format!("the snapshot lacks {path}")))
}

pub(super) async fn load_dump(
    context: &Context,
    loader: Option<&DumpLoader>,
    snapshot: &BackupSnapshot,
    dump: &Path,
    data: &Path,
    priority: Priority,
) -> Result<()> {
    let (Some(loader), Some(&[user, group, mode])) = (loader, snapshot.dump_owner.as_deref())
    else {
        return Err(permanent(
            "the snapshot is a dump, so the service's x-backup needs its `restore` command",
        ));
    };
    fs::create_dir(data)?;
    chown(data, Some(user), Some(group))?;
    fs::set_permissions(data, Permissions::from_mode(mode))?;
    // For the container's user. Its directory is private.
    fs::set_permissions(dump, Permissions::from_mode(0o444))?;
    commands::load(context, loader, dump, data, priority).await
}

/// Returns the sealed backup in Base64, and the images that this node now has of it.
pub(super) async fn cluster(
    engine: &Engine,
    restic: &Restic,
    snapshot: &str,
    loads_images: bool,
) -> Result<(String, Vec<String>)> {
    let sealed = BASE64.encode(&read_file(restic, snapshot, SEALED).await?);
    if !loads_images {
        return Ok((sealed, Vec::new()));
    }
    let references: Vec<String> =
        serde_json::from_slice(&read_file(restic, snapshot, IMAGES).await?)?;
    for (index, reference) in references.iter().enumerate() {
        if !images::has(engine, reference).await? {
            let (running, output) = open_file(restic, snapshot, &format!("{index}.tar"))?;
            let (exit, loaded) =
                tokio::join!(running.finish(|_| ()), images::load(engine, relay::body_of(output)));
            loaded.and(restic.judge(&exit?))?;
            images::has(engine, reference).await?.then_some(()).ok_or_else(|| {
                permanent(format!("the engine did not load the image {reference}"))
            })?;
        }
    }
    Ok((sealed, references))
}

fn open_file(restic: &Restic, snapshot: &str, name: &str) -> Result<(Running, ChildStdout)> {
    let mut running = restic
        .program(&["dump", "--no-lock", "--quiet", snapshot, &format!("/{name}")])?
        .spawn()?;
    let output = running.child.stdout.take().expect("a program's output is piped");
    Ok((running, output))
}

async fn read_file(restic: &Restic, snapshot: &str, name: &str) -> Result<Vec<u8>> {
    let ((running, output), mut bytes) = (open_file(restic, snapshot, name)?, Vec::new());
    let (exit, _) = tokio::try_join!(running.finish(|_| ()), async {
        output.take(MAX_FILE).read_to_end(&mut bytes).await
    })?;
    restic.judge(&exit).map(|()| bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inner_directory_is_left_out_but_no_link_is_followed() -> io::Result<()> {
        let (data, outside) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let (data, kept) = (data.path(), outside.path().join("db"));
        for directory in [&data.join("db/base"), &data.join("uploads"), &kept] {
            fs::create_dir_all(directory)?;
        }
        std::os::unix::fs::symlink(outside.path(), data.join("link"))?;
        for inner in ["/s/db", "/s/link/db", "/s/absent", "/other/uploads"] {
            leave_out(data, &VolumeName("/s".into()), &VolumeName(inner.into()))?;
        }
        assert!(!data.join("db").exists() && data.join("uploads").exists() && kept.exists());
        Ok(())
    }
}
