//! Sorts errors into those that are worth another try and the others.

use std::io;

use model::wire::volumes::JobError;

use crate::engine::EngineError;
use crate::transport::ConnectionError;

pub(super) type Result<T> = std::result::Result<T, VolumeError>;

#[derive(Debug)]
pub(super) struct VolumeError(pub JobError);

pub(super) fn transient(message: impl ToString) -> VolumeError {
    VolumeError(JobError::transient(message))
}

pub(super) fn permanent(message: impl ToString) -> VolumeError {
    VolumeError(JobError::permanent(message))
}

/// Runs file operations that may take long.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T> {
    Ok(tokio::task::spawn_blocking(work).await.map_err(permanent)??)
}

impl From<io::Error> for VolumeError {
    fn from(error: io::Error) -> Self {
        permanent(error)
    }
}

impl From<serde_json::Error> for VolumeError {
    fn from(error: serde_json::Error) -> Self {
        permanent(format!("invalid response: {error}"))
    }
}

impl From<EngineError> for VolumeError {
    fn from(error: EngineError) -> Self {
        if matches!(error, EngineError::Refused { .. }) {
            permanent(error)
        } else {
            transient(error)
        }
    }
}

impl From<ConnectionError> for VolumeError {
    fn from(error: ConnectionError) -> Self {
        transient(error)
    }
}
