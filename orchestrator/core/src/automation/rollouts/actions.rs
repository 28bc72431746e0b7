//! The writes that pause, resume, promote, abort and roll back an update.

use model::automation::{AutomationStatus, Canary, STATUS_LABEL, Trial, TrialEnd};
use model::object::{MANUAL_ROLLBACK, Rollout, RolloutKind, RolloutState, Service};
use model::spec::ServiceSpec;
use model::{Desired, Timestamp};

use super::admission::{admit_update, skip_trial, template_of, unpromoted};
use super::{canaries, unready};
use crate::automation::{admit, update};
use crate::command::{Batch, Command, CommandError, RegistryAuth, ServiceChange};
use crate::{State, check};

/// What an operator does to an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolloutAction {
    Pause,
    Resume,
    Promote,
    Abort,
}

const BY_OPERATOR: &str = "an operator asked for it";

/// The atomic batch that carries an action out.
///
/// # Errors
/// When the service has no update that the action applies to.
pub fn act(
    state: &State,
    service: &Service,
    action: RolloutAction,
    now: Timestamp,
) -> Result<Batch, CommandError> {
    let commands = match (Trial::of(service), action) {
        (None, _) => vec![ordinary(state, service, action, now)?],
        (Some(trial), RolloutAction::Pause | RolloutAction::Resume) => {
            let paused = action == RolloutAction::Pause;
            let message = format!(
                "{} its trial at {}%",
                if paused { "paused" } else { "resumed" },
                trial.percent
            );
            vec![step(service, Trial { paused, ..trial }, message, now)]
        }
        (Some(trial), RolloutAction::Promote) => {
            if Canary::of(&service.spec)
                .is_some_and(|s| s.blue_green && unready(state, service, &trial, &s) > 0)
            {
                return Err(refusal(service, "cannot switch before all its new tasks are ready"));
            }
            promote(state, service, &trial, BY_OPERATOR, now)
        }
        (Some(trial), RolloutAction::Abort) => {
            vec![update(service, abort(state, service, &trial, BY_OPERATOR, now)?)]
        }
    };
    Ok(Batch { commands, base: Some(state.revision()) })
}

fn ordinary(
    state: &State,
    service: &Service,
    action: RolloutAction,
    now: Timestamp,
) -> Result<Command, CommandError> {
    let rollout = service.rollout.clone().filter(|r| r.state != RolloutState::Completed);
    let rollout = rollout.ok_or_else(|| refusal(service, "has no update in progress"))?;
    let is_update = rollout.kind == RolloutKind::Update;
    let rollout = match action {
        RolloutAction::Promote => return Err(refusal(service, "has no version on trial")),
        RolloutAction::Abort if !is_update => {
            return Err(refusal(service, "is rolling back already"));
        }
        RolloutAction::Abort => {
            let (id, version, change) =
                (service.id, service.meta.version, rollback(state, service, now)?);
            return Ok(Command::UpdateService {
                id,
                version,
                change,
                registry_auth: RegistryAuth::Keep,
            });
        }
        RolloutAction::Pause if rollout.state == RolloutState::Running => Rollout {
            state: RolloutState::Paused,
            message: "paused by an operator".to_owned(),
            ..rollout
        },
        RolloutAction::Resume if rollout.state == RolloutState::Paused => {
            let message = if is_update { "update in progress" } else { MANUAL_ROLLBACK };
            Rollout {
                state: RolloutState::Running,
                message: message.to_owned(),
                failures: 0,
                ..rollout
            }
        }
        RolloutAction::Pause | RolloutAction::Resume => rollout,
    };
    Ok(Command::StepRollout { service: service.id, template: service.template, rollout })
}

