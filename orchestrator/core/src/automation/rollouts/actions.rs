//! The writes that pause, resume, promote, abort and roll back an update.

use model::object::{
    AnswerVerdict, Answers, AutomationStatus, MANUAL_ROLLBACK, RollbackCause, RolloutKind,
    RolloutState, Service, Trial, TrialEnd, status_label,
};
use model::spec::ServiceSpec;
use model::{Desired, Timestamp};

use super::admission::{admit_update, skip_trial, unpromoted};
use super::{canaries, unready};
use crate::automation::{self, admit, service_change};
use crate::command::{Batch, Command, CommandError, ServiceChange, StepAction};
use crate::released::level3;
use crate::state::template_for;
use crate::{State, check, outcomes};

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
            let verb = if paused { "paused" } else { "resumed" };
            let message = format!("{verb} its trial at {}%", trial.percent);
            vec![step(service, Trial { paused, ..trial }, message, now)]
        }
        (Some(trial), RolloutAction::Promote) => {
            let blue_green = service.settings.canary.as_ref().filter(|it| it.blue_green);
            if blue_green.is_some_and(|s| unready(state, service, &trial, s) > 0) {
                return Err(refusal(service, "cannot switch before all its new tasks are ready"));
            }
            promote(state, service, &trial, false, BY_OPERATOR, now)
        }
        (Some(trial), RolloutAction::Abort) => {
            vec![Command::update_service(service, abort(state, service, &trial, BY_OPERATOR, now)?)]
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
    let mut rollout = rollout.ok_or_else(|| refusal(service, "has no update in progress"))?;
    let is_update = rollout.kind == RolloutKind::Update;
    match action {
        RolloutAction::Promote => return Err(refusal(service, "has no version on trial")),
        RolloutAction::Abort if !is_update => {
            return Err(refusal(service, "is rolling back already"));
        }
        RolloutAction::Abort => {
            return Ok(Command::update_service(service, rollback(state, service, now)?));
        }
        RolloutAction::Pause if rollout.state == RolloutState::Running => {
            rollout.state = RolloutState::Paused;
            "paused by an operator".clone_into(&mut rollout.message);
        }
        RolloutAction::Resume if rollout.state == RolloutState::Paused => {
            let message = if is_update { "update in progress" } else { MANUAL_ROLLBACK };
            rollout.state = RolloutState::Running;
            rollout.start_afresh();
            message.clone_into(&mut rollout.message);
        }
        RolloutAction::Pause | RolloutAction::Resume => {}
    }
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
        return abort(state, service, &trial, BY_OPERATOR, now);
    }
    let change = to_previous(state, service, now)?;
    // A rollback ends the effect of the status, so it is written as an update while that limits traffic.
    let is_update = matches!(&change, ServiceChange::SpecAndStatus { status: Some(status), .. } if limits_traffic(state, service, status));
    let cause = (!is_update).then_some(RollbackCause::Requested);
    Ok(outcomes::judged(state, service, change, cause, now))
}

fn limits_traffic(state: &State, service: &Service, status: &AutomationStatus) -> bool {
    let mut wanted = state.wanted_tasks(service.id);
    let end = status.trial_end.as_ref();
    status.trial.is_some()
        || end.is_some_and(|end| wanted.any(|task| end.withdrawn.contains(&task.template)))
}

fn to_previous(
    state: &State,
    service: &Service,
    now: Timestamp,
) -> Result<ServiceChange, CommandError> {
    let before = AutomationStatus::previous(service);
    let previous = service.rollback_spec().filter(|_| before != AutomationStatus::of(service));
    let Some(previous) = previous else { return Ok(ServiceChange::Rollback) };
    let mut spec = ServiceSpec::clone(previous);
    status_label::take(&mut spec);
    spec.task_template.force_update = service.spec.task_template.force_update;
    let Ok(admitted) = admit(state, &mut spec, Some(service)) else {
        return Ok(ServiceChange::Rollback);
    };
    // A version that has served before needs no trial; one that never finished its own does.
    let status = if before.trial.is_some() {
        admit_update(state, &spec, admitted.status, service, now)?
    } else {
        skip_trial(state, &spec, admitted.status, service, now)
    };
    Ok(service_change(service, spec, status))
}

