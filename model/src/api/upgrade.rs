//! The cluster's feature level, its hosts' versions and its managers' states: `/swarm/upgrade`.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::FeatureLevel;

/// The response to `GET /swarm/upgrade` and `POST /swarm/finalize`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UpgradeStatus {
    /// The cluster's feature level.
    pub level: FeatureLevel,
    /// The highest level that the leader supports.
    pub latest_level: FeatureLevel,
    /// What has to be done to reach it; empty if nothing.
    pub remaining_steps: String,
    /// Managers first, then by name.
    pub nodes: Vec<NodeVersion>,
    /// What finalizing changes for existing services. Absent if the leader is too old to tell.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes: Option<Vec<BehaviourChange>>,
}

/// A rule that finalizing brings, and the services that it is new to.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BehaviourChange {
    pub summary: String,
    pub services: BTreeSet<String>,
}

impl UpgradeStatus {
    /// The highest level that any host supports. It is above `latest_level` while the leader has
    /// not been upgraded, which then knows of nothing to finalize.
    #[must_use]
    pub fn target_level(&self) -> FeatureLevel {
        self.nodes.iter().map(|node| node.supported_level).fold(self.latest_level, Ord::max)
    }

    /// The names of the managers that do not support that level.
    #[must_use]
    pub fn old_managers(&self) -> Vec<&str> {
        let target = self.target_level();
        let old =
            self.nodes.iter().filter(|it| it.manager.is_some() && it.supported_level < target);
        old.map(|node| node.hostname.as_str()).collect()
    }
}

/// The programs of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeVersion {
    #[serde(rename = "ID")]
    pub id: String,
    pub hostname: String,
    pub version: String,
    /// The highest level that its agent supports.
    pub supported_level: FeatureLevel,
    pub leader: bool,
    /// Only for managers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manager: Option<ManagerState>,
}

/// A manager's copy of the state, compared with the leader's.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ManagerState {
    pub comparison: StateComparison,
    /// The position in the log at which they were compared.
    pub position: u64,
    /// The digest of its state there; empty if they were not compared.
    pub digest: String,
    /// The highest level that the running manager supports, if it has answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub supported_level: Option<FeatureLevel>,
    /// The newest state that it gave up for the leader's and still keeps.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced: Option<ReplacedState>,
}

/// The result of comparing a manager's digest with the leader's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StateComparison {
    /// It does not answer, or is behind.
    #[default]
    Unknown,
    /// Its version computes no digests.
    TooOld,
    Equal,
    Different,
}

/// A state that a manager saved before it took the leader's.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReplacedState {
    /// Where it is on that manager's host.
    pub directory: String,
    /// The objects that differed, such as `service web`.
    pub objects: BTreeSet<String>,
}
