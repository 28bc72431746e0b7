//! Measures the disk space of volumes and host directories when a manager asks for it.
//!
//! The engine's `/system/df` measures every volume, and before version 23 also every image and
//! container. Here a slow walk outlives its request, and a later request gets its result.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use model::Timestamp;
use model::storage::VolumeName;
use model::wire::agent_call::DiskUsage;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout_at};

use crate::disk::if_found;
use crate::engine::{Docker, items};

/// Shorter than the manager's time limit, so that the sizes that are ready reach it.
const TIMEOUT: Duration = Duration::from_secs(3);
/// A size is reused for this long, or for a multiple of its walk's duration if that is longer: a
/// client that polls must not keep a database's disk busy.
const MIN_LIFETIME: Duration = Duration::from_secs(10);
const LIFETIME_FACTOR: u32 = 50;

/// Per process, because a walk that hangs on a file server also outlives its session.
static WALKERS: Semaphore = Semaphore::const_new(4);
static WALKS: Mutex<BTreeMap<PathBuf, Walk>> = Mutex::new(BTreeMap::new());

/// Holds `None` until the walk has ended.
type Walk = watch::Receiver<Option<Measurement>>;

#[derive(Clone, Copy)]
struct Measurement {
    usage: Option<DiskUsage>,
    expires: Instant,
}

/// The sizes that are known within the time limit.
pub(super) async fn measure(
    engine: &Docker,
    names: BTreeSet<VolumeName>,
) -> io::Result<BTreeMap<VolumeName, DiskUsage>> {
    let deadline = Instant::now() + TIMEOUT;
    let listing = timeout_at(deadline, engine.get("/volumes")).await;
    let listing = listing.map_err(|_| io::Error::other("its engine does not respond"))?;
    let listing: Value = serde_json::from_slice(&listing?)?;
    let mut sizes = BTreeMap::new();
    for (name, mut walk) in walks(paths(&listing, names)) {
        let _ = timeout_at(deadline, walk.changed()).await;
        let measured = *walk.borrow();
        if let Some(usage) = measured.and_then(|measured| measured.usage) {
            sizes.insert(name, usage);
        }
    }
    Ok(sizes)
}

fn paths(listing: &Value, names: BTreeSet<VolumeName>) -> Vec<(VolumeName, PathBuf)> {
    let volumes = items(&listing["Volumes"]);
    let known: BTreeMap<&str, &str> =
        volumes.filter_map(|volume| Some((volume["Name"].as_str()?, data_of(volume)?))).collect();
    let locate = |name: VolumeName| {
        let text = name.0.as_str();
        let path = PathBuf::from(if name.is_directory() { text } else { *known.get(text)? });
        Some((name, path))
    };
    names.into_iter().filter_map(locate).collect()
}

/// The directory with a volume's files. The mount point of a device is empty while it is unused.
fn data_of(volume: &Value) -> Option<&str> {
    let mut flags = volume["Options"]["o"].as_str().unwrap_or("").split(',');
    match volume["Options"]["device"].as_str() {
        _ if volume["Driver"] != "local" => None,
        None => volume["Mountpoint"].as_str(),
        Some(device) => flags.any(|flag| matches!(flag, "bind" | "rbind")).then_some(device),
    }
}

/// One walk for each path: a recent one, one that is under way, or a new one.
fn walks(paths: Vec<(VolumeName, PathBuf)>) -> Vec<(VolumeName, Walk)> {
    let mut known = WALKS.lock();
    known.retain(|_, walk| {
        let is_running = walk.has_changed().is_ok();
        let measured = *walk.borrow();
        measured.map_or(is_running, |measured| measured.expires > Instant::now())
    });
    let mut walk = |path: PathBuf| known.entry(path.clone()).or_insert_with(|| start(path)).clone();
    paths.into_iter().map(|(name, path)| (name, walk(path))).collect()
}

fn start(path: PathBuf) -> Walk {
    let (result, walk) = watch::channel(None);
    tokio::spawn(async move {
        let Ok(permit) = WALKERS.acquire().await else { return };
        // Not on the runtime's blocking pool, whose threads the agent's shutdown waits for.
        let spawned = std::thread::Builder::new().name("volume-size".to_owned()).spawn(move || {
            let began = Instant::now();
            let usage = disk_usage(&path).ok();
            let expires = Instant::now() + MIN_LIFETIME.max(began.elapsed() * LIFETIME_FACTOR);
            result.send_replace(Some(Measurement { usage, expires }));
            drop(permit);
        });
        if let Err(error) = spawned {
            tracing::warn!(%error, "cannot measure a volume");
        }
    });
    walk
}

/// Counts allocated bytes, as `du -sx` does.
fn disk_usage(root: &Path) -> io::Result<DiskUsage> {
    let top = fs::metadata(root)?;
    let (mut blocks, mut linked) = (top.blocks(), BTreeSet::new());
    let mut last_write = top.modified().ok().filter(|_| top.is_file()).map(Timestamp::from);
    let mut directories = if top.is_dir() { vec![root.to_owned()] } else { Vec::new() };
    // A running task deletes files during the walk.
    while let Some(directory) = directories.pop() {
        for entry in if_found(fs::read_dir(directory))?.into_iter().flatten() {
            let Some(entry) = if_found(entry)? else { break };
            let Some(file) = if_found(entry.metadata())? else { continue };
            if file.dev() != top.dev() {
                continue;
            }
            if file.is_dir() {
                directories.push(entry.path());
            } else if file.nlink() > 1 && !linked.insert(file.ino()) {
                continue;
            }
            blocks += file.blocks();
            let modified = file.modified().ok().filter(|_| file.is_file());
            last_write = last_write.max(modified.map(Timestamp::from));
        }
    }
    Ok(DiskUsage { bytes: blocks * 512, last_write })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn linked_file_counts_once() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let (root, file) = (folder.path(), folder.path().join("base/table"));
        fs::create_dir(root.join("base"))?;
        fs::write(&file, vec![7; 1 << 20])?;
        fs::hard_link(&file, root.join("again"))?;
        std::os::unix::fs::symlink(root, root.join("loop"))?;
        let once = fs::metadata(&file)?.blocks() * 512;
        let found = disk_usage(root)?;
        assert!((once..once + 65_536).contains(&found.bytes));
        assert_eq!(found.last_write, Some(fs::metadata(&file)?.modified()?.into()));
        assert_eq!(disk_usage(&file)?.last_write, found.last_write);
        assert!(disk_usage(&root.join("missing")).is_err());
        Ok(())
    }

    #[test]
    fn volume_on_device_is_measured_only_if_bound() {
        let listing = json!({"Volumes": [
            {"Name": "a", "Driver": "local", "Mountpoint": "/v/a", "Options": null},
            {"Name": "b", "Driver": "local", "Options": {"o": "rw,bind", "device": "/srv/b"}},
            {"Name": "c", "Driver": "local", "Mountpoint": "/v/c", "Options": {"device": ":/c"}},
        ]});
        let names = ["/srv/d", "a", "b", "c", "gone"].map(|name| VolumeName(name.to_owned()));
        let found: Vec<_> = paths(&listing, names.into()).into_iter().map(|(_, at)| at).collect();
        assert_eq!(found, ["/srv/d", "/v/a", "/srv/b"].map(PathBuf::from));
    }
}
