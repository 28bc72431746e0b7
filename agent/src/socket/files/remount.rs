//! Replaces a bind mount in a running container. Needs Linux 5.2.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::{NixPath, libc};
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
        let tree = open_tree(source)?;
        self.inside(move || {
            // Nothing can be mounted on top of a deleted file.
            match umount2(&target, MntFlags::MNT_DETACH) {
                Ok(()) | Err(Errno::EINVAL) => {}
                Err(error) => return Err(error.into()),
            }
            move_mount(&tree, &target)?;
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

/// A bind mount of `source` that is not attached yet.
#[allow(unsafe_code)] // nix lacks this system call
fn open_tree(source: &Path) -> io::Result<OwnedFd> {
    let flags = libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC;
    // SAFETY: the path is a C string that outlives the call.
    let fd = source.with_nix_path(|path| unsafe {
        libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, path.as_ptr(), flags)
    })?;
    // SAFETY: the kernel has just created this descriptor, and nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(Errno::result(fd)? as RawFd) })
}

#[allow(unsafe_code)] // nix lacks this system call
fn move_mount(tree: &OwnedFd, target: &Path) -> nix::Result<()> {
    let (from, flags) =
        (tree.as_raw_fd(), libc::MOVE_MOUNT_F_EMPTY_PATH | libc::MOVE_MOUNT_T_SYMLINKS);
    // SAFETY: both paths are C strings that outlive the call.
    let result = target.with_nix_path(|to| unsafe {
        libc::syscall(libc::SYS_move_mount, from, c"".as_ptr(), libc::AT_FDCWD, to.as_ptr(), flags)
    })?;
    Errno::result(result).map(drop)
}
