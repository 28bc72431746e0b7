//! JSON responses, and Docker's error body.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use model::api::ErrorBody;

pub use crate::backend::{ApiError, ApiResult};

/// The full error response, with Docker's wording or ours.
pub(super) fn body(error: &ApiError, in_dockers_words: bool) -> Response {
    let message = if in_dockers_words { error.text() } else { error.message.clone() };
    json(error.status, &ErrorBody { message })
}

/// A JSON response. The content type has no charset, or Docker's clients would print the raw text.
pub(super) fn json<T: serde::Serialize>(status: StatusCode, value: &T) -> Response {
    match serde_json::to_vec(value) {
        Ok(mut text) => {
            text.push(b'\n');
            let json = HeaderValue::from_static("application/json");
            (status, [(header::CONTENT_TYPE, json)], text).into_response()
        }
        Err(e) => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, e.to_string()).into_response(),
    }
}
