//! The OpenID Connect provider: its endpoints and keys, and the checks of its tokens.
//!
//! Keys are fetched in the background, so users who are logged in do not notice its outages.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use reqwest::Url;
use serde::Deserialize;
use tokio::sync::watch;
use transport::jwt::{self, KeySet};

use crate::chassis::identity::{Identity, RESOURCE, Role};
use crate::chassis::process::Process;
use crate::chassis::server::Problem;
use crate::chassis::{Error, Result, client};

pub const CLIENT_ID: &str = "gateway";
const NAME: &str = "the login service";
/// How soon a new key is accepted, and a withdrawn one refused.
const REFRESH: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(5);

pub struct Provider {
    issuer: String,
    internal_url: String,
    client_secret: String,
    http: reqwest::Client,
    discovered: watch::Sender<Option<Arc<Discovered>>>,
}

struct Discovered {
    metadata: Metadata,
    keys: KeySet,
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

        if self.verify(&tokens.id_token, CLIENT_ID)?["nonce"] != nonce {
            return Err(refused("it is from another login"));
        }
        Ok(tokens.access_token)
    }

    /// Checks an access token. Its scopes are the user's roles.
    pub fn authenticate(&self, token: &str) -> Result<Identity, Problem> {
        let claims = self.verify(token, RESOURCE)?;
        let subject = claims["sub"].as_str().ok_or_else(|| refused("it has no subject"))?;
        let scopes = claims["scope"].as_str().unwrap_or_default();
        let is_granted = |role: &Role| scopes.split(' ').any(|scope| scope == role.name());
        let roles = [Role::Customer, Role::Clerk].into_iter().filter(is_granted).collect();
        Ok(Identity { subject: subject.to_owned(), roles })
    }

    async fn discover(&self) -> reqwest::Result<()> {
        let url = format!("{}/.well-known/openid-configuration", self.internal_url);
        let metadata: Metadata = client::json(self.http.get(url)).await?;
        let keys = client::json(self.http.get(self.internal(&metadata.jwks_uri))).await?;
        self.discovered.send_replace(Some(Arc::new(Discovered { metadata, keys })));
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

    fn verify(&self, token: &str, audience: &str) -> Result<serde_json::Value, Problem> {
        jwt::verify(token, &self.discovered()?.keys, &self.issuer, audience).map_err(refused)
    }
}

fn refused(reason: impl std::fmt::Display) -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, format!("the token is refused: {reason}"))
}
