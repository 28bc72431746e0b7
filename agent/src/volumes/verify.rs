//! Tries a new snapshot: restores it into a scratch volume, and runs the service's check on that.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use model::Timestamp;
use model::api::BackupSnapshot;
use model::object::{OperationOutcome, SnapshotState};
use model::storage::{SQLITE_JOURNALS, is_content};
use model::wire::volumes::VerifyJob;
use walkdir::WalkDir;

use super::backup::{DUMP, new_snapshot};
use super::error::{Result, VolumeError, blocking, permanent};
use super::program::Priority;
use super::restore::{load_dump, path_within};
use super::retention::MIN_LOSS;
use super::staging::{check_space, remove_tree, scratch};
use super::{Context, commands, images, within};

/// Where a dump is loaded, in the scratch directory.
const LOADED: &str = "data";
/// For each entry at the top of a volume.
const MAX_MEASURED: usize = 10_000;
const SPACE_INTERVAL: Duration = Duration::from_millis(100);

/// What says nothing about the snapshot leaves it as uploaded, unless the one before it was broken.
pub(super) async fn run(context: &Context, job: VerifyJob) -> Result<OperationOutcome> {
    // The dump is in the repository now, and an earlier run of this job may have left files.
    let directory = empty_scratch(context, "verify").await?;
    empty_scratch(context, "files").await?;
    let snapshot = new_snapshot(&context.restic(&job.access)?, &job.outcome).await?;
    let verdict = tokio::select! {
        biased;
        why = obstacle(context, &job, &directory) => Err(why),
        result = within(job.timeout, "it", restore(context, &job, &snapshot, &directory)) => Ok(result),
    };
    // A command may have found the disk full before the watch did.
    let verdict = match verdict {
        Ok(Err(error)) => check_space(&directory, 0, 1).map(|()| Err(error)),
        verdict => verdict,
    };
    let (state, reason) = match verdict {
        Ok(Ok(())) => match omission(context, &job, &snapshot, &directory).await? {
            Some(why) => (SnapshotState::Suspect, why),
            None => (SnapshotState::Verified, String::new()),
        },
        Ok(Err(error)) if error.0.is_transient => return Err(error),
        Ok(Err(error)) => (SnapshotState::Broken, error.0.message),
        Err(why) if job.is_required => {
            let why = why.0.message;
            (
                SnapshotState::Broken,
                format!("the one before it was, and this one could not be tried: {why}"),
            )
        }
        Err(why) => (SnapshotState::Uploaded, format!("it was not verified: {}", why.0.message)),
    };
    commands::remove_container(context).await?;
    // The clean-up tries again, and restic may still be ending.
    let _ = blocking(move || remove_tree(&directory)).await;
    Ok(OperationOutcome { state, reason, ..job.outcome })
}

async fn empty_scratch(context: &Context, name: &str) -> Result<PathBuf> {
    commands::remove_container(context).await?;
    let path = scratch(context, name).await?;
    blocking(move || remove_tree(&path)).await?;
    scratch(context, name).await
}

/// Returns when this node cannot try it. A dump may grow without bounds, on the database's disk.
async fn obstacle(context: &Context, job: &VerifyJob, directory: &Path) -> VolumeError {
    let copies = if job.loader.is_some() { 2 } else { 1 };
    if let Err(error) = check_space(directory, job.outcome.bytes.saturating_mul(copies), 1) {
        return error;
    }
    if let Some(image) =
        job.loader.iter().map(|it| &it.run).chain(&job.check).next().map(|it| &it.image)
        && images::has(&context.engine, image).await.is_ok_and(|it| !it)
    {
        return permanent(format!("the node lacks the image {image}"));
    }
    loop {
        tokio::time::sleep(SPACE_INTERVAL).await;
        if let Err(error) = check_space(directory, 0, 1) {
            return error;
        }
    }
}

