//! The OpenID Connect client. `issuers` keeps the providers' keys and verifies tokens, `flows` logs
//! people in, and `http` calls a provider.

mod flows;
mod http;
mod issuers;

pub(crate) use flows::{authorization_url, claims, start_device_flow};
pub(crate) use issuers::{Issuer, Issuers};
use transport::jwt::JwtError;

/// Why there are no verified claims.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum OidcError {
    #[error("the identity provider is unavailable: {url}: {why}")]
    Unavailable { url: String, why: String },
    #[error("too many logins at once; try again")]
    Busy,
    #[error("{0}")]
    Unsupported(String),
    /// An error response as in RFC 6749, section 5.2.
    #[error("the identity provider refused the login: {code}{}", in_brackets(description))]
    Refused { code: String, description: String },
    #[error("invalid identity token: {0}")]
    Token(#[from] JwtError),
    #[error("invalid identity token: it belongs to another login")]
    Nonce,
}

fn in_brackets(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(" ({text})") }
}
