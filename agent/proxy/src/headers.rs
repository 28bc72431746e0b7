//! Reads and edits the headers of messages on their way.

use http::header::{CONNECTION, CONTENT_LENGTH, COOKIE, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderName, HeaderValue};

/// Whether only proxies may set this header, which is in lower case.
pub(crate) fn is_forwarding_header(name: &str) -> bool {
    name.starts_with("x-forwarded-") || matches!(name, "forwarded" | "x-real-ip")
}

/// For text that has been parsed or generated, and so has no control characters. Unlike
/// `from_str`, it takes the UTF-8 of a user's name or a path.
pub(crate) fn value(text: &str) -> HeaderValue {
    HeaderValue::from_bytes(text.as_bytes()).unwrap_or(HeaderValue::from_static(""))
}

/// An item that is not text comes as an empty one, so that the others keep their places.
pub(crate) fn tokens(
    headers: &HeaderMap,
    name: HeaderName,
) -> impl DoubleEndedIterator<Item = &str> {
    let items = headers
        .get_all(name)
        .into_iter()
        .flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    items.map(|item| str::from_utf8(item).unwrap_or("").trim())
}

/// Many servers read `_` in a name as `-`, so the name is tested that way.
pub(crate) fn remove_where(headers: &mut HeaderMap, test: impl Fn(&str) -> bool) {
    remove_named(headers, |name| test(name) || name.contains('_') && test(&name.replace('_', "-")));
}

/// Tests each name only as it is spelled.
pub(crate) fn remove_named(headers: &mut HeaderMap, test: impl Fn(&str) -> bool) {
    let names = Vec::from_iter(headers.keys().filter(|name| test(name.as_str())).cloned());
    for name in names {
        headers.remove(name);
    }
}

/// RFC 9110, section 7.6.1.
pub(crate) fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let is_chunked = headers.contains_key(TRANSFER_ENCODING);
    let is_hop = |name: &&HeaderName| {
        let name = name.as_str();
        matches!(
            name,
            "connection"
                | "keep-alive"
                | "proxy-connection"
                | "te"
                | "transfer-encoding"
                | "upgrade"
        ) || is_chunked && name == CONTENT_LENGTH
    };
    // A client could otherwise make a trusted proxy's word about it disappear.
    let listed = tokens(headers, CONNECTION).filter_map(|name| name.parse().ok());
    let listed = listed.filter(|name: &HeaderName| !is_forwarding_header(name.as_str()));
    let names: Vec<HeaderName> = headers.keys().filter(is_hop).cloned().chain(listed).collect();
    for name in names {
        headers.remove(name);
    }
}

/// HTTP/2 splits this header; HTTP/1.1 allows one (RFC 9113, section 8.2.3).
pub(crate) fn join_cookies(headers: &mut HeaderMap) {
    let parts: Vec<&[u8]> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if parts.len() > 1
        && let Ok(joined) = HeaderValue::from_bytes(&parts.join(&b"; "[..]))
    {
        headers.insert(COOKIE, joined);
    }
}
