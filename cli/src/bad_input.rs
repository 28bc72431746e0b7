//! Invalid user input: nothing was sent, and the exit code is 2.

/// One message with every problem and a remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}; nothing was changed")]
pub struct UsageError(pub String);

impl UsageError {
    /// A file that the user has named cannot be used.
    pub(crate) fn file(path: &std::path::Path, why: impl std::fmt::Display) -> UsageError {
        UsageError(format!("{}: {why}", path.display()))
    }
}
