//! Cross-origin resource sharing, with the headers that Traefik sets.

use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
    ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method};
use model::routing::Cors;
use transport::client::full;

use crate::body::Reply;
use crate::headers::value;

/// The response, if this is a preflight request.
pub(crate) fn preflight(cors: &Cors, request: &Parts) -> Option<Reply> {
    let asked = &request.headers;
    if request.method != Method::OPTIONS
        || !asked.contains_key(ORIGIN)
        || !asked.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
    {
        return None;
    }
    let mut response = Reply::new(full(""));
    let headers = response.headers_mut();
    for (name, allowed, wanted) in [
        (ACCESS_CONTROL_ALLOW_METHODS, &cors.methods, ACCESS_CONTROL_REQUEST_METHOD),
        (ACCESS_CONTROL_ALLOW_HEADERS, &cors.headers, ACCESS_CONTROL_REQUEST_HEADERS),
    ] {
        let text = if is_ignored_wildcard(cors, allowed) {
            asked.get(wanted).cloned()
        } else {
            list(allowed)
        };
        headers.extend(text.map(|text| (name, text)));
    }
    headers.extend(cors.max_age.map(|seconds| (ACCESS_CONTROL_MAX_AGE, seconds.into())));
    allow(cors, asked, headers);
    Some(response)
}

pub(crate) fn allow(cors: &Cors, request: &HeaderMap, response: &mut HeaderMap) {
    if let Some(origin) = allowed_origin(cors, request.get(ORIGIN)) {
        response.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    }
    if cors.allows_credentials {
        response.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
    }
    if let Some(exposed) = list(&cors.exposed_headers) {
        response.insert(ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
    }
    if cors.varies {
        response.append(VARY, HeaderValue::from_static("Origin"));
    }
}

/// `*` is never replaced by the origin: browsers would then let every site use the client's cookies.
fn allowed_origin(cors: &Cors, origin: Option<&HeaderValue>) -> Option<HeaderValue> {
    let text = origin.and_then(|origin| origin.to_str().ok()).unwrap_or("");
    match cors.origins.iter().find(|allowed| *allowed == "*" || *allowed == text) {
        Some(allowed) => Some(value(allowed)),
        None => {
            origin.filter(|_| cors.origin_patterns.iter().any(|it| it.0.is_match(text))).cloned()
        }
    }
}

/// With credentials, browsers take `*` for a name.
fn is_ignored_wildcard(cors: &Cors, names: &[String]) -> bool {
    cors.allows_credentials && names.iter().any(|name| name == "*")
}

fn list(names: &[String]) -> Option<HeaderValue> {
    (!names.is_empty()).then(|| value(&names.join(",")))
}
