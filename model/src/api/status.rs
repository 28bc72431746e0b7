//! The cluster's health: `/status`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The cluster label that gives the cluster its name. Docker requires `Spec.Name` to be `default`.
pub const CLUSTER_NAME_LABEL: &str = "swarmctl.cluster-name";

/// The response to `GET /status`.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ClusterStatus {
    /// The cluster's label `swarmctl.cluster-name`, or else the host name of its oldest node.
    pub name: String,
    /// The severity of the worst problem.
    pub health: ClusterHealth,
    /// Nodes that are ready.
    pub nodes: Share,
    /// Managers that are ready and have caught up.
    pub managers: Share,
    /// Services without a problem.
    pub services: Share,
    /// Running tasks, of those that are desired.
    pub tasks: Share,
    /// Worst first.
    pub problems: Vec<ClusterProblem>,
    /// How many problems were left out of `Problems`.
    pub more_problems: u64,
}

/// How urgently the cluster needs attention.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum ClusterHealth {
    #[default]
    Healthy,
    /// A change is in progress and needs no help.
    Changing,
    /// Needs attention before it causes an outage.
    Warning,
    /// Something is down.
    Critical,
}

/// One thing that is wrong or still changing.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ClusterProblem {
    pub severity: ClusterHealth,
    /// `cluster`, `node` or `service`.
    pub kind: String,
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub summary: String,
    /// What to do, with commands in backticks. Empty if there is nothing to do.
    pub remedy: String,
    /// The task that failed last, if it has a log.
    #[serde(rename = "TaskID", skip_serializing_if = "Option::is_none")]
    pub task_id: Option<String>,
    /// Names a problem that can be the `Cause` of others.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub key: String,
    /// The `Key` of the problem of which this is an effect. That one has no `Cause` itself.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cause: String,
    /// When it began, if it was found over time: failed requests, repeated crashes or flapping.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<super::Moment>,
    #[serde(skip)]
    pub topic: ProblemTopic,
}

/// What a problem is about, as far as managers need that to relate it to others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProblemTopic {
    /// The path between nodes.
    Cut,
    /// A service's tasks do not serve or complete.
    Tasks,
    /// A service's requests fail.
    Requests,
    /// An update or a rollback does not go on.
    HaltedUpdate,
    /// An update has rolled itself back.
    UndoneUpdate,
    #[default]
    Other,
}

impl ClusterProblem {
    /// Each cause with its effects, in the list's order. An effect whose cause is not listed stands alone.
    #[must_use]
    pub fn grouped(all: &[ClusterProblem]) -> Vec<(&ClusterProblem, Vec<&ClusterProblem>)> {
        let keys = all.iter().map(|it| &it.key).filter(|key| !key.is_empty());
        let mut effects = BTreeMap::from_iter(keys.map(|key| (key, Vec::<&ClusterProblem>::new())));
        let mut causes = Vec::new();
        for problem in all {
            effects.get_mut(&problem.cause).unwrap_or(&mut causes).push(problem);
        }
        causes.into_iter().map(|it| (it, effects.remove(&it.key).unwrap_or_default())).collect()
    }
}

/// A count of healthy objects and of all objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Share {
    pub good: u64,
    pub all: u64,
}

impl Share {
    /// Counts one more object.
    pub fn count(&mut self, is_good: bool) {
        self.good += u64::from(is_good);
        self.all += 1;
    }
}
