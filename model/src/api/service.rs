//! A service as clients see it.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::apply;

use super::{Index, Moment};
use crate::spec::{EndpointSpec, PortConfig, ServiceSpec, is_zero, nullable};

/// Docker's `Service`.
#[apply(Option => #[serde(skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Service {
    #[serde(rename = "ID")]
    pub id: String,
    pub version: Index,
    pub created_at: Moment,
    pub updated_at: Moment,
    pub spec: Arc<ServiceSpec>,
    pub previous_spec: Option<Arc<ServiceSpec>>,
    pub endpoint: Endpoint,
    pub update_status: Option<UpdateStatus>,
    /// Only in lists, when requested with `status=true`.
    pub service_status: Option<ServiceStatus>,
    /// Only for jobs.
    pub job_status: Option<JobStatus>,
    /// Not in Docker. Only for services with a schedule, autoscaling or a canary.
    pub automation: Option<ServiceAutomation>,
}

/// What the managers do with a service by themselves.
#[apply(Option => #[serde(skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceAutomation {
    pub schedule: Option<ScheduleSummary>,
    pub autoscale: Option<ReplicaRange>,
    /// Whether an update begins with a trial.
    pub has_canary: bool,
    /// The trial in progress.
    pub trial: Option<TrialStatus>,
    pub last_action: Option<AutomaticAction>,
}

/// When a service runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ScheduleSummary {
    pub cron: String,
    pub time_zone: String,
    pub paused: bool,
    /// Until a run succeeds: `failed`, `timed-out`, `interrupted`, `hung`, `unplaced` or `skipped`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_success: Option<Moment>,
}

/// The bounds of autoscaling.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReplicaRange {
    pub min: u64,
    pub max: u64,
}

/// How far the trial of a new version is.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TrialStatus {
    /// The new version's share of the requests.
    pub percent: u8,
    pub paused: bool,
    /// It waits for a manual promotion.
    pub passed: bool,
}

/// A run, a change of the replica count, or a step of a trial.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AutomaticAction {
    pub at: Moment,
    /// What was done and why; follows the service's name.
    pub message: String,
}

/// How the service is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Endpoint {
    #[serde(deserialize_with = "nullable")]
    pub spec: EndpointSpec,
    /// Includes the assigned published ports.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<PortConfig>,
    #[serde(
        rename = "VirtualIPs",
        deserialize_with = "nullable",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub virtual_ips: Vec<VirtualIp>,
}

/// The service's address on one network.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VirtualIp {
    #[serde(rename = "NetworkID")]
    pub network_id: String,
    /// With the prefix length: clients fail without it. Absent on `host` and the like.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub addr: String,
}

/// The progress of the last update.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UpdateStatus {
    /// `updating`, `paused`, `completed`, `rollback_started`, `rollback_paused`,
    /// `rollback_completed`.
    pub state: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Moment>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<Moment>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// Task counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceStatus {
    pub running_tasks: u64,
    pub desired_tasks: u64,
    pub completed_tasks: u64,
    /// Of a service that is not a job: desired tasks that have completed and are not to run again.
    #[serde(skip_serializing_if = "is_zero")]
    pub finished_tasks: u64,
}

/// Which run of a job this is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct JobStatus {
    pub job_iteration: Index,
    #[serde(skip_serializing_if = "is_zero")]
    pub last_execution: Moment,
}
