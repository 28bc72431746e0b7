//! Finds the disk that a directory is on, and the disks that should be mounted but are not.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statfs, statx};

/// Keeps a generation within one extended attribute.
const MAX_PATH: usize = 512;
const TMPFS_MAGIC: i128 = 0x0102_1994;

/// Also that of a bind mount. Kernels before 5.8 never say so.
pub(crate) fn is_mount_root(path: &Path) -> bool {
    statx(CWD, path, AtFlags::empty(), StatxFlags::empty())
        .is_ok_and(|it| it.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

fn is_mounted(path: &Path) -> bool {
    let device = |it: &Path| it.metadata().ok().map(|it| it.dev());
    is_mount_root(path) || device(path) != device(&path.join(".."))
}

/// Its mount point. `None` for the root disk, and for memory, which no mount brings back.
pub(crate) fn disk_of(directory: &Path) -> Option<String> {
    let path = directory.canonicalize().ok()?;
    let point = path.ancestors().find(|it| it.parent().is_some() && is_mounted(it))?;
    let is_memory = i128::from(statfs(point).ok()?.f_type) == TMPFS_MAGIC;
    point.to_str().filter(|it| !is_memory && it.len() <= MAX_PATH).map(str::to_owned)
}

/// Follows a link as a mount does, also while its target is being replaced.
pub(crate) fn resolve(path: &Path) -> PathBuf {
    let dangling = |_| path.read_link().map(|target| path.with_file_name(target));
    path.canonicalize().or_else(dangling).unwrap_or_else(|_| path.to_owned())
}

/// Of the `recorded` mount points, and of those in fstab that one of the paths is on or has inside.
pub(crate) fn unmounted(paths: &[PathBuf], recorded: Vec<String>) -> BTreeSet<String> {
    let fstab = std::fs::read("/etc/fstab").unwrap_or_default();
    unmounted_in(&String::from_utf8_lossy(&fstab), paths, recorded)
}

fn unmounted_in(fstab: &str, paths: &[PathBuf], recorded: Vec<String>) -> BTreeSet<String> {
    // Any part of a path may be a link to the disk.
    let parts = Vec::from_iter(paths.iter().flat_map(|it| it.ancestors()).map(resolve));
    let wholes = Vec::from_iter(paths.iter().map(|it| resolve(it)));
    let entries = fstab.lines().filter(|it| !it.trim_start().starts_with('#'));
    let listed = entries.filter_map(|entry| {
        let point = entry.split_whitespace().nth(1)?.replace("\\040", " ");
        // Installers list an optical drive inside of /media.
        let is_inside =
            !entry.contains("iso9660") && wholes.iter().any(|it| Path::new(&point).starts_with(it));
        (point != "/" && (is_inside || parts.iter().any(|it| it.starts_with(&point))))
            .then_some(point)
    });
    listed.chain(recorded).filter(|it| !is_mounted(Path::new(it))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_disks_of_the_data_are_named() {
        let fstab =
            "a / ext4\n#b /absent xfs\nc\t/absent/my\\040disk xfs\nd /absent/my xfs\ne none swap";
        let recorded = vec!["/proc".to_owned(), "/absent/old".to_owned()];
        let found = unmounted_in(fstab, &["/absent/my disk/db".into()], recorded);
        assert_eq!(Vec::from_iter(found), ["/absent/my disk", "/absent/old"]);
        let fstab = "a /absent/db xfs noauto\nb /absent/cdrom udf,iso9660 user,noauto";
        let inside = unmounted_in(fstab, &["/absent".into()], Vec::new());
        assert_eq!(Vec::from_iter(inside), ["/absent/db"]);
        assert_eq!(disk_of(Path::new("/proc/self")).as_deref(), Some("/proc"));
        assert_eq!(disk_of(Path::new("/")), None);
    }
}
