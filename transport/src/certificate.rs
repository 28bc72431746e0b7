//! Parses and identifies node certificates, and creates signing requests.
//!
//! The form is SwarmKit's: subject `CN` = node id, `OU` = role, `O` = cluster id.

use model::object::NodeTrust;
use model::spec::Role;
use model::wire::join::digest_text;
use model::wire::start::MANAGER_NAME;
use model::{ClusterId, NodeId, Timestamp};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use rustls::pki_types::CertificateDer;
use sha2::{Digest as _, Sha256};
use x509_parser::prelude::{FromDer as _, X509Certificate};
use x509_parser::time::ASN1Time;
use x509_parser::x509::AttributeTypeAndValue;

/// The holder of a node's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subject {
    pub node: NodeId,
    pub role: Role,
    pub cluster: ClusterId,
}

impl Subject {
    /// Parses a certificate. Each subject attribute must occur exactly once, or parsers could
    /// disagree about the holder.
    ///
    /// # Errors
    /// When it is not a node certificate.
    pub fn of(certificate: &CertificateDer<'_>) -> Result<Subject, String> {
        let (_, parsed) = X509Certificate::from_der(certificate).map_err(|e| e.to_string())?;
        Subject::of_parsed(&parsed)
    }

    pub(crate) fn of_parsed(certificate: &X509Certificate<'_>) -> Result<Subject, String> {
        let subject = certificate.subject();
        let node = only(subject.iter_common_name())
            .and_then(|text| text.parse().ok())
            .ok_or("its common name is not a node id")?;
        let role = only(subject.iter_organizational_unit())
            .and_then(|unit| {
                [Role::Manager, Role::Worker].into_iter().find(|r| role_unit(*r) == unit)
            })
            .ok_or("its organizational unit is not a role")?;
        let cluster = only(subject.iter_organization())
            .and_then(|text| text.parse().ok())
            .ok_or("its organization is not a cluster id")?;
        Ok(Subject { node, role, cluster })
    }
}

/// The common name and the organizational units of an API client's certificate; `None` if it is malformed.
#[must_use]
pub fn client_names(certificate: &CertificateDer<'_>) -> Option<(Option<String>, Vec<String>)> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let subject = parsed.subject();
    // Without the zero bytes, ASCII reads the same in every string type of X.509, also in UTF-16.
    let text = |unit: &AttributeTypeAndValue<'_>| {
        String::from_utf8_lossy(unit.as_slice()).replace('\0', "")
    };
    let units = subject.iter_organizational_unit().map(text).collect();
    Some((only(subject.iter_common_name()).map(str::to_owned), units))
}

/// The validity period of the first certificate in a PEM file.
#[must_use]
pub fn validity(pem: &[u8]) -> Option<(Timestamp, Timestamp)> {
    let chain = crate::tls::certificates(pem).ok()?;
    let (_, parsed) = X509Certificate::from_der(chain.first()?).ok()?;
    let validity = parsed.validity();
    Some((timestamp(validity.not_before), timestamp(validity.not_after)))
}

fn only<'a>(mut values: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>) -> Option<&'a str> {
    let first = values.next()?.as_str().ok()?;
    values.next().is_none().then_some(first)
}

/// The DNS name in a node's certificate that no other node has. An id alone could be all digits,
/// which is not a valid DNS name.
#[must_use]
pub fn host_name(node: NodeId) -> String {
    format!("{node}.swarm")
}

/// A role's organizational unit; also the DNS name that all nodes of the role share.
#[must_use]
pub fn role_unit(role: Role) -> &'static str {
    match role {
        Role::Manager => MANAGER_NAME,
        Role::Worker => "swarm-worker",
    }
}

/// The digest of a root certificate, as join tokens carry it.
#[must_use]
pub fn digest_of(certificate: &CertificateDer<'_>) -> String {
    digest_text(&Sha256::digest(certificate).into())
}

/// Identifies an issuer by its name and key.
#[must_use]
pub fn issuer_id(root: &X509Certificate<'_>) -> String {
    let mut hash = Sha256::new();
    hash.update(root.subject().as_raw());
    hash.update(root.public_key().raw);
    digest_text(&hash.finalize().into())
}

