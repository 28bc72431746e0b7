//! PEM certificate parsing and TLS client settings.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

use crate::client::BoxError;

/// The name of HTTP/2 in a TLS handshake.
pub const ALPN_H2: &[u8] = b"h2";

/// Offered beside [`ALPN_H2`] for an agent's session. Managers never select it: it only tells them
/// which thread should serve the connection, and older ones ignore it.
pub const ALPN_SESSION: &[u8] = b"swarmctl-session";

/// The cryptography that all our connections use.
#[must_use]
#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but WireGuard and ACME link it too"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Parses one or more PEM certificates.
///
/// # Errors
/// When the PEM is malformed or contains none.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let all = all.map_err(|error| error.to_string())?;
    if all.is_empty() { Err("it contains no certificate (PEM)".to_owned()) } else { Ok(all) }
}

/// A root store with exactly these authorities.
///
/// # Errors
/// When one of them cannot be an authority.
pub fn roots(certificates: &[CertificateDer<'static>]) -> Result<RootCertStore, rustls::Error> {
    let mut roots = RootCertStore::empty();
    certificates.iter().try_for_each(|certificate| roots.add(certificate.clone()))?;
    Ok(roots)
}

/// Settings of a client that trusts `roots` and presents its own certificate, if it has one.
///
/// # Errors
/// When the certificate and the key do not match.
pub fn client(
    roots: RootCertStore,
    own: Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>,
) -> Result<ClientConfig, rustls::Error> {
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots);
    match own {
        Some((chain, key)) => config.with_client_auth_cert(chain, key),
        None => Ok(config.with_no_client_auth()),
    }
}

/// Settings for a client that trusts the system's roots. An image made from scratch has none.
///
/// # Errors
/// As [`client`].
pub fn trusting_system() -> Result<Arc<ClientConfig>, rustls::Error> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    client(roots, None).map(Arc::new)
}

/// Settings for a client without a certificate that trusts only the roots in `pem`.
///
/// # Errors
/// When `pem` has no certificates, or an invalid one.
pub fn trusting(pem: &[u8]) -> Result<Arc<ClientConfig>, BoxError> {
    Ok(Arc::new(client(roots(&certificates(pem)?)?, None)?))
}
