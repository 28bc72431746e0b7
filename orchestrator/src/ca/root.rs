//! Root certificates: cross-signing, and validation of a user-supplied root.

use std::collections::BTreeSet;
use std::sync::Arc;

use data_encoding::BASE64;
use model::object::{CaMaterial, NodeTrust, RootRotation};
use model::spec::Role;
use model::{ClusterId, Millis, NodeId, Timestamp};
use rcgen::{BasicConstraints, DistinguishedName, DnType, DnValue, IsCa, KeyPair, KeyUsagePurpose};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use transport::certificate::{digest_of, issuer_id, role_unit, timestamp};
use transport::client::BoxError;
use transport::tls;
use x509_parser::der_parser::asn1_rs::Tag;
use x509_parser::prelude::{FromDer as _, X509Certificate};
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use super::{Authority, CaError, Subject, new_request, new_secrets, params};

/// How much of its life a root that is given must have before it: nodes' certificates end with it.
const MIN_ROOT_VALIDITY: Millis = Millis::from_secs(365 * 24 * 3600);

/// The trust that hosts report when their certificate is from this root and they trust only it.
///
/// # Errors
/// When it does not read.
pub fn trust_in(root_pem: &str) -> Result<NodeTrust, CaError> {
    let der = read(root_pem)?;
    let (_, root) = X509Certificate::from_der(&der).map_err(|_| unreadable())?;
    Ok(NodeTrust { issuer: issuer_id(&root), roots: BTreeSet::from([digest_of(&der)]) })
}

/// The rotation from the present root to the next.
///
/// # Errors
/// When one of them does not read, or there are no random numbers.
pub fn rotation(present: &CaMaterial, next: CaMaterial) -> Result<RootRotation, CaError> {
    let signer = Authority::new(present)?;
    let der = read(&next.cert_pem)?;
    let (_, root) = X509Certificate::from_der(&der).map_err(|_| unreadable())?;
    let key = KeyPair::from_pem(&next.key_pem).map_err(CaError::Authority)?;
    let validity = root.validity();
    let mut params = params(timestamp(validity.not_before), timestamp(validity.not_after))?;
    params.distinguished_name = name_of(root.subject())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.use_authority_key_identifier_extension = true;
    let cross = params.signed_by(&key, &signer.issuer).map_err(CaError::Authority)?;
    Ok(RootRotation {
        cross_cert_pem: cross.pem(),
        wanted: trust_in(&next.cert_pem)?,
        present: trust_in(&present.cert_pem)?,
        tokens: new_secrets()?,
        ca: next,
    })
}

/// Parses and validates a user-supplied CA: a certificate and its key, in PEM.
///
/// # Errors
/// Every problem there is.
pub fn given(cert_pem: &str, key_pem: &str, now: Timestamp) -> Result<CaMaterial, Vec<String>> {
    let mut problems = Vec::new();
    if cert_pem.is_empty() {
        let why = "if a signing CA key is provided, the signing CA cert must also be provided";
        problems.push(why.to_owned());
    } else if key_pem.is_empty() {
        let why = "CAConfig.SigningCAKey: the key of the certificate is needed; an authority \
            without it would be an external one, which is not supported";
        problems.push(why.to_owned());
    }
    let certificate =
        if cert_pem.is_empty() { None } else { judged_certificate(cert_pem, now, &mut problems) };
    let wrong_key = |why| problems.push(format!("CAConfig.SigningCAKey: {why}"));
    let key = if key_pem.is_empty() { None } else { judged_key(key_pem).map_err(wrong_key).ok() };
    if let (Some(der), Some(key)) = (&certificate, &key)
        && let Ok((_, parsed)) = X509Certificate::from_der(der)
        && parsed.public_key().subject_public_key.data.as_ref() != key.public_key_raw()
    {
        problems.push("CAConfig.SigningCAKey: it is not the key of SigningCACert".to_owned());
    }
    let (Some(der), Some(key), true) = (certificate, key, problems.is_empty()) else {
        return Err(problems);
    };
    let material = CaMaterial { cert_pem: pem(&der), key_pem: key.serialize_pem() };
    holds(&material, &der, now).map(|()| material).map_err(|why| {
        vec![format!("CAConfig.SigningCACert: nodes would not accept what it signs: {why}")]
    })
}

/// Parses the certificate and lists its problems.
fn judged_certificate(
    text: &str,
    now: Timestamp,
    problems: &mut Vec<String>,
) -> Option<CertificateDer<'static>> {
    let mut wrong = |why: &str| problems.push(format!("CAConfig.SigningCACert: {why}"));
    let Ok(mut all) = tls::certificates(text.as_bytes()) else {
        wrong("it is not a certificate in PEM form");
        return None;
    };
    if all.len() > 1 {
        wrong("the desired CA certificate cannot contain multiple certificates");
        return None;
    }
    let der = all.remove(0);
    let Ok((_, parsed)) = X509Certificate::from_der(&der) else {
        wrong("it is not a certificate in PEM form");
        return None;
    };
    if !parsed.is_ca() {
        wrong("it is not a certificate of an authority (basic constraints: CA)");
    }
    if parsed.key_usage().ok().flatten().is_some_and(|usage| !usage.value.key_cert_sign()) {
        wrong("its key may not sign certificates (key usage)");
    }
    if name_of(parsed.subject()).is_err() {
        wrong("its name is not of the usual form");
    }
    let validity = parsed.validity();
    if timestamp(validity.not_before) > now {
        wrong(&format!("it is valid only from {}", validity.not_before));
    }
    if timestamp(validity.not_after) <= now {
        wrong(&format!("it expired on {}", validity.not_after));
    } else if timestamp(validity.not_after) < now + MIN_ROOT_VALIDITY {
        wrong(&format!("it expires too soon, on {}: a year is the least", validity.not_after));
    }
    Some(der)
}

