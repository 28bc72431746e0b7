//! The failures of a service's own work, and whether waiting will cure them.

use tokio_postgres::error::DbError;

pub type Result<T, E = Error> = std::result::Result<T, E>;

type Source = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The process cannot start.
    #[error("cannot set up {0}")]
    Setup(String, #[source] Source),
    /// Perhaps done. Try again later.
    #[error("{0} is unavailable")]
    Unavailable(&'static str, #[source] Source),
    /// Nothing written. Trying again helps only after a repair.
    #[error("the database refused a statement")]
    Statement(#[source] tokio_postgres::Error),
    /// Nothing written. Another version of the service may understand it.
    #[error("unreadable JSON")]
    Json(#[from] serde_json::Error),
    /// Nothing written.
    #[error("there is no order {0}")]
    UnknownOrder(uuid::Uuid),
}

impl Error {
    pub fn setup<E: Into<Source>>(what: impl Into<String>) -> impl FnOnce(E) -> Self {
        |source| Self::Setup(what.into(), source.into())
    }

    pub fn unavailable<E: Into<Source>>(what: &'static str) -> impl FnOnce(E) -> Self {
        move |source| Self::Unavailable(what, source.into())
    }
}

impl From<tokio_postgres::Error> for Error {
    fn from(error: tokio_postgres::Error) -> Self {
        // The classes of SQLSTATE for connections, transaction state, conflicts, resources and shutdowns.
        let is_transient = |error: &DbError| {
            ["08", "25", "40", "53", "57"]
                .iter()
                .any(|class| error.code().code().starts_with(class))
        };
        let is_io = std::error::Error::source(&error).is_some_and(|e| e.is::<std::io::Error>());
        if error.is_closed() || is_io || error.as_db_error().is_some_and(is_transient) {
            Self::Unavailable("the database", error.into())
        } else {
            Self::Statement(error)
        }
    }
}

/// An error with its sources, on one line.
pub fn causes(error: &dyn std::error::Error) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    chain.map(|error| error.to_string().replace('\n', " ")).collect::<Vec<_>>().join(": ")
}
