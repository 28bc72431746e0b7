//! Makes snapshots, and reads their tags.
//!
//! restic also saves a snapshot if some files were unreadable, and cannot know that a stopped service
//! has started meanwhile. So one counts only once the leader has had it tagged as complete.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use data_encoding::{BASE64, BASE64URL_NOPAD};
use model::Timestamp;
use model::api::{BackupSnapshot, Moment};
use model::automation::Retention;
use model::object::OperationOutcome;
use model::wire::volumes::{FilePass, SnapshotContent, SnapshotSeries};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;
use tokio::fs::File;

use super::error::{Result, VolumeError, blocking, permanent, transient};
use super::program::{Exit, MAX_ERRORS};
use super::restic::Restic;
use super::staging::{check_space, scratch};
use super::{Context, commands, images, relay};

/// The files in snapshots of a dump and of a cluster. Each image of the list is in `N.tar`.
pub(super) const DUMP: &str = "dump";
pub(super) const SEALED: &str = "cluster.sealed";
pub(super) const IMAGES: &str = "images.json";
const OURS: &str = "swarmctl";
const COMPLETE: &str = "complete";
/// An exit code of restic.
const UNREAD_FILES: i32 = 3;
/// While services are stopped.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
const ESCAPED: &AsciiSet = &CONTROLS.add(b',').add(b':').add(b'%').add(b' ');

/// As restic lists it.
#[derive(Deserialize)]
struct Listed {
    id: String,
    /// Its id before it was tagged.
    original: Option<String>,
    time: jiff::Timestamp,
    hostname: String,
    tags: Vec<String>,
}

impl Listed {
    fn is_complete(&self) -> bool {
        self.tags.iter().any(|it| it == COMPLETE)
    }

    fn describe(&self) -> BackupSnapshot {
        let values =
            |key: &'static str| self.tags.iter().filter_map(move |it| it.strip_prefix(key));
        let text = |key| values(key).next().unwrap_or_default().to_owned();
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        BackupSnapshot {
            id: self.id.clone(),
            time: Moment(Timestamp(self.time.as_millisecond().try_into().unwrap_or(0))),
            cluster_id: self.hostname.clone(),
            repository: text("repository="),
            subject: text("of="),
            volumes: values("volume=")
                .filter_map(|it| it.split_once(':'))
                .map(|(name, path)| (decoded(name), decoded(path)))
                .collect(),
            dump_owner: text("owner=").split(':').map(|it| it.parse().ok()).collect(),
            generations: values("generation=")
                .filter_map(|it| {
                    serde_json::from_slice(&BASE64URL_NOPAD.decode(it.as_bytes()).ok()?).ok()
                })
                .collect(),
            bytes: text("bytes=").parse().unwrap_or(0),
        }
    }
}

async fn list(restic: &Restic, filter: &[&str]) -> Result<Vec<Listed>> {
    let output = restic.ask(&[&["snapshots", "--json", "--no-lock"], filter].concat()).await?;
    Ok(serde_json::from_str::<Option<_>>(&output)?.unwrap_or_default())
}

/// Oldest first.
pub(super) async fn good_snapshots(restic: &Restic) -> Result<Vec<BackupSnapshot>> {
    let mut all = list(restic, &["--tag", &format!("{OURS},{COMPLETE}")]).await?;
    all.sort_by_key(|it| it.time);
    Ok(all.iter().map(Listed::describe).collect())
}

fn volume_tag(name: &str, path: &str) -> String {
    format!("volume={}:{}", utf8_percent_encode(name, ESCAPED), utf8_percent_encode(path, ESCAPED))
}

/// `None` if the directory has no generation.
async fn generation_tag(name: &str, path: PathBuf) -> Option<String> {
    let generation = blocking(move || crate::generations::update(&path, |_| None)).await.ok()??;
    let tag = serde_json::to_vec(&(name, generation.of_snapshot())).ok()?;
    Some(format!("generation={}", BASE64URL_NOPAD.encode(&tag)))
}

