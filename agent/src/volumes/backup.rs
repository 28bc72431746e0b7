//! Makes snapshots, and reads their tags.
//!
//! restic also saves a snapshot if some files were unreadable, and cannot know that a stopped service
//! has started meanwhile. So one counts only once the leader has had it tagged as complete.
//! One that was saved whole but is not good has only the tag of its state, which 0.2.0 ignores.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use data_encoding::{BASE64, BASE64URL_NOPAD};
use model::Timestamp;
use model::api::{BackupSnapshot, Moment};
use model::automation::Retention;
use model::object::{OperationOutcome, SnapshotState};
use model::storage::{MANIFEST_PREFIX, VolumeName};
use model::wire::volumes::{
    CLUSTER_SUBJECT, Comparison, DumpCommand, FilePass, SnapshotContent, SnapshotSeries,
};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;
use tokio::fs::File;
use transport::backoff::Backoff;

use super::error::{Result, VolumeError, blocking, permanent, transient};
use super::memory_maps::has_mapped_file;
use super::program::{Exit, MAX_ERRORS, Priority};
use super::restic::{LOCKED, Restic};
use super::staging::{check_space, scratch};
use super::{Context, commands, images, relay, retention};
use crate::disk;
use crate::replaced_mounts::Detachment;

/// The files in snapshots of a dump and of a cluster. Each image of the list is in `N.tar`.
pub(super) const DUMP: &str = "dump";
pub(super) const SEALED: &str = "cluster.sealed";
pub(super) const IMAGES: &str = "images.json";
const OURS: &str = "swarmctl";
const COMPLETE: &str = "complete";
const MANUAL: &str = "manual";
/// A file may have changed since it was read, and still have the same times.
const MAPPED: &str = "mapped";
/// On an empty snapshot, which says that a cluster has stopped using the repository.
const RETIRED: &str = "retired";
const LOCK_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));
const LOCK_ATTEMPTS: usize = 10;
/// Beside a dump that is whole and on disk. It has the dump's tags.
const DUMP_TAGS: &str = "tags";
const NOT_SAVED: &str = "the new snapshot is not in the repository";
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
    fn has(&self, tag: &str) -> bool {
        self.tags.iter().any(|it| it == tag)
    }

    /// Another service may have shared the volume, and have asked for a longer history.
    fn may_expire_with(&self, subject: &str, keep: Retention) -> bool {
        self.has(&format!("of={subject}"))
            || self.state().is_some() && self.has(&retention_tag(keep))
    }

    /// `None` unless it was saved whole.
    fn state(&self) -> Option<SnapshotState> {
        let states = [SnapshotState::Broken, SnapshotState::Suspect, SnapshotState::Verified];
        let found = states.into_iter().find(|it| self.has(it.name()));
        found.or(self.has(COMPLETE).then_some(SnapshotState::Uploaded))
    }

    fn describe(&self) -> BackupSnapshot {
        let values =
            |key: &'static str| self.tags.iter().filter_map(move |it| it.strip_prefix(key));
        let text = |key| values(key).next().unwrap_or_default().to_owned();
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let paths = |key| -> BTreeMap<String, String> {
            let pairs = values(key).filter_map(|it| it.split_once(':'));
            pairs.map(|(name, path)| (decoded(name), decoded(path))).collect()
        };
        BackupSnapshot {
            state: self.state().unwrap_or_default(),
            manual: self.has(MANUAL),
            mount_points: paths("mount="),
            subpaths: paths("subpath="),
            sizes: paths("size=")
                .into_iter()
                .filter_map(|(name, it)| Some((name, it.parse().ok()?)))
                .collect(),
            id: self.id.clone(),
            time: Moment(Timestamp(self.time.as_millisecond().try_into().unwrap_or(0))),
            cluster_id: self.hostname.clone(),
            repository: text("repository="),
            subject: text("of="),
            volumes: paths("volume="),
            dump_owner: text("owner=").split(':').map(|it| it.parse().ok()).collect(),
            restore_digest: text("restore="),
            generations: values("generation=")
                .filter_map(|it| {
                    serde_json::from_slice(&BASE64URL_NOPAD.decode(it.as_bytes()).ok()?).ok()
                })
                .collect(),
            bytes: text("bytes=").parse().unwrap_or(0),
            successors: self.has(RETIRED).then(|| values("successor=").map(decoded).collect()),
        }
    }
}

