//! Who is asking, as the gateway vouches for it to the services behind it.
//!
//! The gateway checks the provider's token, and signs a short-lived one of its own. So the services
//! need not know the provider, and a request that bypasses the gateway gets nothing.

use axum::extract::{FromRef, FromRequestParts};
use data_encoding::BASE64URL_NOPAD;
use http::{HeaderMap, StatusCode, header};
use jiff::{SignedDuration, Timestamp};
use ring::hmac;
use serde::{Deserialize, Serialize};

use super::server::Problem;

/// The API's name at the provider (RFC 8707), and so the audience of access tokens. Never called.
pub const RESOURCE: &str = "https://shop.example/api";

/// Longer than any request, with room for clocks that differ.
const LIFETIME: SignedDuration = SignedDuration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    Customer,
    Clerk,
}

impl Role {
    /// Also the OAuth scope that grants it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Customer => "customer",
            Self::Clerk => "clerk",
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Identity {
    pub subject: String,
    pub roles: Vec<Role>,
}

impl Identity {
    pub fn require(&self, role: Role) -> Result<(), Problem> {
        if self.roles.contains(&role) {
            return Ok(());
        }
        Err(Problem::new(StatusCode::FORBIDDEN, format!("this needs the role {}", role.name())))
    }

    pub fn is_clerk(&self) -> bool {
        self.roles.contains(&Role::Clerk)
    }
}

#[derive(Clone)]
pub struct IdentityKey(hmac::Key);

#[derive(Serialize, Deserialize)]
struct Claims {
    expires: Timestamp,
    identity: Identity,
}

impl IdentityKey {
    pub fn new(secret: &str) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()))
    }

    pub fn sign(&self, identity: Identity) -> String {
        let claims = Claims { expires: Timestamp::now() + LIFETIME, identity };
        let claims = serde_json::to_vec(&claims).expect("it has no maps");
        let tag = hmac::sign(&self.0, &claims);
        [&claims, tag.as_ref()].map(|part| BASE64URL_NOPAD.encode(part)).join(".")
    }

    fn verify(&self, token: &str) -> Option<Identity> {
        let decode = |part: &str| BASE64URL_NOPAD.decode(part.as_bytes()).ok();
        let (claims, tag) = token.split_once('.')?;
        let claims = decode(claims)?;
        hmac::verify(&self.0, &claims, &decode(tag)?).ok()?;
        let Claims { expires, identity } = serde_json::from_slice(&claims).ok()?;
        (Timestamp::now() < expires).then_some(identity)
    }
}

impl<S: Sync> FromRequestParts<S> for Identity
where
    IdentityKey: FromRef<S>,
{
    type Rejection = Problem;

    async fn from_request_parts(
        parts: &mut http::request::Parts,
        state: &S,
    ) -> Result<Self, Problem> {
        bearer_token(&parts.headers)
            .and_then(|token| IdentityKey::from_ref(state).verify(token))
            .ok_or_else(|| Problem::new(StatusCode::UNAUTHORIZED, "ask through the gateway"))
    }
}

pub fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_signed_with_another_key_is_refused() {
        let token =
            IdentityKey::new("one").sign(Identity { subject: "ann".into(), roles: Vec::new() });
        assert!(IdentityKey::new("one").verify(&token).is_some());
        assert!(IdentityKey::new("two").verify(&token).is_none());
    }
}
