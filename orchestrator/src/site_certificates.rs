//! Parses the certificates in the cluster's secrets for the core, which has no X.509 code.

use data_encoding::BASE64;
use model::Timestamp;
use model::routing::{CERTIFICATE_LABEL, IngressSecret};
use model::spec::Labels;
use orchestrator_core::admission::Context;
use orchestrator_core::automation::acme::Coverage;
use transport::web::SiteCertificate;

/// What admission needs of the shell.
pub(crate) fn context(now: Timestamp) -> Context {
    Context { now, invalid_certificate: |secret| invalid_certificate(&secret.labels, &secret.data) }
}

/// Why a new secret is not the certificate that its labels say.
pub(crate) fn invalid_certificate(labels: &Labels, data: &str) -> Option<String> {
    let is_certificate = IngressSecret::of(labels) == Some(IngressSecret::Certificate);
    let error = is_certificate.then(|| parse(data))?.err()?;
    Some(format!("it has the label {CERTIFICATE_LABEL}, but {error}"))
}

pub(crate) fn parse(data: &str) -> Result<Coverage, String> {
    let pem = BASE64.decode(data.as_bytes()).map_err(|_| "its data is not standard base64")?;
    let SiteCertificate { hosts, valid_from, valid_to, .. } = SiteCertificate::parse(&pem)?;
    Ok(Coverage { hosts, valid_from, valid_to })
}
