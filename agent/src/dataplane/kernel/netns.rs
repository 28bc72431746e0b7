//! Runs work inside another network namespace, on a dedicated thread.
//!
//! Namespaces are per thread: if a runtime worker switched, all its later tasks would run there
//! too. So each piece of work gets a fresh thread that switches, works and ends. Sockets opened
//! there stay in that namespace wherever they are used later.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::linux::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use nix::sched::{CloneFlags, setns};
use tokio::sync::{Semaphore, oneshot};

/// How many namespaces are worked in at once: more threads than cores gain nothing.
const MAX_CONCURRENT: usize = 4;
/// The `statfs` magic number of nsfs.
const NSFS_MAGIC: i64 = 0x6e73_6673;

/// A network namespace, held open.
#[derive(Clone, Debug)]
pub struct Netns {
    file: Arc<File>,
    id: u64,
    /// The device of nsfs, which all namespaces share.
    device: u64,
}

impl Netns {
    /// Opens the namespace behind a path.
    ///
    /// # Errors
    /// `NotFound` while nothing is mounted there yet; else why it cannot be opened.
    pub fn open(path: &Path) -> io::Result<Netns> {
        let file = File::open(path)?;
        #[allow(clippy::unnecessary_cast)] // the type differs between targets
        let kind = nix::sys::statfs::fstatfs(&file)?.filesystem_type().0 as i64;
        if kind != NSFS_MAGIC {
            return Err(io::Error::new(io::ErrorKind::NotFound, "no namespace is mounted here"));
        }
        let metadata = file.metadata()?;
        Ok(Netns { file: Arc::new(file), id: metadata.st_ino(), device: metadata.st_dev() })
    }

    /// The namespace of this process.
    ///
    /// # Errors
    /// When `/proc` is not mounted.
    pub fn own() -> io::Result<Netns> {
        Netns::open(Path::new("/proc/self/ns/net"))
    }

    /// Identifies a namespace for as long as it exists.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The id of the namespace that is mounted at `path`, which may be another one than this. Opens
    /// no file.
    #[must_use]
    pub fn id_at(&self, path: &Path) -> Option<u64> {
        let metadata = std::fs::metadata(path).ok()?;
        (metadata.st_dev() == self.device).then(|| metadata.st_ino())
    }
}

/// Runs work inside namespaces, a few at a time.
#[derive(Clone, Debug)]
pub struct Threads {
    free: Arc<Semaphore>,
}

impl Default for Threads {
    fn default() -> Self {
        Threads { free: Arc::new(Semaphore::new(MAX_CONCURRENT)) }
    }
}

impl Threads {
    /// Does `work` inside a namespace.
    ///
    /// # Errors
    /// The work failed, or the namespace could not be entered.
    pub async fn inside<T: Send + 'static>(
        &self,
        netns: &Netns,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let _turn = self.free.acquire().await.map_err(io::Error::other)?;
        let netns = netns.clone();
        let (done, result) = oneshot::channel();
        std::thread::Builder::new().name("netns".into()).spawn(move || {
            let outcome = setns(netns.file.as_fd(), CloneFlags::CLONE_NEWNET)
                .map_err(io::Error::from)
                .and_then(|()| work());
            // The caller may have stopped waiting.
            let _ = done.send(outcome);
        })?;
        result.await.map_err(io::Error::other)?
    }
}
