//! Operating system basics: time, random bytes, and private files.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use model::Timestamp;

/// This host's clock.
pub(crate) fn clock() -> Timestamp {
    std::time::SystemTime::now().into()
}

/// Fills `buffer` from the operating system's generator.
pub(crate) fn random(buffer: &mut [u8]) -> io::Result<()> {
    getrandom::fill(buffer).map_err(|e| io::Error::other(e.to_string()))
}

/// Writes `file` with mode 0600, atomically and durably.
pub(crate) fn write_secret(file: &Path, content: &[u8]) -> io::Result<()> {
    let folder = file.parent().ok_or_else(|| io::Error::other("a file has a folder"))?;
    let next = file.with_extension("next");
    let mut out =
        fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&next)?;
    out.write_all(content)?;
    out.sync_all()?;
    fs::rename(&next, file)?;
    fs::File::open(folder)?.sync_all()
}