/// Stores the next state of a trial that goes on.
pub(super) fn step(service: &Service, trial: Trial, message: String, now: Timestamp) -> Command {
    Command::StepService(automation::step(service, StepAction::StepCanary(trial), message, now))
}

/// Each canary takes over its slot in the same entry, which makes a blue/green switch atomic.
/// Unless the version `has_passed` with real requests, its answers are judged from here on.
pub(super) fn promote(
    state: &State,
    service: &Service,
    trial: &Trial,
    has_passed: bool,
    why: &str,
    now: Timestamp,
) -> Vec<Command> {
    let serving = canaries(state, service, trial).filter(|task| state.serves(task));
    let old = serving.flat_map(|task| state.tasks_in(service.id, task.slot));
    let old = old.filter(|t| {
        trial.baseline.contains(&t.template) && t.desired <= Desired::Running && t.status.serves()
    });
    let stops = old.map(|task| Command::SetDesired { task: task.id, desired: Desired::Draining });
    let message = format!("promoted its new version: {why}");
    let step = automation::step(service, StepAction::Promote(ended(service, false)), message, now);
    // Its tasks have had their monitor time, so the update would complete before a request is counted.
    let is_judged = !level3::judges_by_convergence(state);
    let doubt = service.rollout.as_ref().filter(|_| is_judged && !has_passed).map(|rollout| {
        // They have the baseline from before an earlier version that has failed.
        let stored = rollout.answers.as_deref().cloned().unwrap_or_default();
        let answers = Answers { verdict: AnswerVerdict::Doubtful, ..stored };
        Command::RecordAnswers { service: service.id, started_at: rollout.started_at, answers }
    });
    // The step comes last: it outdates other commands for the service.
    stops.chain(doubt).chain([Command::StepService(step)]).collect()
}

/// The change back to the old version, with the current number of replicas.
pub(super) fn abort(
    state: &State,
    service: &Service,
    trial: &Trial,
    why: &str,
    now: Timestamp,
) -> Result<ServiceChange, CommandError> {
    let stable = trial.stable(service).and_then(|version| service.templates.get(&version));
    let previous = service.previous_spec.as_ref().filter(|spec| match stable {
        Some(stable) => stable.makes_the_same(&template_for(state, spec)),
        None => AutomationStatus::previous(service).trial.is_none(),
    });
    let mut spec = ServiceSpec::clone(previous.unwrap_or(&service.spec));
    if previous.is_none() {
        // The old version is not the previous spec, so only its template is left.
        let stable = stable.ok_or_else(|| refusal(service, "has no old version"))?;
        let ingress = state.ingress_network().map(|network| network.id.to_string());
        spec.task_template = stable.task.clone();
        spec.task_template.networks.retain(|network| Some(&network.target) != ingress.as_ref());
        spec.networks.clear();
    }
    spec.mode = service.spec.mode.clone();
    status_label::take(&mut spec);
    admit(state, &mut spec, Some(service))?;
    check::service(state, &spec, Some(service))?;
    let trial_end = Some(ended(service, true));
    let status = AutomationStatus { trial: None, trial_end, ..AutomationStatus::of(service) };
    let status = status.with_action(format!("went back to its old version: {why}"), now);
    Ok(service_change(service, spec, Some(status)))
}

fn ended(service: &Service, aborted: bool) -> TrialEnd {
    let status = AutomationStatus::in_force(service);
    let mut withdrawn = unpromoted(service, &status);
    withdrawn.retain(|version| aborted || !service.is_current(*version));
    TrialEnd { withdrawn, aborted }
}

fn refusal(service: &Service, why: &str) -> CommandError {
    CommandError::precondition(format!("service {} {why}", service.spec.name))
}
