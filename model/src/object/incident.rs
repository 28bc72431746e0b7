//! Problems that only show over time. The leader records them, so that all reports agree.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::requests::RequestOutcomes;
use crate::{Id, Millis, NodeId, Timestamp};

/// The service or node, and what is wrong with it.
pub type IncidentKey = (Id, IncidentKind);

/// A problem that has begun and not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    pub since: Timestamp,
    /// The service's last deploy before it began.
    pub deploy: Option<PriorDeploy>,
    /// The nodes that had trouble when it began. Only they can be its cause.
    #[serde(default)]
    pub suspects: BTreeSet<NodeId>,
    pub evidence: IncidentEvidence,
    /// The figures are only those of the route with this rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    /// The rules of the routes that fail. Empty if their counters do not tell them apart.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub failing_rules: BTreeSet<String>,
    /// The requests fail because somebody has scaled the service to 0.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub is_stopped: bool,
    /// It began with errors that the tasks themselves gave, so the way to them was open.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub is_answered: bool,
}

/// What is watched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IncidentKind {
    /// Requests for a service fail.
    Errors,
    /// A service's tasks keep crashing.
    Crashes,
    /// A node keeps going down.
    Flapping,
    /// A node keeps losing its path to this one, which has the higher id.
    Link(NodeId),
}

/// The figures of an incident.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IncidentEvidence {
    /// The requests that ended in the `span` before `at`.
    Requests { outcomes: RequestOutcomes, span: Millis, at: Timestamp },
    /// When it happened, oldest first.
    Occurrences(Vec<Timestamp>),
}

/// An update of a service, or a deploy of its stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PriorDeploy {
    pub at: Timestamp,
    /// Of the stack.
    pub revision: Option<u64>,
}

impl Incident {
    /// One that is not traced to a deploy, a node or a route.
    #[must_use]
    pub fn new(since: Timestamp, evidence: IncidentEvidence) -> Incident {
        let (deploy, suspects, rule, failing_rules) = Default::default();
        Incident {
            since,
            deploy,
            suspects,
            evidence,
            rule,
            failing_rules,
            is_stopped: false,
            is_answered: false,
        }
    }

    /// Whether the route with this rule may be among those that fail.
    #[must_use]
    pub fn affects(&self, rule: &str) -> bool {
        match &self.rule {
            Some(only) => only == rule,
            None => self.failing_rules.is_empty() || self.failing_rules.contains(rule),
        }
    }
}

impl IncidentKind {
    /// The name in metrics and in the keys of problems.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            IncidentKind::Errors => "errors",
            IncidentKind::Crashes => "crashes",
            IncidentKind::Flapping => "flapping",
            IncidentKind::Link(_) => "link",
        }
    }
}

impl IncidentEvidence {
    /// At least half of the requests fail.
    #[must_use]
    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Requests { outcomes, .. } if outcomes.failed() >= outcomes.served)
    }
}
