//! The specs that make up a stack. Ours: Docker's API has no stacks.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{BindSource, ConfigSpec, NetworkSpec, SecretSpec, ServiceSpec, nullable};

/// The body of `POST /stacks/{name}`: everything that the stack should consist of.
///
/// Names are fully qualified, as in the docker CLI (`stack_name`); the server adds the stack's
/// label. Services name their networks, secrets and configs.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackRequest {
    #[serde(alias = "networks", deserialize_with = "nullable")]
    pub networks: Vec<NetworkSpec>,
    #[serde(alias = "secrets", deserialize_with = "nullable")]
    pub secrets: Vec<SecretSpec>,
    #[serde(alias = "configs", deserialize_with = "nullable")]
    pub configs: Vec<ConfigSpec>,
    #[serde(alias = "services", deserialize_with = "nullable")]
    pub services: Vec<ServiceSpec>,
    /// Never stored: those that are copied become secrets. Managers of 0.1.0 ignore them.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub bind_sources: Vec<BindSource>,
}

impl StackRequest {
    /// A copy without the values of secrets.
    #[must_use]
    pub fn without_secrets(&self) -> StackRequest {
        let mut request = self.clone();
        request.secrets.iter_mut().for_each(|secret| secret.data.clear());
        request.bind_sources.clear();
        request
    }
}
