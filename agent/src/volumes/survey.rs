//! Walks through a volume: its size, what has changed, and a digest that two equal copies share.

use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use model::storage::VolumeName;
use model::wire::volumes::Survey;
use walkdir::os::unix::MetadataExt as _;
use walkdir::{DirEntry, WalkDir};
use xxhash_rust::xxh3::xxh3_64;

use super::VolumeService;
use super::error::{Result, blocking};
use super::renames::RenameFinder;
use super::staging::flush;
use crate::inventory::files;
use crate::replaced_mounts::Detachment;

/// Bounds the list of changed files, in bytes.
const MAX_LISTED: usize = 2 << 20;

pub(super) async fn of_source(
    service: &VolumeService,
    name: &VolumeName,
    since: Option<i64>,
    is_final: bool,
) -> Result<Survey> {
    let engine = &service.engine;
    let volume = engine.movable(name).await?;
    // An editor may have dropped its stamp since the last scan.
    if volume.path.is_file() {
        let (list, path) = (service.data_dir.join(files::LIST), name.0.clone());
        blocking(move || files::look(&list, &path, files::Access::None)).await?;
    }
    service.stamper.ensure(name, volume.path.clone()).await;
    // File times lag behind the clock by up to a tick.
    let at = jiff::Timestamp::now().as_second() - 1;
    if is_final {
        engine.check_unused(name).await?;
        super::sqlite_journals::check_complete(&volume.path)?;
    } else {
        engine.check_only_tasks_use(name).await?;
        // The move stops the task, so writes that are not evident would be lost too.
        engine.check_attached(name, &volume.path, Detachment::None).await?;
        // A write through a memory map changes the file's times only if the page was clean.
        flush(&volume.path).await?;
    }
    let is_file = volume.path.is_file();
    let (since, mut renames) = (since.filter(|it| *it <= at), service.surveyed.take(name, at));
    let (found, renames) =
        blocking(move || Ok((walk_since(&volume.path, since, Some(&mut renames))?, renames)))
            .await?;
    if !is_final {
        service.surveyed.put(name.clone(), renames);
    }
    Ok(Survey { at, is_file, labels: volume.labels, ..found })
}

pub(super) fn walk(root: &Path) -> io::Result<Survey> {
    walk_since(root, None, None)
}

/// Without `since`, everything counts as changed.
fn walk_since(
    root: &Path,
    since: Option<i64>,
    mut renames: Option<&mut RenameFinder>,
) -> io::Result<Survey> {
    let (mut survey, mut listed) =
        (Survey { changed: since.map(|_| Vec::new()), ..Survey::default() }, 0);
    let mut add = |entry: DirEntry| -> io::Result<()> {
        let (file, name) = (entry.metadata()?, entry.path().strip_prefix(root).unwrap_or(root));
        let length = if file.is_file() { file.len() } else { 0 };
        let mut record = [name.as_os_str().as_bytes(), &[0]].concat();
        for number in [
            file.mode().into(),
            file.uid().into(),
            file.gid().into(),
            length,
            file.mtime().cast_unsigned(),
            file.rdev(),
        ] {
            record.extend_from_slice(&number.to_le_bytes());
        }
        if file.is_symlink() {
            record.extend(entry.path().read_link()?.as_os_str().as_bytes());
        }
        // A sum, because file systems list in different orders.
        survey.digest = survey.digest.wrapping_add(xxh3_64(&record));
        survey.files += 1;
        survey.bytes += length;
        survey.bytes_on_disk +=
            file.blocks() * 512 / if file.is_file() { file.nlink().max(1) } else { 1 };
        let since = since.unwrap_or(i64::MIN);
        let is_renamed =
            renames.as_mut().is_some_and(|it| it.visit(name, entry.depth(), &file, since));
        let is_changed = is_renamed || file.ctime() >= since;
        survey.is_touched |= is_changed;
        if is_changed && file.is_file() {
            listed += name.as_os_str().len() + 3;
            match (&mut survey.changed, name.to_str().filter(|_| listed < MAX_LISTED)) {
                (Some(changed), Some(name)) => changed.push(name.to_owned()),
                _ => survey.changed = None,
            }
        }
        // A very small file may be stored in its inode.
        survey.has_holes |= file.blocks() * 512 + 4_096 <= length;
        survey.has_hard_links |= file.is_file() && file.nlink() > 1;
        Ok(())
    };
    for entry in WalkDir::new(root) {
        match entry.map_err(io::Error::from).and_then(&mut add) {
            // The service is running.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
                ) => {}
            result => result?,
        }
    }
    Ok(survey)
}
