//! API tokens. The cluster keeps only their digests.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Identity, Permissions, RoleBinding};
use crate::moment::Moment;

/// Begins every token, so that secret scanners can find them.
pub const TOKEN_PREFIX: &str = "swt_";

/// A token that an admin created, or the session of a login.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ApiToken {
    /// Unique among the tokens that are not revoked.
    pub name: String,
    /// Its holder in the history and the audit log.
    pub user: String,
    pub roles: Permissions,
    pub created_at: Moment,
    pub expires_at: Option<Moment>,
    /// A revoked token is kept for a while, so that a refusal can name it.
    pub revoked_at: Option<Moment>,
    /// The identity provider, if it is a session.
    pub provider: Option<String>,
}

impl ApiToken {
    #[must_use]
    pub fn identity(&self) -> Identity {
        Identity { user: self.user.clone(), roles: self.roles.clone(), expires_at: self.expires_at }
    }
}

/// The body of `POST /access/tokens`.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct TokenRequest {
    pub name: String,
    pub binding: RoleBinding,
    /// Seconds until it expires; 0 for never.
    pub expires_in: u32,
}

/// A new token. Its value is shown only this once.
#[derive(Clone, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct IssuedToken {
    pub token: String,
    pub identity: Identity,
}
