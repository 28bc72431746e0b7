//! Compresses responses, and keeps their validators usable.

use std::convert::Infallible;

use http::header::{CACHE_CONTROL, CONTENT_ENCODING, ETAG, IF_MATCH, IF_NONE_MATCH};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Request, StatusCode};
use http_body_util::BodyExt as _;
use tower::ServiceExt as _;
use tower_http::compression::predicate::{
    DefaultPredicate, NotForContentType, Predicate as _, SizeAbove,
};
use tower_http::compression::{Compression, CompressionLevel};

use crate::body::Reply;
use crate::headers::value;

/// Ends the ETag of a compressed response. Other bytes need another strong validator (RFC 9110,
/// section 8.8.3.3), and a weak one would fail every `If-Match`.
const SUFFIX: &str = "-proxy-gzip\"";

/// In the extensions of a request whose conditions named a compressed response.
#[derive(Clone)]
struct HasCompressedTag;

/// Gives the task its own validators back.
pub(crate) fn restore_validators(request: &mut Parts) {
    for name in [IF_MATCH, IF_NONE_MATCH] {
        let tags = request.headers.get(&name).and_then(|tags| tags.to_str().ok());
        if let Some(own) = tags.filter(|it| it.contains(SUFFIX)).map(|it| it.replace(SUFFIX, "\""))
        {
            request.headers.insert(name, value(&own));
            request.extensions.insert(HasCompressedTag);
        }
    }
}

pub(crate) async fn compress(request: Parts, mut response: Reply) -> Reply {
    if response.status() == StatusCode::NOT_MODIFIED {
        if request.extensions.get::<HasCompressedTag>().is_some() {
            mark_validator(response.headers_mut());
        }
        return response;
    }
    let headers = response.headers();
    let forbids =
        |value: &HeaderValue| value.to_str().is_ok_and(|text| text.contains("no-transform"));
    if response.status() == StatusCode::PARTIAL_CONTENT
        || headers.contains_key(CONTENT_ENCODING)
        || headers.get_all(CACHE_CONTROL).iter().any(forbids)
    {
        return response;
    }
    let mut response = Some(response);
    let once = tower::service_fn(|_| {
        std::future::ready(Ok::<_, Infallible>(response.take().unwrap_or_default()))
    });
    let pays = DefaultPredicate::new()
        .and(SizeAbove::new(1_024))
        .and(NotForContentType::const_new("video/"))
        .and(NotForContentType::const_new("audio/"));
    let compression =
        Compression::new(once).quality(CompressionLevel::Precise(3)).compress_when(pays);
    let Ok(mut response) = compression.oneshot(Request::from_parts(request, ())).await;
    if response.headers().contains_key(CONTENT_ENCODING) {
        mark_validator(response.headers_mut());
    }
    response.map(|body| body.boxed())
}

fn mark_validator(headers: &mut HeaderMap) {
    let tag = headers.get(ETAG).and_then(|tag| tag.to_str().ok()).filter(|it| it.starts_with('"'));
    if let Some(marked) = tag.and_then(|tag| tag.strip_suffix('"')).map(|it| [it, SUFFIX].concat())
    {
        headers.insert(ETAG, value(&marked));
    }
}
