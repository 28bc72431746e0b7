//! The normal form of a request's path. Without it, `/public/../admin` or `/%61dmin` would pass a
//! route that guards `/admin`.

use std::borrow::Cow;
use std::fmt::Write as _;

/// Normalizes percent-encoding and dot segments (RFC 3986, section 6.2.2), and merges slashes.
#[must_use]
pub fn normalize(path: &str) -> Cow<'_, str> {
    if path.is_ascii() && !path.contains('%') && !path.contains("//") && !path.contains("/.") {
        return Cow::Borrowed(path);
    }
    Cow::Owned(remove_dot_segments(&normalize_encoding(path.as_bytes()), &["", "."]))
}

/// As [`normalize`], but empty segments stay: `a//b` is a key of its own in S3.
#[must_use]
pub fn normalize_keeping_slashes(path: &str) -> String {
    remove_dot_segments(&normalize_encoding(path.as_bytes()), &["."])
}

fn remove_dot_segments(encoded: &str, skipped: &[&str]) -> String {
    let mut segments = Vec::new();
    let inner = encoded.strip_prefix('/').unwrap_or(encoded);
    for segment in inner.strip_suffix('/').unwrap_or(inner).split('/') {
        match segment {
            _ if skipped.contains(&segment) => {}
            ".." => drop(segments.pop()),
            name => segments.push(name),
        }
    }
    if encoded != "/" && matches!(encoded.rsplit('/').next(), Some("" | "." | "..")) {
        segments.push("");
    }
    format!("/{}", segments.join("/"))
}

fn normalize_encoding(mut rest: &[u8]) -> String {
    let digit = |byte: &u8| char::from(*byte).to_digit(16).map(|digit| digit as u8);
    let mut text = String::with_capacity(rest.len());
    while let [first, after @ ..] = rest {
        let escaped = match rest {
            [b'%', high, low, ..] => digit(high).zip(digit(low)).map(|(high, low)| high << 4 | low),
            _ => None,
        };
        let is_literal = match escaped {
            Some(byte) => byte.is_ascii_alphanumeric() || b"-._~".contains(&byte),
            // A stray percent sign must not form an escape with what is decoded after it.
            None => first.is_ascii() && *first != b'%',
        };
        match escaped.unwrap_or(*first) {
            byte if is_literal => text.push(char::from(byte)),
            byte => drop(write!(text, "%{byte:02X}")),
        }
        rest = if escaped.is_some() { &after[2..] } else { after };
    }
    text
}

/// How a lenient server reads a normalized path, if that differs: encoded slashes and backslashes
/// separate segments, `;` begins parameters, and slashes are merged.
#[must_use]
pub fn lenient(path: &str) -> Option<String> {
    if !path.contains(['%', '\\', ';']) && !path.contains("//") {
        return None;
    }
    let slashed = path.replace("%2F", "/").replace("%5C", "/").replace('\\', "/");
    let segments: Vec<&str> =
        slashed.split('/').filter_map(|segment| segment.split(';').next()).collect();
    Some(normalize(&segments.join("/")).into_owned()).filter(|other| other != path)
}

/// Equal for all spellings that some server takes for the same path: decoded, in lower case, and
/// ending in a slash.
pub(super) fn fold(path: &str) -> String {
    let decoded = percent_encoding::percent_decode_str(path).decode_utf8_lossy().to_lowercase();
    if decoded.ends_with('/') { decoded } else { decoded + "/" }
}
