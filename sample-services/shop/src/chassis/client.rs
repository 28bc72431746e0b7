//! HTTP clients that have timeouts, and look names up without the C library.

use std::sync::Arc;
use std::time::Duration;

use reqwest::dns::{Addrs, Name, Resolve, Resolving};

use super::{Error, Result};

/// Allows for one lost packet.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);

/// `timeout` is for a whole request, with the response's body.
pub fn new(timeout: Duration) -> Result<reqwest::Client> {
    // reqwest's own settings fail without the system's roots, even for plain HTTP.
    with_tls(timeout, transport::tls::trusting_system().map_err(Error::setup("TLS"))?)
}

pub fn with_tls(timeout: Duration, tls: Arc<rustls::ClientConfig>) -> Result<reqwest::Client> {
    reqwest::Client::builder()
        .tls_backend_preconfigured(Arc::unwrap_or_clone(tls))
        .dns_resolver(Arc::new(Resolver))
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(timeout)
        .build()
        .map_err(Error::setup("an HTTP client"))
}

/// The body of a successful response.
pub async fn json<T: serde::de::DeserializeOwned>(
    request: reqwest::RequestBuilder,
) -> reqwest::Result<T> {
    request.send().await?.error_for_status()?.json().await
}

struct Resolver;

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let found = transport::resolve::look_up(name.as_str()).await?;
            Ok(Box::new(found.into_iter().map(|ip| std::net::SocketAddr::new(ip, 0))) as Addrs)
        })
    }
}
