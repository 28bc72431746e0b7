//! Recognises SQLite databases by their header.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

const MAGIC: &[u8; 16] = b"SQLite format 3\0";
/// The write version of a database with a write-ahead log.
pub(crate) const WAL: u8 = 2;

pub(crate) fn is_database(file: &Path) -> bool {
    write_version(file).is_some()
}

/// From the header of a database.
pub(crate) fn write_version(file: &Path) -> Option<u8> {
    let mut start = [0; 19];
    file.is_file().then(|| File::open(file)?.read_exact(&mut start))?.ok()?;
    start.starts_with(MAGIC).then_some(start[18])
}
