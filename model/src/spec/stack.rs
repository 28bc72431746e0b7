//! The specs that make up a stack. Ours: Docker's API has no stacks.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ConfigSpec, NetworkSpec, SecretSpec, ServiceSpec, nullable};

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
}

impl StackRequest {
    /// A copy without the values of secrets.
    #[must_use]
    pub fn without_secrets(&self) -> StackRequest {
        let mut request = self.clone();
        request.secrets.iter_mut().for_each(|secret| secret.data.clear());
        request
    }
}
