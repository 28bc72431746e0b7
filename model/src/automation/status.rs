//! What the managers record about a service with a schedule, autoscaling or a canary.
//!
//! It is a label, so that an ordinary update of the service replicates it, in every release.

use serde::{Deserialize, Serialize};

use super::{Trial, TrialEnd};
use crate::spec::ServiceSpec;
use crate::{Millis, Timestamp};

/// The label that holds an [`AutomationStatus`] as JSON. The API ignores what clients write there.
pub const STATUS_LABEL: &str = "swarmctl.status";

/// The last run, change of the replica count, or step of a trial.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AutomationStatus {
    /// The job iteration that is a run. Every update starts an iteration; the others get no tasks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<u64>,
    /// When the managers last acted. No run up to this time is due any more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<Timestamp>,
    /// What they did and why; follows the service's name.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trial: Option<Trial>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trial_end: Option<TrialEnd>,
}

impl AutomationStatus {
    /// Empty if the service has none.
    #[must_use]
    pub fn of(spec: &ServiceSpec) -> AutomationStatus {
        let text = spec.labels.get(STATUS_LABEL);
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Stores it with a new action. The time rises even if the clock does not, because that is what
    /// marks a write as automatic.
    pub fn record(mut self, spec: &mut ServiceSpec, message: String, now: Timestamp) {
        self.at = Some(self.at.map_or(now, |last| now.max(last + Millis(1))));
        self.message = message;
        self.write(spec);
    }

    /// Stores it in the spec.
    pub fn write(&self, spec: &mut ServiceSpec) {
        spec.labels
            .insert(STATUS_LABEL.to_owned(), serde_json::to_string(self).unwrap_or_default());
    }

    /// The status of `new`, if the managers have acted since `old`.
    #[must_use]
    pub fn acted(old: &ServiceSpec, new: &ServiceSpec) -> Option<AutomationStatus> {
        Some(AutomationStatus::of(new)).filter(|new| new.at > AutomationStatus::of(old).at)
    }
}