pub(super) async fn snapshot(
    context: &Context,
    series: &SnapshotSeries,
    content: SnapshotContent,
) -> Result<OperationOutcome> {
    let mut tags = vec![format!("{OURS},of={},repository={}", series.subject, series.repository)];
    let (mut directory, mut paths, mut unused) = (PathBuf::from("/"), Vec::new(), Vec::new());
    let mut file_pass = None;
    match content {
        SnapshotContent::Files { volumes, pass } => {
            file_pass = Some(pass);
            for name in volumes {
                let path =
                    context.engine.existing(&name).await?.path.to_string_lossy().into_owned();
                tags.push(volume_tag(&name.0, &path));
                tags.extend(generation_tag(&name.0, PathBuf::from(&path)).await);
                if pass == FilePass::Preliminary {
                    context.engine.check_only_tasks_use(&name).await?;
                }
                paths.push(path);
                unused.extend((pass == FilePass::Stopped).then_some(name));
            }
        }
        SnapshotContent::Dump { volume, container, command } => {
            let path = context.engine.existing(&volume).await?.path;
            let root = path.metadata()?;
            tags.extend(generation_tag(&volume.0, path).await);
            tags.extend([
                volume_tag(&volume.0, DUMP),
                format!("owner={}:{}:{}", root.uid(), root.gid(), root.mode() & 0o7777),
            ]);
            (directory, paths) = (scratch(context, "files").await?, vec![DUMP.to_owned()]);
            commands::dump(context, &container, &command, &directory.join(DUMP)).await?;
        }
        SnapshotContent::Cluster { operation, sealed, images } => {
            directory = scratch(context, "files").await?;
            tokio::fs::write(
                directory.join(SEALED),
                BASE64.decode(sealed.as_bytes()).map_err(permanent)?,
            )
            .await?;
            paths = save_images(context, operation, images, &directory).await?;
            paths.push(SEALED.to_owned());
        }
    }
    let check_unused = || {
        futures_util::future::try_join_all(Vec::from_iter(
            unused.iter().map(|it| context.engine.check_unused(it)),
        ))
    };
    check_unused().await?;
    let (restic, mut outcome) = (context.restic(&series.access)?, OperationOutcome::default());
    let mut program = restic.program(&[
        "backup",
        "--json",
        "--host",
        &series.cluster,
        "--tag",
        &tags.join(","),
    ])?;
    if file_pass == Some(FilePass::Stopped) {
        // What was read while the services ran must not pass as unchanged.
        let good = good_snapshots(&restic).await?;
        let parent =
            good.iter().rfind(|it| it.subject == series.subject && it.cluster_id == series.cluster);
        program
            .command
            .arg(parent.map_or("--force".to_owned(), |it| format!("--parent={}", it.id)));
    }
    program.command.arg("--").args(paths).current_dir(directory);
    let finished = program.spawn()?.finish(|line| {
        let Ok(message) = serde_json::from_str::<Value>(line) else { return };
        let number = |key: &str| message[key].as_u64().unwrap_or(0);
        match message["snapshot_id"].as_str() {
            Some(id) => {
                (outcome.snapshot, outcome.bytes) = (id.to_owned(), number("total_bytes_processed"))
            }
            None => context.report(number("bytes_done"), number("total_bytes")),
        }
    });
    let exit = tokio::select! {
        exit = finished => exit?,
        error = stalled(context), if file_pass == Some(FilePass::Stopped) => return Err(error),
    };
    match (exit, file_pass) {
        (Exit { code: Some(UNREAD_FILES), .. }, Some(FilePass::Preliminary)) => {}
        (Exit { code: Some(UNREAD_FILES), errors }, Some(FilePass::Live))
            if have_vanished(&errors) => {}
        (exit, _) => restic.judge(&exit)?,
    }
    check_unused().await?;
    if outcome.snapshot.is_empty() {
        Err(permanent("restic named no snapshot"))
    } else {
        Ok(outcome)
    }
}

