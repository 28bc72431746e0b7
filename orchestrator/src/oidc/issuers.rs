//! The providers' metadata and keys: fetched on demand, and kept through an outage.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use model::access::ProviderSpec;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use transport::backoff::Backoff;
use transport::jwt::{self, JwtError, KeySet};

use super::{OidcError, http};

/// A key that the provider has withdrawn is accepted for at most this long.
const REFRESH_AFTER: Duration = Duration::from_secs(300);

/// The same while the provider is unreachable.
const MAX_AGE: Duration = Duration::from_secs(86_400);

/// Forged tokens cause no more fetches than these pauses allow.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));

/// The part of a discovery document that is used.
#[derive(Deserialize)]
pub(crate) struct Metadata {
    pub(crate) issuer: String,
    jwks_uri: String,
    pub(super) authorization_endpoint: Option<String>,
    pub(super) device_authorization_endpoint: Option<String>,
    pub(super) token_endpoint: Option<String>,
    pub(super) userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

/// What a provider published at one time.
pub(crate) struct Issuer {
    pub(crate) metadata: Metadata,
    /// Whether the client's secret is first sent in the form, and not in a header.
    pub(super) takes_secret_in_form: AtomicBool,
    keys: KeySet,
    fetched_at: Instant,
}

impl Issuer {
    pub(crate) async fn discover(spec: &ProviderSpec) -> Result<Issuer, OidcError> {
        const DOCUMENT: &str = "/.well-known/openid-configuration";
        http::check_url(&spec.issuer)?;
        let base = spec.issuer.trim_end_matches(DOCUMENT).trim_end_matches('/');
        let metadata: Metadata = http::get(spec, &format!("{base}{DOCUMENT}"), None).await?;
        if metadata.issuer.trim_end_matches('/') != base {
            return Err(OidcError::Unsupported(format!(
                "the provider at {base} calls itself {:?}; the two must be equal",
                metadata.issuer
            )));
        }
        let keys = http::get(spec, &metadata.jwks_uri, None).await?;
        let mut methods = metadata.token_endpoint_auth_methods_supported.iter().flatten();
        let takes_secret_in_form = methods.any(|it| it == "client_secret_post").into();
        Ok(Issuer { metadata, takes_secret_in_form, keys, fetched_at: Instant::now() })
    }
}

type Fetch = Shared<BoxFuture<'static, Result<Arc<Issuer>, OidcError>>>;

struct CacheEntry {
    spec: ProviderSpec,
    last_good: Option<Arc<Issuer>>,
    /// The newest fetch, which concurrent requests share.
    fetch: Fetch,
    next_fetch: Instant,
    backoff: Backoff,
}

/// By the providers' names.
#[derive(Default)]
pub(crate) struct Issuers(Mutex<BTreeMap<String, CacheEntry>>);

impl Issuers {
    /// The claims of a valid token of this provider.
    pub(crate) async fn verify(
        &self,
        spec: &ProviderSpec,
        token: &str,
    ) -> Result<Value, OidcError> {
        let verify =
            |issuer: Arc<Issuer>| jwt::verify(token, &issuer.keys, &spec.issuer, &spec.audience);
        match verify(self.get(spec).await?) {
            Err(JwtError::Signature) => Ok(verify(self.fetch(spec).await?)?),
            verified => Ok(verified?),
        }
    }

    pub(super) async fn get(&self, spec: &ProviderSpec) -> Result<Arc<Issuer>, OidcError> {
        let cached = self
            .0
            .lock()
            .get(&spec.name)
            .filter(|it| it.spec == *spec)
            .and_then(|it| it.last_good.clone());
        let younger_than = |age| cached.clone().filter(|it| it.fetched_at.elapsed() < age);
        match younger_than(REFRESH_AFTER) {
            Some(fresh) => Ok(fresh),
            None => self.fetch(spec).await.or_else(|error| younger_than(MAX_AGE).ok_or(error)),
        }
    }

    async fn fetch(&self, spec: &ProviderSpec) -> Result<Arc<Issuer>, OidcError> {
        let issuer = self.newest_fetch(spec).await?;
        if let Some(entry) = self.0.lock().get_mut(&spec.name).filter(|it| it.spec == *spec) {
            (entry.last_good, entry.backoff) = (Some(issuer.clone()), BACKOFF);
            entry.next_fetch = issuer.fetched_at + entry.backoff.next_delay();
        }
        Ok(issuer)
    }

    /// Begins another one if its pause is over.
    fn newest_fetch(&self, spec: &ProviderSpec) -> Fetch {
        let mut entries = self.0.lock();
        let (last_good, mut backoff) = match entries.get(&spec.name).filter(|it| it.spec == *spec) {
            Some(entry) if Instant::now() < entry.next_fetch || entry.fetch.peek().is_none() => {
                return entry.fetch.clone();
            }
            Some(entry) => (entry.last_good.clone(), entry.backoff),
            None => (None, BACKOFF),
        };
        let owned = spec.clone();
        let fetch = async move { Issuer::discover(&owned).await.map(Arc::new) }.boxed().shared();
        // It must end even if the client that caused it goes away.
        tokio::spawn(fetch.clone());
        let next_fetch = Instant::now() + backoff.next_delay();
        entries.insert(
            spec.name.clone(),
            CacheEntry { spec: spec.clone(), last_good, fetch: fetch.clone(), next_fetch, backoff },
        );
        fetch
    }
}
