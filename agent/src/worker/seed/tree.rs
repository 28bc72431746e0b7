//! Reads and writes below a mount's source, which containers may change at any time.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown, lchown, symlink};
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER;
use model::archive::{Entry, Kind, MAX_BYTES};
use rustix::fs::{Mode, OFlags, XattrFlags, lgetxattr, lsetxattr};
use sha2::{Digest as _, Sha256};

use super::manifest::Manifest;
use super::owners::{Applied, Transfer};

const APPLIED: &str = "trusted.swarmctl.owner";
const TEMPORARY: &str = ".swarmctl-new";

/// A container may have the file mounted or open, and after a rename its writes would be lost.
/// If this is cut off, the file is reported as a conflict.
pub(super) fn overwrite(mut file: File, entry: &Entry) -> io::Result<()> {
    file.write_all(&entry.content)?;
    file.set_len(entry.content.len() as u64)?;
    file.set_permissions(Permissions::from_mode(entry.mode.into()))?;
    file.sync_all()
}

pub(super) fn digest(kind: Kind, content: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::new().chain_update([kind as u8]).chain_update(content).finalize())
}

/// A container may turn any name below the root into a link at any time, so none is followed.
pub(super) struct Tree {
    parent: PathBuf,
    name: PathBuf,
}

impl Tree {
    pub(super) fn at(root: &Path) -> io::Result<Self> {
        let root = crate::disk::if_found(root.canonicalize())?.unwrap_or_else(|| root.to_owned());
        let (parent, name) = root.parent().zip(root.file_name()).ok_or(ErrorKind::InvalidInput)?;
        fs::create_dir_all(parent)?;
        Ok(Self { parent: parent.to_owned(), name: name.into() })
    }

    /// The directory of an entry, and a path to the entry that holds while that is open.
    fn find(&self, name: &str, creates: bool) -> io::Result<(File, PathBuf)> {
        let mut directory = File::open(&self.parent)?;
        let mut path = inside(&directory).join(&self.name);
        for part in name.split('/').filter(|it| !it.is_empty()) {
            if creates && path.symlink_metadata().is_err() {
                fs::create_dir(&path)?;
            }
            directory = open(&path, OFlags::DIRECTORY)?;
            path = inside(&directory).join(part);
        }
        Ok((directory, path))
    }

    /// A container can write to it, so its paths are not trusted.
    pub(super) fn manifest(&self, name: &str) -> Option<Manifest> {
        let (_open, path) = self.find(name, false).ok()?;
        let mut file = open(&path, OFlags::NONBLOCK).ok()?.take(2 * MAX_BYTES as u64);
        let mut text = Vec::new();
        file.read_to_end(&mut text).ok()?;
        let mut manifest = Manifest::parse(&text)?;
        manifest.files.retain(|name, _| name.split('/').all(|it| !matches!(it, "." | "..")));
        Some(manifest)
    }

    /// `None` if nothing is there.
    pub(super) fn digest(&self, name: &str) -> io::Result<Option<String>> {
        let found = self.find(name, false).and_then(|(_open, path)| {
            let metadata = path.symlink_metadata()?;
            let mut content = Vec::new();
            Ok(if metadata.is_symlink() {
                digest(Kind::Symlink, path.read_link()?.as_os_str().as_bytes())
            } else if metadata.is_dir() {
                digest(Kind::Directory, &content)
            } else if metadata.is_file() {
                open(&path, OFlags::NONBLOCK)?.take(MAX_BYTES as u64).read_to_end(&mut content)?;
                digest(Kind::File, &content)
            } else {
                String::new()
            })
        });
        match found {
            Err(error) if error.kind() == ErrorKind::NotADirectory => Ok(None),
            found => crate::disk::if_found(found),
        }
    }

    pub(super) fn applied(&self, name: &str) -> Option<Applied> {
        let ((_open, path), mut buffer) = (self.find(name, false).ok()?, [0; 2048]);
        let length = lgetxattr(&path, APPLIED, &mut buffer[..]).ok()?;
        serde_json::from_slice(&buffer[..length]).ok()
    }

    pub(super) fn set_applied(&self, applied: &Applied) -> io::Result<()> {
        let (_open, path) = self.find("", false)?;
        Ok(lsetxattr(&path, APPLIED, &serde_json::to_vec(applied)?, XattrFlags::empty())?)
    }