/// The issuer of the node's certificate and the roots that it trusts.
///
/// `chain` is the certificate and its intermediates. The issuer is found among those and the roots
/// by name and signature; it is empty if none matches.
#[must_use]
pub fn trust_of(chain: &[CertificateDer<'_>], roots: &[CertificateDer<'_>]) -> NodeTrust {
    let leaf = chain.first().and_then(|der| X509Certificate::from_der(der).ok());
    let issuer = leaf.and_then(|(_, leaf)| {
        chain.iter().skip(1).chain(roots).find_map(|der| {
            let (_, issuer) = X509Certificate::from_der(der).ok()?;
            let named = issuer.subject().as_raw() == leaf.issuer().as_raw();
            (named && leaf.verify_signature(Some(issuer.public_key())).is_ok())
                .then(|| issuer_id(&issuer))
        })
    });
    NodeTrust { issuer: issuer.unwrap_or_default(), roots: roots.iter().map(digest_of).collect() }
}

/// A new key and its signing request (both PEM). The request has no subject: the manager assigns
/// it.
///
/// # Errors
/// Only when the system's random number generator fails.
pub fn new_request() -> Result<(String, String), rcgen::Error> {
    let key_pem = KeyPair::generate()?.serialize_pem();
    request_for(&key_pem).map(|request| (key_pem, request))
}

/// The signing request for an existing key.
///
/// # Errors
/// When the key is invalid.
pub fn request_for(key_pem: &str) -> Result<String, rcgen::Error> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.serialize_request(&KeyPair::from_pem(key_pem)?)?.pem()
}

/// The holder of a certificate, whatever its dates, if one of the roots has issued it and the request
/// is signed with its key.
#[must_use]
pub fn proven_holder(cert_pem: &str, csr_pem: &str, roots_pem: &str) -> Option<Subject> {
    let [chain, roots] =
        [cert_pem, roots_pem].map(|pem| crate::tls::certificates(pem.as_bytes()).ok());
    // The caller's intermediates prove nothing.
    let leaf = chain?.into_iter().next()?;
    let is_ours = !trust_of(std::slice::from_ref(&leaf), &roots?).issuer.is_empty();
    let key = rcgen::CertificateSigningRequestParams::from_pem(csr_pem).ok()?.public_key;
    let (_, parsed) = X509Certificate::from_der(&leaf).ok()?;
    let has_key =
        *rcgen::PublicKeyData::der_bytes(&key) == *parsed.public_key().subject_public_key.data;
    Subject::of_parsed(&parsed).ok().filter(|_| is_ours && has_key)
}

/// A time of a certificate. One before 1970 becomes the epoch.
#[must_use]
pub fn timestamp(time: ASN1Time) -> Timestamp {
    Timestamp(u64::try_from(time.timestamp()).unwrap_or(0).saturating_mul(1000))
}

#[cfg(test)]
mod tests {
    use model::Id;
    use rcgen::DnType;

    use super::*;

    fn certificate(names: &[(DnType, String)]) -> CertificateDer<'static> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        for (kind, name) in names {
            params.distinguished_name.push(kind.clone(), name.clone());
        }
        let key = KeyPair::generate().expect("a key");
        params.self_signed(&key).expect("signed").der().clone()
    }

    #[test]
    fn a_certificate_has_one_holder() {
        let subject =
            Subject { node: NodeId(Id(1)), role: Role::Manager, cluster: ClusterId(Id(2)) };
        let mut names = vec![
            (DnType::CommonName, subject.node.to_string()),
            (DnType::OrganizationalUnitName, MANAGER_NAME.to_owned()),
            (DnType::OrganizationName, subject.cluster.to_string()),
        ];
        assert_eq!(Subject::of(&certificate(&names)), Ok(subject));
        // The same attribute by its OID: rcgen keeps one of each type.
        names.push((DnType::CustomDnType(vec![2, 5, 4, 3]), NodeId(Id(3)).to_string()));
        let error = Subject::of(&certificate(&names)).expect_err("two common names");
        assert_eq!(error, "its common name is not a node id");
    }
}
