//! Merges a client's spec with what the managers own: the status, and an autoscaled replica count.

use model::automation::{self, AUTOSCALE, AUTOSCALE_MIN, Autoscale, Schedule};
use model::object::status_label::{self, STATUS_LABEL};
use model::object::{AutomationStatus, Service, Version};
use model::spec::{ServiceMode, ServiceSpec};

use crate::State;
use crate::command::{CommandError, ObjectKind, ServiceChange};
use crate::released::level1;
use crate::specs::replicas;

/// The status that goes with an admitted spec.
#[derive(Debug, Default)]
pub struct AdmittedStatus {
    pub status: Option<AutomationStatus>,
    pub warnings: Vec<String>,
}

/// Moves an update from the version that its client `read` to the current one. What the client left
/// as it was follows the automatic steps in between. A rollback has no `spec`.
///
/// # Errors
/// [`CommandError::Stale`] if anything else was written since.
pub fn rebase(
    service: &Service,
    read: Version,
    spec: Option<&mut ServiceSpec>,
) -> Result<(), CommandError> {
    let found = service.meta.version;
    if read == found {
        return Ok(());
    }
    let seen = service.automation.superseded.iter().rfind(|it| (it.since..found).contains(&read));
    let seen =
        seen.ok_or(CommandError::Stale { kind: ObjectKind::Service, expected: read, found })?;
    let Some(spec) = spec else { return Ok(()) };
    if seen.replicas.is_some() && replicas(spec) == seen.replicas {
        spec.mode = service.spec.mode.clone();
    }
    if let Some(raised) = spec.task_template.force_update.checked_sub(seen.force_update) {
        spec.task_template.force_update =
            service.spec.task_template.force_update.saturating_add(raised);
    }
    Ok(())
}

/// The change that gives `old` an admitted spec and its status.
#[must_use]
pub fn service_change(
    old: &Service,
    spec: ServiceSpec,
    status: Option<AutomationStatus>,
) -> ServiceChange {
    let spec = Box::new(spec);
    match (&old.automation.status, status) {
        (None, None) => ServiceChange::Spec(spec),
        (_, status) => ServiceChange::SpecAndStatus { spec, status: status.map(Box::new) },
    }
}

/// Validates and completes the spec of a new service, or the new spec of `old`.
///
/// # Errors
/// When a label is wrong, or the service is scaled beyond its maximum.
pub fn admit(
    state: &State,
    spec: &mut ServiceSpec,
    old: Option<&Service>,
) -> Result<AdmittedStatus, CommandError> {
    if level1::ignores_automation(state) {
        return Ok(AdmittedStatus::default());
    }
    let mut errors = automation::check(spec, model::routing::is_routed(&spec.labels, true));
    errors.extend(model::disruption::check(spec));
    if !errors.is_empty() {
        return Err(CommandError::Invalid {
            problems: errors.iter().map(ToString::to_string).collect(),
        });
    }
    // Docker's clients use one request for both. One that edits the spec that it has read sends the
    // status back; a stack file has none.
    let is_edit = status_label::take(spec).is_some();
    let mut status = old.map(AutomationStatus::of).unwrap_or_default();
    let mut warnings = Vec::from_iter(Schedule::warning(spec));
    let has_status = if let Some(settings) = Autoscale::of(spec) {
        warnings
            .extend(keep_replicas(spec, old, &settings, is_edit).map_err(CommandError::invalid)?);
        true
    } else if let Some((schedule, old)) = Schedule::of(spec).zip(old) {
        keep_run(spec, old, &schedule, &mut status);
        status != AutomationStatus::default()
    } else {
        status.trial.is_some() || status.trial_end.is_some()
    };
    if has_status && spec.labels.remove(STATUS_LABEL).is_some() {
        warnings
            .push(format!("the label {STATUS_LABEL} is ignored: it shows this service's status"));
    }
    Ok(AdmittedStatus { status: has_status.then_some(status), warnings })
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
        && old.and_then(|old| old.settings.autoscale.as_ref()).is_some_and(|old| old.min == 0);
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
    if old.settings.schedule.as_ref().is_none_or(|old| times(old) != times(schedule)) {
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