async fn restore(
    context: &Context,
    job: &VerifyJob,
    snapshot: &BackupSnapshot,
    directory: &Path,
) -> Result<()> {
    let (tree, data) = (directory.join("tree"), directory.join(LOADED));
    let target = tree.to_string_lossy();
    let arguments = ["restore", "--no-lock", "--verify", &snapshot.id, "--target", &target];
    context.restic(&job.access)?.run(&arguments, Priority::Low).await?;
    if snapshot.dump_owner.is_some() {
        let dump = path_within(&tree, DUMP)?;
        load_dump(context, job.loader.as_ref(), snapshot, &dump, &data, Priority::Low).await?;
    }
    let Some(check) = &job.check else { return Ok(()) };
    let mut mounts = Vec::new();
    for (name, point) in &snapshot.mount_points {
        // A directory inside of another is saved with that.
        let source = snapshot.volumes.iter().find_map(|(saved, path)| {
            Some(Path::new(path).join(Path::new(name).strip_prefix(saved).ok()?))
        });
        let source = match source {
            _ if snapshot.dump_owner.is_some() => data.clone(),
            Some(path) => path_within(&tree, &path.to_string_lossy())?,
            None => continue,
        };
        mounts.push((source, point.as_str()));
    }
    commands::verify(context, check, &mounts).await
}

/// Says so if a dump has saved only a part of its volume, such as a database without the uploads
/// beside it. A restore would take those away.
async fn omission(
    context: &Context,
    job: &VerifyJob,
    snapshot: &BackupSnapshot,
    directory: &Path,
) -> Result<Option<String>> {
    let Some((name, began)) = job.original.clone().filter(|_| snapshot.dump_owner.is_some()) else {
        return Ok(None);
    };
    let (original, loaded) = (context.engine.existing(&name).await?.path, directory.join(LOADED));
    let names = blocking(move || left_out(&original, &loaded, began)).await?;
    let Some(first) = names.first() else { return Ok(None) };
    let more =
        if names.len() > 1 { format!(" and {} more", names.len() - 1) } else { String::new() };
    Ok(Some(format!(
        "the dump leaves out {}{more} of {name}; use `mode: stop`, or `max_shrink: 100%` if you can do without",
        first.display()
    )))
}

/// The entries at the top of `original` that `loaded` lacks, if they had enough content `before`.
/// None if the two have no name in common, as when the program imports the dump at its start.
fn left_out(original: &Path, loaded: &Path, before: Timestamp) -> io::Result<Vec<OsString>> {
    let has = |name: &OsString| loaded.join(name).symlink_metadata().is_ok();
    let names = fs::read_dir(original)?.flatten().map(|it| it.file_name());
    let (common, mut missing): (Vec<_>, Vec<_>) =
        names.filter(|it| is_content(&it.to_string_lossy())).partition(has);
    let mut total = 0;
    missing.retain(|name| {
        let text = name.to_string_lossy();
        if SQLITE_JOURNALS.iter().any(|it| text.ends_with(it)) {
            return false;
        }
        let below =
            WalkDir::new(original.join(name)).follow_root_links(false).same_file_system(true);
        let all = below.into_iter().take(MAX_MEASURED).filter_map(|it| it.ok()?.metadata().ok());
        let files = all.filter(|it| {
            it.is_file() && it.modified().is_ok_and(|it| Timestamp::from(it) < before)
        });
        let bytes: u64 = files.map(|it| it.len()).sum();
        total += bytes;
        bytes > 0
    });
    missing.sort();
    Ok(if common.is_empty() || total < MIN_LOSS { Vec::new() } else { missing })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dump_must_bring_back_the_files_beside_its_database() -> io::Result<()> {
        let (original, loaded) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let write = |name, bytes| fs::write(original.path().join(name), vec![0; bytes]);
        let found = |before| left_out(original.path(), loaded.path(), Timestamp(before));
        fs::create_dir(original.path().join("uploads"))?;
        for (name, bytes) in [("app.db", 1 << 20), ("app.db-wal", 1 << 20), ("app.pid", 5)] {
            write(name, bytes)?;
        }
        assert!(found(u64::MAX)?.is_empty(), "another layout");
        fs::write(loaded.path().join("app.db"), "")?;
        assert!(found(u64::MAX)?.is_empty(), "a journal, and a few bytes");
        write("uploads/photo", 1 << 20)?;
        assert_eq!(found(u64::MAX)?, ["app.pid", "uploads"]);
        assert!(found(0)?.is_empty(), "written since");
        Ok(())
    }
}
