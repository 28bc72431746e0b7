//! The status as JSON in a label of the spec: level 2 stores it there, and clients read it there.

use std::borrow::Cow;

use super::{AutomationStatus, Service};
use crate::spec::ServiceSpec;

/// The label's name.
pub const STATUS_LABEL: &str = "swarmctl.status";

/// The status in the label; `None` if the label is absent or holds a user's own text.
#[must_use]
pub fn read(spec: &ServiceSpec) -> Option<AutomationStatus> {
    let text = spec.labels.get(STATUS_LABEL)?;
    let status = serde_json::from_str(text).ok()?;
    (text == "{}" || status != AutomationStatus::default()).then_some(status)
}

/// Removes the label if it holds a status, and returns that.
pub fn take(spec: &mut ServiceSpec) -> Option<AutomationStatus> {
    let status = read(spec)?;
    spec.labels.remove(STATUS_LABEL);
    Some(status)
}

/// The spec with the status in its label.
#[must_use]
pub fn with<'a>(spec: &'a ServiceSpec, status: Option<&AutomationStatus>) -> Cow<'a, ServiceSpec> {
    let mut spec = Cow::Borrowed(spec);
    if let Some(status) = status {
        let text = serde_json::to_string(status).unwrap_or_default();
        spec.to_mut().labels.insert(STATUS_LABEL.to_owned(), text);
    }
    spec
}

impl Service {
    /// The spec as clients read it.
    #[must_use]
    pub fn shown_spec(&self) -> Cow<'_, ServiceSpec> {
        with(&self.spec, self.automation.status.as_ref())
    }

    /// Docker's `PreviousSpec`. Tools compare it with the spec to learn what their update changed.
    #[must_use]
    pub fn shown_previous_spec(&self) -> Option<Cow<'_, ServiceSpec>> {
        if self.outcomes.is_repeated {
            return Some(self.shown_spec());
        }
        let is_undone = self.rollout.as_ref().is_some_and(|rollout| rollout.undid_itself);
        Some(with(
            self.previous_spec.as_ref().filter(|_| !is_undone)?,
            self.automation.previous.as_ref(),
        ))
    }

    /// [`Service::rollback_spec`] as clients read it.
    #[must_use]
    pub fn shown_rollback_spec(&self) -> Option<Cow<'_, ServiceSpec>> {
        Some(with(self.rollback_spec()?, self.automation.previous.as_ref()))
    }
}
