//! The data directory of `dev`, which may also hold a user's files.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use model::wire::start::{CERTIFICATES, LEDGER_FOLDER, MANAGER_FOLDER};
use serde_json::Value;

pub(super) const DEFAULT: &str = "/var/lib/swarmctl-dev";

/// What an agent creates in its data directory.
const ENTRIES: [&str; 13] = [
    CERTIFICATES,
    LEDGER_FOLDER,
    MANAGER_FOLDER,
    "attached",
    "docker.sock",
    model::wire::mesh::DIRECTORY,
    "files",
    "orchestrator.pid",
    "start.json",
    "usage.json",
    "task-logs",
    "restic-cache",
    "pulled-images.json",
];

/// A directory that no other `dev` uses, and in which [`ENTRIES`] are no user's files.
pub(super) struct DataDir {
    path: PathBuf,
    /// Whether `dev` created the directory itself.
    is_own: bool,
    _lock: File,
}

/// The agent's record of its node, if the directory has one; null if it is damaged.
pub(super) fn member(data_dir: &Path) -> Option<Value> {
    let bytes = fs::read(data_dir.join(LEDGER_FOLDER).join("node.json")).ok()?;
    Some(serde_json::from_slice(&bytes).unwrap_or_default())
}

impl DataDir {
    pub(super) fn claim(path: &Path, listen: SocketAddr) -> anyhow::Result<DataDir> {
        let shown = path.display();
        let is_own = path == Path::new(DEFAULT) || !path.exists();
        let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
        let lock = created.and_then(|()| File::open(path)).with_context(|| shown.to_string())?;
        ensure!(lock.try_lock().is_ok(), "another `swarmctl dev` uses {shown}; end it first");
        if !is_own {
            check_entries(path, listen)?;
        }
        Ok(DataDir { path: path.to_owned(), is_own, _lock: lock })
    }

    /// Removes the agent's files, unless it has failed to leave and needs them for another try.
    pub(super) fn clean_up(self) -> io::Result<()> {
        if member(&self.path).is_some() {
            return Ok(());
        }
        for path in ENTRIES.map(|name| self.path.join(name)) {
            if path.is_dir() {
                fs::remove_dir_all(path)?;
            } else if path.exists() {
                fs::remove_file(path)?;
            }
        }
        if self.is_own {
            // It stays if a user has added files.
            let _ = fs::remove_dir(&self.path);
        }
        Ok(())
    }
}

/// Accepts a cluster that `dev` has kept, and files that the agent does not touch.
fn check_entries(path: &Path, listen: SocketAddr) -> anyhow::Result<()> {
    let shown = path.display();
    if let Some(member) = member(path) {
        let kept = member["listen"].as_str().and_then(|text| text.parse::<SocketAddr>().ok());
        ensure!(
            kept.is_some_and(
                |kept| kept.ip().is_loopback() || (kept == listen && !kept.ip().is_unspecified())
            ),
            "{shown} belongs to a node that does not listen on {listen}; choose another --data-dir"
        );
    } else if let Some(name) = ENTRIES.iter().find(|name| path.join(name).exists()) {
        bail!(
            "{shown} already has `{name}`, which the agent would overwrite; choose another --data-dir"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(path: &Path) -> anyhow::Result<DataDir> {
        DataDir::claim(path, SocketAddr::from(([127, 0, 0, 1], 2377)))
    }

    #[test]
    fn clean_up_keeps_a_users_files() {
        let home = tempfile::tempdir().expect("a directory");
        let (notes, ledger) = (home.path().join("notes.txt"), home.path().join(LEDGER_FOLDER));
        fs::write(&notes, "mine").expect("written");
        let claimed = claim(home.path()).expect("free");
        assert!(claim(home.path()).is_err(), "it is in use");
        fs::create_dir(&ledger).expect("created");
        claimed.clean_up().expect("removed");
        assert!(notes.exists() && !ledger.exists());
    }

    #[test]
    fn clean_up_removes_a_directory_that_it_created() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join("new");
        claim(&path).expect("free").clean_up().expect("removed");
        assert!(!path.exists());
    }

    #[test]
    fn existing_entries_are_accepted_only_from_a_kept_cluster() {
        for (file, text, is_accepted) in [
            ("accounts.txt", "mine", false),
            ("node.json", r#"{"listen":"0.0.0.0:2377"}"#, false),
            ("node.json", r#"{"listen":"127.0.0.1:2377"}"#, true),
        ] {
            let home = tempfile::tempdir().expect("a directory");
            let ledger = home.path().join(LEDGER_FOLDER);
            fs::create_dir(&ledger).expect("created");
            fs::write(ledger.join(file), text).expect("written");
            assert_eq!(claim(home.path()).is_ok(), is_accepted, "{text}");
        }
    }
}