    /// Leaves out the sources of other mounts, which have their own permissions.
    pub(super) fn hand_over(&self, names: &[String], transfer: &Transfer) -> io::Result<()> {
        let inner = names.iter().filter(|it| !it.is_empty() && self.applied(it).is_some());
        let inner = Vec::from_iter(inner);
        let own =
            names.iter().filter(|name| !inner.iter().any(|it| Path::new(name).starts_with(it)));
        for (_open, path) in own.filter_map(|it| self.find(it, false).ok()) {
            let Ok(found) = path.symlink_metadata() else { continue };
            let is_fresh = found.uid() == transfer.root;
            let owner = transfer.owner.filter(|_| is_fresh || transfer.takes_all);
            if let Some((uid, gid)) = owner.filter(|it| *it != (found.uid(), found.gid())) {
                lchown(&path, Some(uid), Some(gid))?;
            }
            let granted = transfer.granted;
            let granted = if found.is_dir() { granted.write_mode } else { granted.file_write_mode };
            // Who may not read an entry does not get to write it.
            let added = granted & (found.mode() & 0o044) >> 1 & !found.mode();
            let removed = transfer.revoked & !granted & found.mode();
            if added | removed != 0 && (is_fresh || transfer.opens_all) && !found.is_symlink() {
                let mode = Permissions::from_mode(found.mode() & 0o777 & !removed | added);
                open(&path, OFlags::NONBLOCK)?.set_permissions(mode)?;
            }
        }
        Ok(())
    }

    /// Whether it is a journal of SQLite, or has one here. Those of two histories destroy each other.
    pub(super) fn is_part_of_sqlite(&self, name: &str) -> bool {
        let exists = |name: &str| {
            self.find(name, false).is_ok_and(|(_open, it)| it.symlink_metadata().is_ok())
        };
        if name.is_empty() {
            return crate::sqlite_files::may_have_journal(&self.parent.join(&self.name));
        }
        model::storage::SQLITE_JOURNALS.iter().any(|suffix| {
            name.strip_suffix(suffix).is_some_and(exists) || exists(&format!("{name}{suffix}"))
        })
    }

    /// The permissions of a regular file.
    pub(super) fn file_mode(&self, name: &str) -> Option<u16> {
        let (_open, path) = self.find(name, false).ok()?;
        let metadata = path.symlink_metadata().ok().filter(fs::Metadata::is_file)?;
        u16::try_from(metadata.mode() & 0o777).ok()
    }

    /// `None` unless it is a file, and no running program.
    pub(super) fn writable(&self, name: &str) -> Option<File> {
        let (_open, path) = self.find(name, false).ok()?;
        let file = open(&path, OFlags::WRONLY | OFlags::NONBLOCK).ok()?;
        file.metadata().ok()?.is_file().then_some(file)
    }

    /// A directory with other files stays.
    pub(super) fn remove(&self, name: &str) -> io::Result<()> {
        let (_open, path) = self.find(name, false)?;
        match fs::remove_file(&path).or_else(|_| fs::remove_dir(&path)) {
            Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => Ok(()),
            removed => removed,
        }
    }

    /// An entrypoint may have changed the owner of the entry that this replaces.
    pub(super) fn write(&self, name: &str, entry: &Entry, owner: (u32, u32)) -> io::Result<()> {
        let (directory, path) = self.find(name, true)?;
        let found = path.symlink_metadata().ok();
        let (uid, gid) = found.as_ref().map_or(owner, |it| (it.uid(), it.gid()));
        let finish = |file: &File| {
            fchown(file, Some(uid), Some(gid))?;
            file.set_permissions(Permissions::from_mode(entry.mode.into()))?;
            file.sync_all()
        };
        let temporary = inside(&directory).join(TEMPORARY);
        crate::disk::if_found(fs::remove_file(&temporary))?;
        match entry.kind {
            Kind::Directory if found.is_some_and(|it| it.is_dir()) => {}
            Kind::Directory => {
                fs::create_dir(&path)?;
                finish(&open(&path, OFlags::DIRECTORY)?)?;
            }
            Kind::File => {
                let mut file = File::from(rustix::fs::open(
                    &temporary,
                    OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC,
                    Mode::RUSR,
                )?);
                file.write_all(&entry.content)?;
                finish(&file)?;
                fs::rename(&temporary, &path)?;
            }
            Kind::Symlink => {
                symlink(OsStr::from_bytes(&entry.content), &temporary)?;
                lchown(&temporary, Some(uid), Some(gid))?;
                fs::rename(&temporary, &path)?;
            }
        }
        directory.sync_all()
    }
}

fn inside(directory: &File) -> PathBuf {
    format!("/proc/self/fd/{}", directory.as_raw_fd()).into()
}

fn open(path: &Path, flags: OFlags) -> io::Result<File> {
    Ok(rustix::fs::open(path, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?.into())
}
