//! What the managers record about a scheduled or autoscaled service.
//!
//! It is a label, so that an ordinary update of the service replicates it, in every release.

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::spec::ServiceSpec;

/// The label that holds an [`AutomationStatus`] as JSON. The API ignores what clients write there.
pub const STATUS_LABEL: &str = "swarmctl.status";

/// The last run, or the last change of the replica count.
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
}

impl AutomationStatus {
    /// Empty if the service has none.
    #[must_use]
    pub fn of(spec: &ServiceSpec) -> AutomationStatus {
        let text = spec.labels.get(STATUS_LABEL);
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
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
