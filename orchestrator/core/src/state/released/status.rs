//! A service's status below level 3, and its migration.
//!
//! Level 2 keeps the status in a label, and a step is an update of the whole spec. At level 1 labels
//! mean nothing. At both, only the message of a rollback tells its cause.

use std::sync::Arc;

use model::FeatureLevel;
use model::automation::AutomationSettings;
use model::object::{
    AutomationState, AutomationStatus, MANUAL_ROLLBACK, RollbackCause, RolloutKind, RolloutState,
    Service, Version, status_label,
};
use model::spec::ServiceSpec;

use crate::command::{Command, RegistryAuth, ServiceChange};
use crate::state::State;
use crate::state::service::first_status;
use crate::state::transaction::Transaction;

/// Rewrites a command for a state below level 3.
pub(super) fn rewrite(state: &State, command: &mut Command) {
    let labelled = |spec: &ServiceSpec, status: Option<&AutomationStatus>| {
        let status = status.filter(|_| state.level == FeatureLevel::V2);
        Box::new(status_label::with(spec, status).into_owned())
    };
    match command {
        Command::CreateService { spec, .. } => *spec = labelled(spec, first_status(spec).as_ref()),
        Command::UpdateService { change, .. } => {
            if let ServiceChange::SpecAndStatus { spec, status } = change {
                *change = ServiceChange::Spec(labelled(spec, status.as_deref()));
            }
        }
        Command::StepService(step) => {
            let service = state.service(step.service).filter(|s| s.meta.version == step.version);
            let (version, spec) = match service.map(|service| step.outcome(service)) {
                Some((spec, status)) => (step.version, labelled(&spec, Some(&status))),
                // The step is stale, and so is this update.
                None => (Version(0), Box::default()),
            };
            let (id, change) = (step.service, ServiceChange::Spec(spec));
            *command =
                Command::UpdateService { id, version, change, registry_auth: RegistryAuth::Keep };
        }
        Command::StepRollout { rollout, .. } => rollout.cause = None,
        _ => {}
    }
}

/// Sets every field that follows from the others at this level.
pub(crate) fn derive(service: &mut Service, level: FeatureLevel) {
    derive_cause(service, level);
    if super::level2::applies(&level) {
        service.outcomes = Default::default();
    }
    if level == FeatureLevel::V1 {
        (service.settings, service.automation) = Default::default();
        return;
    }
    service.settings = AutomationSettings::of(&service.spec);
    if let Some(policy) = &mut service.settings.backup {
        let named =
            service.templates.get(&service.template).into_iter().flat_map(|it| it.named_mounts());
        named.for_each(|mount| std::sync::Arc::make_mut(policy).cover(mount));
    }
    if level == FeatureLevel::V2 {
        service.automation = AutomationState {
            status: status_label::read(&service.spec),
            previous: service.previous_spec.as_deref().and_then(status_label::read),
            superseded: Vec::new(),
            runs: None,
        };
    }
}

pub(in crate::state) fn derive_cause(service: &mut Service, level: FeatureLevel) {
    let Some(rollout) = service.rollout.as_mut().filter(|_| level < FeatureLevel::V3) else {
        return;
    };
    let has_failed = rollout.undid_itself
        || (rollout.state == RolloutState::Running && rollout.message != MANUAL_ROLLBACK);
    let cause = if has_failed { RollbackCause::Failure } else { RollbackCause::Requested };
    rollout.cause = (rollout.kind == RolloutKind::Rollback).then_some(cause);
}

impl Transaction<'_> {
    /// In an entry below level 3 the spec alone says what the status is.
    pub(in crate::state) fn status_at_level(
        &self,
        spec: &ServiceSpec,
        status: Option<AutomationStatus>,
    ) -> Option<AutomationStatus> {
        match self.level {
            FeatureLevel::V1 => None,
            FeatureLevel::V2 => status_label::read(spec),
            _ => status,
        }
    }

    /// Brings the services from level `from` to the state's. No version, template or task changes.
    pub(super) fn migrate_service_status(&mut self, from: FeatureLevel) {
        for old in self.state.services.clone().values() {
            let mut service = Service::clone(old);
            if from == FeatureLevel::V2 {
                let specs = service.previous_spec.iter_mut().chain([&mut service.spec]);
                for spec in specs.filter(|spec| status_label::read(spec).is_some()) {
                    status_label::take(Arc::make_mut(spec));
                }
            } else if from == FeatureLevel::V1 {
                service.automation.status = first_status(&service.spec);
            }
            derive(&mut service, self.state.level);
            if service != **old {
                self.put_service(service);
            }
        }
    }
}
