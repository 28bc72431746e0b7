//! What the cluster keeps in order to obtain certificates by ACME.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::SecretId;
use crate::routing::AcmeChallenge;

/// Accounts and challenges. Issued certificates are secrets, because services may mount them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeState {
    /// By a digest of the authority and the contact address.
    pub accounts: BTreeMap<u32, AcmeAccount>,
    /// By the id under which nodes receive them.
    pub challenges: BTreeMap<SecretId, PendingChallenge>,
}

/// An account at an authority.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeAccount {
    /// Its URL.
    pub id: String,
    /// Its private key, in URL-safe base64.
    pub key_pkcs8: String,
    /// The URL of the authority's directory.
    pub directory: String,
}

impl fmt::Debug for AcmeAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AcmeAccount").field("id", &self.id).finish_non_exhaustive()
    }
}

/// The challenge of an order in progress.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingChallenge {
    /// Random; it distinguishes the challenges of one host.
    pub nonce: u32,
    pub host: String,
    pub response: AcmeChallenge,
}

impl fmt::Debug for PendingChallenge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingChallenge").field("host", &self.host).finish_non_exhaustive()
    }
}
