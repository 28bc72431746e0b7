//! Looks into directories without ever waiting long for a file system.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use model::Timestamp;
use model::object::VolumeContent;
use model::storage::{MANIFEST_PREFIX, is_content};
use model::wire::inventory::VolumeReport;
use tokio::sync::mpsc;
use tokio::time::timeout;
use walkdir::WalkDir;
use walkdir::os::unix::MetadataExt as _;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::mount_table::MountTable;
use crate::sqlite_files::is_database;

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Entries of a directory whose times are read.
const MAX_ENTRIES: usize = 64;
/// Apps keep their database at the top, or in a directory such as `db`.
const SQLITE_DEPTH: usize = 2;
/// Bounds on the search for a changed file.
const MAX_SEARCHED: usize = 10_000;
const SEARCH_TIME: Duration = Duration::from_secs(1);
/// Entries whose times are read in a copy that no replica has. A host may have many of those.
const MAX_DATED: usize = 1_000;
/// Bounds the content that one digest reads.
const MAX_DIGESTED_BYTES: u64 = 8 << 20;

/// Probes on threads of its own: a blocked thread of the runtime would hold up the agent's exit.
#[derive(Default)]
pub(crate) struct Prober {
    /// A path is not probed again while a thread hangs in it.
    hung: BTreeMap<String, JoinHandle<()>>,
}

impl Prober {
    /// Reports those of the paths that are, or may be, directories.
    pub(super) async fn probe(&mut self, paths: Vec<String>) -> BTreeMap<String, VolumeReport> {
        let found =
            self.visit(paths, |mounts, path| look(mounts, Path::new(path))).await.into_iter();
        found.map(|(path, it)| (path, it.unwrap_or(VolumeContent::Unknown.into()))).collect()
    }

    /// Those that do not exist. One that cannot be reached may.
    pub(crate) async fn missing(&mut self, paths: &BTreeSet<String>) -> BTreeSet<String> {
        let exists = |_: &MountTable, path: &str| std::fs::metadata(path).map(drop);
        let found = self.visit(Vec::from_iter(paths.clone()), exists).await;
        paths.iter().filter(|it| !found.contains_key(*it)).cloned().collect()
    }

    /// Omits paths that are not directories. `None` for one that times out or cannot be read.
    pub(crate) async fn visit<T: Send + 'static>(
        &mut self,
        mut paths: Vec<String>,
        work: impl Fn(&MountTable, &str) -> io::Result<T> + Clone + Send + 'static,
    ) -> BTreeMap<String, Option<T>> {
        self.hung.retain(|_, thread| !thread.is_finished());
        let mut found: BTreeMap<_, _> = paths.iter().map(|path| (path.clone(), None)).collect();
        loop {
            paths.retain(|path| !self.hung.contains_key(path));
            if paths.is_empty() {
                return found;
            }
            let (sender, mut results) = mpsc::channel(paths.len());
            let (queue, work) = (paths.clone(), work.clone());
            let work = move || {
                let mounts = MountTable::of("self");
                for path in queue.iter().rev() {
                    if sender.try_send(work(&mounts, path)).is_err() {
                        break;
                    }
                }
            };
            let thread = std::thread::Builder::new().name("inventory".to_owned()).spawn(work);
            let Ok(thread) = thread else { return found };
            while let Some(path) = paths.pop() {
                let Ok(Some(result)) = timeout(PROBE_TIMEOUT, results.recv()).await else {
                    tracing::warn!(path, "the file system does not answer");
                    self.hung.insert(path, thread);
                    break;
                };
                let absent = [ErrorKind::NotFound, ErrorKind::NotADirectory];
                match result {
                    Ok(report) => _ = found.insert(path, Some(report)),
                    Err(error) if absent.contains(&error.kind()) => _ = found.remove(&path),
                    Err(error) => tracing::debug!(path, %error, "cannot read the directory"),
                }
            }
        }
    }
}

