//! Verifies signed JSON Web Tokens against an issuer's published keys.
//!
//! `jsonwebtoken` does the checks. Its signature backend is `ring`, which TLS needs anyway.

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, Validation, signature};
use ring::signature::{self as algorithms, RsaPublicKeyComponents, UnparsedPublicKey};
use serde::Deserialize;
use serde_json::Value;

/// How far the issuer's clock may be ahead, in seconds.
const CLOCK_SKEW: u64 = 60;

/// Why a token is not accepted. No message quotes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JwtError {
    #[error("it is malformed, or lacks one of the claims iss, aud, sub and exp")]
    Malformed,
    /// The issuer may have rotated its keys.
    #[error("it is not signed with a key of its issuer")]
    Signature,
    #[error("it has expired")]
    Expired,
    #[error("it is not valid yet")]
    NotYetValid,
    #[error("it is from another issuer")]
    Issuer,
    #[error("it is for another audience")]
    Audience,
}

/// A JWKS document. Keys of unknown types are ignored.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct KeySet {
    keys: Vec<Value>,
}

/// The claims that a token asserts, only to choose the keys that verify it.
#[must_use]
pub fn unverified_claims(token: &str) -> Option<Value> {
    jsonwebtoken::dangerous::insecure_decode_claims(token).ok()
}

/// The claims of a valid token.
///
/// # Errors
/// See [`JwtError`].
pub fn verify(token: &str, keys: &KeySet, issuer: &str, audience: &str) -> Result<Value, JwtError> {
    // Fails if it is installed already.
    let _ = RING.install_default();
    let header = jsonwebtoken::decode_header(token).map_err(|_| JwtError::Malformed)?;
    let mut validation = Validation::new(header.alg);
    validation.set_required_spec_claims(&["iss", "aud", "sub", "exp"]);
    validation.set_issuer(&[issuer]);
    validation.set_audience(&[audience]);
    validation.validate_nbf = true;
    // The two cancel out for `exp`, so that only `nbf` has a tolerance.
    (validation.leeway, validation.reject_tokens_expiring_in_less_than) = (CLOCK_SKEW, CLOCK_SKEW);
    let candidates = keys.keys.iter().filter_map(|key| Jwk::deserialize(key).ok()).filter(|key| {
        key.common.public_key_use != Some(PublicKeyUse::Encryption)
            && header.kid.as_ref().zip(key.common.key_id.as_ref()).is_none_or(|(a, b)| a == b)
    });
    for key in candidates.filter_map(|key| DecodingKey::from_jwk(&key).ok()) {
        return match jsonwebtoken::decode(token, &key, &validation).map_err(Error::into_kind) {
            Ok(verified) => Ok(verified.claims),
            Err(ErrorKind::InvalidSignature) => continue,
            Err(ErrorKind::ExpiredSignature) => Err(JwtError::Expired),
            Err(ErrorKind::ImmatureSignature) => Err(JwtError::NotYetValid),
            Err(ErrorKind::InvalidIssuer) => Err(JwtError::Issuer),
            Err(ErrorKind::InvalidAudience) => Err(JwtError::Audience),
            Err(_) => Err(JwtError::Malformed),
        };
    }
    Err(JwtError::Signature)
}

static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::UnsupportedAlgorithm.into()),
    verifier_factory: |algorithm, key| Ok(Box::new(RingVerifier(*algorithm, key.clone()))),
    key_utils: KeyUtils::new_unimplemented(),
};

struct RingVerifier(Algorithm, DecodingKey);

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

impl signature::Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signed: &Vec<u8>) -> Result<(), signature::Error> {
        let rsa = |parameters| match self.1.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                // Some issuers keep the sign octet of ASN.1.
                let n = n.strip_prefix(&[0]).unwrap_or(n);
                RsaPublicKeyComponents { n, e }.verify(parameters, message, signed).is_ok()
            }
            DecodingKeyKind::SecretOrDer(_) => false,
        };
        let curve = |algorithm: &'static dyn algorithms::VerificationAlgorithm| {
            let key = self.1.try_get_as_bytes();
            key.is_ok_and(|key| {
                UnparsedPublicKey::new(algorithm, key).verify(message, signed).is_ok()
            })
        };
        let is_valid = match self.0 {
            Algorithm::RS256 => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA256),
            Algorithm::RS384 => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA384),
            Algorithm::RS512 => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA512),
            Algorithm::PS256 => rsa(&algorithms::RSA_PSS_2048_8192_SHA256),
            Algorithm::PS384 => rsa(&algorithms::RSA_PSS_2048_8192_SHA384),
            Algorithm::PS512 => rsa(&algorithms::RSA_PSS_2048_8192_SHA512),
            Algorithm::ES256 => curve(&algorithms::ECDSA_P256_SHA256_FIXED),
            Algorithm::ES384 => curve(&algorithms::ECDSA_P384_SHA384_FIXED),
            Algorithm::EdDSA => curve(&algorithms::ED25519),
            // With HMAC, anybody could sign with a published key.
            _ => false,
        };
        if is_valid { Ok(()) } else { Err(signature::Error::new()) }
    }
}
