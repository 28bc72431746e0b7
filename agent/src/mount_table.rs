//! Reads what a process has mounted, without asking any of those file systems.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// File systems that several hosts mount. `fuse.` is left out of the names.
const NETWORK_FILE_SYSTEMS: &[&str] = &[
    "beegfs",
    "ceph",
    "ceph-fuse",
    "cifs",
    "gcsfuse",
    "gfs2",
    "glusterfs",
    "gpfs",
    "juicefs",
    "lustre",
    "mfs",
    "nfs",
    "nfs4",
    "ocfs2",
    "rclone",
    "s3fs",
    "seaweedfs",
    "smb3",
    "sshfs",
];
/// File systems that keep no data of their own.
const TRANSIENT_FILE_SYSTEMS: &[&str] = &[
    "autofs", "devpts", "devtmpfs", "iso9660", "nsfs", "overlay", "proc", "ramfs", "squashfs",
    "sysfs", "tmpfs",
];

#[derive(Clone, PartialEq)]
pub(crate) struct MountEntry {
    pub(crate) point: PathBuf,
    device: String,
    /// The directory of the device that is mounted.
    root: PathBuf,
    kind: String,
}

impl MountEntry {
    /// Whether it looks like a USB stick or a user's own mount, inside of a service's directory.
    pub(crate) fn may_be_removable(&self, directory: &Path) -> bool {
        let kinds = ["exfat", "fuse", "fuseblk", "ntfs3", "rclone", "sshfs", "udf", "vfat"];
        !directory.starts_with(&self.point) && kinds.contains(&self.kind.as_str())
    }
}

/// In the order in which they were mounted.
pub(crate) struct MountTable(Vec<MountEntry>);

impl MountTable {
    /// Of a pid or `self`. It is empty if the process is gone.
    pub(crate) fn of(process: impl std::fmt::Display) -> MountTable {
        let bytes = std::fs::read(format!("/proc/{process}/mountinfo")).unwrap_or_default();
        MountTable::parse(&String::from_utf8_lossy(&bytes))
    }

    fn parse(text: &str) -> MountTable {
        let entries = text.lines().filter_map(|line| {
            let (mount, file_system) = line.split_once(" - ")?;
            let mut fields = mount.split(' ').skip(2).map(|it| it.replace("\\040", " "));
            let (device, root, point) = (fields.next()?, fields.next()?, fields.next()?);
            let kind = file_system.split(' ').next()?.trim_start_matches("fuse.").to_owned();
            // The root is always there, and a host that boots from the network has it for itself.
            (point != "/").then(|| MountEntry {
                point: point.into(),
                device,
                root: root.into(),
                kind,
            })
        });
        MountTable(entries.collect())
    }

    fn around(&self, path: &Path) -> Option<&MountEntry> {
        path.ancestors().find_map(|point| self.0.iter().rfind(|it| it.point == point))
    }

    pub(crate) fn inside(&self, path: &Path) -> impl Iterator<Item = &MountEntry> {
        self.0.iter().filter(move |it| it.point.starts_with(path) && it.point != path)
    }

    pub(crate) fn has_point(&self, point: &Path) -> bool {
        self.0.iter().any(|it| it.point == point)
    }

    pub(crate) fn is_shared(&self, path: &Path) -> bool {
        self.around(path).is_some_and(|it| NETWORK_FILE_SYSTEMS.contains(&it.kind.as_str()))
    }

    /// The disk that the path is on, and then those inside of it.
    pub(crate) fn disks_of(&self, path: &Path) -> Vec<MountEntry> {
        let all = self.inside(path).chain(self.around(path));
        let topmost = BTreeMap::from_iter(all.map(|it| (&it.point, it))).into_values();
        // ZFS mounts a snapshot for as long as someone looks into it.
        let lasting = topmost.filter(|it| it.point.iter().all(|part| part != ".zfs"));
        lasting.filter(|it| !TRANSIENT_FILE_SYSTEMS.contains(&it.kind.as_str())).cloned().collect()
    }

    /// The mount point of one of the host's `disks` that this container does not have at `target`.
    pub(crate) fn lacks<'a>(&self, target: &Path, disks: &'a [MountEntry]) -> Option<&'a Path> {
        // The process of a sandbox shows none of its container's mounts.
        self.has_point(target).then_some(())?;
        let has = |disk: &MountEntry| {
            let mut own = self.0.iter().filter(|it| it.point.starts_with(target));
            own.any(|it| it.device == disk.device && it.root.starts_with(&disk.root))
        };
        disks.iter().find(|it| !has(it)).map(|it| it.point.as_path())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: &str = "1 0 8:1 / / rw - ext4 a\n2 1 0:2 / /my\\040nas rw - autofs b\n\
        3 2 0:3 / /my\\040nas rw shared:1 - nfs4 b\n4 3 8:2 / /my\\040nas/ssd rw - xfs c\n\
        5 1 0:5 / /g rw - fuse.glusterfs d\n6 1 8:3 / /srv rw - xfs e\n\
        7 6 8:4 / /srv/db/wal rw - xfs f\n8 6 0:8 / /srv/db/tmp rw - tmpfs g";

    #[test]
    fn nearest_mount_decides_whether_path_is_shared() {
        let paths = ["/srv", "/my nas/db", "/my nas/ssd/db", "/g", "/gx"];
        let shared = paths.map(|path| MountTable::parse(HOST).is_shared(Path::new(path)));
        assert_eq!(shared, [false, true, false, true, false]);
    }

    #[test]
    fn inner_disk_is_removable_by_its_format() {
        let table =
            MountTable::parse("1 0 8:1 / /mnt/a/db rw - xfs a\n2 0 8:2 / /mnt/a/usb rw - vfat b");
        let of = |directory: &str| {
            let disks = table.disks_of(Path::new(directory));
            Vec::from_iter(disks.iter().map(|it| it.may_be_removable(Path::new(directory))))
        };
        assert_eq!(of("/mnt/a"), [false, true]);
        assert_eq!(of("/mnt/a/usb"), [false]);
    }

    #[test]
    fn container_lacks_the_disks_that_were_mounted_after_its_start() {
        let disks = MountTable::parse(HOST).disks_of(Path::new("/srv/db"));
        for (container, lacked) in [
            ("1 0 8:1 /srv/db /d rw - ext4 a", Some("/srv")),
            ("1 0 8:3 /db /d rw - xfs e", Some("/srv/db/wal")),
            ("1 0 8:3 /db /d rw - xfs e\n2 1 8:4 / /d/wal rw - xfs f", None),
            ("", None),
        ] {
            let found = MountTable::parse(container).lacks(Path::new("/d"), &disks);
            assert_eq!(found, lacked.map(Path::new));
        }
    }
}
