//! Resource usage of nodes, services and tasks: `/usage`.

use std::ops::AddAssign;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Resource usage, averaged over an interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UsageSample {
    /// Cores.
    #[serde(rename = "CPU")]
    pub cpu: f32,
    /// Bytes, without caches that the kernel can reclaim.
    pub memory: f32,
    /// Bytes per second.
    pub network_in: f32,
    /// Bytes per second.
    pub network_out: f32,
    /// Bytes per second.
    pub disk_read: f32,
    /// Bytes per second.
    pub disk_write: f32,
    /// Bytes used on the file system of the engine's data. Nodes only.
    pub disk: f32,
}

impl From<UsageSample> for [f32; 7] {
    fn from(s: UsageSample) -> Self {
        [s.cpu, s.memory, s.network_in, s.network_out, s.disk_read, s.disk_write, s.disk]
    }
}

impl From<[f32; 7]> for UsageSample {
    fn from([cpu, memory, network_in, network_out, disk_read, disk_write, disk]: [f32; 7]) -> Self {
        UsageSample { cpu, memory, network_in, network_out, disk_read, disk_write, disk }
    }
}

impl AddAssign for UsageSample {
    fn add_assign(&mut self, other: UsageSample) {
        let (left, right): ([f32; 7], [f32; 7]) = ((*self).into(), other.into());
        *self = std::array::from_fn(|i| left[i] + right[i]).into();
    }
}

/// Amounts that are reserved or available; 0 means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ResourceAmounts {
    /// Cores.
    #[serde(rename = "CPU")]
    pub cpu: f64,
    /// Bytes.
    pub memory: u64,
    /// Bytes.
    pub disk: u64,
}

impl AddAssign for ResourceAmounts {
    fn add_assign(&mut self, other: ResourceAmounts) {
        self.cpu += other.cpu;
        self.memory = self.memory.saturating_add(other.memory);
        self.disk = self.disk.saturating_add(other.disk);
    }
}

/// The current usage of one node, service or task.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UsageRow {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    /// A task's host name.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    pub used: UsageSample,
    pub reserved: ResourceAmounts,
    /// All that a node has; the limits of a service or task.
    pub capacity: ResourceAmounts,
}

/// A node whose figures are missing from a response.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MissingNode {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub error: String,
}

/// The response to `GET /usage`. Each list is sorted by name.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ClusterUsage {
    pub nodes: Vec<UsageRow>,
    pub services: Vec<UsageRow>,
    /// Only with `tasks=1`.
    pub tasks: Vec<UsageRow>,
    pub missing: Vec<MissingNode>,
}

/// The response to `GET /usage/{kind}/{id}`.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UsageHistory {
    /// Seconds that each point covers.
    pub step: u64,
    /// Oldest first. Intervals without a sample have no point.
    pub points: Vec<UsagePoint>,
    pub missing: Vec<MissingNode>,
}

/// The average usage of one interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UsagePoint {
    /// The start of the interval, in seconds since 1970.
    pub time: u64,
    #[serde(flatten)]
    pub used: UsageSample,
}

/// How far a history goes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum UsageRange {
    Hour,
    Day,
}

impl UsageRange {
    /// Its length in seconds.
    #[must_use]
    pub fn seconds(self) -> u64 {
        match self {
            UsageRange::Hour => 3_600,
            UsageRange::Day => 86_400,
        }
    }

    /// Seconds that each point covers.
    #[must_use]
    pub fn step(self) -> u64 {
        match self {
            UsageRange::Hour => 60,
            UsageRange::Day => 600,
        }
    }
}
