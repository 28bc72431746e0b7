//! A receiver of OTLP over HTTP: its address, OpenTelemetry's standard variables, and requests to it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Request, Uri};
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use tokio::time::{sleep, timeout};
use transport::backoff::Backoff;
use transport::client::{BoxError, error_chain, full, read};
use transport::{tls, web};

/// The port of OTLP over plain HTTP.
const PORT: u16 = 4318;
const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_PAUSE: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), MAX_PAUSE);
/// The statuses that the specification calls retryable.
const RETRYABLE: [u16; 4] = [429, 502, 503, 504];
/// In bytes.
const MAX_RESPONSE: usize = 64 << 10;
const HEADERS: &str = "OTEL_EXPORTER_OTLP_HEADERS";
const CERTIFICATE: &str = "OTEL_EXPORTER_OTLP_CERTIFICATE";
const PROTOCOL: &str = "OTEL_EXPORTER_OTLP_PROTOCOL";

/// A collector's base URL, with its port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectorEndpoint(String);

/// An invalid setting. It is not quoted, because it may hold a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EndpointError {
    #[error(
        "is not http://HOST[:PORT][/PATH], or the same with https; credentials go into {HEADERS}"
    )]
    Form,
    #[error("needs {HEADERS} as NAME=VALUE,NAME=VALUE")]
    Headers,
    #[error("cannot use {CERTIFICATE}: {0}")]
    Certificate(String),
}

impl std::str::FromStr for CollectorEndpoint {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<CollectorEndpoint, EndpointError> {
        let url: Uri = text.parse().map_err(|_| EndpointError::Form)?;
        let (Some(scheme @ ("http" | "https")), Some(authority), None) =
            (url.scheme_str(), url.authority(), url.query())
        else {
            return Err(EndpointError::Form);
        };
        let has_valid_port = authority.port().is_some() || authority == authority.host();
        if !has_valid_port || authority.host().is_empty() || authority.as_str().contains('@') {
            return Err(EndpointError::Form);
        }
        let port = authority.port_u16().unwrap_or(if scheme == "http" { PORT } else { 443 });
        let path = url.path().trim_end_matches('/');
        Ok(CollectorEndpoint(format!("{scheme}://{}:{port}{path}", authority.host())))
    }
}

impl std::fmt::Display for CollectorEndpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// An endpoint with its credentials.
pub struct Collector {
    pub(crate) endpoint: CollectorEndpoint,
    /// Traces go as JSON, as in earlier releases, unless TLS or protobuf is asked for.
    pub(crate) takes_json_traces: bool,
    headers: HeaderMap,
    trust: Option<Arc<ClientConfig>>,
}

impl Collector {
    /// Reads the environment.
    ///
    /// # Errors
    /// See [`EndpointError`].
    pub fn new(endpoint: CollectorEndpoint) -> Result<Collector, EndpointError> {
        let variable = |name| std::env::var(name).ok().filter(|it| !it.is_empty());
        let trust =
            variable(CERTIFICATE).map(|path| tls::trusting(&std::fs::read(path)?)).transpose();
        Ok(Collector {
            takes_json_traces: variable(PROTOCOL)
                .map_or(endpoint.0.starts_with("http:"), |it| it != "http/protobuf"),
            headers: headers(&variable(HEADERS).unwrap_or_default())
                .ok_or(EndpointError::Headers)?,
            trust: trust.map_err(|error| EndpointError::Certificate(error.to_string()))?,
            endpoint,
        })
    }

    /// Sends a request with growing pauses between its attempts, and returns the response's body.
    pub(crate) async fn send(
        &self,
        path: &str,
        (media_type, body): (&str, Bytes),
        attempts: u32,
    ) -> Result<Bytes, String> {
        let url = format!("{}{path}", self.endpoint.0.trim_end_matches(path));
        let (mut backoff, mut retries) = (BACKOFF, 1..attempts);
        loop {
            let mut pause = backoff.next_delay();
            let why = match timeout(TIMEOUT, self.post(&url, media_type, body.clone())).await {
                Ok(Ok((head, body))) if head.status.is_success() => return Ok(body),
                Ok(Ok((head, _))) if RETRYABLE.contains(&head.status.as_u16()) => {
                    let asked =
                        head.headers.get(RETRY_AFTER).and_then(|it| it.to_str().ok()?.parse().ok());
                    pause = Duration::from_secs(asked.unwrap_or(0)).min(MAX_PAUSE).max(pause);
                    head.status.to_string()
                }
                Ok(Ok((head, body))) => {
                    return Err(format!("{} {:.200}", head.status, String::from_utf8_lossy(&body)));
                }
                Ok(Err(error)) => error_chain(&*error),
                Err(_) => format!("no response within {} s", TIMEOUT.as_secs()),
            };
            retries.next().ok_or(why)?;
            sleep(pause).await;
        }
    }

    async fn post(
        &self,
        url: &str,
        media_type: &str,
        body: Bytes,
    ) -> Result<(http::response::Parts, Bytes), BoxError> {
        let mut request = Request::post(url).header(CONTENT_TYPE, media_type).body(full(body))?;
        request.headers_mut().extend(self.headers.clone());
        let (head, body) = web::call_out(request, self.trust.clone()).await?.into_parts();
        Ok((head, read(body, MAX_RESPONSE).await.unwrap_or_default()))
    }
}

fn headers(text: &str) -> Option<HeaderMap> {
    let header = |pair: &str| {
        let (name, value) = pair.split_once('=')?;
        let value =
            HeaderValue::from_bytes(&Vec::from_iter(percent_decode_str(value.trim()))).ok()?;
        Some((name.trim().parse().ok()?, value))
    };
    text.split(',').filter(|pair| !pair.trim().is_empty()).map(header).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_gets_the_default_port_of_its_scheme() {
        for (text, expected) in [
            ("http://10.0.0.1", "http://10.0.0.1:4318"),
            ("http://[::1]:9/otlp/", "http://[::1]:9/otlp"),
            ("https://x", "https://x:443"),
        ] {
            assert_eq!(text.parse(), Ok(CollectorEndpoint(expected.into())));
        }
        for wrong in [
            "",
            "tracing:4318",
            "grpc://x",
            "http://",
            "http://a@b",
            "http://a:99999",
            "http://a/?b",
        ] {
            assert_eq!(wrong.parse::<CollectorEndpoint>(), Err(EndpointError::Form), "{wrong}");
        }
    }

    #[test]
    fn headers_are_percent_decoded() {
        assert_eq!(
            headers("a=1, Authorization=Basic%20YQ==").expect("valid")["authorization"],
            "Basic YQ=="
        );
        assert!(headers("a").is_none() && headers("a=%0A").is_none());
    }
}
