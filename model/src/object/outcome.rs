//! What became of a service's spec or a stack's revision. Stored from feature level 3 on.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Version;

/// Whether a spec or a revision has served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeployOutcome {
    /// It has not converged yet.
    Pending,
    /// It has converged. Later failures do not change that.
    Served,
    /// Its tasks failed.
    Failed,
    /// It was undone before it converged.
    RolledBack,
    /// Another change came before it converged.
    Superseded,
}

impl DeployOutcome {
    /// As users read it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            DeployOutcome::Pending => "pending",
            DeployOutcome::Served => "served",
            DeployOutcome::Failed => "failed",
            DeployOutcome::RolledBack => "rolled back",
            DeployOutcome::Superseded => "superseded",
        }
    }
}

/// What is recorded of a service's two specs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SpecOutcomes {
    /// The current spec has converged at some time.
    pub has_served: bool,
    /// Of the previous spec; unknown if it was replaced below level 3.
    pub previous: Option<DeployOutcome>,
    /// The write that last changed the task template.
    pub template_since: Version,
    /// That write rolled this service back, but not its stack.
    pub is_undone: bool,
    /// A client's last update changed nothing.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub is_repeated: bool,
}
