//! Asks an authority when to renew a certificate: ARI, RFC 9773. It also announces revocations so.

use std::time::Duration;

use anyhow::{Context as _, Result};
use data_encoding::BASE64;
use instant_acme::CertificateIdentifier;
use model::Timestamp;
use model::object::Secret;
use model::routing::IngressSettings;
use serde::Deserialize;
use transport::web::SiteCertificate;

use super::http::AcmeHttp;

const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Directory {
    renewal_info: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RenewalInfo {
    suggested_window: Window,
}

#[derive(Deserialize)]
struct Window {
    start: jiff::Timestamp,
    end: jiff::Timestamp,
}

/// A random time in the authority's window; `None` if it gives none.
pub(in crate::controllers) async fn renewal_time(
    certificate: &Secret,
    settings: &IngressSettings,
) -> Option<Timestamp> {
    let asked = tokio::time::timeout(TIMEOUT, ask(certificate, settings)).await;
    asked.unwrap_or_else(|late| Err(late.into())).unwrap_or_else(|error| {
        let (secret, error) = (&certificate.spec.name, format!("{error:#}"));
        tracing::warn!(secret, error, "cannot ask when to renew a certificate");
        None
    })
}

pub(super) fn identifier(certificate: &Secret) -> Option<CertificateIdentifier<'static>> {
    let pem = BASE64.decode(certificate.spec.data.as_bytes()).ok()?;
    let (authority, serial) = SiteCertificate::parse(&pem).ok()?.renewal_id?;
    Some(CertificateIdentifier::new(authority.into(), serial.into()).into_owned())
}

async fn ask(certificate: &Secret, settings: &IngressSettings) -> Result<Option<Timestamp>> {
    let http = AcmeHttp::new(settings)?;
    let directory: Directory = http.get(&settings.acme_directory).await?;
    let Some(base) = directory.renewal_info else { return Ok(None) };
    let id =
        identifier(certificate).context("the certificate does not name its authority's key")?;
    let info: RenewalInfo = http.get(&format!("{}/{id}", base.trim_end_matches('/'))).await?;
    let Window { start, end } = info.suggested_window;
    anyhow::ensure!(start < end, "the window ends before it begins");
    let at = rand::random_range(start.as_millisecond()..=end.as_millisecond());
    Ok(Some(Timestamp(at.try_into().unwrap_or(0))))
}
