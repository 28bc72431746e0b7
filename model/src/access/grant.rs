//! What an admin allows a stack's deployers beyond the default.

use std::collections::BTreeSet;
use std::fmt;

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a [`Grant`] is about.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "kebab-case")]
pub enum GrantKind {
    Domain,
    Port,
    Network,
    Secret,
    Config,
    Volume,
    Service,
    Repository,
    HostPath,
    Device,
    Capability,
    /// Any other field of a spec, such as `Privileged`.
    Setting,
}

impl fmt::Display for GrantKind {
    /// As in the flags of `swarmctl stack grant`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// One exception from the rules for deployers.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize, Display,
)]
#[display("{kind} {}", value.escape_debug())]
#[serde(rename_all = "PascalCase")]
pub struct Grant {
    pub kind: GrantKind,
    pub value: String,
}

impl Grant {
    /// With the value in the one spelling that is stored and compared.
    #[must_use]
    pub fn new(kind: GrantKind, value: &str) -> Grant {
        let value = match kind {
            GrantKind::Domain => value.to_ascii_lowercase(),
            GrantKind::Capability => {
                value.to_ascii_uppercase().trim_start_matches("CAP_").to_owned()
            }
            GrantKind::HostPath => {
                let (path, mode) = value.split_at(value.strip_suffix(":ro").unwrap_or(value).len());
                path.strip_suffix('/').filter(|it| !it.is_empty()).unwrap_or(path).to_owned() + mode
            }
            _ => value.to_owned(),
        };
        Grant { kind, value }
    }

    /// Whether it can give a deployer control of the hosts.
    #[must_use]
    pub fn exposes_host(&self) -> bool {
        match self.kind {
            GrantKind::HostPath
            | GrantKind::Device
            | GrantKind::Capability
            | GrantKind::Setting => true,
            kind => kind == GrantKind::Network && self.value == "host",
        }
    }
}

/// The grants of a stack, or of all whose names match a pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackGrants {
    pub stack: String,
    pub grants: BTreeSet<Grant>,
}

/// The body of `POST /access/grants`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct GrantsUpdate {
    pub stack: String,
    pub add: Vec<Grant>,
    pub remove: Vec<Grant>,
}
