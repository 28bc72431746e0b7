//! The specs that make up a stack. Ours: Docker's API has no stacks.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{BindSource, ConfigSpec, NetworkSpec, Project, SecretSpec, ServiceSpec, nullable};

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
    /// Stored from feature level 3 on, and hidden from read-only clients. Older managers ignore it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<Box<StackSource>>,
    /// Never stored. Managers before 0.3.0 ignore it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub project: Option<Box<Project>>,
    /// Never stored.
    #[serde(skip_serializing_if = "KeptContent::is_empty")]
    pub kept: KeptContent,
}

impl StackRequest {
    /// A copy without the values of secrets.
    #[must_use]
    pub fn without_secrets(&self) -> StackRequest {
        let mut request = self.clone();
        request.secrets.iter_mut().for_each(|secret| secret.data.clear());
        request.bind_sources.clear();
        request.project = None;
        request
    }

    /// Whether both ask for the same objects, from whatever text.
    #[must_use]
    pub fn has_same_specs(&self, other: &StackRequest) -> bool {
        self.networks == other.networks
            && self.secrets == other.secrets
            && self.configs == other.configs
            && self.services == other.services
    }
}

/// The Compose files of a deploy, and what it takes to load them again without the rest of the project.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackSource {
    /// Later ones override earlier ones.
    pub files: Vec<SourceFile>,
    /// Where relative paths started.
    pub directory: String,
    pub profiles: Vec<String>,
    /// The arguments of `--env-file`, relative to `directory` if they are inside it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub variable_files: Vec<String>,
    /// The variables that the files used, if the specs reveal their values anyway.
    pub variables: BTreeMap<String, String>,
    /// The names of the other variables that they used.
    pub withheld: BTreeSet<String>,
    /// By path and variable: a service whose spec has the value, or nothing.
    pub env_files: BTreeMap<String, BTreeMap<String, String>>,
    /// By `secrets/NAME` or `configs/NAME`: the path or variable that had the content.
    pub origins: BTreeMap<String, String>,
    /// The sources of bind mounts that had content.
    pub filled_mounts: BTreeSet<String>,
    /// By the service's name in the files.
    pub builds: BTreeMap<String, SourceBuild>,
    /// The specs have all addresses of ports. Releases before 0.3.0 kept only those of loopback.
    #[serde(skip_serializing_if = "super::is_zero")]
    pub has_port_addresses: bool,
    /// The files are written for `docker compose`, even if older services keep Swarm's rules.
    #[serde(skip_serializing_if = "super::is_zero")]
    pub is_plain: bool,
}

/// A Compose file as it was written.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SourceFile {
    pub name: String,
    pub text: String,
    /// It was read through `include` or `extends`.
    pub included: bool,
}

/// The built image that a service got.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SourceBuild {
    /// The service's `image` in the files, if any.
    pub declared: String,
    /// Whether it has a `build` section, rather than the image of a service that has one.
    pub has_section: bool,
    pub image: String,
    /// The image is in a registry.
    pub pushed: bool,
}

/// What a request sends without content, for the managers to fill in the stack's current one.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct KeptContent {
    pub secrets: BTreeSet<String>,
    pub configs: BTreeSet<String>,
    /// Paths of `BindSources`.
    pub copies: BTreeSet<String>,
}

impl KeptContent {
    /// Whether nothing is kept.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.secrets.is_empty() && self.configs.is_empty() && self.copies.is_empty()
    }
}