async fn stalled(context: &Context) -> VolumeError {
    let mut progress = context.progress.subscribe();
    while let Ok(Ok(())) = tokio::time::timeout(STALL_TIMEOUT, progress.changed()).await {}
    permanent(format!(
        "no progress for {} s; the repository may not be responding",
        STALL_TIMEOUT.as_secs()
    ))
}

/// Whether every file that restic could not read has been deleted meanwhile.
fn have_vanished(errors: &str) -> bool {
    let item =
        |line| Some(PathBuf::from(serde_json::from_str::<Value>(line).ok()?["item"].as_str()?));
    let is_gone = |it: &PathBuf| {
        it.symlink_metadata().is_err_and(|it| it.kind() == std::io::ErrorKind::NotFound)
    };
    let unread = Vec::from_iter(errors.lines().filter_map(item));
    errors.len() < MAX_ERRORS && !unread.is_empty() && unread.iter().all(is_gone)
}

/// Returns the files that it has written. An image that no node has runs nowhere, and is left out.
async fn save_images(
    context: &Context,
    operation: u64,
    references: Vec<String>,
    directory: &Path,
) -> Result<Vec<String>> {
    let (mut saved, mut files) = (Vec::new(), vec![IMAGES.to_owned()]);
    for reference in references {
        check_space(directory, 0, 1)?;
        let Some(archive) = images::from_peer(context, operation, &reference).await? else {
            continue;
        };
        let name = format!("{}.tar", saved.len());
        let mut file = File::create(directory.join(&name)).await?;
        tokio::io::copy_buf(&mut relay::reader_of(archive), &mut file)
            .await
            .map_err(|it| transient(format!("cannot save the image {reference}: {it}")))?;
        files.push(name);
        saved.push(reference);
    }
    tokio::fs::write(directory.join(IMAGES), serde_json::to_vec(&saved)?).await?;
    Ok(files)
}

/// Tags the snapshot, which changes its id. Then applies the retention to this cluster's series.
pub(super) async fn complete(
    context: &Context,
    series: &SnapshotSeries,
    outcome: OperationOutcome,
    keep: Retention,
) -> Result<OperationOutcome> {
    let (restic, tags) = (context.restic(&series.access)?, format!("{OURS},of={}", series.subject));
    // An earlier run of this job may have died with its lock, or have tagged it already.
    restic.probe().await?;
    let tagged = restic
        .run(&["tag", "--add", &format!("{COMPLETE},bytes={}", outcome.bytes), &outcome.snapshot])
        .await;
    let all = list(&restic, &["--host", &series.cluster, "--tag", &tags]).await?;
    let Some(own) = all.iter().find(|it| {
        it.is_complete() && it.original.as_ref().is_some_and(|id| id.starts_with(&outcome.snapshot))
    }) else {
        return tagged.and(Err(permanent("the new snapshot is not in the repository")));
    };
    // A clock that was ahead has left snapshots that seem newer than this one.
    let last = keep.last + all.iter().filter(|it| it.time > own.time).count() as u64;
    let Retention { daily, weekly, monthly, .. } = keep;
    let forget = format!(
        "forget --host {} --tag {tags},{COMPLETE} --group-by host --keep-last {last} --keep-daily {daily} --keep-weekly {weekly} --keep-monthly {monthly}",
        series.cluster
    );
    let incomplete =
        Vec::from_iter(all.iter().filter(|it| !it.is_complete()).map(|it| it.id.as_str()));
    if !incomplete.is_empty() {
        restic.run(&[&["forget"], &incomplete[..]].concat()).await?;
    }
    if (all.len() - incomplete.len()) as u64 > last {
        restic.run(&Vec::from_iter(forget.split(' '))).await?;
    }
    Ok(OperationOutcome { snapshot: own.id.clone(), ..outcome })
}
