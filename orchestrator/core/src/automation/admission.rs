//! Merges a client's spec with what the managers own: the status, and an autoscaled replica count.
//!
//! This happens before the log. `State::apply` must accept what older managers accept, and they
//! take any label.

use model::automation::{
    self, AUTOSCALE, AUTOSCALE_MIN, AutomationStatus, Autoscale, STATUS_LABEL, Schedule,
};
use model::object::Service;
use model::spec::{ServiceMode, ServiceSpec};

use super::replicas;
use crate::command::CommandError;

/// Validates and completes the spec of a new service, or the new spec of `old`. Returns warnings.
///
/// # Errors
/// When a label is wrong, or the service is scaled beyond its maximum.
pub fn admit(spec: &mut ServiceSpec, old: Option<&Service>) -> Result<Vec<String>, CommandError> {
    let invalid = |problem: String| CommandError::Invalid { problems: vec![problem] };
    let errors = automation::check(spec, model::routing::is_routed(&spec.labels, true));
    if !errors.is_empty() {
        return Err(CommandError::Invalid {
            problems: errors.iter().map(ToString::to_string).collect(),
        });
    }
    // A client that edits the stored spec sends the status back; a stack file has none.
    let is_edit = spec.labels.remove(STATUS_LABEL).is_some();
    let mut status = old.map(|old| AutomationStatus::of(&old.spec)).unwrap_or_default();
    let mut warnings = Vec::from_iter(Schedule::warning(spec));
    if let Some(settings) = Autoscale::of(spec) {
        warnings.extend(keep_replicas(spec, old, &settings, is_edit).map_err(invalid)?);
        status.write(spec);
    } else if let Some((schedule, old)) = Schedule::of(spec).zip(old) {
        keep_run(spec, old, &schedule, &mut status);
        if status != AutomationStatus::default() {
            status.write(spec);
        }
    } else if status.trial.is_some() || status.trial_end.is_some() {
        status.write(spec);
    }
    Ok(warnings)
}

fn keep_replicas(
    spec: &mut ServiceSpec,
    old: Option<&Service>,
    settings: &Autoscale,
    is_edit: bool,
) -> Result<Option<String>, String> {
    let (requested, max) = (replicas(spec).unwrap_or(1), settings.max);
    let current = old.and_then(|old| replicas(&old.spec)).unwrap_or(requested);
    // A client that edits an idle service sends its count back, which is no wish to stop it.
    let is_idle = current == 0
        && old.and_then(|old| Autoscale::of(&old.spec)).is_some_and(|old| old.min == 0);
    if requested == 0 && settings.min == 0 && is_edit && current > 0 {
        return Ok(Some(
            "the next request starts the service again, because its minimum is 0".to_owned(),
        ));
    }
    if requested == 0 && settings.min > 0 && !(is_idle && is_edit) {
        return Ok(Some("autoscaling is suspended while the service has 0 replicas".to_owned()));
    }
    if !is_edit || requested == current {
        spec.mode = ServiceMode::replicated(current.clamp(settings.min, max));
        return Ok(None);
    }
    if requested > max {
        let label = AUTOSCALE.label("max");
        return Err(format!(
            "the service autoscales up to {max} replicas; for {requested}, raise the label {label}"
        ));
    }
    if old.is_some_and(|old| old.spec.labels.get(AUTOSCALE_MIN) != spec.labels.get(AUTOSCALE_MIN)) {
        spec.mode = ServiceMode::replicated(requested.max(settings.min));
        return Ok(None);
    }
    spec.labels.insert(AUTOSCALE_MIN.to_owned(), requested.to_string());
    Ok(Some(format!("the service autoscales: {requested} is its new minimum")))
}

fn keep_run(
    spec: &mut ServiceSpec,
    old: &Service,
    schedule: &Schedule,
    status: &mut AutomationStatus,
) {
    let times = |schedule: &Schedule| (schedule.timetable.to_string(), schedule.paused);
    if Schedule::of(&old.spec).is_none_or(|old| times(&old) != times(schedule)) {
        // The past times of a new or resumed schedule do not count as missed runs.
        *status = AutomationStatus { run: status.run, ..AutomationStatus::default() };
    }
    let is_forced = spec.task_template.force_update > old.spec.task_template.force_update;
    if is_forced && old.job.is_some() {
        status.run = Some(old.iteration() + 1);
    } else if is_forced && replicas(spec) == Some(0) {
        spec.mode = ServiceMode::replicated(schedule.cronjob_replicas.unwrap_or(1));
    }
}
