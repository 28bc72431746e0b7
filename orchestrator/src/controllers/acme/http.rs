//! Requests to an ACME authority. The library's own client resolves names with the C library, which a
//! static program must not.

use std::sync::Arc;

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{RETRY_AFTER, USER_AGENT};
use http::{Request, Response};
use hyper::body::Incoming;
use instant_acme::{BodyWrapper, BytesResponse, HttpClient};
use model::Millis;
use model::routing::IngressSettings;
use parking_lot::Mutex;
use rustls::ClientConfig;
use serde::de::DeserializeOwned;
use transport::client::{self, BoxError, HttpBody};
use transport::{tls, web};

const MAX_BODY: usize = 1 << 20;

/// The connection to an authority, for one order.
#[derive(Clone)]
pub(super) struct AcmeHttp {
    trust: Option<Arc<ClientConfig>>,
    /// The library's errors leave this header out.
    retry_after: Arc<Mutex<Option<Millis>>>,
}

impl AcmeHttp {
    pub fn new(settings: &IngressSettings) -> Result<AcmeHttp> {
        let trust = settings.acme_ca.as_ref().map(|pem| tls::trusting(pem.as_bytes()));
        let trust = trust.transpose().map_err(|error| anyhow!(error))?;
        Ok(AcmeHttp { trust, retry_after: Arc::default() })
    }

    /// What the last refusal with a `Retry-After` asked for.
    pub fn retry_after(&self) -> Option<Millis> {
        *self.retry_after.lock()
    }

    pub async fn get<T: DeserializeOwned>(&self, url: &str) -> Result<T> {
        let request = Request::get(url).body(client::full(""))?;
        let response = self.send(request).await.map_err(|error| anyhow!(error))?;
        ensure!(response.status().is_success(), "{url} answered {}", response.status());
        let body = client::read(response.into_body(), MAX_BODY).await;
        Ok(serde_json::from_slice(&body.map_err(|error| anyhow!(error))?)?)
    }

    async fn send(&self, mut request: Request<HttpBody>) -> Result<Response<Incoming>, BoxError> {
        // Authorities should see our name, not the library's.
        request.headers_mut().remove(USER_AGENT);
        let response = web::call_out(request, self.trust.clone()).await?;
        let header =
            response.headers().get(RETRY_AFTER).filter(|_| !response.status().is_success());
        if let Some(pause) = header.and_then(|it| pause(it.to_str().ok()?, jiff::Timestamp::now()))
        {
            *self.retry_after.lock() = Some(pause);
        }
        Ok(response)
    }
}

impl HttpClient for AcmeHttp {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, instant_acme::Error>> {
        let (http, (head, body)) = (self.clone(), request.into_parts());
        Box::pin(async move {
            let body = client::read(body, MAX_BODY).await.map_err(instant_acme::Error::Other)?;
            let response = http.send(Request::from_parts(head, client::full(body))).await;
            response.map(Into::into).map_err(instant_acme::Error::Other)
        })
    }
}

/// A `Retry-After` is a number of seconds, or a date.
fn pause(text: &str, now: jiff::Timestamp) -> Option<Millis> {
    let until_date = || {
        let date = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text).ok()?;
        u32::try_from(date.as_second() - now.as_second()).ok()
    };
    text.parse().ok().or_else(until_date).map(|seconds: u32| Millis::from_secs(seconds.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = "2030-01-01T00:00:00Z".parse().expect("a time");
        let pauses = ["90", "Tue, 01 Jan 2030 00:01:30 GMT", "soon"].map(|text| pause(text, now));
        assert_eq!(pauses, [Some(Millis(90_000)), Some(Millis(90_000)), None]);
    }
}
