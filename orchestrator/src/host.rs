//! Operating system basics: time, random bytes, and private files.

use std::io;
use std::path::Path;

use model::Timestamp;
use transport::disk::{self, Care};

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
    disk::write_via(&file.with_extension("next"), file, content, Care::Durable)
}
