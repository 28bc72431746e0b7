//! The error of a request to the API or to a node: an HTTP status and a message.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use orchestrator_core::admission::Refusal;
use orchestrator_core::command::CommandError;

use super::{ProposeError, ReadError};

/// A failed request.
///
/// Docker's engine forwards its managers' gRPC errors, with the code in front of the message. `rpc`
/// is that code; it is written only for Docker's clients ([`ApiError::text`]), whose users' scripts
/// may match it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    pub status: StatusCode,
    pub rpc: Option<&'static str>,
    pub message: String,
}

/// The result of a handler, or of a step in it.
pub type ApiResult<T = Response> = Result<T, ApiError>;

impl ApiError {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> ApiError {
        ApiError { status, rpc: None, message: message.into() }
    }

    /// 400.
    pub(crate) fn bad_request(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, message)
    }

    /// 404.
    pub(crate) fn not_found(kind: &str, name: &str) -> ApiError {
        ApiError::new(StatusCode::NOT_FOUND, format!("{kind} {name} not found"))
    }

    /// 404, in Docker's words for an unknown route.
    pub(crate) fn no_such_page() -> ApiError {
        ApiError::new(StatusCode::NOT_FOUND, "page not found")
    }

    /// 409.
    pub(crate) fn conflict(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::CONFLICT, message)
    }

    /// 500.
    pub(crate) fn internal(error: impl ToString) -> ApiError {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    }

    /// 503.
    pub(crate) fn unavailable(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// The message as Docker's engine words it.
    pub(crate) fn text(&self) -> String {
        match self.rpc {
            Some(code) => format!("rpc error: code = {code} desc = {}", self.message),
            None => self.message.clone(),
        }
    }
}

impl From<model::wire::volumes::JobError> for ApiError {
    fn from(error: model::wire::volumes::JobError) -> ApiError {
        ApiError::new(StatusCode::CONFLICT, error.message)
    }
}

impl From<CommandError> for ApiError {
    fn from(refusal: CommandError) -> Self {
        let (status, rpc) = match refusal {
            CommandError::NotFound { .. } => (StatusCode::NOT_FOUND, None),
            CommandError::NameTaken { .. } | CommandError::Exists { .. } => {
                (StatusCode::CONFLICT, Some("AlreadyExists"))
            }
            CommandError::Stale { .. } => (StatusCode::CONFLICT, Some("Unknown")),
            CommandError::Invalid { .. } | CommandError::InUse { .. } => {
                (StatusCode::BAD_REQUEST, Some("InvalidArgument"))
            }
            CommandError::Precondition { .. } => {
                (StatusCode::BAD_REQUEST, Some("FailedPrecondition"))
            }
            CommandError::NotImplemented { .. } => {
                (StatusCode::NOT_IMPLEMENTED, Some("Unimplemented"))
            }
            CommandError::Unavailable { .. } => (StatusCode::SERVICE_UNAVAILABLE, None),
            CommandError::Outdated { .. } => (StatusCode::CONFLICT, None),
        };
        ApiError { status, rpc, message: refusal.to_string() }
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Command(error) => error.into(),
            Refusal::Invalid(message) => ApiError::bad_request(message),
            Refusal::Forbidden(message) => ApiError::new(StatusCode::FORBIDDEN, message),
            Refusal::NotFound(message) => ApiError::new(StatusCode::NOT_FOUND, message),
            Refusal::Conflict(message) => ApiError::new(StatusCode::CONFLICT, message),
        }
    }
}

impl From<ReadError> for ApiError {
    fn from(error: ReadError) -> Self {
        ApiError::unavailable(error.to_string())
    }
}

impl From<ProposeError> for ApiError {
    fn from(error: ProposeError) -> Self {
        let message = error.to_string();
        match error {
            ProposeError::NoLeader => ApiError::unavailable(message),
            ProposeError::Refused { .. } => ApiError::bad_request(message),
            ProposeError::Unknown { .. } | ProposeError::Stopped { .. } => {
                ApiError::new(StatusCode::GATEWAY_TIMEOUT, message)
            }
        }
    }
}

impl IntoResponse for ApiError {
    /// The body is written by `middleware`, which knows the kind of client.
    fn into_response(self) -> Response {
        let mut response = self.status.into_response();
        response.extensions_mut().insert(self);
        response
    }
}

/// An error in Docker's format, for routes that are not behind the API's middleware.
pub(crate) fn error_response(status: StatusCode, message: impl Into<String>) -> Response {
    (status, axum::Json(model::api::ErrorBody { message: message.into() })).into_response()
}