fn look(mounts: &MountTable, path: &Path) -> io::Result<VolumeReport> {
    // By name first, so that a file server is usually not asked at all.
    if mounts.is_shared(path) || mounts.is_shared(&path.canonicalize()?) {
        return Ok(VolumeContent::Shared.into());
    }
    let content = if has_content(path)? { VolumeContent::Data } else { VolumeContent::Empty };
    let mut report = VolumeReport { has_sqlite: has_sqlite(path), ..content.into() };
    for entry in std::fs::read_dir(path)?.take(MAX_ENTRIES) {
        let entry = entry?;
        let time = entry.metadata().and_then(|metadata| metadata.modified()).ok();
        // The managers take an emptied directory with the same time for one that never had files.
        let name = entry.file_name();
        let time = time.filter(|_| {
            name != "lost+found" && !name.to_string_lossy().starts_with(MANIFEST_PREFIX)
        });
        report.modified = report.modified.max(time.map(Timestamp::from));
    }
    Ok(report)
}

/// The time of its newest file.
pub(super) fn last_write(path: &Path) -> Option<Timestamp> {
    let all = WalkDir::new(path).same_file_system(true).into_iter().take(MAX_DATED).flatten();
    let files = all.filter(|it| it.file_type().is_file());
    files.filter_map(|it| it.metadata().ok()?.modified().ok()).max().map(Timestamp::from)
}

fn has_sqlite(path: &Path) -> bool {
    // The top comes first, so that a directory of uploads does not use up the search.
    (1..=SQLITE_DEPTH).any(|depth| {
        let level = WalkDir::new(path).min_depth(depth).max_depth(depth).same_file_system(true);
        let mut entries = level.into_iter().take(MAX_ENTRIES).flatten();
        entries.any(|it| it.file_type().is_file() && is_database(it.path()))
    })
}

/// Whether there is more in a directory than a checkout, an image or `mkfs` leaves in an empty one:
/// placeholders, and a few directories. What cannot be read below it counts as content.
pub(crate) fn has_content(path: &Path) -> io::Result<bool> {
    std::fs::read_dir(path)?;
    let below = WalkDir::new(path)
        .min_depth(1)
        .into_iter()
        .filter_entry(|it| is_content(&it.file_name().to_string_lossy()));
    let is_directory =
        |it: Result<walkdir::DirEntry, walkdir::Error>| it.is_ok_and(|it| it.file_type().is_dir());
    Ok(below.enumerate().any(|(count, entry)| count >= MAX_ENTRIES || !is_directory(entry)))
}

/// Whether anything in the directory has changed since then. `None` if it has too many files to tell.
pub(crate) fn has_changed(path: &Path, since: Timestamp) -> Option<bool> {
    let began = Instant::now();
    for (count, entry) in WalkDir::new(path).same_file_system(true).into_iter().enumerate() {
        if count >= MAX_SEARCHED || began.elapsed() > SEARCH_TIME {
            return None;
        }
        // A stamp changes the inode of the directory itself, which may be behind a link.
        let (seconds, nanoseconds) = match entry.ok()? {
            it if it.depth() == 0 => {
                path.metadata().map(|it| (it.mtime(), it.mtime_nsec())).ok()?
            }
            it => it.metadata().map(|it| (it.ctime(), it.ctime_nsec())).ok()?,
        };
        let at = seconds.saturating_mul(1_000).saturating_add(nanoseconds / 1_000_000);
        // A time that is still to come would count anew at every look.
        let now = Timestamp::from(std::time::SystemTime::now());
        if u64::try_from(at).is_ok_and(|at| (since.0..=now.0).contains(&at)) {
            return Some(true);
        }
    }
    Some(false)
}

