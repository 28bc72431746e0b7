//! `/openapi.json`: the cluster's part of the API as OpenAPI 3.1.
//!
//! A test (`tests/api/openapi`) generates the document from the types, and checks that it covers
//! every route and matches the responses. This module only serves it.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};

const DOCUMENT: &str = include_str!("../../../docs/openapi.json");

pub(super) async fn show() -> Response {
    (StatusCode::OK, [(header::CONTENT_TYPE, "application/json")], DOCUMENT).into_response()
}
