//! A host's disk: a directory of the machine or, with `--disk-size`, ext4 in an image file.
//!
//! Whoever uses an image (a loop device, `mkfs.ext4`) holds a lock on it, and a loop device goes
//! with its last mount. So an image is never mounted twice, and a killed command leaves no device
//! without a mount. The logs are kept beside the image, to tell of a power cut or a full disk.

mod ioctl;
mod size;

use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

pub(super) use ioctl::LOOP_CONTROL;
pub(super) use size::DiskSize;

use super::paths::{HostPaths, installed};

/// How long an image may stay in use after it was unmounted.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(20);
/// How often its lock is tried.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const NONE: Option<&str> = None;

/// Creates an empty image, unless the host has one.
pub(super) fn ensure_image(place: &HostPaths, size: DiskSize) -> anyhow::Result<()> {
    if place.image().exists() {
        return Ok(());
    }
    let half = place.image().with_extension("img.new");
    let file = File::options().create(true).append(true).open(&half)?;
    lock(&file, place)?;
    file.set_len(0)?;
    file.set_len(size.bytes())?;
    // A sparse file reads as zeros, so nothing needs initialising. No blocks are kept for root.
    let output = installed("mkfs.ext4")
        .args(["-q", "-b", "4096", "-m", "0", "-E", "lazy_itable_init=1,lazy_journal_init=1"])
        .arg(&half)
        // It holds the lock, also if it outlives this command.
        .stdin(file)
        .output()
        .context("cannot start mkfs.ext4")?;
    let printed = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "mkfs.ext4 failed: {}", printed.trim().replace('\n', "; "));
    Ok(fs::rename(half, place.image())?)
}

/// Mounts the image of a host that is off afresh, if it has one. That replays its journal.
pub(super) fn remount(place: &HostPaths) -> anyhow::Result<()> {
    let Some(image) = release(place)? else { return Ok(()) };
    let device = ioctl::attach(&image)?;
    fs::create_dir(&place.disk)?;
    mount(Some(&device.path), &place.disk, Some("ext4"), MsFlags::empty(), Some("noinit_itable"))
        .with_context(|| format!("cannot mount {}", place.image().display()))?;
    let (logs, at) = (place.logs_beside_image(), place.var().join("log"));
    fs::create_dir_all(&logs)?;
    fs::create_dir_all(&at)?;
    mount(Some(&logs), &at, NONE, MsFlags::MS_BIND, NONE)
        .with_context(|| format!("cannot mount {}", logs.display()))
}

/// Makes all writes so far survive a power cut.
pub(super) fn sync(place: &HostPaths) -> anyhow::Result<()> {
    let Some(root) = mounted_image(place)? else { return Ok(()) };
    nix::unistd::syncfs(root).context("cannot sync its disk")
}

/// Drops the writes that were not synced. The disk then fails every access until [`remount`].
pub(super) fn cut_power(place: &HostPaths) -> anyhow::Result<()> {
    let Some(root) = mounted_image(place)? else { return Ok(()) };
    ioctl::shut_down(&root).context("cannot drop its unsynced writes")
}

/// Removes the disk of a host that is off, with its logs; absent is fine.
pub(super) fn erase(place: &HostPaths) -> anyhow::Result<()> {
    if release(place)?.is_some() {
        fs::remove_file(place.image())?;
    }
    remove_directory(&place.logs_beside_image())?;
    unmount_below(&place.disk)?;
    // Renamed first, so that no host boots from half of a disk.
    let erased = place.disk.with_extension("erased");
    remove_directory(&erased)?;
    if place.disk.exists() {
        fs::rename(&place.disk, &erased)?;
    }
    remove_directory(&erased)
}

/// The root of the host's image; never a directory of the machine's own file system.
fn mounted_image(place: &HostPaths) -> anyhow::Result<Option<File>> {
    let Ok(image) = place.image().metadata() else { return Ok(None) };
    let root = File::open(&place.disk).context("cannot open its disk")?;
    let device = root.metadata()?.dev();
    let (major, minor) = (nix::sys::stat::major(device), nix::sys::stat::minor(device));
    let backing = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/loop/backing_file"));
    let backing = backing.and_then(|path| fs::metadata(path.trim_end_matches('\n')));
    ensure!(
        backing.is_ok_and(|file| (file.dev(), file.ino()) == (image.dev(), image.ino())),
        "{} is not mounted at {}",
        place.image().display(),
        place.disk.display()
    );
    Ok(Some(root))
}

/// Unmounts the host's image, if it has one, and returns it locked once nothing uses it.
fn release(place: &HostPaths) -> anyhow::Result<Option<File>> {
    let image = match File::options().read(true).write(true).open(place.image()) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        other => other.with_context(|| format!("cannot open {}", place.image().display()))?,
    };
    let at = place.disk.display();
    unmount(&place.disk)?;
    // Removing a mount point also detaches the copies that other mount namespaces have of it.
    if place.disk.exists() {
        fs::remove_dir(&place.disk).with_context(|| format!("cannot remove {at}"))?;
    }
    lock(&image, place)?;
    Ok(Some(image))
}

fn lock(image: &File, place: &HostPaths) -> anyhow::Result<()> {
    let deadline = Instant::now() + RELEASE_TIMEOUT;
    loop {
        match image.try_lock() {
            Ok(()) => return Ok(()),
            Err(TryLockError::Error(error)) => return Err(error).context("cannot lock a disk"),
            Err(TryLockError::WouldBlock) if Instant::now() > deadline => bail!(
                "a process still has a file or its working directory in {}; end it and try again",
                place.disk.display()
            ),
            Err(TryLockError::WouldBlock) => std::thread::sleep(POLL_INTERVAL),
        }
    }
}

/// Fine if nothing is mounted there, or no longer.
pub(super) fn unmount(at: &Path) -> anyhow::Result<()> {
    match umount2(at, MntFlags::MNT_DETACH) {
        Err(Errno::EINVAL | Errno::ENOENT) => Ok(()),
        other => other.with_context(|| format!("cannot unmount {}", at.display())),
    }
}

/// Nothing is removed through a mount.
pub(super) fn unmount_below(root: &Path) -> anyhow::Result<()> {
    let Ok(root) = root.canonicalize() else { return Ok(()) };
    let mounts = fs::read_to_string("/proc/self/mountinfo").context("cannot read mountinfo")?;
    let at = mounts.lines().rev().filter_map(|line| line.split(' ').nth(4)).map(Path::new);
    for mount in at.filter(|mount| mount.starts_with(&root)) {
        umount2(mount, MntFlags::MNT_DETACH)
            .with_context(|| format!("cannot unmount {}", mount.display()))?;
    }
    Ok(())
}

/// Absent is fine.
pub(super) fn remove_directory(path: &Path) -> anyhow::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other.with_context(|| format!("cannot remove {}", path.display())),
    }
}
