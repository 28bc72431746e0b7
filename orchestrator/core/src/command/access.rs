//! Changes to tokens, identity providers and grants.

use model::access::{ApiToken, ClaimMapping, GrantsUpdate, ProviderSpec};
use serde::{Deserialize, Serialize};

use super::Command;

/// One change of who may do what.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AccessChange {
    /// `digest` is the SHA-256 of its value, in hexadecimal.
    CreateToken {
        digest: String,
        token: ApiToken,
    },
    RevokeToken {
        name: String,
    },
    /// Keeps the mappings, unless the issuer changes.
    SetProvider(ProviderSpec),
    RemoveProvider {
        name: String,
    },
    AddMapping {
        provider: String,
        mapping: ClaimMapping,
    },
    RemoveMapping {
        provider: String,
        mapping: ClaimMapping,
    },
    UpdateGrants(GrantsUpdate),
}

impl From<AccessChange> for Command {
    fn from(change: AccessChange) -> Command {
        Command::Access(Box::new(change))
    }
}
