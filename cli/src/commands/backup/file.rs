//! A backup's destination: standard output, or a file that is written atomically and readable only
//! by its owner.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::private_file;

/// An open output. A file is deleted unless it is kept.
pub(super) enum Output {
    Standard,
    /// Written to a temporary file first, so that an old backup stays intact until the new one is
    /// complete.
    File {
        file: File,
        part: PathBuf,
        path: PathBuf,
    },
}

impl Output {
    /// Opens `name`; `-` is standard output.
    pub(super) fn to(name: &str) -> io::Result<Output> {
        if name == "-" {
            return Ok(Output::Standard);
        }
        let path = Path::new(name).to_owned();
        // Renaming would replace a device or a pipe with a file.
        if path.metadata().is_ok_and(|found| !found.is_file()) {
            return Err(io::Error::other(
                "it is not a regular file; `-` writes to standard output",
            ));
        }
        let mut part = path.file_name().unwrap_or_default().to_owned();
        part.push(format!(".{}.part", std::process::id()));
        let part = path.with_file_name(part);
        let file = private_file::options().create_new(true).open(&part)?;
        Ok(Output::File { file, part, path })
    }

    pub(super) fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Output::Standard => io::stdout().write_all(bytes),
            Output::File { file, .. } => file.write_all(bytes),
        }
    }

    /// Renames the completed file into place.
    pub(super) fn keep(&mut self) -> io::Result<()> {
        match self {
            Output::Standard => io::stdout().flush(),
            Output::File { file, part, path } => {
                file.sync_all()?;
                std::fs::rename(part, path)
            }
        }
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        if let Output::File { part, .. } = self {
            // Gone already if it was kept.
            let _ = std::fs::remove_file(part);
        }
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;

    #[test]
    fn special_file_is_not_replaced() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join("socket");
        let _listener = std::os::unix::net::UnixListener::bind(&path).expect("a socket");
        assert!(Output::to(&path.to_string_lossy()).is_err());
    }
}
