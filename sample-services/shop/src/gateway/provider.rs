//! The OpenID Connect provider: its endpoints and keys, and the checks of its tokens.
//!
//! Keys are fetched in the background, so users who are logged in do not notice its outages.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::StatusCode;
use jsonwebtoken::jwk::JwkSet;
use jsonwebtoken::{Algorithm, DecodingKey, TokenData, Validation};
use reqwest::Url;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::chassis::identity::{Identity, Role};
use crate::chassis::process::Process;
use crate::chassis::server::Problem;
use crate::chassis::{Error, Result, client};

pub const CLIENT_ID: &str = "gateway";
/// The clients whose access tokens are meant for the shop. glewlwyd puts the scopes into `aud`.
const CLIENTS: [&str; 2] = [CLIENT_ID, "robot"];
const NAME: &str = "the login service";
/// How soon a new key is accepted, and a withdrawn one refused.
const REFRESH: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(5);
/// About 10 MB. Further tokens are verified at each request.
const MAX_VERIFIED: usize = 10_000;

pub struct Provider {
    issuer: String,
    internal_url: String,
    client_secret: String,
    http: reqwest::Client,
    discovered: watch::Sender<Option<Arc<Discovered>>>,
}

struct Discovered {
    metadata: Metadata,
    keys: JwkSet,
    /// The access tokens that these keys have verified.
    verified: Mutex<HashMap<String, AccessClaims>>,
}

#[derive(Deserialize)]
struct Metadata {
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
}

#[derive(Deserialize)]
struct Tokens {
    access_token: String,
    id_token: String,
}

#[derive(Clone, Deserialize)]
struct IdClaims {
    nonce: String,
}

#[derive(Clone, Deserialize)]
struct AccessClaims {
    sub: String,
    exp: u64,
    client_id: String,
    scope: String,
}

impl AccessClaims {
    fn identity(&self) -> Option<Identity> {
        let is_granted = |role: &Role| self.scope.split(' ').any(|scope| scope == role.name());
        let roles = [Role::Customer, Role::Clerk].into_iter().filter(is_granted).collect();
        let is_valid =
            self.exp > jsonwebtoken::get_current_timestamp() && CLIENTS.contains(&&*self.client_id);
        is_valid.then(|| Identity { subject: self.sub.clone(), roles })
    }
}

impl Provider {
    pub fn start(
        process: &mut Process,
        issuer: String,
        internal_url: Option<String>,
    ) -> Result<Arc<Self>> {
        let provider = Arc::new(Self {
            internal_url: internal_url.unwrap_or_else(|| issuer.clone()),
            issuer,
            client_secret: process.settings.secret("client_gateway")?,
            http: client::new(TIMEOUT)?,
            discovered: watch::Sender::new(None),
        });
        process.repeat("discovery", REFRESH, Arc::clone(&provider), |provider| async move {
            provider.discover().await.map_err(Error::unavailable(NAME))
        });
        Ok(provider)
    }

    pub fn authorization_url(&self, parameters: &[(&str, &str)]) -> Result<Url, Problem> {
        let url =
            Url::parse_with_params(&self.discovered()?.metadata.authorization_endpoint, parameters);
        Ok(url.map_err(Error::unavailable(NAME))?)
    }

    /// Trades a login's code for an access token, if the ID token is for us and has this nonce.
    pub async fn redeem(&self, form: &[(&str, &str)], nonce: &str) -> Result<String, Problem> {
        let discovered = self.discovered()?;
        let request = self.http.post(self.internal(&discovered.metadata.token_endpoint));
        let request = request.basic_auth(CLIENT_ID, Some(&self.client_secret)).form(form);
        let tokens: Tokens = client::json(request).await.map_err(Error::unavailable(NAME))?;

        let mut validation = self.validation();
        validation.set_audience(&[CLIENT_ID]);
        validation.required_spec_claims.insert("aud".to_owned());
        let id = discovered.verify::<IdClaims>(&tokens.id_token, &validation);
        id.filter(|id| id.claims.nonce == nonce).map(|_| tokens.access_token).ok_or_else(invalid)
    }

    /// The user of an access token that [`Self::authenticate`] has accepted lately.
    pub fn recognize(&self, token: &str) -> Option<Identity> {
        self.discovered().ok()?.verified.lock().expect("no holder panics").get(token)?.identity()
    }

    /// Checks an access token in the format of RFC 9068.
    pub fn authenticate(&self, token: &str) -> Result<Identity, Problem> {
        let discovered = self.discovered()?;
        let mut validation = self.validation();
        validation.validate_aud = false;
        let access = discovered.verify::<AccessClaims>(token, &validation);
        let access = access
            .filter(|access| access.header.typ.as_deref() == Some("at+jwt"))
            .ok_or_else(invalid)?;
        let identity = access.claims.identity().ok_or_else(invalid)?;
        let mut verified = discovered.verified.lock().expect("no holder panics");
        if verified.len() < MAX_VERIFIED {
            verified.insert(token.to_owned(), access.claims);
        }
        Ok(identity)
    }

    async fn discover(&self) -> reqwest::Result<()> {
        let url = format!("{}/.well-known/openid-configuration", self.internal_url);
        let metadata: Metadata = client::json(self.http.get(url)).await?;
        let keys = client::json(self.http.get(self.internal(&metadata.jwks_uri))).await?;
        self.discovered.send_replace(Some(Arc::new(Discovered {
            metadata,
            keys,
            verified: Mutex::default(),
        })));
        Ok(())
    }

    fn discovered(&self) -> Result<Arc<Discovered>, Problem> {
        self.discovered
            .borrow()
            .clone()
            .ok_or_else(|| Problem::unavailable(format!("{NAME} is unavailable")))
    }

    /// The provider names its endpoints as browsers reach them.
    fn internal(&self, endpoint: &str) -> String {
        endpoint.replacen(&self.issuer, &self.internal_url, 1)
    }

    fn validation(&self) -> Validation {
        let mut validation = Validation::new(Algorithm::RS256);
        validation.set_issuer(&[&self.issuer]);
        validation.set_required_spec_claims(&["iss", "sub", "exp"]);
        validation.validate_nbf = true;
        validation
    }
}

impl Discovered {
    fn verify<T: DeserializeOwned + Clone>(
        &self,
        token: &str,
        validation: &Validation,
    ) -> Option<TokenData<T>> {
        let key = self.keys.find(&jsonwebtoken::decode_header(token).ok()?.kid?)?;
        jsonwebtoken::decode(token, &DecodingKey::from_jwk(key).ok()?, validation).ok()
    }
}

fn invalid() -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, "the token is invalid or has expired")
}
