//! Files that only their owner can read, for sensitive data: keys, tokens, backups.

use std::fs::OpenOptions;

/// Options for writing such a file. On Windows it inherits its folder's permissions: a user's own
/// folders are closed to other users there.
#[must_use]
pub(crate) fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}
