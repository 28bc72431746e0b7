//! Why a request is not admitted.

use std::sync::Arc;

use crate::command::{CommandError, ObjectKind};

/// Why nothing is proposed. The comment on a variant is its HTTP code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// What Docker's managers would refuse too. Only these get a gRPC code for Docker's clients.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// 400.
    #[error("{0}")]
    Invalid(String),
    /// 403.
    #[error("{0}")]
    Forbidden(String),
    /// 404.
    #[error("{0}")]
    NotFound(String),
    /// 409.
    #[error("{0}")]
    Conflict(String),
}

/// Refuses with all problems, one a line, if there are any.
pub(crate) fn refuse_any(problems: &[String]) -> Result<(), Refusal> {
    if problems.is_empty() { Ok(()) } else { Err(Refusal::Invalid(problems.join("\n"))) }
}

/// The results of two checks, or the problems of both. Of other errors the first counts.
pub(crate) fn both<A, B>(
    first: Result<A, CommandError>,
    second: Result<B, CommandError>,
) -> Result<(A, B), CommandError> {
    use CommandError::Invalid;
    match (first, second) {
        (Err(Invalid { problems }), Err(Invalid { problems: more })) => {
            Err(Invalid { problems: [problems, more].concat() })
        }
        (first, second) => Ok((first?, second?)),
    }
}

/// The object that a command names.
pub(crate) fn found<T>(
    kind: ObjectKind,
    id: impl ToString,
    object: Option<&Arc<T>>,
) -> Result<&T, CommandError> {
    object.map(AsRef::as_ref).ok_or_else(|| CommandError::not_found(kind, id))
}
