//! Decides whether a client's update begins, continues or ends a trial.

use std::collections::BTreeSet;

use model::Timestamp;
use model::automation::Canary;
use model::object::{Audience, AutomationStatus, Service, TemplateVersion, Trial, TrialEnd};
use model::spec::ServiceSpec;

use crate::command::CommandError;
use crate::released::level1;
use crate::specs::replicas;
use crate::state::template_for;
use crate::{State, check};

/// Adds the trial to the `admitted` status of an update of `old`. Call it last, when the spec is final.
///
/// # Errors
/// When the spec is invalid, or would give all requests to a version that is to be tried.
pub fn admit_update(
    state: &State,
    spec: &ServiceSpec,
    admitted: Option<AutomationStatus>,
    old: &Service,
    now: Timestamp,
) -> Result<Option<AutomationStatus>, CommandError> {
    let mut status = AutomationStatus::in_force(old);
    let Some(settings) = Canary::of(spec).filter(|_| !level1::ignores_automation(state)) else {
        return Ok(skip_trial(state, spec, admitted, old, now));
    };
    let template = template_for(state, &check::service(state, spec, Some(old))?.spec);
    let is_same = |version: &TemplateVersion| {
        old.templates.get(version).is_some_and(|known| known.makes_the_same(&template))
    };
    let baseline =
        status.trial.as_ref().map_or_else(|| baseline(state, old, &status), |t| t.baseline.clone());
    let is_stopped = replicas(spec) == Some(0);
    if baseline.is_empty() || baseline.iter().any(is_same) || (is_stopped && status.trial.is_none())
    {
        return Ok(skip_trial(state, spec, admitted, old, now));
    }
    let invalid = |problem: &str| Err(CommandError::invalid(problem));
    if is_stopped {
        return invalid(
            "a new version is on trial; promote or abort it (swarmctl rollout) before scaling to 0",
        );
    }
    if !state.is_routed(spec) {
        return invalid(
            "a canary needs the HTTP ingress, which is set not to read Traefik's labels",
        );
    }
    let kept = status.trial.take().filter(|_| is_same(&old.template));
    let verb = if kept.is_some() { "continued" } else { "began" };
    let mut trial = kept.unwrap_or(Trial { baseline, ..Trial::default() });
    // The steps may have changed.
    let reached = settings.steps.iter().rfind(|step| **step <= trial.percent);
    trial.percent = reached.or(settings.steps.first()).copied().unwrap_or(0);
    trial.passed &= settings.manual && settings.steps.last() == Some(&trial.percent);
    let message = format!("{verb} to try a new version on {}% of the requests", trial.percent);
    (status.trial, status.trial_end) = (Some(trial), None);
    // Being recorded also keeps the old version as the previous spec when the service is scaled.
    Ok(Some(status.with_action(message, now)))
}

/// Makes it an ordinary update, which still gives no traffic to versions that were not promoted.
pub(crate) fn skip_trial(
    state: &State,
    spec: &ServiceSpec,
    admitted: Option<AutomationStatus>,
    old: &Service,
    now: Timestamp,
) -> Option<AutomationStatus> {
    let before = AutomationStatus::in_force(old);
    let mut status =
        AutomationStatus { trial: None, trial_end: None, ..admitted.clone().unwrap_or_default() };
    let mut withdrawn = unpromoted(old, &before);
    // An update to one of them is its promotion.
    if !withdrawn.is_empty()
        && let Ok(checked) = check::service(state, spec, Some(old))
    {
        let template = template_for(state, &checked.spec);
        withdrawn.retain(|version| !old.templates[version].makes_the_same(&template));
    }
    if before.trial.is_some() || !withdrawn.is_empty() {
        status.trial_end = Some(TrialEnd { withdrawn, aborted: false });
    }
    if before.trial.is_some() {
        return Some(
            status.with_action("ended its trial because of another update".to_owned(), now),
        );
    }
    if status.trial_end.is_none() {
        // While this is there `admit` keeps the status, so deploying the same file changes nothing.
        let stored = admitted?;
        status.trial_end =
            (stored.trial.is_some() || stored.trial_end.is_some()).then(TrialEnd::default);
    }
    Some(status)
}

pub(super) fn unpromoted(service: &Service, status: &AutomationStatus) -> Vec<TemplateVersion> {
    let versions = service.templates.keys().copied();
    versions.filter(|version| status.audience(service, *version) != Audience::Everyone).collect()
}

/// Empty if no task has run, so that there is nothing to compare with.
fn baseline(state: &State, old: &Service, status: &AutomationStatus) -> Vec<TemplateVersion> {
    if replicas(&old.spec) == Some(0) || !state.tasks_of(old.id).any(|task| task.has_run()) {
        return Vec::new();
    }
    let wanted = state.wanted_tasks(old.id);
    let mut others: BTreeSet<TemplateVersion> = wanted.map(|task| task.template).collect();
    others.retain(|v| *v != old.template && status.audience(old, *v) == Audience::Everyone);
    others.into_iter().chain([old.template]).collect()
}
