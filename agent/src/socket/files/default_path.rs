//! Serves the path of the engine's socket, without a restart of the engine.
//!
//! A socket listens under any name that its file has. So the engine's gets a second name, and ours
//! replaces the first. Renaming it back undoes that.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tokio::net::UnixListener;

use super::{bind_over, inode, temporary};
use crate::disk;
use crate::engine::http::UnixEndpoint;

const ENGINE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often an engine in Swarm mode is asked whether it has left.
const SWARM_INTERVAL: Duration = Duration::from_secs(10);

/// The engine's second name. It has the same stem, so the engine's lock file stays the same.
pub(super) fn moved(path: &Path) -> PathBuf {
    path.with_extension("engine")
}

/// The right to serve the path. Dropping it gives the path back to the engine.
pub(super) struct DefaultPath {
    path: PathBuf,
    /// The inode of our socket.
    own: Option<(u64, u64)>,
    swarm_seen_at: Option<Instant>,
    /// A second agent would take our socket for the engine's, and drop the engine's only name.
    _lock: File,
}

impl DefaultPath {
    pub(super) fn lock(path: &Path) -> io::Result<DefaultPath> {
        let lock = File::options()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(path.with_extension("engine.lock"))?;
        lock.try_lock().map_err(|_| io::Error::other("another agent serves it"))?;
        recover(path)?;
        Ok(DefaultPath { path: path.to_owned(), own: None, swarm_seen_at: None, _lock: lock })
    }

    fn is_served(&self) -> bool {
        self.own.is_some() && self.own == inode_at(&self.path)
    }

    /// Takes the path if the engine has it.
    pub(super) async fn claim(&mut self) -> io::Result<Option<UnixListener>> {
        if self.is_served() || self.swarm_seen_at.is_some_and(|at| at.elapsed() < SWARM_INTERVAL) {
            return Ok(None);
        }
        let Some(engine) = inode_at(&self.path).filter(|_| !is_dead(&self.path)) else {
            return Ok(None);
        };
        let moved = moved(&self.path);
        if inode_at(&moved) != Some(engine) {
            let new = temporary(&self.path)?;
            fs::hard_link(&self.path, &new)?;
            fs::rename(new, &moved)?;
        }
        // An engine that answers has also set the owner and mode of its socket.
        let Ok(info) = UnixEndpoint::new(&moved).get("/info", ENGINE_TIMEOUT).await else {
            return Ok(None);
        };
        if info["Swarm"]["LocalNodeState"].as_str().is_some_and(|state| state != "inactive") {
            if self.swarm_seen_at.replace(Instant::now()).is_none() {
                tracing::warn!("the engine keeps the default socket until it has left its Swarm");
            }
            return Ok(None);
        }
        if inode_at(&self.path) != Some(engine) {
            return Ok(None);
        }
        let listener = bind_over(&self.path, &moved)?;
        self.own = inode_at(&self.path);
        tracing::info!(engine = %moved.display(), "serving the default socket");
        Ok(Some(listener))
    }
}

impl Drop for DefaultPath {
    fn drop(&mut self) {
        let restored = if self.is_served() {
            fs::rename(moved(&self.path), &self.path)
        } else {
            recover(&self.path)
        };
        if let Err(error) = restored {
            tracing::error!(%error, "cannot give the default socket back; restart the engine");
        }
    }
}

/// Gives the path back to the engine after an agent that served it has crashed.
pub(super) fn recover(path: &Path) -> io::Result<()> {
    let moved = moved(path);
    if moved == path || !fs::metadata(&moved).is_ok_and(|it| it.file_type().is_socket()) {
        Ok(())
    } else if is_dead(&moved) || inode_at(&moved) == inode_at(path) {
        disk::remove_socket(&moved)
    } else if is_dead(path) {
        fs::rename(moved, path)
    } else {
        Ok(())
    }
}

fn inode_at(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().as_ref().map(inode)
}

fn is_dead(socket: &Path) -> bool {
    UnixStream::connect(socket).is_err_and(|it| {
        matches!(it.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused)
    })
}
