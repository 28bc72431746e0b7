//! The kernel's calls for loop devices, and for stopping ext4 without a last write.

#![allow(unsafe_code)] // both are controlled by ioctl only

use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::PathBuf;

use anyhow::Context;
use nix::errno::Errno;

/// Hands out loop devices.
pub(in super::super) const LOOP_CONTROL: &str = "/dev/loop-control";
/// `LO_FLAGS_AUTOCLEAR`: the device lets go of its file when its last user has gone.
const AUTOCLEAR: u32 = 4;
/// `EXT4_GOING_FLAGS_NOLOGFLUSH`: neither data nor the journal is written.
const NO_LOG_FLUSH: u32 = 2;

/// `struct loop_config` of `linux/loop.h`; the fields that stay zero are not spelled out.
#[derive(Default)]
#[repr(C)]
struct LoopConfig {
    fd: i32,
    before_flags: [u32; 14],
    flags: u32,
    after_flags: [u64; 30],
}

nix::ioctl_none_bad!(loop_get_free, 0x4C82);
nix::ioctl_write_ptr_bad!(loop_configure, 0x4C0A, LoopConfig);
nix::ioctl_read!(ext4_shutdown, b'X', 125, u32);

/// A loop device, which lasts as long as this value or a mount of it.
pub(super) struct LoopDevice {
    pub path: PathBuf,
    _open: File,
}

/// Attaches a file to a free loop device, which keeps the open file and so its lock.
pub(super) fn attach(image: &File) -> anyhow::Result<LoopDevice> {
    let control =
        File::open(LOOP_CONTROL).with_context(|| format!("cannot open {LOOP_CONTROL}"))?;
    let config = LoopConfig { fd: image.as_raw_fd(), flags: AUTOCLEAR, ..LoopConfig::default() };
    // Each further round means that somebody else took the device first.
    for _ in 0..1000 {
        // SAFETY: the descriptor is open, and the call takes no argument.
        let number = unsafe { loop_get_free(control.as_raw_fd()) }.context("no loop device")?;
        let path = PathBuf::from(format!("/dev/loop{number}"));
        let device = File::options().read(true).write(true).open(&path);
        let device = device.with_context(|| format!("cannot open {}", path.display()))?;
        // SAFETY: both descriptors are open, and `config` has the kernel's layout.
        match unsafe { loop_configure(device.as_raw_fd(), &raw const config) } {
            Err(Errno::EBUSY) => {}
            configured => {
                configured.with_context(|| format!("cannot set up {}", path.display()))?;
                return Ok(LoopDevice { path, _open: device });
            }
        }
    }
    anyhow::bail!("no loop device stays free")
}

/// Stops the whole file system that the file is on: what it has not written yet, it never will.
pub(super) fn shut_down(file: &File) -> nix::Result<()> {
    let mut flags = NO_LOG_FLUSH;
    // SAFETY: the descriptor is open, and the call reads one `u32`.
    unsafe { ext4_shutdown(file.as_raw_fd(), &raw mut flags) }.map(drop)
}
