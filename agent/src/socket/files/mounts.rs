//! Finds the containers whose mounted socket is no longer the one at its source.
//!
//! A bind mount keeps the file that it was made from, and no process can listen on that file again.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::PathBuf;
use std::time::Duration;

use model::object::HostAlert;
use serde::Deserialize;
use serde_json::Value;

use super::inode;
use super::remount::MountNamespace;
use crate::config::AgentConfig;
use crate::engine::create::ENGINE_SOCKETS;
use crate::engine::http::UnixEndpoint;
use crate::engine::{EngineError, EngineResult, items};

const ENGINE_TIMEOUT: Duration = Duration::from_secs(10);
/// How many containers an alert names.
const MAX_NAMED: usize = 5;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BindMount {
    source: PathBuf,
    destination: PathBuf,
    #[serde(rename = "RW")]
    is_writable: bool,
}

pub(super) struct MountRepair {
    engine: UnixEndpoint,
    sockets: Vec<PathBuf>,
    /// Why the last pass failed, by the container's name.
    failed: BTreeMap<String, String>,
}

impl MountRepair {
    pub(super) fn new(config: &AgentConfig) -> MountRepair {
        let mut sockets = vec![config.socket.clone(), config.data_dir.join("docker.sock")];
        // Also without the setting: it may just have been turned off.
        if config.default_socket || ENGINE_SOCKETS.iter().any(|it| config.engine.as_os_str() == *it)
        {
            sockets.push(ENGINE_SOCKETS[0].into());
        }
        MountRepair { engine: UnixEndpoint::new(&config.engine), sockets, failed: BTreeMap::new() }
    }

    /// Repairs every stale mount. Returns an alert for the containers that have failed twice: one
    /// failure may be that of a container that was ending.
    pub(super) async fn run(&mut self) -> EngineResult<Option<HostAlert>> {
        let running = self.engine.get("/containers/json", ENGINE_TIMEOUT).await?;
        let mut failed = BTreeMap::new();
        for container in items(&running) {
            let id = container["Id"].as_str().unwrap_or("");
            let name = container["Names"][0].as_str().unwrap_or(id).trim_start_matches('/');
            let has_failed = self.failed.contains_key(name);
            for mount in self.socket_mounts(container) {
                match self.repair(id, mount, has_failed).await {
                    Ok(true) => tracing::info!(container = name, "mounted the new socket"),
                    Ok(false) => {}
                    Err(error) => {
                        // A slow engine says nothing about the mount.
                        let error = match error.downcast::<EngineError>() {
                            Ok(engine) if engine.is_not_found() => continue,
                            Ok(engine) => return Err(engine),
                            Err(other) => other,
                        };
                        if !has_failed {
                            tracing::warn!(container = name, %error, "cannot mount the new socket");
                        }
                        failed.insert(name.to_owned(), error.to_string());
                    }
                }
            }
        }
        let mut twice = std::mem::replace(&mut self.failed, failed);
        twice.retain(|name, _| self.failed.contains_key(name));
        Ok(alert(&twice))
    }

    fn socket_mounts(&self, container: &Value) -> Vec<BindMount> {
        // Names come first, because resolving any other source might block on a network file system.
        let is_socket = |mount: &BindMount| {
            let named = self.sockets.iter().filter(|it| it.file_name() == mount.source.file_name());
            named.flat_map(fs::canonicalize).any(|it| mount.source.canonicalize().ok() == Some(it))
        };
        let mounts = items(&container["Mounts"]);
        mounts.flat_map(BindMount::deserialize).filter(is_socket).collect()
    }

    /// Returns whether the mount was stale.
    async fn repair(&self, id: &str, mount: BindMount, has_failed: bool) -> io::Result<bool> {
        let inspected = self.engine.get(&format!("/containers/{id}/json"), ENGINE_TIMEOUT).await;
        let pid = inspected?["State"]["Pid"].as_u64();
        let Some(pid) = pid.filter(|pid| *pid != 0) else { return Ok(false) };
        let namespace = MountNamespace::of_container(id, pid)?;
        let source = fs::metadata(&mount.source)?;
        let mounted = namespace.metadata(mount.destination.clone()).await?;
        if inode(&mounted) == inode(&source) {
            return Ok(false);
        }
        if mounted.is_dir() {
            return Err(io::Error::other("it started while the socket did not exist"));
        }
        // A container may have hidden its socket on purpose. A failed repair may have left the bare mount point.
        let is_stale = mounted.file_type().is_socket()
            || (has_failed && mounted.is_file() && mounted.size() == 0);
        if is_stale {
            namespace.remount(&mount.source, mount.destination, mount.is_writable).await?;
        }
        Ok(is_stale)
    }
}

fn alert(failed: &BTreeMap<String, String>) -> Option<HostAlert> {
    let why = failed.values().next()?;
    let names = Vec::from_iter(failed.keys().take(MAX_NAMED).map(String::as_str)).join(", ");
    let more = if failed.len() > MAX_NAMED { " and others" } else { "" };
    Some(HostAlert {
        critical: true,
        summary: format!(
            "the Docker socket that is mounted in {names}{more} cannot be renewed: {why}"
        ),
        remedy: "Replace tasks with `swarmctl service update --force SERVICE`, and restart other \
                 containers with `docker restart`."
            .to_owned(),
    })
}
