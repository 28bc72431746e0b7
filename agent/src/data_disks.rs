//! The disks that this host's data lies on or contains. No data is used while one of them is not
//! mounted, because what is below a mount point would pass for it.
//!
//! The host lists their mount points in a text file, which outlives `leave`. Only a user takes a
//! line out, when its disk is gone for good.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use model::spec::Mount;
use model::storage::{VolumeName, data_path};
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

use crate::disk::{self, Care};
use crate::mount_table::MountTable;

/// In the agent's data directory.
pub(crate) const LIST: &str = "data-disks";
/// Keeps a generation within one extended attribute.
const MAX_PATH: usize = 512;

/// Also that of a bind mount. Kernels before 5.8 never say so.
pub(crate) fn is_mount_root(path: &Path) -> bool {
    statx(CWD, path, AtFlags::empty(), StatxFlags::empty())
        .is_ok_and(|it| it.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

fn is_mounted(path: &Path) -> bool {
    let device = |it: &Path| it.metadata().ok().map(|it| it.dev());
    is_mount_root(path) || device(path) != device(&path.join(".."))
}

/// Follows a link as a mount does, also while its target is being replaced.
pub(crate) fn resolve(path: &Path) -> PathBuf {
    let dangling = |_| path.read_link().map(|target| path.with_file_name(target));
    path.canonicalize().or_else(dangling).unwrap_or_else(|_| path.to_owned())
}

/// The name under which the managers know a mount's source.
pub(crate) fn name_of(source: &str) -> VolumeName {
    let path = data_path(source).filter(|it| it.has_root());
    VolumeName(path.map_or_else(|| source.to_owned(), |it| it.to_string_lossy().into_owned()))
}

/// The data whose disks the mount needs. `None` if it lets disks come and go, or leaves them out.
pub(crate) fn guarded_data(mount: &Mount) -> Option<VolumeName> {
    let is_exempt = mount.bind_options.as_ref().is_some_and(|it| {
        it.non_recursive || it.propagation.ends_with("slave") || it.propagation.ends_with("shared")
    });
    let driver = mount.volume_options.as_ref().and_then(|it| it.driver_config.as_ref());
    let device = driver.and_then(|it| it.options.get("device"));
    (!is_exempt).then(|| name_of(device.unwrap_or(&mount.source)))
}

/// Where the files are, or would be.
pub(crate) fn place_of(name: &VolumeName, engine_root: &Path) -> PathBuf {
    if name.is_directory() {
        return PathBuf::from(&name.0);
    }
    engine_root.join("volumes").join(&name.0).join("_data")
}

/// The mount points of the disks that the directory is on or contains.
pub(crate) fn mounted(directory: &Path) -> BTreeSet<String> {
    let disks = MountTable::of("self").disks_of(&resolve(directory)).into_iter();
    disks.filter(|it| is_mounted(&it.point)).map(|it| it.point.display().to_string()).collect()
}

/// The mount point of the disk that it is on. `None` for the root disk.
pub(crate) fn disk_of(mounts: &MountTable, directory: &Path) -> Option<String> {
    let path = resolve(directory);
    let disk = mounts.disks_of(&path).into_iter().find(|it| path.starts_with(&it.point))?;
    let point = disk.point.display().to_string();
    (point.len() <= MAX_PATH && is_mounted(&disk.point)).then_some(point)
}

/// Those of the listed mount points that a start needs. `is_ours` says whether this cluster wrote
/// the directory's generation, if it has one.
pub(crate) fn needed(
    listed: BTreeSet<String>,
    fstab: &BTreeSet<String>,
    is_ours: Option<bool>,
    is_exclusive: bool,
) -> BTreeSet<String> {
    match is_ours {
        Some(false) => &listed | fstab,
        // The directory itself is there, and a disk inside of it may have been a USB stick.
        Some(true) if !is_exclusive => &listed & fstab,
        _ => listed,
    }
}

pub(crate) fn listed(list: &Path) -> io::Result<BTreeSet<String>> {
    let bytes = disk::read(list)?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.lines().filter(|it| it.starts_with('/')).map(str::to_owned).collect())
}

pub(crate) fn add(list: &Path, points: &BTreeSet<String>) -> io::Result<()> {
    static WRITING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    let _held = WRITING.lock();
    let known = listed(list)?;
    if points.is_subset(&known) {
        return Ok(());
    }
    let text = String::from_iter(known.union(points).map(|it| format!("{it}\n")));
    disk::write(list, text.as_bytes(), Care::Durable)
}

/// It stands in for the list where the data is older than this host's agent.
pub(crate) fn in_fstab() -> BTreeSet<String> {
    parse_fstab(&String::from_utf8_lossy(&std::fs::read("/etc/fstab").unwrap_or_default()))
}

fn parse_fstab(text: &str) -> BTreeSet<String> {
    // Installers list an optical drive inside of /media.
    let entries =
        text.lines().filter(|it| !it.trim_start().starts_with('#') && !it.contains("iso9660"));
    let points = entries.filter_map(|it| it.split_whitespace().nth(1));
    points.filter(|it| *it != "/").map(|it| it.replace("\\040", " ")).collect()
}

/// Those of the mount points that lack their disk, and that one of the paths is on or has inside.
pub(crate) fn unmounted(mut points: BTreeSet<String>, paths: &[PathBuf]) -> BTreeSet<String> {
    // Any part of a path may be a link to the disk.
    let parts = Vec::from_iter(paths.iter().flat_map(|it| it.ancestors()).map(resolve));
    let wholes = Vec::from_iter(paths.iter().map(|it| resolve(it)));
    points.retain(|point| {
        let point = Path::new(point);
        let is_inside = wholes.iter().any(|it| point.starts_with(it));
        (is_inside || parts.iter().any(|it| it.starts_with(point))) && !is_mounted(point)
    });
    points
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_disks_of_the_data_are_named() {
        let fstab =
            "a / ext4\n#b /absent xfs\nc\t/absent/my\\040disk xfs\nd /absent/my xfs\ne none swap";
        let found = unmounted(parse_fstab(fstab), &["/absent/my disk/db".into()]);
        assert_eq!(Vec::from_iter(found), ["/absent/my disk"]);
        let fstab = "a /absent/db xfs noauto\nb /absent/cdrom udf,iso9660 noauto\nc /proc proc";
        assert_eq!(Vec::from_iter(unmounted(parse_fstab(fstab), &["/".into()])), ["/absent/db"]);
    }

    #[test]
    fn removable_disk_holds_only_a_database_and_data_that_is_not_recognised() {
        let set = |points: [&str; 2]| BTreeSet::from(points.map(str::to_owned));
        let of = |is_ours, is_exclusive| {
            String::from_iter(needed(
                set(["/a", "/usb"]),
                &set(["/a", "/b"]),
                is_ours,
                is_exclusive,
            ))
        };
        assert_eq!(of(Some(true), false), "/a");
        assert_eq!([of(Some(true), true), of(None, false)], ["/a/usb"; 2]);
        assert_eq!(of(Some(false), false), "/a/b/usb");
    }

    #[test]
    fn disk_stays_listed_until_a_user_takes_it_out() -> io::Result<()> {
        let home = tempfile::tempdir()?;
        let list = home.path().join(LIST);
        for point in ["/old", "/new"] {
            add(&list, &[point.to_owned()].into())?;
        }
        assert_eq!(std::fs::read_to_string(&list)?, "/new\n/old\n");
        std::fs::write(&list, "/new\n\n#/old\n")?;
        assert_eq!(Vec::from_iter(listed(&list)?), ["/new"]);
        Ok(())
    }
}
