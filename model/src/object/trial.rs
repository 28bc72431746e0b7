//! The replicated state of a canary or blue/green update, and which tasks get which traffic by it.

use serde::{Deserialize, Serialize};

use super::{AutomationStatus, RollbackCause, RolloutKind, RolloutState, Service, TemplateVersion};

/// A new version runs beside the old one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Trial {
    /// The templates that served when it began; the last was the service's own.
    pub baseline: Vec<TemplateVersion>,
    /// The new version's share of the requests.
    pub percent: u8,
    pub paused: bool,
    /// The last step went well, and promotion is manual.
    pub passed: bool,
}

/// How the last trial ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TrialEnd {
    /// Templates that were tried and not promoted.
    pub withdrawn: Vec<TemplateVersion>,
    pub aborted: bool,
}

/// The traffic that the tasks of a template get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    Everyone,
    /// The share and the header of the trial.
    Canary,
    /// Its trial is over, and the planner stops its tasks.
    Nobody,
}

impl Trial {
    /// The trial in progress.
    #[must_use]
    pub fn of(service: &Service) -> Option<Trial> {
        AutomationStatus::in_force(service).trial
    }

    /// The template of the old version.
    #[must_use]
    pub fn stable(&self, service: &Service) -> Option<TemplateVersion> {
        self.baseline.iter().copied().rfind(|version| service.templates.contains_key(version))
    }
}

impl AutomationStatus {
    /// The status without a trial that is history. A rollback restores the status of an earlier spec,
    /// and a leader of the first release completes an update without reading it.
    #[must_use]
    pub fn in_force(service: &Service) -> AutomationStatus {
        let mut status = AutomationStatus::of(service);
        let rollout = service.rollout.as_ref();
        if rollout.is_some_and(|r| {
            // The rollback of a stack writes a new status, which withdraws the version on trial.
            let is_restored =
                r.kind == RolloutKind::Rollback && r.cause != Some(RollbackCause::Stack);
            is_restored || r.state == RolloutState::Completed
        }) {
            (status.trial, status.trial_end) = (None, None);
        }
        status.trial.take_if(|trial| rollout.is_none() && trial.stable(service).is_none());
        status
    }

    /// For the result of [`AutomationStatus::in_force`].
    #[must_use]
    pub fn audience(&self, service: &Service, template: TemplateVersion) -> Audience {
        match (&self.trial, &self.trial_end) {
            (Some(trial), _) if trial.baseline.contains(&template) => Audience::Everyone,
            (Some(_), _) if service.is_current(template) => Audience::Canary,
            (Some(_), _) => Audience::Nobody,
            (None, Some(end))
                if end.withdrawn.contains(&template) && !service.is_current(template) =>
            {
                Audience::Nobody
            }
            (None, _) => Audience::Everyone,
        }
    }
}
