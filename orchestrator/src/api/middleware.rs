//! Middleware for every request: the API version in its path, error bodies, common headers.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use model::api::{API_VERSION, EXACT_STATES_HEADER, MIN_API_VERSION};
use tower::ServiceExt as _;

use super::caller::{self, Caller};
use super::encode::ResponsePreferences;
use super::response::{self, ApiError, ApiResult};
use crate::traces;

/// Serves `inner` with and without a version prefix.
pub(super) fn serve(inner: Router) -> Router {
    Router::new().fallback(move |request: Request| respond(inner.clone(), request))
}

async fn respond(inner: Router, request: Request) -> Response {
    let ours = is_own_client(request.headers());
    let caller = Arc::new(Caller::of(request.headers()));
    let wishes = ResponsePreferences::of(request.method(), request.headers());
    let mut span = traces::request(request.method(), request.uri().path(), request.headers());
    let response = match prepare(request).await {
        Ok(request) => {
            let served = caller::scope(caller.clone(), inner.oneshot(request));
            telemetry::within(span.causes(), served).await.into_response()
        }
        Err(error) => error.into_response(),
    };
    span.set("http.response.status_code", u64::from(response.status().as_u16()));
    let mut response = match response.extensions().get::<ApiError>() {
        Some(refused) => {
            span.fail(&*refused.message);
            response::body(refused, !ours)
        }
        None => wishes.grant(response).await,
    };
    // A request can fail after a part of it was written; the agent records that too.
    let has_failed = response.status().as_u16() >= 400;
    let headers = response.headers_mut();
    if caller.is_audited() && !has_failed {
        headers.insert(model::access::AUDIT_HEADER, HeaderValue::from_static("recorded"));
    }
    headers.insert("api-version", HeaderValue::from_static(API_VERSION));
    headers.insert("ostype", HeaderValue::from_static("linux"));
    headers.insert("docker-experimental", HeaderValue::from_static("false"));
    headers.insert("server", HeaderValue::from_static(SERVER));
    response
}

/// Buffers the request's body and strips the version from its path.
///
/// The body is read even if the request fails: a client that is still writing would see a broken
/// pipe instead of the response. A body for a container's engine is streamed if it is long or of
/// unknown length.
async fn prepare(request: Request) -> ApiResult<Request> {
    let (mut head, mut body) = request.into_parts();
    let is_short = body.size_hint().upper().is_some_and(|length| length <= SHORT_BODY);
    if is_short || !super::containers::is_for_engine(head.uri.path()) {
        body = Body::from(read_body(body).await?);
    }
    if let Some(uri) = strip_version(&head.uri)? {
        head.uri = uri;
    }
    Ok(Request::from_parts(head, body))
}

/// Reads a full body, up to the limit.
pub(super) async fn read_body(body: Body) -> ApiResult<axum::body::Bytes> {
    axum::body::to_bytes(body, MAX_BODY).await.map_err(|e| {
        let message = format!("the body cannot be read (at most {MAX_BODY} bytes): {e}");
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message)
    })
}

/// The maximum body size in bytes, enough for a stack with many configs.
const MAX_BODY: usize = 64 << 20;

/// The largest body that is buffered before forwarding, in bytes; enough for an exec request.
const SHORT_BODY: u64 = 1 << 20;

const SERVER: &str = concat!("swarmctl/", env!("CARGO_PKG_VERSION"), " (linux)");

/// Whether the client is one of ours and wants our own messages and states.
pub(super) fn is_own_client(headers: &HeaderMap) -> bool {
    headers.contains_key(EXACT_STATES_HEADER)
}

/// The URI without its version, if it has one.
fn strip_version(uri: &Uri) -> ApiResult<Option<Uri>> {
    let Some(path) = uri.path().strip_prefix("/v") else { return Ok(None) };
    let (version, rest) = path.split_once('/').unwrap_or((path, ""));
    let Some(requested) = parse_version(version) else { return Ok(None) };
    if Some(requested) > parse_version(API_VERSION) {
        return Err(ApiError::bad_request(format!(
            "client version {version} is too new. Maximum supported API version is {API_VERSION}"
        )));
    }
    if Some(requested) < parse_version(MIN_API_VERSION) {
        return Err(ApiError::bad_request(format!(
            "client version {version} is too old. Minimum supported API version is \
             {MIN_API_VERSION}, please upgrade your client to a newer version"
        )));
    }
    let rest = match uri.query() {
        Some(query) => format!("/{rest}?{query}"),
        None => format!("/{rest}"),
    };
    rest.parse().map(Some).map_err(|_| ApiError::bad_request("invalid path"))
}

/// `1.41` as numbers.
fn parse_version(text: &str) -> Option<(u32, u32)> {
    let (major, minor) = text.split_once('.')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stripped(path: &'static str) -> String {
        match strip_version(&Uri::from_static(path)) {
            Ok(uri) => uri.map_or_else(|| path.to_owned(), |u| u.to_string()),
            Err(e) => e.message,
        }
    }

    #[test]
    fn the_version_in_a_path_is_checked_and_taken_off() {
        assert_eq!(stripped("/v1.24/services?status=1"), "/services?status=1");
        assert_eq!(stripped("/v1.51/services"), "/services");
        assert_eq!(stripped("/services"), "/services");
        assert_eq!(stripped("/volumes/v1.41"), "/volumes/v1.41");
        assert_eq!(stripped("/v1.41"), "/");
        assert_eq!(
            stripped("/v1.99/services"),
            "client version 1.99 is too new. Maximum supported API version is 1.51"
        );
        assert_eq!(
            stripped("/v1.11/services"),
            "client version 1.11 is too old. Minimum supported API version is 1.24, please \
             upgrade your client to a newer version"
        );
    }
}
