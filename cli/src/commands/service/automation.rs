//! What lists of services show of schedules and autoscaling.

use model::Timestamp;
use model::api::Service;
use model::automation::{Autoscale, Schedule};

/// The note after the replicas, or nothing.
pub(super) fn note(service: &Service) -> String {
    let spec = &service.spec;
    if let Some(Autoscale { min, max, .. }) = Autoscale::of(spec) {
        return format!(" (autoscales {min}-{max})");
    }
    let schedule = service.automation.as_ref().and_then(|it| it.schedule.as_ref());
    let problem =
        schedule.and_then(|it| it.problem.as_ref()).filter(|_| service.job_status.is_some());
    let problem = problem.map(|kind| format!(" (run {kind})")).unwrap_or_default();
    // Scripts written for Swarm and swarm-cronjob parse this column.
    let Some(Schedule { timetable, paused, cronjob_replicas: None, .. }) = Schedule::of(spec)
    else {
        return problem;
    };
    let now = Timestamp(jiff::Timestamp::now().as_millisecond().try_into().unwrap_or(0));
    match timetable.next_after(now).filter(|_| !paused) {
        Some(next) => format!("{problem} (next run {})", timetable.show(next)),
        None => format!("{problem} (schedule paused)"),
    }
}
