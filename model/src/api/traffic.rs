//! The past requests for a service's HTTP routes: `/services/{id}/traffic`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::MissingNode;

/// The response to `GET /services/{id}/traffic`.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TrafficHistory {
    /// Seconds that each point covers.
    pub step: u64,
    /// Oldest first. Steps without requests are left out.
    pub points: Vec<TrafficPoint>,
    pub missing: Vec<MissingNode>,
}

/// The requests of one step.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TrafficPoint {
    /// Its start, in seconds since 1970.
    pub time: u64,
    pub requests: u64,
    /// Failed attempts, server errors, and requests while the service had no task.
    pub errors: u64,
    pub median_ms: f64,
    pub p95_ms: f64,
}