/// The key, if it is of a kind that hosts can check.
fn judged_key(text: &str) -> Result<KeyPair, &'static str> {
    let key = PrivateKeyDer::from_pem_slice(text.as_bytes())
        .map_err(|_| "it is not a private key in PEM form without a password")?;
    let forms = match &key {
        PrivateKeyDer::Pkcs8(key) => vec![key.secret_pkcs8_der().to_vec()],
        PrivateKeyDer::Sec1(key) => {
            [P256, P384].map(|kind| pkcs8(kind, key.secret_sec1_der())).to_vec()
        }
        PrivateKeyDer::Pkcs1(key) => vec![pkcs8(RSA, key.secret_pkcs1_der())],
        _ => Vec::new(),
    };
    let read = forms.into_iter().find_map(|der| {
        KeyPair::try_from(&PrivateKeyDer::from(PrivatePkcs8KeyDer::from(der))).ok()
    });
    read.ok_or(
        "its kind cannot be used; ECDSA on P-256 or P-384, Ed25519 and RSA from 2048 bits can",
    )
}

/// Signs a test certificate and verifies it as a host would.
fn holds(root: &CaMaterial, der: &CertificateDer<'static>, now: Timestamp) -> Result<(), BoxError> {
    let authority = Authority::new(root)?;
    let subject =
        Subject { node: NodeId::default(), role: Role::Manager, cluster: ClusterId::default() };
    let (_, request) = new_request()?;
    let signed = authority.sign(&request, subject, now, Millis::from_secs(3600))?;
    let leaf = CertificateDer::from_pem_slice(signed.as_bytes())?;
    let roots = tls::roots(std::slice::from_ref(der))?;
    let verifier =
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), tls::provider()).build()?;
    let name = ServerName::try_from(role_unit(Role::Manager))?;
    let at = UnixTime::since_unix_epoch(Millis(now.0).into());
    verifier.verify_server_cert(&leaf, &[], &name, &[], at).map(drop).map_err(Into::into)
}

/// A name as rcgen writes it again, so that certificates of the root name it byte for byte.
fn name_of(name: &X509Name<'_>) -> Result<DistinguishedName, CaError> {
    let mut written = DistinguishedName::new();
    for part in name.iter() {
        let mut values = part.iter();
        let (Some(value), None) = (values.next(), values.next()) else { return Err(unreadable()) };
        let oid = oid_of(value)?;
        let text = std::str::from_utf8(value.attr_value().data).map_err(|_| unreadable())?;
        let value = match value.attr_value().header.tag() {
            Tag::Utf8String => Ok(DnValue::Utf8String(text.to_owned())),
            Tag::PrintableString => text.try_into().map(DnValue::PrintableString),
            Tag::Ia5String => text.try_into().map(DnValue::Ia5String),
            _ => return Err(unreadable()),
        };
        let kind = DnType::from_oid(&oid);
        if written.get(&kind).is_some() {
            return Err(unreadable());
        }
        written.push(kind, value.map_err(CaError::Authority)?);
    }
    Ok(written)
}

/// rcgen panics when it writes an OID that X.660 does not allow.
fn oid_of(attribute: &AttributeTypeAndValue<'_>) -> Result<Vec<u64>, CaError> {
    let arcs: Option<Vec<u64>> = attribute.attr_type().iter().map(Iterator::collect);
    arcs.filter(|it| matches!(it[..], [0..=2, 0..40, ..])).ok_or_else(unreadable)
}

/// Checks that the root's name can be written as an issuer.
pub(super) fn check_name(root: &[u8]) -> Result<(), CaError> {
    let (_, parsed) = X509Certificate::from_der(root).map_err(|_| unreadable())?;
    parsed.subject().iter_attributes().try_for_each(|it| oid_of(it).map(drop))
}

fn unreadable() -> CaError {
    CaError::Authority(rcgen::Error::CouldNotParseCertificate)
}

pub(super) fn read(pem: &str) -> Result<CertificateDer<'static>, CaError> {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| unreadable())
}

/// In canonical form, however the user formatted it.
fn pem(der: &CertificateDer<'_>) -> String {
    let text = BASE64.encode(der);
    let lines: Vec<&str> =
        text.as_bytes().chunks(64).map(|l| std::str::from_utf8(l).unwrap_or_default()).collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}

/// `AlgorithmIdentifier`s, DER: of an EC key on a curve, of an RSA key (RFC 5480, RFC 8017).
const P256: &[u8] =
    b"\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
const P384: &[u8] = b"\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x22";
const RSA: &[u8] = b"\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00";

/// A key of an older form ("EC PRIVATE KEY", "RSA PRIVATE KEY") in that of PKCS #8 (RFC 5208).
fn pkcs8(algorithm: &[u8], key: &[u8]) -> Vec<u8> {
    const VERSION: &[u8] = &[0x02, 0x01, 0x00];
    tagged(0x30, &[VERSION, algorithm, &tagged(0x04, key)].concat())
}

/// A DER value: tag, length, content.
fn tagged(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut value = vec![tag];
    match u8::try_from(content.len()) {
        Ok(short @ 0..128) => value.push(short),
        Ok(_) | Err(_) => {
            let bytes = content.len().to_be_bytes();
            let length: Vec<u8> = bytes.into_iter().skip_while(|byte| *byte == 0).collect();
            // At most the eight bytes of a length of this machine.
            value.push(0x80 | u8::try_from(length.len()).unwrap_or(0));
            value.extend(length);
        }
    }
    value.extend_from_slice(content);
    value
}

#[cfg(test)]
mod tests;
