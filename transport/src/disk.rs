//! Atomic file writes: write a temporary file, then rename it.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, OpenOptionsExt};
use std::path::Path;

/// Whether a file must survive a power failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Care {
    /// On the disk when the call returns.
    Durable,
    /// Survives the end of the process, not of the host.
    Quick,
}

/// Replaces a file's contents at once or not at all. Only root may read it.
///
/// # Errors
/// Those of the file system; the old contents are still there then.
pub fn write(path: &Path, bytes: &[u8], care: Care) -> io::Result<()> {
    make_dir(path.parent().unwrap_or(Path::new(".")))?;
    let mut beside = path.as_os_str().to_owned();
    beside.push(".new");
    write_via(Path::new(&beside), path, bytes, care)
}

/// Like [`write()`], for a value as JSON.
///
/// # Errors
/// When the file cannot be written.
pub fn write_json(path: &Path, value: &impl serde::Serialize, care: Care) -> io::Result<()> {
    write(path, &serde_json::to_vec(value)?, care)
}

/// Like [`write()`] in a directory that exists, with `beside` as the temporary file.
///
/// # Errors
/// When the file cannot be written.
pub fn write_via(beside: &Path, path: &Path, bytes: &[u8], care: Care) -> io::Result<()> {
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(beside)?;
    file.write_all(bytes)?;
    if care == Care::Durable {
        file.sync_all()?;
    }
    std::fs::rename(beside, path)?;
    if care == Care::Durable {
        File::open(path.parent().unwrap_or(Path::new(".")))?.sync_all()?;
    }
    Ok(())
}

/// Creates a directory, and those above it, that only root can enter.
///
/// # Errors
/// Those of the file system.
pub fn make_dir(path: &Path) -> io::Result<()> {
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// A file's contents; none when there is no such file.
///
/// # Errors
/// Those of the file system.
pub fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    if_found(std::fs::read(path))
}

/// Removes a file; succeeds if it does not exist.
///
/// # Errors
/// Those of the file system.
pub fn remove(path: &Path) -> io::Result<()> {
    if_found(std::fs::remove_file(path)).map(drop)
}

/// Removes a socket, or a link in its place; succeeds if there is none.
///
/// # Errors
/// Those of the file system, and when the path names anything else.
pub fn remove_socket(path: &Path) -> io::Result<()> {
    if path.symlink_metadata().is_ok_and(|it| !it.file_type().is_socket() && !it.is_symlink()) {
        return Err(io::Error::other("it exists and is not a socket; choose another path"));
    }
    remove(path)
}

/// Turns a missing file into `None`.
///
/// # Errors
/// Any other error of `result`.
pub fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_file_is_replaced_whole_and_belongs_to_its_owner_alone() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join("deep/er/file");
        for (text, care) in
            [("one", Care::Durable), ("longer two", Care::Quick), ("3", Care::Durable)]
        {
            write(&path, text.as_bytes(), care).expect("written");
            assert_eq!(read(&path).expect("readable"), Some(text.as_bytes().to_vec()));
        }
        let mode = std::fs::metadata(&path).expect("there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        remove(&path).expect("removed");
        remove(&path).expect("removed again");
        assert_eq!(read(&path).expect("readable"), None);
    }

    #[test]
    fn remove_socket_keeps_a_regular_file() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        assert!(remove_socket(file.path()).is_err() && file.path().exists());
    }
}
