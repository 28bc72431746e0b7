//! What the managers record about a service with a schedule, autoscaling or a canary.

use serde::{Deserialize, Serialize};
use serde_with::apply;

use super::{RunRecord, Service, Trial, TrialEnd, Version};
use crate::spec::is_zero;
use crate::{Millis, Timestamp};

/// The part of a stored service that the managers own.
#[apply(_ => #[serde(skip_serializing_if = "is_zero")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AutomationState {
    pub status: Option<AutomationStatus>,
    /// The status that belongs to the previous spec.
    pub previous: Option<AutomationStatus>,
    /// Oldest first. Only automatic steps have followed these versions, so an update that is based on
    /// one is not stale.
    pub superseded: Vec<SupersededSpec>,
    /// Of a scheduled service, from level 3 on.
    pub runs: Option<Box<RunRecord>>,
}

/// The fields that automatic steps change, as clients read them from version `since` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SupersededSpec {
    pub since: Version,
    pub replicas: Option<u64>,
    pub force_update: u64,
}

/// The last run, change of the replica count, or step of a trial.
#[apply(_ => #[serde(skip_serializing_if = "is_zero")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AutomationStatus {
    /// The job iteration that is a run. The others, which updates start, get no tasks.
    pub run: Option<u64>,
    /// When the managers last acted. No run up to this time is due any more.
    pub at: Option<Timestamp>,
    /// What they did and why; follows the service's name.
    pub message: String,
    pub trial: Option<Trial>,
    pub trial_end: Option<TrialEnd>,
}

impl AutomationStatus {
    /// Empty if the service has none.
    #[must_use]
    pub fn of(service: &Service) -> AutomationStatus {
        service.automation.status.clone().unwrap_or_default()
    }

    /// That of the service's previous spec; empty if it had none.
    #[must_use]
    pub fn previous(service: &Service) -> AutomationStatus {
        service.automation.previous.clone().unwrap_or_default()
    }

    /// The status after a new action. The time rises even if the clock does not: it orders actions.
    #[must_use]
    pub fn with_action(self, message: String, now: Timestamp) -> AutomationStatus {
        let at = Some(self.at.map_or(now, |last| now.max(last + Millis(1))));
        AutomationStatus { at, message, ..self }
    }

    /// The status of `new`, if the managers have acted since `old`.
    #[must_use]
    pub fn acted(old: &Service, new: &Service) -> Option<AutomationStatus> {
        Some(AutomationStatus::of(new)).filter(|new| new.at > AutomationStatus::of(old).at)
    }
}
