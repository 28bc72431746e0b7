//! This node's identity: its certificate and key, the authorities that it trusts, and the TLS
//! settings built from them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::Timestamp;
use model::object::NodeTrust;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::certificate::{Subject, timestamp, trust_of};
use crate::tls;

/// Why a host has no identity.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("{what} is not valid: {why}")]
    Invalid { what: &'static str, why: String },
}

/// This node's TLS identity.
pub struct Identity {
    pub subject: Subject,
    pub valid_from: Timestamp,
    pub valid_to: Timestamp,
    /// The issuer of the node's certificate and the roots that it trusts.
    pub trust: NodeTrust,
    /// The certificate, its intermediates and the roots, which a joining host compares with its
    /// token's digest.
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
    pub roots: RootCertStore,
    client: Arc<ClientConfig>,
}

impl Identity {
    /// Parses the certificate chain, the key and the roots from PEM.
    ///
    /// # Errors
    /// [`IdentityError::Invalid`] when one cannot be parsed or they do not match.
    pub fn new(cert_pem: &str, key_pem: &str, ca_pem: &str) -> Result<Identity, IdentityError> {
        let own = |why: String| invalid("the node's certificate", why);
        let root = |why: String| invalid("the cluster's root certificate", why);
        let certs = tls::certificates(cert_pem.as_bytes()).map_err(own)?;
        let cas = tls::certificates(ca_pem.as_bytes()).map_err(root)?;
        let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes())
            .map_err(|e| invalid("the node's key", e.to_string()))?;
        let (_, parsed) = X509Certificate::from_der(&certs[0]).map_err(|e| own(e.to_string()))?;
        let subject = Subject::of_parsed(&parsed).map_err(own)?;
        let validity = parsed.validity();
        let (valid_from, valid_to) =
            (timestamp(validity.not_before), timestamp(validity.not_after));
        let roots = tls::roots(&cas).map_err(|e| root(e.to_string()))?;
        let trust = trust_of(&certs, &cas);
        let chain: Vec<_> = certs.into_iter().chain(cas).collect();
        let mut client = tls::client(roots.clone(), Some((chain.clone(), key.clone_key())))
            .map_err(|e| invalid("the node's certificate or key", e.to_string()))?;
        client.alpn_protocols = vec![tls::ALPN_H2.to_vec()];
        let client = Arc::new(client);
        Ok(Identity { subject, valid_from, valid_to, trust, chain, key, roots, client })
    }

    /// Whether peers whose clocks say `now` accept its dates.
    #[must_use]
    pub fn is_valid_at(&self, now: Timestamp) -> bool {
        (self.valid_from..self.valid_to).contains(&now)
    }

    /// The mutual TLS settings for HTTP/2 calls to managers, trusting only this node's roots.
    #[must_use]
    pub fn client_config(&self) -> Arc<ClientConfig> {
        self.client.clone()
    }

    /// The same for the connection of a session.
    #[must_use]
    pub fn session_config(&self) -> Arc<ClientConfig> {
        let mut config = ClientConfig::clone(&self.client);
        config.alpn_protocols.push(tls::ALPN_SESSION.to_vec());
        Arc::new(config)
    }
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity").field("subject", &self.subject).finish_non_exhaustive()
    }
}

/// Reads one of an identity's files.
///
/// # Errors
/// [`IdentityError::Read`].
pub fn read(path: &Path) -> Result<String, IdentityError> {
    std::fs::read_to_string(path)
        .map_err(|source| IdentityError::Read { path: path.to_owned(), source })
}

fn invalid(what: &'static str, why: String) -> IdentityError {
    IdentityError::Invalid { what, why }
}
