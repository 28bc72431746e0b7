//! Images that `deploy --build` has made: their names, and the messages with which nodes exchange them.
//!
//! A name ends in the digest of the image's configuration, which lists the digests of its layers. So
//! the name alone verifies an image, and unlike an image's id it is the same in both image stores.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The start of every name. RFC 6761 reserves the domain, so no engine can pull from it.
pub const PREFIX: &str = "swarmctl.invalid/";

/// Among the capabilities of a node whose agent exchanges built images.
pub const CAPABILITY: &str = "built-images";

/// How many nodes keep an image that is needed.
pub const COPIES: usize = 2;

/// Hexadecimal digits of the digest in a name: 128 bits.
const DIGITS: usize = 32;
/// Keeps a name below the engines' limit of 255 characters.
const MAX_REPOSITORY: usize = 200;

/// On an agent: takes [`ImageLayers`]; responds with [`PresentLayers`].
pub const OFFER: &str = "/_swarm/images/offer";
/// On an agent: takes [`ImageExport`]; responds with a compressed archive.
pub const EXPORT: &str = "/_swarm/images/export";
/// On an agent: takes `?image=NAME` and a compressed archive; responds with [`ReceivedImage`].
pub const IMPORT: &str = "/_swarm/images/import";
/// On the leader: takes a name; responds with null once the calling node has that image.
pub const FETCH: &str = "/images/fetch";
/// On the leader: takes references of any images; responds with those that a service or a stored
/// revision names.
pub const NEEDED: &str = "/images/needed";
/// How many images that are no longer needed a node keeps, of those built and of those pulled.
pub const MAX_UNNEEDED: usize = 10;

/// The name of a build of `tag`. `digest` is the SHA-256 of its configuration, in hexadecimal.
#[must_use]
pub fn name(tag: &str, digest: &str) -> String {
    let tag: String =
        tag.strip_suffix(":latest").unwrap_or(tag).chars().take(MAX_REPOSITORY).collect();
    let words: Vec<&str> =
        tag.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let digits = digest.get(..DIGITS).unwrap_or(digest);
    format!("{PREFIX}{}:{digits}", words.join("-").to_ascii_lowercase())
}

/// The digits at the end of a built image's name; `None` for any other image.
#[must_use]
pub fn digest_of(image: &str) -> Option<&str> {
    let (repository, digits) = image.strip_prefix(PREFIX)?.split_once(':')?;
    let is_valid = repository.bytes().all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-'))
        && digits.len() == DIGITS
        && digits.bytes().all(|b| matches!(b, b'a'..=b'f' | b'0'..=b'9'));
    is_valid.then_some(digits)
}

/// Whether this is the name of a built image. Such a name needs no escaping in a URL.
#[must_use]
pub fn is_built(image: &str) -> bool {
    digest_of(image).is_some()
}

/// A built image that is offered to a node.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ImageLayers {
    pub image: String,
    /// The digests of its uncompressed layers, lowest first.
    pub layers: Vec<String>,
}

/// What a node has of an offered image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PresentLayers {
    /// It has the image itself.
    pub complete: bool,
    /// How many of the lowest layers it has.
    pub layers: usize,
}

/// Asks a node for an image without its lowest `skip` layers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageExport {
    pub image: String,
    pub skip: usize,
}

/// What a node has received of an image. Both are 0 if it had the image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReceivedImage {
    /// As sent: compressed, with the image's configuration.
    pub bytes: u64,
    pub layers: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_has_tag_and_digest() {
        let digits = "0f".repeat(16);
        for (tag, repository) in
            [("Shop_-web:latest", "shop-web"), ("localhost:5000/web:1.2", "localhost-5000-web-1-2")]
        {
            let image = name(tag, &"0f".repeat(32));
            assert_eq!(image, format!("swarmctl.invalid/{repository}:{digits}"));
            assert_eq!(digest_of(&image), Some(digits.as_str()));
        }
        for other in
            [format!("web:{digits}"), format!("{PREFIX}../web:{digits}"), format!("{PREFIX}web:0f")]
        {
            assert!(!is_built(&other), "{other}");
        }
    }
}
