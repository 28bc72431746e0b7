//! The commands of the controllers. Below level 3 [`crate::State::entry`] writes their old forms.

use serde::{Deserialize, Serialize};

use model::object::{
    AcmeAccount, AutomationStatus, PendingChallenge, Service, Trial, TrialEnd, Version,
};
use model::spec::{ServiceMode, ServiceSpec};
use model::{SecretId, ServiceId, Timestamp};

/// An automatic change of a service.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ServiceStep {
    pub service: ServiceId,
    /// It makes the step take effect once, and never over a client's write.
    pub version: Version,
    pub action: StepAction,
    /// When it was decided.
    pub at: Timestamp,
    /// What it does and why, for people.
    pub message: String,
}

/// What a [`ServiceStep`] does.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepAction {
    Scale {
        replicas: u64,
    },
    /// A service that is not a job is restarted with `replicas`, as swarm-cronjob does it.
    StartRun {
        replicas: Option<u64>,
    },
    StepCanary(Trial),
    Promote(TrialEnd),
}

impl ServiceStep {
    /// The service's spec and status after the step. Part of `apply`: frozen for released levels.
    pub(crate) fn outcome(&self, service: &Service) -> (ServiceSpec, AutomationStatus) {
        let mut spec = ServiceSpec::clone(&service.spec);
        let mut status = AutomationStatus::in_force(service);
        match &self.action {
            StepAction::Scale { replicas } => {
                spec.mode = ServiceMode::replicated(*replicas);
                status.trial_end = None;
            }
            StepAction::StartRun { replicas } => {
                let run = service.job.map(|job| job.iteration + 1);
                status = AutomationStatus { run, ..AutomationStatus::default() };
                let restarts = &mut spec.task_template.force_update;
                *restarts = restarts.wrapping_add(u64::from(run.is_none()));
                if let Some(replicas) = replicas {
                    spec.mode = ServiceMode::replicated(*replicas);
                }
            }
            StepAction::StepCanary(trial) => status.trial = Some(trial.clone()),
            StepAction::Promote(end) => {
                (status.trial, status.trial_end) = (None, Some(end.clone()))
            }
        }
        (spec, status.with_action(self.message.clone(), self.at))
    }
}

/// A change of the cluster's ACME accounts or challenges.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AcmeChange {
    AddAccount { digest: u32, account: AcmeAccount },
    RemoveAccount { digest: u32 },
    AddChallenge(PendingChallenge),
    RemoveChallenge(SecretId),
}

/// A change of the channels, or of what they are to be told.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NotificationChange {
    /// A channel of that name keeps its pending notices; a new one is told of the open problems.
    SetChannel(model::object::ChannelSpec),
    RemoveChannel(String),
    /// Announces what has begun, and ends the notices with these keys.
    Announce {
        begun: Vec<model::object::Notice>,
        ended: Vec<String>,
    },
    /// The channel has received its notices up to this number.
    Delivered {
        channel: String,
        through: u64,
    },
    Failing {
        channel: String,
        error: String,
    },
}