/// The change that rolls a service back without undoing what the managers did since.
///
/// # Errors
/// When the spec to go back to is no longer valid.
pub fn rollback(
    state: &State,
    service: &Service,
    now: Timestamp,
) -> Result<ServiceChange, CommandError> {
    if let Some(trial) = Trial::of(service) {
        return Ok(ServiceChange::Spec(Box::new(abort(state, service, &trial, BY_OPERATOR, now)?)));
    }
    let current = &service.spec;
    let previous = service
        .rollback_spec()
        .filter(|previous| AutomationStatus::of(previous) != AutomationStatus::of(current));
    let Some(previous) = previous else { return Ok(ServiceChange::Rollback) };
    let mut spec = ServiceSpec::clone(previous);
    spec.labels.remove(STATUS_LABEL);
    spec.task_template.force_update = current.task_template.force_update;
    if admit(&mut spec, Some(service)).is_err() {
        return Ok(ServiceChange::Rollback);
    }
    // A version that has served before needs no trial; one that never finished its own does.
    if AutomationStatus::of(previous).trial.is_some() {
        admit_update(state, &mut spec, service, now)?;
    } else {
        skip_trial(state, &mut spec, service, now);
    }
    Ok(ServiceChange::Spec(Box::new(spec)))
}

/// Stores the next state of a trial that goes on.
pub(super) fn step(service: &Service, trial: Trial, message: String, now: Timestamp) -> Command {
    let mut spec = ServiceSpec::clone(&service.spec);
    AutomationStatus { trial: Some(trial), ..AutomationStatus::of(&spec) }
        .record(&mut spec, message, now);
    update(service, spec)
}

/// Each canary takes over its slot in the same entry, which makes a blue/green switch atomic.
pub(super) fn promote(
    state: &State,
    service: &Service,
    trial: &Trial,
    why: &str,
    now: Timestamp,
) -> Vec<Command> {
    let serving = canaries(state, service, trial).filter(|task| task.status.serves());
    let old = serving.flat_map(|task| state.tasks_in(service.id, task.slot));
    let old = old.filter(|t| {
        trial.baseline.contains(&t.template) && t.desired <= Desired::Running && t.status.serves()
    });
    let stops = old.map(|task| Command::SetDesired { task: task.id, desired: Desired::Draining });
    let mut spec = ServiceSpec::clone(&service.spec);
    ended(service, false).record(&mut spec, format!("promoted its new version: {why}"), now);
    // The update comes last: it outdates other commands for the service.
    stops.chain([update(service, spec)]).collect()
}

/// The spec of the old version, with the current number of replicas.
pub(super) fn abort(
    state: &State,
    service: &Service,
    trial: &Trial,
    why: &str,
    now: Timestamp,
) -> Result<ServiceSpec, CommandError> {
    let stable = trial.stable(service).and_then(|version| service.templates.get(&version));
    let previous = service.previous_spec.as_ref().filter(|spec| match stable {
        Some(stable) => stable.makes_the_same(&template_of(state, spec)),
        None => AutomationStatus::of(spec).trial.is_none(),
    });
    let mut spec = ServiceSpec::clone(previous.unwrap_or(&service.spec));
    if previous.is_none() {
        // After a second update during the trial only the template is left of the old version.
        let stable = stable.ok_or_else(|| refusal(service, "has no old version"))?;
        let ingress = state.ingress_network().map(|network| network.id.to_string());
        spec.task_template = stable.task.clone();
        spec.task_template.networks.retain(|network| Some(&network.target) != ingress.as_ref());
        spec.networks.clear();
    }
    spec.mode = service.spec.mode.clone();
    spec.labels.remove(STATUS_LABEL);
    admit(&mut spec, Some(service))?;
    ended(service, true).record(&mut spec, format!("went back to its old version: {why}"), now);
    check::service(state, &spec, Some(service))?;
    Ok(spec)
}

fn ended(service: &Service, aborted: bool) -> AutomationStatus {
    let status = AutomationStatus::in_force(service);
    let mut withdrawn = unpromoted(service, &status);
    withdrawn.retain(|version| aborted || !service.is_current(*version));
    AutomationStatus { trial: None, trial_end: Some(TrialEnd { withdrawn, aborted }), ..status }
}

fn refusal(service: &Service, why: &str) -> CommandError {
    CommandError::Precondition { message: format!("service {} {why}", service.spec.name) }
}
