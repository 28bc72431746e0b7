//! The sentences of `/explain` about a service's schedule, autoscaling, canary and rebalancing.

use model::Timestamp;
use model::api::{Moment, Verdict};
use model::automation::{self, Overlap, REBALANCE_LABEL, Schedule};
use model::object::{AutomationStatus, Service};

use super::ServiceNotes;
use crate::automation::{Pinned, external_scheduler, is_running, pinned};
use crate::english::{counted, duration};
use crate::plan::{awaits_run, better_place};
use crate::progress::judge;
use crate::state::State;

pub(super) fn sentences(
    state: &State,
    service: &Service,
    notes: &ServiceNotes,
    now: Timestamp,
) -> Vec<String> {
    // An older manager may have accepted it.
    let errors =
        automation::check(&service.spec, model::routing::is_routed(&service.spec.labels, true));
    if !errors.is_empty() {
        return errors.iter().map(|error| format!("Invalid {error}.")).collect();
    }
    let mut sentences = notes.trial.clone();
    let inactive = model::features::above(state.level(), &service.spec, None);
    if !inactive.is_empty() {
        let steps = crate::upgrade::remaining_steps(state);
        sentences.push(format!("Not in effect yet: {}. First {steps}.", inactive.join(", ")));
    }
    sentences
        .extend(Schedule::warning(&service.spec).map(|warning| format!("Warning: {warning}.")));
    let schedule = service.settings.schedule.as_deref();
    if let Some(schedule) = schedule {
        sentences.extend(run(state, service, schedule, now));
        sentences.extend(super::runs::sentences(service));
        sentences.push(next_run(state, schedule, now));
    } else if let Some(settings) = &service.settings.autoscale {
        let targets: Vec<String> = settings.targets.iter().map(|t| t.show(t.amount())).collect();
        let (min, max, targets) = (settings.min, settings.max, targets.join(" and "));
        sentences.push(format!(
            "It autoscales between {min} and {max} replicas; the target for each task is {targets}."
        ));
        sentences.extend(notes.autoscaler.clone());
    }
    if let AutomationStatus { at: Some(at), message, .. } = AutomationStatus::of(service) {
        let at = schedule.map_or_else(|| Moment(at).for_people(), |s| s.timetable.show(at));
        sentences.push(format!("At {at} it {message}."));
    }
    sentences.extend(spread(state, service, now));
    sentences
}

fn run(state: &State, service: &Service, schedule: &Schedule, now: Timestamp) -> Option<String> {
    if is_running(state, service) {
        let rule = match schedule.overlap {
            Overlap::Skip => "is skipped",
            Overlap::Queue => "waits for it",
            Overlap::Replace => "replaces it",
        };
        return Some(format!("A run is in progress; one that becomes due meanwhile {rule}."));
    }
    service.job.filter(|_| service.run_problem().is_none())?;
    if awaits_run(service) {
        let name = &service.spec.name;
        return Some(format!(
            "It has not run with its current settings. To try it: `swarmctl job run --now {name}`."
        ));
    }
    let progress = judge(state, service, now);
    let outcome = if progress.verdict == Verdict::Converged { "succeeded" } else { "failed" };
    Some(format!(
        "The last run {outcome}: {} of {} completed.",
        progress.done,
        counted(progress.wanted, "task")
    ))
}

fn next_run(state: &State, schedule: &Schedule, now: Timestamp) -> String {
    let timetable = &schedule.timetable;
    if let Some(other) = external_scheduler(state, schedule) {
        return format!(
            "The service {} starts its runs; without it the managers would.",
            other.spec.name
        );
    }
    match timetable.next_after(now).filter(|_| !schedule.paused) {
        Some(next) => {
            let (at, left) = (timetable.show(next), duration(next.since(now)));
            format!("Its schedule is {timetable}; the next run is at {at}, in {left}.")
        }
        None => format!("Its schedule {timetable} is paused."),
    }
}

fn spread(state: &State, service: &Service, now: Timestamp) -> Option<String> {
    if judge(state, service, now).verdict != Verdict::Converged {
        return None;
    }
    let host = &better_place(state, service, now)?.1.description.hostname;
    let why = match pinned(state, service) {
        None => {
            return Some(format!(
                "Its tasks are spread unevenly; one moves to {host} once that node and the service have been steady."
            ));
        }
        Some(Pinned::ClusterSetting) => {
            "automatic rebalancing is off (`swarmctl rebalance --auto on`)"
        }
        Some(Pinned::ServiceSetting) => &format!("it has the label {REBALANCE_LABEL}=false"),
        Some(Pinned::LocalData) => "they keep data on their hosts",
        Some(Pinned::StateOrIdentity) => "they have state or an identity of their own",
        Some(Pinned::HostPorts) => "they publish ports of their hosts",
        Some(Pinned::RunsOnce) => "they run only once",
    };
    Some(format!("Its tasks are spread unevenly and stay where they are: {why}."))
}
