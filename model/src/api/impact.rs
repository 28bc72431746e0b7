//! What changes would cost, before they are made, and what the loss of a node would.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Moment;
use crate::spec::{NodeSpec, ServiceSpec, is_zero};

/// Changes to assess together. None of them is made.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImpactRequest {
    pub changes: Vec<ProposedChange>,
}

/// One change. Nodes and services are given by name or id.
#[derive(Clone, Debug, PartialEq, JsonSchema, Serialize, Deserialize)]
pub enum ProposedChange {
    #[serde(rename_all = "PascalCase")]
    UpdateNode { node: String, spec: Box<NodeSpec> },
    #[serde(rename_all = "PascalCase")]
    RemoveNode { node: String, force: bool },
    /// The node's host leaves the cluster.
    #[serde(rename_all = "PascalCase")]
    Leave { node: String },
    #[serde(rename_all = "PascalCase")]
    UpdateService {
        service: String,
        spec: Box<ServiceSpec>,
        #[serde(default, skip_serializing_if = "is_zero")]
        accept_data_loss: bool,
    },
    #[serde(rename_all = "PascalCase")]
    RollBackService {
        service: String,
        #[serde(default, skip_serializing_if = "is_zero")]
        accept_data_loss: bool,
    },
}

/// What the changes would cost.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImpactReply {
    pub impacts: Vec<Impact>,
    /// The warnings that the changes themselves would return.
    pub warnings: Vec<String>,
    /// Why a change would be refused. Only those before it have been assessed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
}

/// What the sudden loss of one node would cost: `/nodes/{id}/loss`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeLoss {
    #[serde(rename = "ID")]
    pub id: String,
    pub hostname: String,
    /// It is down already, so no impacts are forecast.
    pub is_down: bool,
    /// The other managers are no majority: no task is replaced, and nothing can be changed.
    pub loses_quorum: bool,
    /// Worst first, and without remedies.
    pub impacts: Vec<Impact>,
    pub data: Vec<DataAtRisk>,
}

/// A volume or directory that a service writes to on that node.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DataAtRisk {
    pub service: String,
    /// The volume's name, or the directory's path.
    pub volume: String,
    /// When its newest good backup ended; absent if this cluster has made none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<Moment>,
}

/// One consequence for one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Impact {
    pub kind: ImpactKind,
    /// Its name; empty if no single service is meant.
    pub service: String,
    /// A sentence that names the service.
    pub summary: String,
    /// The way out, in sentences; may be empty.
    pub remedy: String,
}

/// The kinds of consequences, worst first.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "kebab-case")]
pub enum ImpactKind {
    /// The service goes on without data that it has now.
    DataLeftBehind,
    /// No task serves.
    Down,
    /// At most half of its replicas with data or identity serve.
    MajorityLost,
    /// A disruption budget keeps a task from being replaced.
    HeldByBudget,
    /// Some replicas have no node.
    Degraded,
    /// A drain waits for a job to end.
    RunningJob,
    /// No task serves, but one is on its way.
    Starting,
    /// The consequences could not be determined, or are of a kind that a later release has added.
    #[default]
    #[serde(other)]
    Unknown,
}

impl Impact {
    /// A consequence for the service of this name.
    #[must_use]
    pub fn new(kind: ImpactKind, service: &str, summary: String, remedy: &str) -> Impact {
        Impact { kind, service: service.to_owned(), summary, remedy: remedy.to_owned() }
    }
}

impl fmt::Display for Impact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary)?;
        if self.remedy.is_empty() { Ok(()) } else { write!(f, "\n  {}", self.remedy) }
    }
}
