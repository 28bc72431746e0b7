//! Requests to an identity provider.

use std::net::IpAddr;
use std::sync::atomic::Ordering;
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

use super::{Issuer, OidcError};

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
///
/// Discovery lists the ways to send a secret, but not which one this client was registered for. The
/// form comes first: Dex's device flow reads only that, and Okta refuses `client_id` beside a header.
pub(super) async fn post<T: DeserializeOwned>(
    issuer: &Issuer,
    spec: &ProviderSpec,
    url: &str,
    fields: &[(&str, &str)],
) -> Result<T, OidcError> {
    let fields = [&[("client_id", &*spec.audience)], fields].concat();
    let (request, secret) = (|| Request::post(url), &*spec.client_secret);
    if secret.is_empty() {
        return post_form(spec, url, request(), &fields).await;
    }
    let mut refusal = None;
    if issuer.takes_secret_in_form.load(Ordering::Relaxed) {
        let fields = [&fields[..], &[("client_secret", secret)]].concat();
        match post_form(spec, url, request(), &fields).await {
            Err(error) if refuses_client(&error) => refusal = Some(error),
            result => return result,
        }
    }
    let pair = format!("{}:{}", encoded(&spec.audience), encoded(secret));
    let header = format!("Basic {}", BASE64.encode(pair.as_bytes()));
    match post_form(spec, url, request().header(AUTHORIZATION, header), &fields).await {
        Err(error) if refuses_client(&error) => Err(refusal.unwrap_or(error)),
        result => {
            if !matches!(result, Err(OidcError::Unavailable { .. })) {
                issuer.takes_secret_in_form.store(false, Ordering::Relaxed);
            }
            result
        }
    }
}

/// Whether the provider may have objected to how the client has identified itself.
fn refuses_client(error: &OidcError) -> bool {
    const CODES: [&str; 5] =
        ["invalid_client", "unauthorized_client", "invalid_request", "401", "403"];
    matches!(error, OidcError::Refused { code, .. } if CODES.contains(&code.as_str()))
}

async fn post_form<T: DeserializeOwned>(
    spec: &ProviderSpec,
    url: &str,
    request: Builder,
    fields: &[(&str, &str)],
) -> Result<T, OidcError> {
    let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    let (status, body) = send(spec, url, request, form(fields)).await?;
    if !status.is_client_error() || status == StatusCode::TOO_MANY_REQUESTS {
        return parse(url, status, body);
    }
    let codes = fields.iter().filter(|(name, _)| name.contains("code")).map(|it| it.1);
    let secrets = codes.chain([&*spec.client_secret]).filter(|it| !it.is_empty());
    let description = body["error_description"].as_str().unwrap_or_default().to_owned();
    let description =
        secrets.fold(description, |text, it| text.replace(it, "…").replace(&encoded(it), "…"));
    Err(OidcError::Refused {
        code: format!("{:.64}", body["error"].as_str().unwrap_or(status.as_str())),
        description: format!("{:.400}", description.replace(char::is_control, " ")),
    })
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
