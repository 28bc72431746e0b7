//! Recognises SQLite databases by their header, and finds the journals that were kept for them.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::Xxh3;

const MAGIC: &[u8; 16] = b"SQLite format 3\0";
/// The write version of a database with a write-ahead log.
pub(crate) const WAL: u8 = 2;
/// The suffixes of the journals that hold data. SQLite rebuilds its `-shm` file from them.
pub(crate) const SUFFIXES: [&str; 2] = ["-wal", "-journal"];

pub(crate) fn is_database(file: &Path) -> bool {
    write_version(file).is_some()
}

/// From the header of a database.
pub(crate) fn write_version(file: &Path) -> Option<u8> {
    let mut start = [0; 19];
    file.is_file().then(|| File::open(file)?.read_exact(&mut start))?.ok()?;
    start.starts_with(MAGIC).then_some(start[18])
}

/// The suffixes of the journals that were kept for the file as it is.
pub(crate) fn kept(file: &Path) -> impl Iterator<Item = &'static str> {
    let modified = |it: fs::Metadata| it.is_file().then(|| (it.mtime(), it.mtime_nsec()));
    let own = fs::metadata(file).ok().and_then(modified);
    SUFFIXES.into_iter().filter(move |suffix| {
        own.is_some() && own == fs::symlink_metadata(journal(file, suffix)).ok().and_then(modified)
    })
}

/// The path of the journal with this suffix, beside the database.
pub(crate) fn journal(file: &Path, suffix: &str) -> PathBuf {
    format!("{}{suffix}", file.display()).into()
}

/// Whether the file has a journal here, or is in WAL mode and so may have one in a container.
pub(crate) fn may_have_journal(file: &Path) -> bool {
    write_version(file) == Some(WAL) || kept(file).next().is_some()
}

/// Of a database's or a journal's content.
pub(crate) fn digest(file: &Path) -> io::Result<[u8; 16]> {
    let (mut file, mut hasher, mut buffer) = (File::open(file)?, Xxh3::new(), vec![0; 1 << 16]);
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hasher.digest128().to_le_bytes()),
            length => hasher.update(&buffer[..length]),
        }
    }
}
