//! The certificates in the cluster's secrets.

use data_encoding::BASE64;
use model::object::Secret;
use model::routing::{CERTIFICATE_LABEL, IngressSecret};
use model::spec::Labels;
use orchestrator_core::State;
use orchestrator_core::automation::acme;
use transport::web::SiteCertificate;

pub(super) fn all(state: &State) -> Vec<(&Secret, Result<SiteCertificate, String>)> {
    acme::certificates(state).map(|secret| (&**secret, parse(&secret.spec.data))).collect()
}

/// Why a new secret is not the certificate that its labels say.
pub(in crate::api) fn invalid_certificate(labels: &Labels, data: &str) -> Option<String> {
    let error = is_certificate(labels).then(|| parse(data))?.err()?;
    Some(format!("it has the label {CERTIFICATE_LABEL}, but {error}"))
}

fn is_certificate(labels: &Labels) -> bool {
    IngressSecret::of(labels) == Some(IngressSecret::Certificate)
}

pub(crate) fn parse(data: &str) -> Result<SiteCertificate, String> {
    SiteCertificate::parse(
        &BASE64.decode(data.as_bytes()).map_err(|_| "its data is not standard base64")?,
    )
}
