//! Keeps two commands from working on the same lab at the same time.
//!
//! The lock is on the lab's runtime directory itself, so that no lock file is left behind. The
//! kernel releases the lock when its holder dies.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::Context;

use super::paths::Paths;
use super::state::Lab;

/// Held as long as a command changes a lab.
pub(super) type Lock = File;

/// Locks one lab; prints a message if it has to wait.
pub(super) fn lab(paths: &Paths) -> anyhow::Result<Lock> {
    let waiting = format!("waiting for another command on lab `{}`", paths.name);
    directory(&paths.lab_run(), Some(&waiting))
}

/// Locks an existing lab and loads its state.
pub(super) fn known(paths: &Paths) -> anyhow::Result<(Lock, Lab)> {
    // Before the lock, which creates a directory.
    Lab::load_known(paths)?;
    Ok((lab(paths)?, Lab::load_known(paths)?))
}

/// The lock on giving out address ranges.
pub(super) fn addresses(paths: &Paths) -> anyhow::Result<Lock> {
    directory(&paths.run, None)
}

fn directory(path: &Path, waiting: Option<&str>) -> anyhow::Result<Lock> {
    loop {
        fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))?;
        let Ok(directory) = File::open(path) else { continue };
        let inode = directory.metadata()?.ino();
        if directory.try_lock().is_err() {
            if let Some(waiting) = waiting {
                eprintln!("{waiting}");
            }
            directory.lock().context("cannot lock a directory")?;
        }
        // The former holder may have removed what we have locked.
        if fs::metadata(path).is_ok_and(|now| now.ino() == inode) {
            return Ok(directory);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_was_removed_meanwhile_is_locked_anew() {
        let root = tempfile::tempdir().expect("a directory");
        let path = root.path().join("lab");
        let first = directory(&path, None).expect("locks");
        let second = std::thread::scope(|scope| {
            let waiter = scope.spawn(|| directory(&path, None));
            fs::remove_dir(&path).expect("removes");
            drop(first);
            waiter.join().expect("no panic")
        });
        second.expect("locks");
        assert!(path.is_dir());
    }
}
