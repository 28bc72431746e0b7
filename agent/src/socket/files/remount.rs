//! Replaces a bind mount in a running container. Needs Linux 5.2.

use std::fs::{self, File, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use rustix::fs::CWD;
use rustix::mount::{MoveMountFlags, OpenTreeFlags, move_mount, open_tree};
use tokio::sync::oneshot;

/// One container's file system must not hold up the others.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct MountNamespace {
    namespace: File,
}

impl MountNamespace {
    pub(super) fn of_container(id: &str, pid: u64) -> io::Result<MountNamespace> {
        let namespace = File::open(format!("/proc/{pid}/ns/mnt"))?;
        let root = File::open(format!("/proc/{pid}/root"))?;
        // The pid may have been reused, or be that of a virtual machine's monitor.
        let is_host = super::inode(&root.metadata()?) == super::inode(&fs::metadata("/")?);
        if is_host || !fs::read_to_string(format!("/proc/{pid}/cgroup"))?.contains(id) {
            return Err(io::Error::other("its process is not visible on this host"));
        }
        Ok(MountNamespace { namespace })
    }

    /// The file at a path of the container, whose links lead to its own files.
    pub(super) async fn metadata(&self, path: PathBuf) -> io::Result<Metadata> {
        self.inside(|| fs::metadata(path)).await
    }

    pub(super) async fn remount(
        &self,
        source: &Path,
        target: PathBuf,
        is_writable: bool,
    ) -> io::Result<()> {
        // A detached copy of the mount, which can be attached in another namespace.
        let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
        let tree = open_tree(CWD, source, flags)?;
        self.inside(move || {
            // Nothing can be mounted on top of a deleted file.
            match umount2(&target, MntFlags::MNT_DETACH) {
                Ok(()) | Err(Errno::EINVAL) => {}
                Err(error) => return Err(error.into()),
            }
            let flags =
                MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_SYMLINKS;
            move_mount(&tree, c"", CWD, &target, flags)?;
            let set = |flags| mount(None::<&str>, &target, None::<&str>, flags, None::<&str>);
            set(MsFlags::MS_PRIVATE)?;
            if !is_writable {
                set(MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY)?;
            }
            Ok(())
        })
        .await
    }

    /// Works on a thread of its own, which ends in the namespace.
    async fn inside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (namespace, (done, result)) = (self.namespace.try_clone()?, oneshot::channel());
        std::thread::Builder::new().name("mntns".into()).spawn(move || {
            let entered = unshare(CloneFlags::CLONE_FS)
                .and_then(|()| setns(namespace, CloneFlags::CLONE_NEWNS));
            // The caller may have stopped waiting.
            let _ = done.send(entered.map_err(io::Error::from).and_then(|()| work()));
        })?;
        tokio::time::timeout(TIMEOUT, result).await?.map_err(io::Error::other)?
    }
}