/// Oldest first.
async fn list(restic: &Restic, filter: &[&str]) -> Result<Vec<Listed>> {
    let output = restic.ask(&[&["snapshots", "--json", "--no-lock"], filter].concat()).await?;
    let mut all = serde_json::from_str::<Option<Vec<Listed>>>(&output)?.unwrap_or_default();
    all.sort_by_key(|it| it.time);
    Ok(all)
}

/// Oldest first.
pub(super) async fn whole_snapshots(restic: &Restic) -> Result<Vec<BackupSnapshot>> {
    Ok(describe_whole(&list(restic, &["--tag", OURS]).await?))
}

/// A repository is sound without any snapshot too, as after `restic forget` or a new `init`.
pub(super) async fn check_present(restic: &Restic, mut subjects: Vec<String>) -> Result<()> {
    let all = whole_snapshots(restic).await?;
    subjects.retain(|subject| !all.iter().any(|it| it.subject == *subject && it.state.is_good()));
    if subjects.is_empty() {
        return Ok(());
    }
    Err(permanent(format!("its backups of {} are gone, so make new ones", subjects.join(", "))))
}

/// A retirement concerns every cluster that has not saved itself there since: the one that has
/// noted it may have been recovered from any of them.
fn describe_whole(all: &[Listed]) -> Vec<BackupSnapshot> {
    let mut whole =
        Vec::from_iter(all.iter().filter(|it| it.state().is_some()).map(Listed::describe));
    if let Some(note) = all.iter().rfind(|it| it.has(RETIRED)).map(Listed::describe) {
        let mut is_retired = BTreeMap::new();
        for it in whole.iter_mut().rev().filter(|it| it.subject == CLUSTER_SUBJECT) {
            if *is_retired.entry(it.cluster_id.clone()).or_insert(it.time.0 <= note.time.0) {
                it.successors.clone_from(&note.successors);
            }
        }
    }
    whole
}

/// Leaves the note that [`whole_snapshots`] reads. A tag on a snapshot would change its id.
pub(super) async fn retire(restic: Restic, cluster: String, successors: Vec<String>) -> Result<()> {
    let mut tags = vec![format!("{OURS},{RETIRED}")];
    tags.extend(
        successors.iter().map(|it| format!("successor={}", utf8_percent_encode(it, ESCAPED))),
    );
    let (tags, mut backoff) = (tags.join(","), LOCK_BACKOFF);
    for _ in 0..LOCK_ATTEMPTS {
        match restic.ask(&["backup", "--host", &cluster, "--tag", &tags, "/dev/null"]).await {
            Err(error) if error.0.message == LOCKED => {}
            result => return result.map(drop),
        }
        backoff.pause().await;
    }
    Err(permanent(LOCKED))
}

fn retention_tag(Retention { last, daily, weekly, monthly }: Retention) -> String {
    format!("keep={last}:{daily}:{weekly}:{monthly}")
}

fn volume_tag(key: &str, name: &str, value: &str) -> String {
    format!("{key}={}:{}", utf8_percent_encode(name, ESCAPED), utf8_percent_encode(value, ESCAPED))
}

/// `None` if the directory has no generation.
async fn generation_tag(context: &Context, name: &VolumeName, path: PathBuf) -> Option<String> {
    let generation = context.stamper.ensure(name, path).await?;
    let tag = serde_json::to_vec(&(&name.0, generation.of_snapshot())).ok()?;
    Some(format!("generation={}", BASE64URL_NOPAD.encode(&tag)))
}

/// Keeps the dump until the repository is free, also through a power loss.
pub(super) async fn save_dump(context: &Context, dump: &DumpCommand) -> Result<()> {
    let (name, directory) = (&dump.volume.0, scratch(context, "files").await?);
    if directory.join(DUMP_TAGS).exists() {
        return Ok(());
    }
    let path = context.engine.existing(&dump.volume).await?.path;
    let root = path.metadata()?;
    let mut tags = Vec::from_iter(generation_tag(context, &dump.volume, path).await);
    tags.push(volume_tag("volume", name, DUMP));
    tags.push(format!("owner={}:{}:{}", root.uid(), root.gid(), root.mode() & 0o7777));
    tags.push(format!("restore={}", dump.restore_digest));
    commands::dump(context, &dump.container, &dump.command, &directory.join(DUMP)).await?;
    blocking(move || {
        std::fs::File::open(directory.join(DUMP))?.sync_all()?;
        disk::write(&directory.join(DUMP_TAGS), tags.join(",").as_bytes(), disk::Care::Durable)
    })
    .await
}

