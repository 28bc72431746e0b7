//! The directory through which the agent hands a task's lease to its container's init.
//!
//! It is in memory, so a full or slow disk does not stop a renewal.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use agent_core::lease::{
    BOOT_ID_PATH, DEADLINE_FILE, DIRECTORY, Deadline, NO_NETWORK_FILE, SIGNAL_FILE,
};
use model::TaskId;
use rustix::fs::{XattrFlags, setxattr};
use serde_json::{Value, json};

use super::compat::Gates;
use super::create::CreateRequest;
use super::files::{FilesError, LABEL, TaskFiles, broken, make_dir};
use super::{EngineError, EngineResult, items};

impl TaskFiles {
    /// Creates the directory, and adds it and an init to the request.
    pub(crate) fn mount_lease(&self, request: &mut CreateRequest) -> Result<(), FilesError> {
        self.ensure_tmpfs()?;
        let directory = self.lease_directory(request.task);
        make_dir(&directory)?;
        share(&directory, 0o755).map_err(|error| broken(&directory, error))?;
        if request.endpoints.is_empty() {
            replace(&directory.join(NO_NETWORK_FILE), "")
                .map_err(|error| broken(&directory, error))?;
        }
        let mount =
            json!({"Type": "bind", "Source": directory, "Target": DIRECTORY, "ReadOnly": true});
        let all: Value = mounts(&request.body).cloned().chain([mount]).collect();
        request.body["HostConfig"]["Mounts"] = all;
        request.body["HostConfig"]["Init"] = json!(true);
        Ok(())
    }

    /// Lets the init start the program once it has a lease.
    pub(crate) fn allow_start(&self, task: TaskId, stop_signal: &str) -> Result<(), FilesError> {
        let path = self.lease_directory(task).join(SIGNAL_FILE);
        replace(&path, stop_signal).map_err(|error| broken(&path, error))
    }

    /// The report of a task's end frees its lease early. A `docker start` of its container must not
    /// use the time that was left.
    pub(crate) fn forbid_start(&self, task: TaskId) {
        let result = fs::remove_file(self.lease_directory(task).join(SIGNAL_FILE));
        warn_unless_absent(task, result);
    }

    /// Does nothing for a task that has no container yet, or none any more.
    pub(crate) fn extend_lease(&self, task: TaskId, deadline: Deadline) {
        let path = self.lease_directory(task).join(DEADLINE_FILE);
        let boot_id = fs::read_to_string(BOOT_ID_PATH);
        warn_unless_absent(task, boot_id.and_then(|id| replace(&path, &deadline.encode(&id))));
    }

    fn lease_directory(&self, task: TaskId) -> PathBuf {
        self.of(task).join("lease")
    }
}

/// Whether the container of this create body needs a lease.
pub(super) fn is_mounted(create: &Value) -> bool {
    mounts(create).any(|mount| mount["Target"] == DIRECTORY)
}

/// Refuses a container that needs a lease and would run without our init.
pub(super) fn check_enforced(create: &Value) -> EngineResult<()> {
    if !is_mounted(create) || mounts(create).any(Gates::is_mount) {
        return Ok(());
    }
    let message = "at-most-one cannot be enforced: it needs container-init and container-gate \
                   beside the agent, an engine with docker-init, a private PID namespace, and no \
                   mount over /sbin or /usr";
    Err(EngineError::Refused { status: 400, message: message.to_owned() })
}

fn mounts(create: &Value) -> impl Iterator<Item = &Value> {
    items(&create["HostConfig"]["Mounts"])
}

/// Atomic, because the init may read at any time.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let new = path.with_extension("new");
    fs::write(&new, text)?;
    share(&new, 0o644)?;
    fs::rename(new, path)
}

/// Makes it readable for whichever user the container runs as.
fn share(path: &Path, mode: u32) -> io::Result<()> {
    // Fails on most hosts without SELinux.
    let _ = setxattr(path, "security.selinux", LABEL, XattrFlags::empty());
    fs::set_permissions(path, Permissions::from_mode(mode))
}

fn warn_unless_absent(task: TaskId, result: io::Result<()>) {
    if let Some(error) = result.err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
        tracing::warn!(%task, %error, "cannot write the lease");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_without_our_init_is_refused() {
        let check = |mounts: Value| check_enforced(&json!({"HostConfig": {"Mounts": mounts}}));
        let init = json!({"Source": "/lib/container-init", "Target": "/sbin/docker-init"});
        assert!(check(json!([])).is_ok());
        assert!(check(json!([{"Target": DIRECTORY}, init])).is_ok());
        assert!(check(json!([{"Target": DIRECTORY}])).is_err());
    }
}
