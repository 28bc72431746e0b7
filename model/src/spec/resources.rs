//! A task's reservations, limits and placement.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::apply;

use super::{Extra, is_zero, nullable};

/// Limits and reservations.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ResourceRequirements {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<Limits>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reservations: Option<Resources>,
    #[serde(flatten)]
    pub extra: Extra,
}

/// What a task may use at most. 0 means no limit.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Limits {
    /// Billionths of a CPU.
    #[serde(rename = "NanoCPUs", deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub nano_cpus: i64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub memory_bytes: i64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub pids: i64,
    #[serde(flatten)]
    pub extra: Extra,
}

/// What is set aside for a task, or what a node has.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Resources {
    /// Billionths of a CPU.
    #[serde(rename = "NanoCPUs", deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub nano_cpus: i64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub memory_bytes: i64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub generic_resources: Vec<GenericResource>,
    #[serde(flatten)]
    pub extra: Extra,
}

/// A resource of a user-given kind: a number of equal ones, or one by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct GenericResource {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub discrete_resource_spec: Option<DiscreteResource>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub named_resource_spec: Option<NamedResource>,
}

/// `Value` equal ones of `Kind`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DiscreteResource {
    pub kind: String,
    pub value: i64,
}

/// The one called `Value` of `Kind`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NamedResource {
    pub kind: String,
    pub value: String,
}

/// Where tasks may run and how they spread.
#[apply(Vec => #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Placement {
    /// `key==value` or `key!=value`, all must hold.
    pub constraints: Vec<String>,
    pub preferences: Vec<PlacementPreference>,
    /// Per node; 0 means no limit.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub max_replicas: u64,
    /// What the image exists for; empty means anything.
    pub platforms: Vec<Platform>,
    #[serde(flatten)]
    pub extra: Extra,
}

/// One level of spreading.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PlacementPreference {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<SpreadOver>,
    #[serde(flatten)]
    pub extra: Extra,
}

/// Spread evenly over the values of a node property.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SpreadOver {
    /// `node.labels.NAME` or `engine.labels.NAME`.
    pub spread_descriptor: String,
}

/// An architecture and an operating system.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Platform {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub architecture: String,
    #[serde(
        rename = "OS",
        deserialize_with = "nullable",
        skip_serializing_if = "String::is_empty"
    )]
    pub os: String,
}