/// Equal for directories with the same files. A file that is too large to read counts by its size
/// and time, as for rsync. `None` if there are too many, or something is mounted among them.
pub(super) fn digest(mounts: &MountTable, path: &Path) -> io::Result<Option<u64>> {
    if mounts.inside(&path.canonicalize()?).next().is_some() {
        return Ok(None);
    }
    let began = Instant::now();
    let (mut digest, mut budget) = (0, MAX_DIGESTED_BYTES);
    let all = WalkDir::new(path).min_depth(1).sort_by_file_name().into_iter();
    // Two clones of one commit differ in `.git`.
    let all = all.filter_entry(|it| {
        it.file_name() != ".git" && is_content(&it.file_name().to_string_lossy())
    });
    for (count, entry) in all.enumerate() {
        if count >= MAX_SEARCHED || began.elapsed() > PROBE_TIMEOUT / 2 {
            return Ok(None);
        }
        let entry = entry?;
        let (metadata, mut content) = (entry.metadata()?, Vec::new());
        if metadata.is_symlink() {
            content = entry.path().read_link()?.into_os_string().into_encoded_bytes();
        } else if metadata.is_file() && metadata.len() <= budget {
            budget -= metadata.len();
            std::fs::File::open(entry.path())?.take(metadata.len()).read_to_end(&mut content)?;
        } else if metadata.is_file() {
            content = format!("{} {}", metadata.len(), metadata.mtime()).into_bytes();
        }
        let name = entry.path().strip_prefix(path).map_err(io::Error::other)?;
        digest = xxh3_64_with_seed(name.as_os_str().as_encoded_bytes(), digest);
        digest = xxh3_64_with_seed(&content, digest);
    }
    Ok(Some(digest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_goes_by_names_and_content() -> io::Result<()> {
        let of = |name: &str, content: &str| -> io::Result<Option<u64>> {
            let home = tempfile::tempdir()?;
            std::fs::create_dir(home.path().join("conf"))?;
            std::fs::write(home.path().join("conf").join(name), content)?;
            digest(&MountTable::of("self"), home.path())
        };
        assert_eq!(of("a", "1")?, of("a", "1")?);
        assert_ne!(of("a", "1")?, of("a", "2")?);
        assert_eq!(digest(&MountTable::of("self"), Path::new("/"))?, None);
        assert_ne!(of("a", "1")?, of("b", "1")?);
        Ok(())
    }

    #[test]
    fn write_deep_in_a_directory_is_a_change() -> io::Result<()> {
        // The kernel stamps files by a clock that lags by up to one tick.
        let (home, pause) =
            (tempfile::tempdir()?, || std::thread::sleep(Duration::from_millis(30)));
        let file = home.path().join("base/1/table");
        std::fs::create_dir_all(home.path().join("base/1"))?;
        std::fs::write(&file, "old")?;
        pause();
        let since = Timestamp::from(std::time::SystemTime::now());
        pause();
        assert_eq!(has_changed(home.path(), since), Some(false));
        std::fs::write(&file, "new")?;
        assert_eq!(has_changed(home.path(), since), Some(true));
        Ok(())
    }

    #[tokio::test]
    async fn probe_reports_only_directories() {
        let home = tempfile::tempdir().expect("a directory");
        let paths = ["empty", "full", "full/file", "absent"]
            .map(|name| home.path().join(name).display().to_string());
        std::fs::create_dir(&paths[0]).expect("created");
        std::fs::create_dir(&paths[1]).expect("created");
        std::fs::create_dir(format!("{}/uploads", paths[0])).expect("created");
        std::fs::write(format!("{}/uploads/.gitkeep", paths[0]), "").expect("written");
        std::fs::write(&paths[2], "x").expect("written");
        let found = Prober::default().probe(paths.to_vec()).await;
        let contents = paths.map(|path| found.get(&path).map(|report| report.content));
        assert_eq!(contents, [Some(VolumeContent::Empty), Some(VolumeContent::Data), None, None]);
    }

    #[test]
    fn list_of_delivered_files_gives_a_directory_neither_content_nor_a_time() -> io::Result<()> {
        let home = tempfile::tempdir()?;
        std::fs::write(home.path().join(".swarmctl-files-0a"), "{}")?;
        assert_eq!(look(&MountTable::of("self"), home.path())?, VolumeContent::Empty.into());
        Ok(())
    }

    #[tokio::test]
    async fn only_absent_paths_are_missing() {
        let paths = ["/dev", "/dev/null", "/dev/absent"].map(str::to_owned);
        let missing = Prober::default().missing(&paths.into()).await;
        assert_eq!(Vec::from_iter(missing), ["/dev/absent"]);
    }
}
