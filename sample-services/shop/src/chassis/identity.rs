//! Who is asking, as the gateway vouches for it to the services behind it.
//!
//! The gateway checks the provider's token, and signs a short-lived one of its own. So the services
//! need not know the provider, and a request that bypasses the gateway gets nothing.

use axum::extract::{FromRef, FromRequestParts};
use http::{HeaderMap, StatusCode, header};
use jsonwebtoken::{DecodingKey, EncodingKey, Header, Validation};
use serde::{Deserialize, Serialize};

use super::server::Problem;
use super::{Error, Result};

/// Longer than any request.
const LIFETIME_S: u64 = 30;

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
pub struct IdentityKey {
    signing: EncodingKey,
    verifying: DecodingKey,
}

#[derive(Clone, Serialize, Deserialize)]
struct Claims {
    exp: u64,
    identity: Identity,
}

impl IdentityKey {
    pub fn new(secret: &str) -> Result<Self> {
        let invalid = || Error::setup("the identity key");
        Ok(Self {
            signing: EncodingKey::from_secret(secret.as_bytes()).map_err(invalid())?,
            verifying: DecodingKey::from_secret(secret.as_bytes()).map_err(invalid())?,
        })
    }

    pub fn sign(&self, identity: Identity) -> String {
        let claims = Claims { exp: jsonwebtoken::get_current_timestamp() + LIFETIME_S, identity };
        jsonwebtoken::encode(&Header::default(), &claims, &self.signing)
            .expect("`new` has checked the key")
    }

    fn verify(&self, token: &str) -> Option<Identity> {
        let token =
            jsonwebtoken::decode::<Claims>(token, &self.verifying, &Validation::default()).ok()?;
        Some(token.claims.identity)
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
