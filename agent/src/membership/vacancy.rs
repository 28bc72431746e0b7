//! Keeps a node off an engine or a data directory that is in use by something else.

use std::fs::{File, TryLockError};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use agent_core::worker::ContainerPhase;
use model::wire::start::{CERTIFICATES, LEDGER_FOLDER, MANAGER_FOLDER};

use super::{MembershipError, NodeParts};

/// Held by the one node of an engine. Two would remove each other's bridges and firewall rules.
pub(super) struct EngineLock(Option<File>);

impl EngineLock {
    pub(super) fn acquire(engine: &Path) -> Result<EngineLock, MembershipError> {
        let socket = engine.canonicalize().unwrap_or_else(|_| engine.to_owned());
        let path = socket.with_extension("swarmctl.lock");
        let file = File::options().append(true).create(true).mode(0o600).open(&path);
        match file.map_err(TryLockError::Error).and_then(|file| file.try_lock().map(|()| file)) {
            Ok(file) => Ok(EngineLock(Some(file))),
            Err(TryLockError::WouldBlock) => Err(MembershipError::EngineInUse),
            // The directory may be read-only, or missing until the engine starts. Labels still
            // protect the containers of other nodes.
            Err(TryLockError::Error(error)) => {
                tracing::warn!(path = %path.display(), %error, "cannot lock the engine");
                Ok(EngineLock(None))
            }
        }
    }
}

impl Drop for EngineLock {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is starting shares the descriptor.
        if let Some(file) = &self.0 {
            let _ = file.unlock();
        }
    }
}

/// Checks that this host may become a new node.
pub(super) async fn check(parts: &NodeParts) -> Result<(), MembershipError> {
    drop(EngineLock::acquire(&parts.config.engine)?);
    check_data_dir(&parts.config.data_dir)?;
    // The new node would not stop them, and might start a second writer on their volumes.
    let containers = parts.engine.list().await?;
    let running = containers.iter().filter(|seen| {
        seen.has_task_name && matches!(seen.container.phase, ContainerPhase::Running { .. })
    });
    match running.filter_map(|seen| seen.node).min() {
        Some(node) => Err(MembershipError::OtherNode(node)),
        None => Ok(()),
    }
}

/// A node empties these directories when it leaves, so the first one must find them empty.
fn check_data_dir(data_dir: &Path) -> Result<(), MembershipError> {
    if data_dir.join(LEDGER_FOLDER).exists() {
        return Ok(());
    }
    let has_files = |name: &&str| {
        data_dir.join(name).read_dir().is_ok_and(|mut entries| entries.next().is_some())
    };
    match [MANAGER_FOLDER, CERTIFICATES, "files"].into_iter().find(has_files) {
        Some(MANAGER_FOLDER) => Err(MembershipError::EarlierState(data_dir.join(MANAGER_FOLDER))),
        Some(name) => Err(MembershipError::ForeignFiles(data_dir.join(name))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_node_on_an_engine_is_refused_until_the_first_stops() {
        let home = tempfile::tempdir().expect("a directory");
        let engine = home.path().join("engine.sock");
        let first = EngineLock::acquire(&engine).expect("free");
        assert!(matches!(EngineLock::acquire(&engine), Err(MembershipError::EngineInUse)));
        drop(first);
        assert!(EngineLock::acquire(&engine).is_ok());
    }

    #[test]
    fn data_dir_with_foreign_files_under_our_names_is_refused() {
        for (name, is_accepted) in [("notes", true), ("files", false), ("manager", false)] {
            let home = tempfile::tempdir().expect("a directory");
            std::fs::create_dir_all(home.path().join(name).join("mine")).expect("created");
            assert_eq!(check_data_dir(home.path()).is_ok(), is_accepted, "{name}");
        }
    }
}
