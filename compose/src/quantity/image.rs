//! Image references: `redis`, `ghcr.io/a/b:1.2@sha256:…`.
//!
//! Follows the grammar of the distribution project's reference package.

use super::split_optional;

/// The reference in its short usual form, with `:latest` when it has neither tag nor digest.
///
/// `docker.io/library/redis` is `redis:latest`. A bare image id (64 hexadecimal digits) stays.
///
/// # Errors
/// Describes why the value is invalid.
pub fn normal(text: &str) -> Result<String, ImageError> {
    if text.len() == 64 && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f')) {
        return Ok(format!("sha256:{text}"));
    }
    let (name, version) = parts(text)?;
    Ok([name, if version.is_empty() { ":latest" } else { version }].concat())
}

/// Checks a reference.
///
/// # Errors
/// Describes why the value is invalid.
pub fn check(text: &str) -> Result<(), ImageError> {
    parts(text).map(drop)
}

/// The name in its short usual form, and what follows it: `[:tag][@digest]`.
fn parts(text: &str) -> Result<(&str, &str), ImageError> {
    if text.is_empty() {
        return Err(ImageError::Empty);
    }
    let (rest, digest) = split_optional(text, '@');
    let (name, tag) = match rest.rsplit_once(':') {
        Some((name, tag)) if !tag.contains('/') => (name, Some(tag)),
        _ => (rest, None),
    };
    let (domain, path) = match name.split_once('/') {
        Some((first, path)) if is_domain(first) => (first, path),
        _ => ("docker.io", name),
    };
    let domain = if domain == "index.docker.io" { "docker.io" } else { domain };
    if !domain_is_valid(domain) {
        return Err(ImageError::Registry(domain.to_owned()));
    }
    path.as_bytes().split(|b| *b == b'/').try_for_each(part_is_valid)?;
    if path.len() > 255 {
        return Err(ImageError::TooLong);
    }
    if let Some(tag) = tag.filter(|tag| !tag_is_valid(tag)) {
        return Err(ImageError::Tag(tag.to_owned()));
    }
    if let Some(digest) = digest.filter(|digest| !digest_is_valid(digest)) {
        return Err(ImageError::Digest(digest.to_owned()));
    }
    let short = match domain {
        "docker.io" => path.strip_prefix("library/").filter(|p| !p.contains('/')).unwrap_or(path),
        _ => name,
    };
    Ok((short, &text[name.len()..]))
}

/// Why a string is not an image reference.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImageError {
    #[error("the image has no name")]
    Empty,
    #[error("`{0}` is not a registry's address")]
    Registry(String),
    #[error("`{0}` has capital letters; an image's name has none")]
    Capital(String),
    #[error("`{0}` is not a part of an image's name")]
    Part(String),
    #[error("`{0}` is not a tag")]
    Tag(String),
    #[error("`{0}` is not a digest")]
    Digest(String),
    #[error("the name is longer than 255 characters")]
    TooLong,
}

/// Describes a valid image in error messages.
pub const ALLOWED: &str = "[registry[:port]/]name[:tag][@digest], names in lower case";

fn is_domain(first: &str) -> bool {
    first == "localhost"
        || first.bytes().any(|b| matches!(b, b'.' | b':') || b.is_ascii_uppercase())
}

fn domain_is_valid(domain: &str) -> bool {
    if let Some(inner) = domain.strip_prefix('[') {
        let Some((address, rest)) = inner.split_once(']') else { return false };
        return address.bytes().all(|b| b.is_ascii_hexdigit() || b == b':')
            && (rest.is_empty() || rest.strip_prefix(':').is_some_and(is_digits));
    }
    let is_label = |label: &str| {
        !matches!(label.as_bytes(), [] | [b'-', ..] | [.., b'-'])
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
    };
    let (host, port) = split_optional(domain, ':');
    port.is_none_or(is_digits) && host.split('.').all(is_label)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit())
}

/// `[a-z0-9]+(([_.]|__|-+)[a-z0-9]+)*`
fn part_is_valid(bytes: &[u8]) -> Result<(), ImageError> {
    let word = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit();
    let ends_well =
        bytes.first().copied().is_some_and(word) && bytes.last().copied().is_some_and(word);
    let is_separator =
        |it: &[u8]| matches!(it, b"." | b"_" | b"__") || it.iter().all(|b| *b == b'-');
    let fine = ends_well && bytes.split(|b| word(*b)).all(is_separator);
    let part = || String::from_utf8_lossy(bytes).into_owned();
    if fine {
        Ok(())
    } else if bytes.iter().any(u8::is_ascii_uppercase) {
        Err(ImageError::Capital(part()))
    } else {
        Err(ImageError::Part(part()))
    }
}

/// `\w[\w.-]{0,127}`
fn tag_is_valid(tag: &str) -> bool {
    let word = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
    tag.len() <= 128
        && tag.bytes().next().is_some_and(word)
        && tag.bytes().all(|b| word(b) || b == b'.' || b == b'-')
}

fn digest_is_valid(digest: &str) -> bool {
    let Some((algorithm, hex)) = digest.split_once(':') else { return false };
    let length = match algorithm {
        "sha256" => 64,
        "sha384" => 96,
        "sha512" => 128,
        _ => return false,
    };
    hex.len() == length && hex.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
}

/// Whether `deployed` is the tag `image`, pinned to a digest or not.
#[must_use]
pub fn is_same_tag(deployed: &str, image: &str) -> bool {
    deployed.split('@').next() == Some(image)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_take_their_usual_form() {
        let digest = format!("sha256:{}", "a".repeat(64));
        for (given, usual) in [
            ("redis", "redis:latest"),
            ("redis:7", "redis:7"),
            ("docker.io/library/redis", "redis:latest"),
            ("docker.io/a/b", "a/b:latest"),
            ("localhost:5000/a", "localhost:5000/a:latest"),
            ("ghcr.io/A-b.c/d".to_lowercase().as_str(), "ghcr.io/a-b.c/d:latest"),
            (&format!("a@{digest}"), &format!("a@{digest}")),
            (&format!("a:1@{digest}"), &format!("a:1@{digest}")),
        ] {
            assert_eq!(normal(given).as_deref(), Ok(usual), "{given}");
        }
        for bad in
            ["", "Redis", "a:b:c", "a/", "/a", "a:", "a@sha256:1", "a b", "-a", "a..b", "a:-x"]
        {
            assert!(normal(bad).is_err(), "{bad}");
        }
    }
}
