//! Puts the record of a scheduled service's runs into words, for `status`, `explain` and events.

use model::Timestamp;
use model::api::{ClusterHealth, ClusterProblem, HistoryLevel, Moment};
use model::object::{RunProblem, RunProblemKind, Service};

use super::status::with_log;
use crate::english::{capital, counted, duration};
use crate::state::State;

/// What has gone wrong since the last successful run.
pub(super) fn problem(state: &State, service: &Service) -> Option<ClusterProblem> {
    let (name, problem) = (&service.spec.name, service.run_problem()?);
    let severity = match problem.kind {
        RunProblemKind::Failed | RunProblemKind::TimedOut | RunProblemKind::Unplaced => {
            ClusterHealth::Critical
        }
        RunProblemKind::Interrupted | RunProblemKind::Hung | RunProblemKind::Skipped => {
            ClusterHealth::Warning
        }
    };
    let task = problem.task.and_then(|id| state.task(id)).map(AsRef::as_ref);
    let summary = format!("{name}: {}. {}", words(service, problem), last_success(service));
    let remedy = remedy(service, problem);
    Some(with_log(ClusterProblem { severity, summary, remedy, ..ClusterProblem::default() }, task))
}

/// The sentences of `explain`.
pub(super) fn sentences(service: &Service) -> Vec<String> {
    let mut sentences = Vec::new();
    if let Some(problem) = service.run_problem() {
        let what = capital(&words(service, problem));
        sentences.push(format!("{what}. {}", remedy(service, problem)));
    }
    sentences.extend(service.last_success().map(|_| last_success(service)));
    let limit = service.settings.schedule.as_ref().and_then(|schedule| schedule.timeout);
    sentences.extend(limit.map(|limit| format!("A run is stopped after {}.", duration(limit))));
    sentences
}

/// The action, level and message of the event between two states of a service.
pub(crate) fn event(old: &Service, new: &Service) -> Option<(String, HistoryLevel, String)> {
    let skipped = |it: &Service| it.automation.runs.as_ref().map_or(0, |runs| runs.skipped);
    let (name, level, message) = match new.run_problem() {
        Some(problem) if old.run_problem() != Some(problem) => (
            problem.kind.name(),
            HistoryLevel::Error,
            format!("needs attention: {}", words(new, problem)),
        ),
        _ if new.last_success() > old.last_success() => {
            ("succeeded", HistoryLevel::Info, "finished a run".to_owned())
        }
        _ if skipped(new) > skipped(old) => (
            "skipped",
            HistoryLevel::Warning,
            format!("has skipped {}", counted(skipped(new), "run")),
        ),
        _ => return None,
    };
    Some((format!("run-{name}"), level, message))
}

fn words(service: &Service, problem: &RunProblem) -> String {
    let what = match problem.kind {
        RunProblemKind::Failed => "failed",
        RunProblemKind::TimedOut => "timed out",
        RunProblemKind::Interrupted => "was cut short by an update or the next run",
        RunProblemKind::Hung => "seems to hang",
        RunProblemKind::Unplaced => "could not be placed",
        RunProblemKind::Skipped => "and later ones were skipped",
    };
    format!("the run of {} {what}: {}", time(service, problem.at), problem.detail)
}

fn remedy(service: &Service, problem: &RunProblem) -> String {
    let name = &service.spec.name;
    let first = match problem.kind {
        RunProblemKind::Unplaced => "Provide a node that suits it.".to_owned(),
        RunProblemKind::TimedOut => {
            format!("Read `swarmctl logs {name}`, or raise the schedule's `timeout`.")
        }
        _ => format!("Read `swarmctl logs {name}`."),
    };
    let then = match service.current_run() {
        Some(_) => format!("to replace the one in progress: `swarmctl restart {name}`"),
        None => format!("to start one: `swarmctl job run --now {name}`"),
    };
    format!("{first} A successful run clears this; {then}.")
}

fn last_success(service: &Service) -> String {
    match service.last_success() {
        Some(at) => format!("The last success was at {}.", time(service, at)),
        None => "No success is on record.".to_owned(),
    }
}

fn time(service: &Service, at: Timestamp) -> String {
    let schedule = service.settings.schedule.as_ref();
    schedule.map_or_else(|| Moment(at).for_people(), |it| it.timetable.show(at))
}
