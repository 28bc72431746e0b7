//! What lists of services show of schedules and autoscaling.

use model::Timestamp;
use model::automation::{Autoscale, Schedule};
use model::spec::ServiceSpec;

/// The note after the replicas, or nothing.
pub(super) fn note(spec: &ServiceSpec) -> String {
    if let Some(Autoscale { min, max, .. }) = Autoscale::of(spec) {
        return format!(" (autoscales {min}-{max})");
    }
    // Scripts written for Swarm and swarm-cronjob parse this column.
    let Some(Schedule { timetable, paused, cronjob_replicas: None, .. }) = Schedule::of(spec)
    else {
        return String::new();
    };
    let now = Timestamp(jiff::Timestamp::now().as_millisecond().try_into().unwrap_or(0));
    match timetable.next_after(now).filter(|_| !paused) {
        Some(next) => format!(" (next run {})", timetable.show(next)),
        None => " (schedule paused)".to_owned(),
    }
}
