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
use model::storage::{VolumeName, data_path, directory};
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

use crate::disk::{self, Care};
use crate::mount_table::{MountEntry, MountTable};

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
    match mount.r#type.as_str() {
        "" | "bind" if !is_exempt => directory(&mount.source),
        _ if !mount.is_local_volume() => None,
        _ => device.map_or_else(|| Some(VolumeName(mount.source.clone())), |it| directory(it)),
    }
}

/// Where the files are, or would be.
pub(crate) fn place_of(name: &VolumeName, engine_root: &Path) -> PathBuf {
    if name.is_directory() {
        return PathBuf::from(&name.0);
    }
    engine_root.join("volumes").join(&name.0).join("_data")
}

/// Whether the mount point is inside of the directory, at a place where mounts come and go.
pub(crate) fn comes_and_goes(point: &Path, directory: &Path) -> bool {
    let is_engine_root = |it: &Path| it.join("volumes/metadata.db").exists();
    let mut between = point.ancestors().skip(1).take_while(|it| it.starts_with(directory));
    between.any(|it| {
        ["/home", "/mnt"].map(Path::new).contains(&it)
            || it.starts_with("/media")
            || is_engine_root(it)
    })
}

/// The disk that the directory is on and, for a writer, the permanent ones inside of it.
pub(crate) fn mounted(mounts: &MountTable, path: &Path, writes: bool) -> Vec<MountEntry> {
    let path = resolve(path);
    let mut disks = mounts.disks_of(&path);
    disks.retain(|it| {
        let is_temporary = || it.may_be_removable(&path) || comes_and_goes(&it.point, &path);
        (writes || path.starts_with(&it.point))
            && (!is_temporary() || in_fstab().contains(&*it.point.to_string_lossy()))
            && is_mounted(&it.point)
    });
    disks
}

/// Lists disks that a task uses.
pub(crate) fn note(list: &Path, disks: &[MountEntry]) {
    if let Err(error) = add(list, &disks.iter().map(|it| it.point.display().to_string()).collect())
    {
        tracing::warn!(%error, "cannot list the data disks");
    }
}

/// The mount point of the disk that it is on. `None` for the root disk.
pub(crate) fn disk_of(mounts: &MountTable, path: &Path) -> Option<String> {
    let point = mounted(mounts, path, false).pop()?.point.display().to_string();
    (point.len() <= MAX_PATH).then_some(point)
}

pub(crate) fn listed(list: &Path) -> io::Result<BTreeSet<String>> {
    let bytes = disk::read(list)?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.lines().filter(|it| it.starts_with('/')).map(str::to_owned).collect())
}

fn add(list: &Path, points: &BTreeSet<String>) -> io::Result<()> {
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
    fn every_mount_of_local_data_is_guarded() {
        use serde_json::json;
        let device =
            |kind: &str| json!({"DriverConfig": {"Options": {"type": kind, "device": "/srv"}}});
        for (mount, name) in [
            (json!({"Type": "bind", "Source": "/srv/db"}), Some("/srv/db")),
            (json!({"Type": "volume", "Source": "v"}), Some("v")),
            (
                json!({"Type": "volume", "Source": "v", "VolumeOptions": device("none")}),
                Some("/srv"),
            ),
            (json!({"Type": "volume", "Source": "v", "VolumeOptions": device("nfs")}), None),
            (
                json!({"Type": "bind", "Source": "/srv", "BindOptions": {"Propagation": "rslave"}}),
                None,
            ),
            (json!({"Type": "bind", "Source": "/"}), None),
            (json!({"Type": "tmpfs"}), None),
        ] {
            let mount: Mount = serde_json::from_value(mount).expect("a mount");
            assert_eq!(guarded_data(&mount).map(|it| it.0).as_deref(), name);
        }
    }

    #[test]
    fn mounts_of_users_and_of_the_engine_come_and_go() -> io::Result<()> {
        let of = |point: &str, tree: &str| comes_and_goes(Path::new(point), Path::new(tree));
        assert!(of("/mnt/usb", "/mnt") && of("/media/alice/usb", "/media/alice"));
        assert!(!of("/mnt/app/db", "/mnt/app") && !of("/media/disk", "/media/disk"));
        let home = tempfile::tempdir()?;
        disk::write(&home.path().join("docker/volumes/metadata.db"), b"", Care::Quick)?;
        let volume = home.path().join("docker/volumes/v/_data");
        assert!(comes_and_goes(&volume, home.path()));
        assert!(!comes_and_goes(&volume.join("wal"), &volume));
        Ok(())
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
