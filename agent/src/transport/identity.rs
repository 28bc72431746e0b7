//! This host's identity files, and how a joining host verifies the cluster with its join token.
//!
//! Files, below the data directory's `certificates/`, each readable by root only: `node.crt`,
//! `node.key`, `ca.crt`. The orchestrator of the same host uses the same files. All three are
//! replaced together: the new ones are on disk as `next.json` before the first is touched, and the
//! next reader completes an interrupted replacement.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::wire::start::CERTIFICATES;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use serde::{Deserialize, Serialize};
use transport::certificate::digest_of;
use transport::identity::{Identity, IdentityError, read};
use transport::tls::{ALPN_H2, provider, roots};

use crate::disk::{self, Care};

/// The new contents of the three files during a replacement.
#[derive(Serialize, Deserialize)]
struct Next {
    cert: String,
    key: String,
    ca: String,
}

/// Its name.
const NEXT: &str = "next.json";

/// The three files.
#[derive(Clone, Debug)]
pub struct Certs {
    directory: PathBuf,
}

impl Certs {
    #[must_use]
    pub fn below(data_dir: &Path) -> Certs {
        Certs { directory: data_dir.join(CERTIFICATES) }
    }

    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Loads this host's identity from its files.
    ///
    /// # Errors
    /// See [`IdentityError`].
    pub fn load(&self) -> Result<Identity, IdentityError> {
        let path = self.directory.join(NEXT);
        let failed = |source| IdentityError::Read { path: path.clone(), source };
        if let Some(bytes) = disk::read(&path).map_err(failed)? {
            let next: Next = serde_json::from_slice(&bytes).map_err(|e| failed(e.into()))?;
            self.replace(&next).map_err(failed)?;
        }
        let read = |name: &str| read(&self.directory.join(name));
        Identity::new(&read("node.crt")?, &read("node.key")?, &read("ca.crt")?)
    }

    /// Replaces the files, all or none of them.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn save(&self, cert_pem: &str, key_pem: &str, ca_pem: &str) -> io::Result<()> {
        let [cert, key, ca] = [cert_pem, key_pem, ca_pem].map(str::to_owned);
        let next = Next { cert, key, ca };
        disk::write_json(&self.directory.join(NEXT), &next, Care::Durable)?;
        self.replace(&next)
    }

    /// The certificate last: the orchestrator reloads the files when it changes.
    fn replace(&self, next: &Next) -> io::Result<()> {
        for (name, text) in
            [("ca.crt", &next.ca), ("node.key", &next.key), ("node.crt", &next.cert)]
        {
            disk::write(&self.directory.join(name), text.as_bytes(), Care::Durable)?;
        }
        disk::remove(&self.directory.join(NEXT))
    }

    /// # Errors
    /// Those of the file system.
    pub fn remove(&self) -> io::Result<()> {
        [NEXT, "node.crt", "node.key", "ca.crt"]
            .into_iter()
            .try_for_each(|name| disk::remove(&self.directory.join(name)))
    }
}

/// TLS settings for a host that has nothing but a token: the server must present a root certificate
/// with the token's digest and a manager's certificate signed by that root.
#[must_use]
pub fn joining(digest: &str) -> Arc<ClientConfig> {
    let verifier = Fingerprint { digest: digest.to_owned(), provider: provider() };
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring has suites for the default versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = vec![ALPN_H2.to_vec()];
    Arc::new(config)
}

/// The verifier's error for a manager of another cluster.
#[derive(Debug, thiserror::Error)]
#[error("no root certificate with the token's digest")]
pub(super) struct UnknownRoot;

#[derive(Debug)]
struct Fingerprint {
    digest: String,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Fingerprint {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let root = intermediates.iter().find(|certificate| digest_of(certificate) == self.digest);
        let root =
            root.ok_or_else(|| rustls::Error::Other(rustls::OtherError(Arc::new(UnknownRoot))))?;
        let roots = roots(&[root.clone().into_owned()])?;
        let verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), self.provider.clone())
                .build()
                .map_err(|e| rustls::Error::General(e.to_string()))?;
        // During a rotation of the authority a manager's certificate leads to it by another.
        verifier.verify_server_cert(end_entity, intermediates, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, cert, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use model::NodeId;
    use rcgen::{
        BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
    };

    use super::*;

    /// A root and a worker's certificate of it: certificate, key, root.
    fn files() -> [String; 3] {
        let key = || KeyPair::generate().expect("a key");
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let root_key = key();
        let root = params.self_signed(&root_key).expect("signed");
        let issuer = Issuer::from_ca_cert_der(root.der(), root_key).expect("its own");
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let id = NodeId(model::Id(1)).to_string();
        params.distinguished_name.push(DnType::CommonName, id.clone());
        params.distinguished_name.push(DnType::OrganizationalUnitName, "swarm-worker");
        params.distinguished_name.push(DnType::OrganizationName, id);
        let key = key();
        let cert = params.signed_by(&key, &issuer).expect("signed");
        [cert.pem(), key.serialize_pem(), root.pem()]
    }

    #[test]
    fn an_identity_is_replaced_whole_even_by_a_crash() {
        let home = tempfile::tempdir().expect("a directory");
        let certs = Certs::below(home.path());
        let [cert, key, ca] = files();
        certs.save(&cert, &key, &ca).expect("saved");
        let old = certs.load().expect("whole").trust;
        let [cert, key, ca] = files();
        let next = Next { cert, key: key.clone(), ca: ca.clone() };
        // Everything that is written before the last file, and no more.
        let bytes = serde_json::to_vec(&next).expect("JSON");
        disk::write(&certs.directory.join(NEXT), &bytes, Care::Durable).expect("written");
        for (name, text) in [("ca.crt", &ca), ("node.key", &key)] {
            disk::write(&certs.directory.join(name), text.as_bytes(), Care::Quick)
                .expect("written");
        }
        let new = certs.load().expect("whole").trust;
        assert_ne!(new, old);
        assert!(!new.issuer.is_empty());
        assert!(!certs.directory.join(NEXT).exists());
        assert_eq!(certs.load().expect("whole").trust, new);
    }

    #[test]
    fn a_host_that_trusts_two_roots_says_whose_certificate_it_has() {
        let ([cert, key, own], [_, _, other]) = (files(), files());
        let alone = Identity::new(&cert, &key, &own).expect("whole").trust;
        let both = Identity::new(&cert, &key, &format!("{other}{own}")).expect("whole").trust;
        assert_eq!(both.issuer, alone.issuer);
        assert_eq!(both.roots.len(), 2);
        assert!(both.roots.is_superset(&alone.roots));
        let strange = Identity::new(&cert, &key, &other).expect("whole").trust;
        assert_eq!(strange.issuer, "");
    }
}