pub(super) async fn snapshot(
    context: &Context,
    series: &SnapshotSeries,
    content: SnapshotContent,
) -> Result<OperationOutcome> {
    let mut tags = vec![format!("{OURS},of={},repository={}", series.subject, series.repository)];
    let (mut directory, mut paths, mut unused) = (PathBuf::from("/"), Vec::new(), Vec::new());
    tags.extend(
        series.mount_points.iter().map(|(name, point)| volume_tag("mount", &name.0, point)),
    );
    tags.extend(series.subpaths.iter().map(|(point, part)| volume_tag("subpath", point, part)));
    if let SnapshotContent::Dump(dump) = &content {
        save_dump(context, dump).await?;
    }
    let (mut file_pass, mut own_bytes, mut is_mapped) = (None, 0, false);
    match content {
        SnapshotContent::Files { volumes, pass } => {
            file_pass = Some(pass);
            tags.push(format!("restore={}", series.files_digest));
            for name in volumes {
                let path =
                    context.engine.existing(&name).await?.path.to_string_lossy().into_owned();
                tags.push(volume_tag("volume", &name.0, &path));
                tags.extend(generation_tag(context, &name, PathBuf::from(&path)).await);
                let mut tolerated = Detachment::Idle;
                if pass == FilePass::Preliminary {
                    context.engine.check_only_tasks_use(&name).await?;
                    // The task is about to stop, and may write only then.
                    tolerated = Detachment::None;
                }
                let root = PathBuf::from(&path);
                context.engine.check_attached(&name, &root, tolerated).await?;
                super::staging::check_inner(&name, &root, series.mount_points.keys())?;
                if pass != FilePass::Stopped {
                    let root = root.clone();
                    is_mapped |= blocking(move || Ok(has_mapped_file(&root))).await?;
                }
                own_bytes += blocking(move || Ok(manifest_bytes(&root))).await?;
                paths.push(path);
                unused.extend((pass == FilePass::Stopped).then_some(name));
            }
        }
        SnapshotContent::Dump(_) | SnapshotContent::SavedDump => {
            (directory, paths) = (scratch(context, "files").await?, vec![DUMP.to_owned()]);
            let saved = tokio::fs::read_to_string(directory.join(DUMP_TAGS)).await;
            tags.push(
                saved.map_err(|_| permanent("the dump has been removed, perhaps by a prune"))?,
            );
        }
        SnapshotContent::Cluster { operation, sealed, images } => {
            directory = scratch(context, "files").await?;
            let sealed = BASE64.decode(sealed.as_bytes()).map_err(permanent)?;
            tokio::fs::write(directory.join(SEALED), sealed).await?;
            paths = save_images(context, operation, images, &directory).await?;
            paths.push(SEALED.to_owned());
        }
    }
    let check_unused = || {
        futures_util::future::try_join_all(Vec::from_iter(
            unused.iter().map(|it| context.engine.check_unwritten(it)),
        ))
    };
    check_unused().await?;
    let (restic, mut outcome) = (context.restic(&series.access)?, OperationOutcome::default());
    // A service that is stopped waits for it.
    let priority =
        if file_pass == Some(FilePass::Stopped) { Priority::Normal } else { Priority::Low };
    tags.extend(is_mapped.then(|| MAPPED.to_owned()));
    let tags = tags.join(",");
    let mut program =
        restic.program(&["backup", "--json", "--host", &series.cluster, "--tag", &tags])?;
    if let Some(pass) = file_pass {
        let own =
            list(&restic, &["--host", &series.cluster, "--tag", &series_tags(series)]).await?;
        let parent = parent(&own, pass).filter(|_| !is_mapped);
        program.command.arg(parent.map_or("--force".to_owned(), |id| format!("--parent={id}")));
    }
    program.command.arg("--").args(paths).current_dir(directory);
    let finished = program.spawn_with(priority)?.finish(|line| {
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
    outcome.bytes = outcome.bytes.saturating_sub(own_bytes);
    if outcome.snapshot.is_empty() {
        Err(permanent("restic named no snapshot"))
    } else {
        Ok(outcome)
    }
}

/// The snapshot whose files restic may take over unread, if they still have their times.
fn parent(series: &[Listed], pass: FilePass) -> Option<&str> {
    // What was read just before the services stopped must not pass as unchanged.
    let is_trusted =
        |it: &Listed| pass != FilePass::Stopped || it.state().is_some_and(SnapshotState::is_good);
    series.iter().rfind(|it| !it.has(MAPPED) && is_trusted(it)).map(|it| &*it.id)
}

/// A directory that has nothing but its list of delivered files is empty.
fn manifest_bytes(root: &Path) -> u64 {
    let entries = std::fs::read_dir(root).into_iter().flatten().flatten();
    let manifests = entries.filter(|it| is_manifest(&it.path()));
    manifests.filter_map(|it| it.metadata().ok()).map(|it| it.len()).sum()
}

fn is_manifest(path: &Path) -> bool {
    path.file_name().is_some_and(|it| it.to_string_lossy().starts_with(MANIFEST_PREFIX))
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

/// Judges the snapshot and tags it, which changes its id.
pub(super) async fn mark(
    context: &Context,
    series: &SnapshotSeries,
    mut outcome: OperationOutcome,
    keep: Retention,
    is_manual: bool,
    comparison: Option<Comparison>,
) -> Result<OperationOutcome> {
    let restic = context.restic(&series.access)?;
    // An earlier run of this job may have died with its lock, or have tagged it already.
    restic.probe().await?;
    let mut all = list(&restic, &["--tag", OURS]).await?;
    let own = all.remove(position(&all, &outcome)?);
    let mut earlier =
        Vec::from_iter(all.iter().filter(|it| it.state().is_some()).map(Listed::describe));
    let mut new = BackupSnapshot { bytes: outcome.bytes, ..own.describe() };
    for it in &mut earlier {
        if retention::is_inherited(it, &new, &series.former_subjects) {
            it.subject.clone_from(&new.subject);
        }
    }
    if new.volumes.len() > 1 {
        new.sizes = measure(&restic, &new).await?;
    }
    if outcome.state.is_good()
        && let Some(why) = comparison.and_then(|it| retention::suspicion(&new, &earlier, &it))
    {
        (outcome.state, outcome.reason) = (SnapshotState::Suspect, why);
    }
    let mut tags = vec![format!("bytes={}", outcome.bytes), outcome.state.name().to_owned()];
    tags.extend(outcome.state.is_good().then(|| COMPLETE.to_owned()));
    tags.extend(new.sizes.iter().map(|(name, size)| volume_tag("size", name, &size.to_string())));
    tags.extend(is_manual.then(|| MANUAL.to_owned()));
    tags.push(retention_tag(keep));
    let mut tagged = Ok(());
    if own.state().is_none() {
        tagged = restic.run(&["tag", "--add", &tags.join(","), &own.id], Priority::Normal).await;
    }
    let mut all = list(&restic, &["--tag", &series_tags(series)]).await?;
    all.retain(|it| it.state().is_some());
    outcome.snapshot = all.remove(position(&all, &outcome).or_else(|it| tagged.and(Err(it)))?).id;
    if !outcome.state.is_good() {
        let (id, state, why) = (&outcome.snapshot, outcome.state.name(), &outcome.reason);
        outcome.reason = format!("its snapshot {id:.8} is kept, but as {state}: {why}");
    }
    Ok(outcome)
}

/// The bytes of each volume. Beside a large one, the loss of a small one would not show in the sum.
async fn measure(restic: &Restic, snapshot: &BackupSnapshot) -> Result<BTreeMap<String, u64>> {
    #[derive(Deserialize)]
    struct Entry {
        path: PathBuf,
        size: u64,
    }
    let mut sizes = BTreeMap::from_iter(snapshot.volumes.keys().map(|it| (it.clone(), 0)));
    let listing = restic.program(&["ls", "--json", "--no-lock", &snapshot.id])?.spawn()?;
    let exit = listing.finish(|line| {
        let file = serde_json::from_str::<Entry>(line).ok();
        let Some(file) = file.filter(|it| !is_manifest(&it.path)) else { return };
        let mut volumes = snapshot.volumes.values().zip(sizes.values_mut());
        if let Some((_, size)) = volumes.find(|(root, _)| file.path.starts_with(root)) {
            *size += file.size;
        }
    });
    restic.judge(&exit.await?).map(|()| sizes)
}

/// Applies the retention to this cluster's series, and forgets what was never saved whole.
pub(super) async fn forget_expired(
    context: &Context,
    series: &SnapshotSeries,
    newest: &str,
    keep: Retention,
    spared: Option<String>,
) -> Result<()> {
    let restic = context.restic(&series.access)?;
    let mut all = list(&restic, &["--host", &series.cluster, "--tag", OURS]).await?;
    all.retain(|it| it.may_expire_with(&series.subject, keep));
    let (whole, partial): (Vec<_>, Vec<_>) = all.iter().partition(|it| it.state().is_some());
    let whole = Vec::from_iter(whole.into_iter().map(Listed::describe));
    let new = whole.iter().find(|it| it.id == newest).ok_or_else(|| permanent(NOT_SAVED))?;
    let own = retention::series_of(new, &whole, &series.former_subjects);
    let mut ids = retention::expired(&own, new, keep, &jiff::tz::TimeZone::system());
    ids.retain(|it| Some(*it) != spared.as_deref());
    ids.extend(partial.iter().map(|it| it.id.as_str()));
    if ids.is_empty() {
        return Ok(());
    }
    restic.run(&[&["forget"], &ids[..]].concat(), Priority::Normal).await
}

fn series_tags(series: &SnapshotSeries) -> String {
    format!("{OURS},of={}", series.subject)
}

/// Of the snapshot that an operation has made, before or after it was tagged.
fn position(all: &[Listed], outcome: &OperationOutcome) -> Result<usize> {
    let is_own =
        |it: &Listed| it.original.as_ref().unwrap_or(&it.id).starts_with(&outcome.snapshot);
    // restic writes the tagged one before it removes the other.
    let found = all.iter().enumerate().filter(|(_, it)| is_own(it));
    let found = found.max_by_key(|(_, it)| it.original.is_some());
    found.map(|(index, _)| index).ok_or_else(|| permanent(NOT_SAVED))
}

/// The snapshot that an operation has made.
pub(super) async fn new_snapshot(
    restic: &Restic,
    outcome: &OperationOutcome,
) -> Result<BackupSnapshot> {
    let all = list(restic, &["--tag", OURS]).await?;
    Ok(all[position(&all, outcome)?].describe())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_of_another_service_expires_only_by_its_own_retention() {
        let keep = Retention { last: 2, daily: 0, weekly: 0, monthly: 0 };
        for (tags, expected) in [
            ("of=worker.1", true),
            ("of=worker.1,complete,keep=2:0:0:12", true),
            ("of=app.1,complete,keep=2:0:0:0", true),
            ("of=app.1,complete,keep=2:0:0:12", false),
            ("of=app.1,complete", false),
            ("of=app.1", false),
        ] {
            let listed = Listed {
                id: String::new(),
                original: None,
                time: jiff::Timestamp::UNIX_EPOCH,
                hostname: String::new(),
                tags: tags.split(',').map(str::to_owned).collect(),
            };
            assert_eq!(listed.may_expire_with("worker.1", keep), expected, "{tags}");
        }
    }

    #[test]
    fn retirement_lasts_until_the_cluster_saves_itself_there_again() {
        let (saved, note) = ("of=cluster,complete", "retired,successor=s3%3Anew");
        let all = [(1, "a", saved), (2, "b", saved), (3, "b", note), (4, "b", saved)];
        let all = all.map(|(second, cluster, tags)| Listed {
            id: String::new(),
            original: None,
            time: jiff::Timestamp::from_second(second).expect("a time"),
            hostname: cluster.to_owned(),
            tags: tags.split(',').map(str::to_owned).collect(),
        });
        let found = Vec::from_iter(describe_whole(&all).into_iter().map(|it| it.successors));
        assert_eq!(found, [Some(vec!["s3:new".to_owned()]), None, None]);
    }

    #[test]
    fn list_of_delivered_files_adds_no_bytes() -> std::io::Result<()> {
        let root = tempfile::tempdir()?;
        for (name, text) in [(".swarmctl-files-0a", "{}"), ("dump.rdb", "REDIS")] {
            std::fs::write(root.path().join(name), text)?;
        }
        assert_eq!(manifest_bytes(root.path()), 2);
        Ok(())
    }
}
