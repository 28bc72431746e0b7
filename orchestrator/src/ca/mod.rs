//! The cluster's certificate authority: creates the root, signs node certificates, verifies join tokens.
//!
//! The root's key is part of the replicated state ([`CaMaterial`]), so every manager can sign. A
//! node's certificate carries its identity and role ([`Subject`]). Nothing here reads a clock:
//! callers pass the time.

mod root;
mod token;

use std::time::Duration;

use model::object::{CaMaterial, Cluster};
use model::{Millis, Timestamp};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType, SerialNumber,
    date_time_ymd,
};
use transport::certificate::{digest_of, host_name, role_unit};

use crate::host::random;

pub use self::root::{given, rotation, trust_in};
pub use self::token::{TokenError, check_token, join_token, new_secret, new_secrets};
pub use transport::certificate::{Subject, new_request};

/// How long the root is valid. It cannot be renewed without every host's consent, only rotated.
const ROOT_YEARS: u64 = 20;

/// The default validity of a node certificate: 90 days.
pub const NODE_LIFETIME: Millis = Millis::from_secs(90 * 24 * 3600);

/// How far a certificate is dated back, for hosts whose clocks are behind.
const BACKDATE: Millis = Millis::from_secs(3600);

/// The common name of the root.
const ROOT_NAME: &str = "swarm-ca";

/// Why something cannot be certified. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum CaError {
    /// The other side's fault.
    #[error("the certificate signing request is not valid")]
    Request(#[source] rcgen::Error),
    /// Ours: the stored certificate or key is damaged.
    #[error("the cluster's certificate authority cannot be used")]
    Authority(#[source] rcgen::Error),
    #[error("the operating system gives no random numbers")]
    Random(#[from] std::io::Error),
}

/// Signs for the cluster.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The chain sent with every certificate.
    cross_pem: String,
    roots_pem: String,
    digest: String,
}

/// A new root certificate and its key: ECDSA on P-256.
///
/// # Errors
/// The operating system's random generator failed.
pub fn new_root(now: Timestamp) -> Result<CaMaterial, CaError> {
    let key = KeyPair::generate().map_err(CaError::Authority)?;
    let mut params = params(now - BACKDATE, now + Millis::from_secs(ROOT_YEARS * 365 * 24 * 3600))?;
    params.distinguished_name.push(DnType::CommonName, ROOT_NAME);
    // One authority between it and a node: that which follows it in a rotation.
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
        KeyUsagePurpose::DigitalSignature,
    ];
    let root = params.self_signed(&key).map_err(CaError::Authority)?;
    Ok(CaMaterial { cert_pem: root.pem(), key_pem: key.serialize_pem() })
}

/// Validates a request before anything is done for it.
///
/// # Errors
/// [`CaError::Request`] when it does not read or its signature is wrong.
pub fn check_request(csr_pem: &str) -> Result<(), CaError> {
    CertificateSigningRequestParams::from_pem(csr_pem).map(|_| ()).map_err(CaError::Request)
}

impl Authority {
    /// The authority of a stored root.
    ///
    /// # Errors
    /// When certificate or key do not read.
    pub fn new(root: &CaMaterial) -> Result<Authority, CaError> {
        let key = KeyPair::from_pem(&root.key_pem).map_err(CaError::Authority)?;
        let certificate = root::read(&root.cert_pem)?;
        root::check_name(&certificate)?;
        let issuer = Issuer::from_ca_cert_der(&certificate, key).map_err(CaError::Authority)?;
        let digest = digest_of(&certificate);
        let (cross_pem, roots_pem) = (String::new(), root.cert_pem.clone());
        Ok(Authority { issuer, cross_pem, roots_pem, digest })
    }

    /// The cluster's current signer: during a rotation, the new CA. Join tokens still identify the old one.
    ///
    /// # Errors
    /// When certificate or key do not read.
    pub fn of(cluster: &Cluster) -> Result<Authority, CaError> {
        let present = Authority::new(&cluster.ca)?;
        let Some(rotation) = &cluster.rotation else { return Ok(present) };
        let next = Authority::new(&rotation.ca)?;
        let roots_pem = present.roots_pem + &next.roots_pem;
        let cross_pem = rotation.cross_cert_pem.clone();
        Ok(Authority { issuer: next.issuer, cross_pem, roots_pem, digest: present.digest })
    }

    /// The root certificates that nodes trust.
    #[must_use]
    pub fn roots_pem(&self) -> &str {
        &self.roots_pem
    }

    /// The root's digest, as join tokens carry it.
    #[must_use]
    pub fn digest(&self) -> &str {
        &self.digest
    }

    /// Issues a certificate to `subject` for the key in `csr_pem`, valid for `lifetime`. During a
    /// rotation the cross-signed root is appended.
    ///
    /// Only the request's key is used, after its signature has been verified.
    ///
    /// # Errors
    /// [`CaError::Request`] when the request is not valid.
    pub fn sign(
        &self,
        csr_pem: &str,
        subject: Subject,
        now: Timestamp,
        lifetime: Millis,
    ) -> Result<String, CaError> {
        let request =
            CertificateSigningRequestParams::from_pem(csr_pem).map_err(CaError::Request)?;
        let mut params = params(now - BACKDATE, now + lifetime)?;
        params.distinguished_name.push(DnType::CommonName, subject.node.to_string());
        params.distinguished_name.push(DnType::OrganizationalUnitName, role_unit(subject.role));
        params.distinguished_name.push(DnType::OrganizationName, subject.cluster.to_string());
        let name = |text: String| text.try_into().map(SanType::DnsName).map_err(CaError::Authority);
        params.subject_alt_names =
            vec![name(host_name(subject.node))?, name(role_unit(subject.role).to_owned())?];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let signed =
            params.signed_by(&request.public_key, &self.issuer).map_err(CaError::Authority)?;
        Ok(signed.pem() + &self.cross_pem)
    }
}

/// A certificate that is valid between these times, with a random serial number and no name yet.
fn params(from: Timestamp, to: Timestamp) -> Result<CertificateParams, CaError> {
    let mut serial = [0; 16];
    random(&mut serial)?;
    // Positive, as RFC 5280 requires.
    serial[0] &= 0x7f;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    params.not_before = date_time_ymd(1970, 1, 1) + Duration::from_millis(from.0);
    params.not_after = date_time_ymd(1970, 1, 1) + Duration::from_millis(to.0);
    Ok(params)
}
