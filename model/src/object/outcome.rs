//! What became of a service's spec or a stack's revision. Stored from feature level 3 on.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Version;
use crate::Timestamp;

/// Whether a spec or a revision has served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeployOutcome {
    /// It has not converged yet.
    Pending,
    /// It has converged. Later failures do not change that.
    Served,
    /// Its tasks failed.
    Failed,
    /// It was undone before it converged.
    RolledBack,
    /// Another change came before it converged.
    Superseded,
}

impl DeployOutcome {
    /// As users read it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            DeployOutcome::Pending => "pending",
            DeployOutcome::Served => "served",
            DeployOutcome::Failed => "failed",
            DeployOutcome::RolledBack => "rolled back",
            DeployOutcome::Superseded => "superseded",
        }
    }
}

/// What is recorded of a service's two specs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SpecOutcomes {
    /// The current spec has converged at some time.
    pub has_served: bool,
    /// Of the previous spec; unknown if it was replaced below level 3.
    pub previous: Option<DeployOutcome>,
    /// The write that last changed the task template.
    pub template_since: Version,
    /// That write rolled this service back, but not its stack.
    pub is_undone: bool,
    /// A client's last update changed nothing.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub is_repeated: bool,
    /// The start and the answers of the last update that failed for them. From level 4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejected: Option<(Timestamp, Answers)>,
    /// From when until when it last had specs that were rolled back, or replaced before they had
    /// served. From level 4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawn: Option<(Timestamp, Timestamp)>,
}

/// How the new tasks of an update have answered requests, when that last changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub struct Answers {
    pub verdict: AnswerVerdict,
    pub requests: u64,
    pub errors: u64,
    pub old_requests: u64,
    pub old_errors: u64,
    /// The share of requests that the old version kept waiting.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub old_overdue_percent: u64,
    pub baseline: AnswerBaseline,
    /// The old figures are from before a dependency was lost with its node.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub predates_loss: bool,
    /// The new figures are only those of this method and path, which was served before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
}

/// How a routed service has answered after a deploy of its stack, whatever that has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteAnswers {
    /// The old figures are those from before the deploy.
    pub answers: Answers,
    /// How it was used just before; unknown until the nodes were asked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage: Option<RouteUsage>,
    /// How many of the errors are responses with status 400, 403 or 404, or redirect loops.
    pub dead_ends: u64,
    /// The deploy has changed its routes' middlewares or a server that they ask, so it answers for their refusals.
    pub has_new_guards: bool,
    /// It has served pages again since its verdict.
    pub has_recovered: bool,
    /// It has failed this revision before, so only good answers let it pass.
    pub is_retried: bool,
    /// The new figures are only those of the route with this rule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
}

/// What a route's last requests before a deploy lead one to expect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub struct RouteUsage {
    /// Answers are worth a wait.
    pub has_visitors: bool,
    /// They have come for a while, so they are worth a longer one.
    pub is_steady: bool,
    /// Most requests were for pages that exist.
    pub has_pages: bool,
    /// Those of the last moments, whose errors may be too few to count as usual.
    #[serde(default)]
    pub last_requests: u64,
    #[serde(default)]
    pub last_errors: u64,
}

/// What the answers are compared with. One bad version must not excuse the next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AnswerBaseline {
    /// The service's last requests.
    #[default]
    Recent,
    /// Those since the last rollout, or the stored figures if they are too few.
    Since(Timestamp),
    /// The stored figures: the old tasks are those of a bad version.
    Inherited,
}

/// What the answers mean for the update.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AnswerVerdict {
    #[default]
    Unobserved,
    Good,
    /// The update does not complete until more is known.
    Doubtful,
    /// There are many errors, but no proof that the update has brought them.
    Poor,
    /// The update has failed.
    Worse,
}

impl Answers {
    /// Whether there were several requests, and all have failed.
    #[must_use]
    pub fn has_only_errors(&self) -> bool {
        self.errors >= self.requests.max(3) && self.endpoint.is_none()
    }

    /// Whether several requests have failed, and none of the old version's.
    #[must_use]
    pub fn has_new_errors(&self) -> bool {
        self.errors >= 3 && self.old_errors == 0
    }

    /// Whether they fail the update.
    #[must_use]
    pub fn are_worse(&self) -> bool {
        self.verdict == AnswerVerdict::Worse
    }
}

impl fmt::Display for RouteAnswers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Answers { requests, errors, old_requests, old_errors, .. } = self.answers;
        if requests == 0 {
            let is_open = self.answers.baseline == AnswerBaseline::Inherited;
            let doubt = if is_open { ", and the deploy before had not passed" } else { "" };
            return write!(f, "no answer was observed after the deploy{doubt}");
        }
        let part = self.answers.endpoint.as_ref().or(self.rule.as_ref());
        let of = part.map(|it| format!(" for {it}")).unwrap_or_default();
        write!(f, "{errors} of {requests} requests{of} failed after the deploy")?;
        if self.dead_ends > 0 {
            write!(
                f,
                " ({} with status 400, 403, 404 or UNIMPLEMENTED, in a redirect loop, or sent to localhost, to the container's port or to HTTPS without `tls`)",
                self.dead_ends
            )?;
        }
        if old_requests > 0 && part.is_none() {
            write!(f, ", and {old_errors} of {old_requests} before")?;
        }
        if self.answers.verdict == AnswerVerdict::Unobserved {
            f.write_str("; no later request has shown whether that was only a restart")?;
        } else if self.answers.are_worse() {
            if self.is_retried {
                f.write_str("; a repeated deploy passes only if visitors get good answers")?;
            }
            f.write_str(
                "; `swarmctl stack rollback` goes back, or if that is meant, deploy this service once with \
                 `deploy.update_config.failure_action: continue`",
            )?;
        }
        Ok(())
    }
}

impl fmt::Display for Answers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Answers { requests, errors, old_requests, old_errors, .. } = *self;
        if requests == 0 {
            return f.write_str("no answer of the new tasks was observed");
        }
        write!(f, "the new tasks failed {errors} of {requests} requests")?;
        if let Some(endpoint) = &self.endpoint {
            write!(f, " for {endpoint}, which was served before")?;
        } else if old_requests > 0 {
            write!(f, ", the old ones {old_errors} of {old_requests}")?;
        }
        Ok(())
    }
}
