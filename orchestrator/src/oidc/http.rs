//! Requests to an identity provider.

use std::net::IpAddr;
use std::time::Duration;

use data_encoding::BASE64;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::request::Builder;
use http::{Request, StatusCode, Uri};
use model::access::ProviderSpec;
use serde::de::DeserializeOwned;
use serde_json::Value;
use transport::client::{self, BoxError, encoded, error_chain, full};
use transport::{ConnectError, tls};

use super::OidcError;

const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE: usize = 1 << 20;

/// Without TLS, anybody on the path could supply the keys.
pub(super) fn check_url(url: &str) -> Result<(), OidcError> {
    let is_loopback = |host: &str| {
        host == "localhost"
            || host.trim_matches(['[', ']']).parse().is_ok_and(|it: IpAddr| it.is_loopback())
    };
    let uri = url.parse::<Uri>().unwrap_or_default();
    match uri.scheme_str() {
        Some("https") => Ok(()),
        Some("http") if uri.host().is_some_and(is_loopback) => Ok(()),
        _ => Err(OidcError::Unsupported(format!("invalid URL {url:?}: a provider needs https://"))),
    }
}

pub(super) fn form(fields: &[(&str, &str)]) -> String {
    Vec::from_iter(fields.iter().map(|(name, value)| format!("{name}={}", encoded(value))))
        .join("&")
}

pub(super) async fn get<T: DeserializeOwned>(
    spec: &ProviderSpec,
    url: &str,
    bearer: Option<&str>,
) -> Result<T, OidcError> {
    let request = bearer.into_iter().fold(Request::get(url), |request, token| {
        request.header(AUTHORIZATION, format!("Bearer {token}"))
    });
    let (status, body) = send(spec, url, request, String::new()).await?;
    parse(url, status, body)
}

/// Posts a form as the provider's client.
pub(super) async fn post<T: DeserializeOwned>(
    spec: &ProviderSpec,
    url: &str,
    fields: &[(&str, &str)],
) -> Result<T, OidcError> {
    let mut request = Request::post(url).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    if !spec.client_secret.is_empty() {
        let pair = format!("{}:{}", encoded(&spec.audience), encoded(&spec.client_secret));
        request =
            request.header(AUTHORIZATION, format!("Basic {}", BASE64.encode(pair.as_bytes())));
    }
    let (status, body) =
        send(spec, url, request, form(&[&[("client_id", &*spec.audience)], fields].concat()))
            .await?;
    if status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS {
        // Its description may quote the code or the client's secret.
        return Err(OidcError::Refused {
            code: format!("{:.64}", body["error"].as_str().unwrap_or(status.as_str())),
        });
    }
    parse(url, status, body)
}

async fn send(
    spec: &ProviderSpec,
    url: &str,
    request: Builder,
    body: String,
) -> Result<(StatusCode, Value), OidcError> {
    check_url(url)?;
    let exchange = async {
        let trust = match spec.ca_certificate.as_bytes() {
            [] => None,
            pem => Some(tls::trusting(pem)?),
        };
        let request = request.header(ACCEPT, "application/json").body(full(body))?;
        let (head, body) = transport::web::call_out(request, trust).await?.into_parts();
        let body = client::read(body, MAX_RESPONSE).await?;
        Ok::<_, BoxError>((head.status, serde_json::from_slice(&body).unwrap_or_default()))
    };
    let why = match tokio::time::timeout(TIMEOUT, exchange).await {
        Ok(Ok(response)) => return Ok(response),
        Ok(Err(error)) if error.downcast_ref().and_then(ConnectError::tls).is_some() => format!(
            "{error}; for a private authority, give `oidc add` its certificate with --ca-file"
        ),
        Ok(Err(error)) => error_chain(&*error),
        Err(_) => format!("no response within {} s", TIMEOUT.as_secs()),
    };
    Err(OidcError::Unavailable { url: url.to_owned(), why })
}

fn parse<T: DeserializeOwned>(url: &str, status: StatusCode, body: Value) -> Result<T, OidcError> {
    let parsed = serde_json::from_value(body).ok().filter(|_| status.is_success());
    parsed.ok_or_else(|| OidcError::Unavailable {
        url: url.to_owned(),
        why: format!("unexpected response ({status})"),
    })
}
