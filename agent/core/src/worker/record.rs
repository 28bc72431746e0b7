//! What the agent keeps on disk about a task.

use model::Timestamp;
use model::lifecycle::TaskState;
use model::object::ContainerStatus;
use model::spec::PortConfig;
use serde::{Deserialize, Serialize};

use super::early_health::EarlyPass;
use super::port_check::PortRecord;
use super::probed::ProbeRecord;

/// The task state that survives a restart of the agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskRecord {
    /// The highest state reached.
    pub state: TaskState,
    /// When it was reached.
    pub at: Timestamp,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<ContainerStatus>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<PortConfig>,
    /// Why the container is being stopped; absent until a stop is requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ending: Option<StopReason>,
    /// How many of the hooks have been run.
    #[serde(default)]
    pub post_start_done: usize,
    #[serde(default)]
    pub pre_stop_done: usize,
    /// Absent for a task without probes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probes: Option<ProbeRecord>,
    /// The agent's own run of the health check has passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub early_pass: Option<EarlyPass>,
    /// Absent for a task without routes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port_check: Option<PortRecord>,
    /// The agent has seen its container's process, and so can tell without the engine when it is gone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_process_visible: bool,
}

/// Why the worker stops a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopReason {
    /// The orders require it.
    Ordered,
    /// It is broken, in these words.
    Broken(String),
}
