//! The revision history of a stack.
//!
//! The objects of a stack are those that carry its label; this is only the history of deploy
//! requests, so that they can be shown, compared and deployed again. A secret's value is never in
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::apply;

use super::{AnswerVerdict, DeployOutcome, RouteAnswers};
use crate::spec::StackRequest;
use crate::time::{Millis, Timestamp};

/// The revisions of one stack, oldest first; never empty. Numbers rise by one, except after an
/// old revision that is kept because it was the last to serve.
#[derive(Clone, Debug, PartialEq, JsonSchema, Serialize, Deserialize)]
pub struct StackHistory {
    pub name: String,
    pub revisions: Vec<Arc<StackRevision>>,
}

/// What one deployment asked for.
#[apply(Option => #[serde(default, skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, PartialEq, JsonSchema, Serialize, Deserialize)]
pub struct StackRevision {
    /// From 1.
    pub number: u64,
    pub at: Timestamp,
    /// This deployment was a rollback to that revision.
    pub rollback_to: Option<u64>,
    /// The API client that deployed it. From level 3 on.
    pub author: Option<String>,
    /// Unknown if it was stored below level 3. Only the newest revision can be pending.
    pub outcome: Option<DeployOutcome>,
    /// Without the values of secrets.
    pub request: StackRequest,
    /// Bytes of the request as JSON.
    pub size: u64,
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub terms: DeployTerms,
}

/// What a revision is judged by, beside its outcome. From level 4 on.
#[apply(_ => #[serde(skip_serializing_if = "crate::spec::is_zero")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(default)]
pub struct DeployTerms {
    /// If it is replaced in its monitor time, it has served if its tasks have run for this long.
    pub verify: Option<Millis>,
    /// The services that were degraded already, and that it has left unchanged, each with the number
    /// of its slots that served or only lacked a node.
    pub degraded: BTreeMap<String, usize>,
    /// The services that it has created or changed, until their tasks get another version.
    pub changed: BTreeSet<String>,
    /// It is `served`, but a service did nothing but crash or answer with errors until it was replaced.
    pub has_only_failed: bool,
    /// The services that it has left unchanged, and that were changed or removed during its deploy.
    /// In a rollback also the scripts that it has not run again.
    pub ceded: BTreeSet<String>,
    /// The services of inactive profiles that were deployed beside it.
    pub inactive: BTreeSet<String>,
    /// The services that had ended when it was replaced. The command for the next revision brings them.
    pub ended: Option<BTreeMap<String, Ending>>,
    /// By name, its routed services. A first deploy and a rollback have none.
    pub routes: BTreeMap<String, RouteAnswers>,
}

/// How a service that is not always restarted has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// Its tasks have exited with 0.
    Completed,
    /// It has failed for good, or was scaled to 0 or removed.
    Stopped,
}

impl DeployTerms {
    /// Whether any route has this verdict.
    #[must_use]
    pub fn has_route(&self, verdict: AnswerVerdict) -> bool {
        self.routes.values().any(|it| it.answers.verdict == verdict)
    }

    /// A line with figures for each route that fails the revision.
    #[must_use]
    pub fn route_failures(&self) -> Vec<String> {
        let worse = self.routes.iter().filter(|(_, it)| it.answers.are_worse());
        worse.map(|(name, it)| format!("{name}: {it}")).collect()
    }
}

impl StackRevision {
    /// Whether it has served, or is from before outcomes were recorded.
    #[must_use]
    pub fn may_have_served(&self) -> bool {
        matches!(self.outcome, None | Some(DeployOutcome::Served))
    }

    /// Whether a rollback may go to it by default.
    #[must_use]
    pub fn is_good(&self) -> bool {
        self.may_have_served() && !self.terms.has_only_failed
    }
}

impl StackHistory {
    /// The latest revision, while it has no final outcome.
    #[must_use]
    pub fn pending(&self) -> Option<&StackRevision> {
        self.newest().filter(|it| it.outcome == Some(DeployOutcome::Pending)).map(Arc::as_ref)
    }

    /// The latest revision.
    #[must_use]
    pub fn newest(&self) -> Option<&Arc<StackRevision>> {
        self.revisions.last()
    }

    /// The revision of this number, if it is still kept.
    #[must_use]
    pub fn revision(&self, number: u64) -> Option<&Arc<StackRevision>> {
        self.revisions.iter().find(|r| r.number == number)
    }
}
