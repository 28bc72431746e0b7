//! Disk space that only the log can use, so that a manager on a full disk still takes the command
//! that removes the culprit.
//!
//! The blocks are allocated to the database's own file, past its end. A separate file that is deleted
//! in need would not do: the culprit would take its blocks first.

use std::fs::File;
use std::io;
use std::ops::Bound;
use std::path::Path;

use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};
use rustix::fs::{FallocateFlags, fallocate, fstatvfs};

/// Several of the largest entries, or some ten thousand usual ones.
const RESERVE: u64 = 32 << 20;

/// The database's file, with the reserve behind it.
#[derive(Debug)]
pub(super) struct ReservedFile {
    backend: FileBackend,
    file: File,
}

impl ReservedFile {
    pub(super) fn open(path: &Path) -> io::Result<ReservedFile> {
        let file = File::options().read(true).write(true).open(path)?;
        let opened = ReservedFile { backend: FileBackend::new(file.try_clone()?), file };
        opened.refill(opened.file.metadata()?.len());
        Ok(opened)
    }

    /// A failure is no reason to stop: the disk is full already, or its file system allocates nothing
    /// in advance.
    fn refill(&self, length: u64) {
        let _ = fallocate(&self.file, FallocateFlags::KEEP_SIZE, 0, length + RESERVE);
    }

    fn is_disk_full(&self) -> bool {
        fstatvfs(&self.file).is_ok_and(|it| it.f_bavail * it.f_frsize < RESERVE)
    }
}

macro_rules! forward_locks {
    ($($name:ident -> $output:ty),+) => {
        $(fn $name(&self, start: Bound<u64>, end: Bound<u64>) -> Result<$output, BackendError> {
            self.backend.$name(start, end)
        })+
    };
}

impl StorageBackend for ReservedFile {
    /// Truncation releases the reserve, so on a full disk the end is only zeroed. redb opens such a
    /// file as one whose truncation a crash has prevented.
    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        let zeroed = FallocateFlags::ZERO_RANGE | FallocateFlags::KEEP_SIZE;
        let surplus = self.len()?.checked_sub(length).filter(|_| self.is_disk_full());
        if !surplus.is_some_and(|it| it == 0 || fallocate(&self.file, zeroed, length, it).is_ok()) {
            self.backend.set_len(length)?;
            self.refill(length);
        }
        Ok(())
    }

    fn len(&self) -> Result<u64, BackendError> {
        self.backend.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.backend.read(offset, out)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.backend.write(offset, data)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.backend.sync_data()
    }

    fn close(&self) -> Result<(), BackendError> {
        self.backend.close()
    }

    forward_locks!(
        try_lock_range -> bool,
        try_lock_shared_range -> bool,
        query_lock_range -> bool,
        lock_range -> (),
        lock_shared_range -> (),
        unlock_range -> ()
    );
}
