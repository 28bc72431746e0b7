//! Finds files that a process can change without changing their times.
//!
//! A write through a memory map sets them only if its page was clean. So a file can keep the times
//! with which restic has read it, and then passes as unchanged in every later snapshot.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use walkdir::WalkDir;
use walkdir::os::unix::MetadataExt as _;

/// Whether a process has a file below `root` in a shared, writable map.
pub(super) fn has_mapped_file(root: &Path) -> bool {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut mapped = BTreeSet::from_iter(processes.flat_map(|it| mapped_by(&it.path())));
    // Spares the walk on most hosts. Other disks may be mounted inside, but none without a device.
    let device = root.metadata().map(|it| it.dev()).ok();
    mapped.retain(|it| Some(it.0) == device || rustix::fs::major(it.0) != 0);
    let mut files = WalkDir::new(root).into_iter().flatten().filter_map(|it| it.metadata().ok());
    !mapped.is_empty() && files.any(|it| mapped.contains(&(it.dev(), it.ino())))
}

/// Devices and inodes. The paths in the list are those of the process's container.
fn mapped_by(process: &Path) -> Vec<(u64, u64)> {
    let list = fs::read(process.join("maps")).unwrap_or_default();
    let list = String::from_utf8_lossy(&list);
    let files = list.lines().filter_map(writable_range).filter_map(|(start, end)| {
        process.join(format!("map_files/{start:x}-{end:x}")).metadata().ok()
    });
    files.map(|it| (it.dev(), it.ino())).collect()
}

fn writable_range(line: &str) -> Option<(u64, u64)> {
    let (range, rest) = line.split_once(' ')?;
    let (start, end) = range.split_once('-')?;
    // SQLite builds this index anew from its log.
    let is_data = matches!(rest.as_bytes(), [_, b'w', _, b's', ..]) && !rest.ends_with("-shm");
    let [start, end] = [start, end].map(|it| u64::from_str_radix(it, 16).ok());
    start.zip(end).filter(|_| is_data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shared_writable_map_counts() {
        for (rest, counts) in [
            ("rw-s 00000000 08:01 12 /data/data.mdb", true),
            ("r--s 00000000 08:01 12 /data/bolt.db", false),
            ("rw-p 00000000 08:01 12 /data/library.so", false),
            ("rw-s 00000000 08:01 12 /data/app.db-shm", false),
        ] {
            let range = writable_range(&format!("00400000-00401000 {rest}"));
            assert_eq!(range, counts.then_some((0x40_0000, 0x40_1000)), "{rest}");
        }
    }
}
