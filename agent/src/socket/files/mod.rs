//! The socket files beside the main one, and the containers that have one mounted.
//!
//! Containers mount a socket in the data directory, because its file outlasts a reboot. The engine
//! restarts containers before the agent runs, and would create a directory for a missing source.

mod default_path;
mod mounts;
mod remount;

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::UnixListener;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::Socket;
use crate::config::AgentConfig;
use crate::disk;
use default_path::DefaultPath;
use mounts::MountRepair;

/// How often the default path is checked: an engine that restarts takes it back.
const CLAIM_INTERVAL: Duration = Duration::from_millis(250);
/// The pauses between checks of mounts double, because mounts go stale only when a socket is bound.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// The socket for containers, and the default path if the agent serves it.
pub struct SocketFiles {
    for_containers: Option<UnixListener>,
    default_path: Option<(DefaultPath, Option<UnixListener>)>,
}

impl SocketFiles {
    /// Binds them once the main socket exists, and writes the resulting paths into `config`.
    ///
    /// # Errors
    /// When the default path cannot be taken or given back.
    pub async fn bind(config: &mut AgentConfig) -> io::Result<SocketFiles> {
        let default_path = if config.default_socket {
            let mut path = DefaultPath::lock(&config.engine)?;
            config.engine = default_path::moved(&config.engine);
            let listener = path.claim().await?;
            Some((path, listener))
        } else {
            default_path::recover(&config.engine)?;
            None
        };
        let path = std::path::absolute(config.data_dir.join("docker.sock"))?;
        // The main socket or the engine's may have been put there.
        if tokio::net::UnixStream::connect(&path).await.is_ok() {
            return Ok(SocketFiles { for_containers: None, default_path });
        }
        let for_containers = bind_over(&path, &config.socket);
        match &for_containers {
            Ok(_) => config.container_socket = path,
            // The disk is full, or the path is too long for a socket.
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "cannot bind; containers get the main socket")
            }
        }
        share_with_engine_group(config);
        Ok(SocketFiles { for_containers: for_containers.ok(), default_path })
    }

    /// Repairs mounts, and serves clients from `ready` on. At `stop` it gives the default path back.
    pub async fn serve(
        self,
        socket: Arc<Socket>,
        ready: CancellationToken,
        stop: CancellationToken,
    ) {
        let SocketFiles { for_containers, default_path } = self;
        let accept = |listener| {
            let (ready, serve) = (ready.clone(), socket.clone().accept(listener, stop.clone()));
            AbortOnDropHandle::new(tokio::spawn(async move {
                ready.cancelled().await;
                serve.await;
            }))
        };
        let (for_containers, claimed) = (for_containers.map(accept), Notify::new());
        let claim = async {
            let Some((mut path, listener)) = default_path else { return };
            let (mut serving, mut pause) = (listener.map(accept), CLAIM_INTERVAL);
            loop {
                sleep(pause).await;
                let outcome = path.claim().await;
                pause = if outcome.is_ok() { CLAIM_INTERVAL } else { MAX_PAUSE.min(pause * 2) };
                match outcome {
                    Ok(None) => {}
                    Ok(Some(listener)) => {
                        drop(serving.replace(accept(listener)));
                        claimed.notify_one();
                    }
                    Err(error) => tracing::error!(%error, "cannot serve the default socket"),
                }
            }
        };
        let repair = async {
            let config = socket.membership.config();
            let (mut mounts, mut pause) = (MountRepair::new(config), FIRST_PAUSE);
            loop {
                share_with_engine_group(config);
                // The monitor reports an engine that does not answer.
                if let Ok(alert) = mounts.run().await {
                    socket.membership.parts.socket_alert.send_replace(alert);
                }
                let is_new = timeout(pause, claimed.notified()).await.is_ok();
                pause = if is_new { FIRST_PAUSE } else { MAX_PAUSE.min(pause * 2) };
            }
        };
        stop.run_until_cancelled(futures_util::future::join(claim, repair)).await;
        if let Some(serving) = for_containers {
            let _ = serving.await;
        }
    }
}

/// Binds a socket with the owner and mode of `like`. The path never ceases to exist.
fn bind_over(path: &Path, like: &Path) -> io::Result<UnixListener> {
    let (like, new) = (fs::metadata(like)?, temporary(path)?);
    let listener = UnixListener::bind(&new)?;
    fs::set_permissions(&new, like.permissions())?;
    chown(&new, Some(like.uid()), Some(like.gid()))?;
    remove_mount_point(path);
    fs::rename(new, path)?;
    Ok(listener)
}

fn temporary(path: &Path) -> io::Result<PathBuf> {
    let new = path.with_extension("sock.new");
    disk::remove_socket(&new).map(|()| new)
}

/// Removes the empty directory that the engine creates when a container mounts a missing socket.
pub(super) fn remove_mount_point(socket: &Path) {
    if socket.ends_with("docker.sock") {
        let _ = fs::remove_dir(socket);
    }
}

fn inode(file: &Metadata) -> (u64, u64) {
    (file.dev(), file.ino())
}

/// Stack files give an unprivileged container the group of the engine's socket, so an ACL admits it too.
fn share_with_engine_group(config: &AgentConfig) {
    let (Ok(engine), Ok(own)) =
        (fs::metadata(&config.engine), fs::metadata(&config.container_socket))
    else {
        return;
    };
    if config.container_socket == config.socket
        || engine.gid() == own.gid()
        || engine.mode() & 0o020 == 0
    {
        return;
    }
    // The format of linux/posix_acl_xattr.h: owner, group, named group, mask, others.
    let entries: [(u16, u16, u32); 5] =
        [(1, 6, !0), (4, 6, !0), (8, 6, engine.gid()), (16, 6, !0), (32, 0, !0)];
    let mut acl = 2_u32.to_le_bytes().to_vec();
    for (tag, permissions, id) in entries {
        acl.extend(
            [&tag.to_le_bytes()[..], &permissions.to_le_bytes(), &id.to_le_bytes()].concat(),
        );
    }
    let (path, flags) = (&config.container_socket, rustix::fs::XattrFlags::empty());
    // A file system without ACLs has room for one group.
    if rustix::fs::setxattr(path, "system.posix_acl_access", &acl, flags).is_err()
        && let Err(error) = chown(path, None, Some(engine.gid()))
    {
        tracing::warn!(%error, "cannot give the engine's group the socket for containers");
    }
}
