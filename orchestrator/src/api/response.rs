//! JSON and streamed responses, and Docker's error body.

use axum::body::{Body, Bytes};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use model::api::ErrorBody;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

pub use crate::backend::{ApiError, ApiResult};

/// The full error response, with Docker's wording or ours.
pub(super) fn body(error: &ApiError, in_dockers_words: bool) -> Response {
    let message = if in_dockers_words { error.text() } else { error.message.clone() };
    json(error.status, &ErrorBody { message })
}

/// 200, with `value` as JSON.
pub(super) fn ok<T: serde::Serialize>(value: &T) -> ApiResult {
    Ok(json(StatusCode::OK, value))
}

/// Like [`ok`], for a value with secrets, which must not be cached.
pub(super) fn ok_uncached<T: serde::Serialize>(value: &T) -> ApiResult {
    Ok(([(header::CACHE_CONTROL, "no-store")], ok(value)?).into_response())
}

/// Feeds a [`streamed`] response. It is closed once the client has disconnected.
pub(super) type Chunks = mpsc::Sender<std::io::Result<Bytes>>;

/// A response that is written while it is sent. `queue` chunks may wait for a slow client.
pub(super) fn streamed(media_type: &'static str, queue: usize) -> (Chunks, Response) {
    let (chunks, queued) = mpsc::channel(queue);
    let body = Body::from_stream(ReceiverStream::new(queued));
    (chunks, ([(header::CONTENT_TYPE, media_type)], body).into_response())
}

/// A JSON response. The content type has no charset, or Docker's clients would print the raw text.
pub(super) fn json<T: serde::Serialize>(status: StatusCode, value: &T) -> Response {
    match serde_json::to_vec(value) {
        Ok(mut text) => {
            text.push(b'\n');
            let json = HeaderValue::from_static("application/json");
            (status, [(header::CONTENT_TYPE, json)], text).into_response()
        }
        Err(e) => ApiError::internal(e).into_response(),
    }
}
