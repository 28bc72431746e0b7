//! Unpacks the archive of a copied bind mount.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::symlink;
use std::path::{Component, Path};

use model::archive::{Archive, Kind};

use super::files::{FilesError, broken, make_dir, set_access};
use super::security::Access;

/// Creates `root`, whole or not at all. If it exists it is left alone: a container may be using it.
pub(super) fn unpack(
    archive: &Archive,
    root: &Path,
    owner: (u32, u32),
    access: Access,
) -> Result<(), FilesError> {
    if root.exists() {
        return Ok(());
    }
    let staging = root.with_extension("new");
    if staging.exists() {
        fs::remove_dir_all(&staging).map_err(|error| broken(&staging, error))?;
    }
    make_dir(&staging)?;
    let tree = staging.join("tree");
    for (name, entry) in archive.entries() {
        let path = if name.is_empty() { tree.clone() } else { tree.join(name) };
        let created = match entry.kind {
            Kind::File => fs::write(&path, &entry.content),
            Kind::Directory => fs::create_dir(&path),
            Kind::Symlink => symlink(OsStr::from_bytes(&entry.content), &path),
        };
        created.map_err(|error| broken(&path, error))?;
        let mode = (entry.kind != Kind::Symlink).then_some(u32::from(entry.mode));
        set_access(&path, owner, mode, access)?;
    }
    fs::rename(&tree, root).and_then(|()| fs::remove_dir(&staging)).map_err(|e| broken(root, e))
}

/// Creates the mount point of a mount inside a copy, which the engine cannot do in a read-only
/// mount. Stops at a link: its target is a path in the container, not on this host.
pub(super) fn mount_point(
    root: &Path,
    below: &Path,
    is_file: impl Fn() -> bool,
    access: Access,
) -> Result<(), FilesError> {
    let mut path = root.to_owned();
    let mut names = below.components().peekable();
    while let Some(Component::Normal(name)) = names.next() {
        if !path.symlink_metadata().is_ok_and(|found| found.is_dir()) {
            break;
        }
        path.push(name);
        if path.symlink_metadata().is_err() {
            let is_file = names.peek().is_none() && is_file();
            let created = if is_file { fs::write(&path, "") } else { fs::create_dir(&path) };
            created.map_err(|error| broken(&path, error))?;
            set_access(&path, (0, 0), Some(0o755), access)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn unpack_keeps_modes_and_follows_no_link() {
        let home = tempfile::tempdir().expect("a directory");
        let (root, outside) = (home.path().join("0"), home.path().join("outside"));
        make_dir(&outside).expect("created");
        let me = outside.metadata().expect("there");
        let access = Access { uid: me.uid(), gid: me.gid(), labelled: false };
        let mut archive = Archive::default();
        archive.add_with_parents("bin/run", Kind::File, b"#!/bin/sh".to_vec()).expect("valid");
        archive.add("key", Kind::File, 0o600, Vec::new()).expect("valid");
        archive
            .add("link", Kind::Symlink, 0, outside.as_os_str().as_bytes().to_vec())
            .expect("valid");
        for _ in 0..2 {
            unpack(&archive, &root, (0, 0), access).expect("unpacked");
            for below in ["etc/token", "link/token", "../outside/token"] {
                mount_point(&root, Path::new(below), || true, access).expect("no error");
            }
        }
        let mode = |name: &str| root.join(name).metadata().expect("there").mode() & 0o7777;
        assert_eq!(["bin/run", "key", "link"].map(mode), [0o755, 0o600, 0o700]);
        assert!(root.join("etc/token").is_file() && !outside.join("token").exists());
    }
}
