//! Tries a new snapshot: restores it into a scratch volume, and runs the service's check on that.

use std::path::{Path, PathBuf};
use std::time::Duration;

use model::api::BackupSnapshot;
use model::object::{OperationOutcome, SnapshotState};
use model::storage::VolumeName;
use model::wire::volumes::VerifyJob;

use super::backup::{DUMP, new_snapshot};
use super::error::{Result, VolumeError, blocking, permanent};
use super::program::Priority;
use super::restore::{lacking_file, load_dump, path_within};
use super::staging::{check_space, remove_tree, scratch};
use super::{Context, commands, images, omissions, within};

/// Where a dump is loaded, in the scratch directory.
const LOADED: &str = "data";
const SPACE_INTERVAL: Duration = Duration::from_millis(100);

/// What says nothing about the snapshot leaves it as uploaded, unless the one before it was broken.
pub(super) async fn run(context: &Context, job: VerifyJob) -> Result<OperationOutcome> {
    // The dump is in the repository now, and an earlier run of this job may have left files.
    let directory = empty_scratch(context, "verify").await?;
    empty_scratch(context, "files").await?;
    // Only the database's own check can show that a snapshot of its changing files is sound.
    let is_torn = !job.outcome.state.is_good();
    if is_torn && job.check.is_none()
        || job.may_skip && !omissions::has_new_files(context, &job).await?
    {
        return Ok(job.outcome);
    }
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
        Ok(Ok(())) => match omissions::find(context, &job, directory.join(LOADED)).await? {
            Some(why) => (SnapshotState::Suspect, why),
            None => (SnapshotState::Verified, String::new()),
        },
        Ok(Err(error)) if error.0.is_transient => return Err(error),
        Ok(Err(error)) => (SnapshotState::Broken, error.0.message),
        Err(_) if is_torn => (job.outcome.state, job.outcome.reason.clone()),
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
        if let Some(path) = lacking_file(&job.database_files, &VolumeName(name.clone()), &source)? {
            return Err(permanent(format!(
                "a restore puts nothing in {} of {name}, so the database would start empty",
                path.display()
            )));
        }
        mounts.push((source, point.as_str()));
    }
    let Some(check) = &job.check else { return Ok(()) };
    commands::verify(context, check, &mounts).await
}
