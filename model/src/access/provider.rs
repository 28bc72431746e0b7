//! OpenID Connect providers, and the messages of a login.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{IssuedToken, RoleBinding};

/// An issuer of identity tokens that the cluster trusts.
#[derive(Clone, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProviderSpec {
    pub name: String,
    /// Exactly as in the `iss` claim of its tokens.
    pub issuer: String,
    /// What their `aud` claim must contain. For logins it is the client id.
    pub audience: String,
    /// People log in there. Otherwise it only issues tokens to pipelines.
    pub interactive: bool,
    /// Empty for a public client. Only backups show it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub client_secret: String,
    /// Requested besides `openid`.
    pub scopes: Vec<String>,
    /// Empty: the first of `preferred_username`, `email` and `sub`.
    pub username_claim: String,
    /// Trusted in place of the host's root certificates; PEM.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub ca_certificate: String,
    /// How long a login lasts.
    pub session_seconds: u32,
}

impl fmt::Debug for ProviderSpec {
    /// Without the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProviderSpec").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Gives a role to the holders of tokens that have all these claims.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ClaimMapping {
    /// A value may end in `*`. Dots in a name lead into objects.
    pub claims: BTreeMap<String, String>,
    pub binding: RoleBinding,
}

/// A provider with its mappings.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct IdentityProvider {
    pub spec: ProviderSpec,
    pub mappings: Vec<ClaimMapping>,
}

/// What a client needs to begin a login.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LoginOption {
    pub provider: String,
    pub interactive: bool,
    pub audience: String,
    /// Whether its tokens are those of GitHub Actions.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub github: bool,
}

/// A started device flow, as in RFC 8628.
#[derive(Clone, JsonSchema, Serialize, Deserialize)]
pub struct DeviceAuthorization {
    pub device_code: String,
    pub user_code: String,
    /// Google has the name of a draft.
    #[serde(alias = "verification_url")]
    pub verification_uri: String,
    pub verification_uri_complete: Option<String>,
    /// Seconds.
    pub expires_in: u32,
    /// Seconds between two polls.
    pub interval: Option<u32>,
}

/// What a client exchanges for a session.
#[derive(Clone, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all_fields = "PascalCase")]
pub enum LoginProof {
    DeviceCode {
        provider: String,
        code: String,
    },
    AuthorizationCode {
        provider: String,
        code: String,
        verifier: String,
        nonce: String,
        redirect_uri: String,
    },
    IdentityToken(String),
}

/// The response to `POST /login/token`.
#[derive(Clone, JsonSchema, Serialize, Deserialize)]
pub enum LoginResult {
    /// The user has not confirmed yet.
    Pending,
    /// The same, and the provider wants longer pauses.
    SlowDown,
    Session(IssuedToken),
}
