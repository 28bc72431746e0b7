//! When a job runs, from our labels or those of swarm-cronjob.

use super::cron::Timetable;
use super::labels::{Errors, LabelError, LabelGroup, flag, value};
use crate::Millis;
use crate::spec::{Labels, ServiceSpec};

/// The labels of a schedule.
pub const SCHEDULE: LabelGroup = LabelGroup("swarmctl.schedule.");
const CRONJOB: LabelGroup = LabelGroup("swarm.cronjob.");

/// The schedule of a service.
#[derive(Clone, Debug, PartialEq)]
pub struct Schedule {
    pub timetable: Timetable,
    pub overlap: Overlap,
    /// How late a run may start; `None` is any time.
    pub catch_up: Option<Millis>,
    /// How long a run may take, with its retries and its wait for a node.
    pub timeout: Option<Millis>,
    /// Ended tasks that each slot keeps; `None` is the cluster's limit.
    pub history: Option<u64>,
    pub paused: bool,
    /// Set if the labels are swarm-cronjob's: the replicas of a run.
    pub cronjob_replicas: Option<u64>,
}

/// What becomes of a run that is due while the last one is in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overlap {
    Skip,
    /// It starts when the last one has ended. At most one waits.
    Queue,
    /// The last one is stopped.
    Replace,
}

impl Schedule {
    /// Whether the service has our labels of a schedule, valid or not, or valid ones of swarm-cronjob.
    #[must_use]
    pub fn is_set(spec: &ServiceSpec) -> bool {
        SCHEDULE.keys(&spec.labels).next().is_some() || Schedule::of(spec).is_some()
    }

    /// The service's schedule, if it has a valid one.
    #[must_use]
    pub fn of(spec: &ServiceSpec) -> Option<Schedule> {
        match Schedule::foreign(spec) {
            Some(schedule) => schedule.ok(),
            None => Errors::none_in(|errors| Schedule::parse(spec, errors)),
        }
    }

    /// Whether the service's tasks are meant to end. swarm-cronjob's labels also restart servers.
    #[must_use]
    pub fn runs_to_completion(spec: &ServiceSpec) -> bool {
        let policy = spec.task_template.restart_policy.as_ref();
        spec.mode.replicated_job.is_some()
            || spec.mode.global_job.is_some()
            || policy.is_some_and(|it| matches!(it.condition.as_str(), "none" | "on-failure"))
    }

    /// Why the labels of swarm-cronjob have no effect. They are never refused: they belong to another
    /// program, and the first release accepted any.
    #[must_use]
    pub fn warning(spec: &ServiceSpec) -> Option<String> {
        Some(format!("the managers ignore the schedule: {}", Schedule::foreign(spec)?.err()?))
    }

    fn foreign(ServiceSpec { labels, .. }: &ServiceSpec) -> Option<Result<Schedule, LabelError>> {
        (SCHEDULE.keys(labels).next().is_none() && is_cronjob(labels))
            .then(|| Schedule::of_cronjob(labels))
    }

    pub(super) fn parse(spec: &ServiceSpec, errors: &mut Errors) -> Option<Schedule> {
        let labels = &spec.labels;
        SCHEDULE.keys(labels).next()?;
        SCHEDULE.only(
            labels,
            &["cron", "timezone", "overlap", "catch_up", "timeout", "history", "paused"],
            errors,
        );
        if spec.mode.replicated_job.is_none() && spec.mode.global_job.is_none() {
            errors.0.push(
                SCHEDULE.error("cron", "a schedule needs the mode replicated-job or global-job"),
            );
        }
        let zone = SCHEDULE.time_zone(labels);
        let overlap = |text: &str| match text {
            "skip" => Some(Overlap::Skip),
            "queue" => Some(Overlap::Queue),
            "replace" => Some(Overlap::Replace),
            _ => None,
        };
        let overlap = value(labels, &SCHEDULE.label("overlap"), "skip, queue or replace", overlap);
        let timetable = timetable(labels, SCHEDULE.label("cron"), errors.take(zone));
        Some(Schedule {
            overlap: errors.take(overlap).unwrap_or(Overlap::Skip),
            catch_up: errors.take(SCHEDULE.duration(labels, "catch_up")),
            timeout: errors.take(SCHEDULE.duration(labels, "timeout")).filter(|limit| limit.0 > 0),
            history: errors.take(SCHEDULE.count(labels, "history")),
            paused: errors.take(flag(labels, &SCHEDULE.label("paused"))).unwrap_or(false),
            cronjob_replicas: None,
            timetable: errors.take(timetable.map(Some))?,
        })
    }

    fn of_cronjob(labels: &Labels) -> Result<Schedule, LabelError> {
        let skips = flag(labels, &CRONJOB.label("skip-running"))?.unwrap_or(false);
        Ok(Schedule {
            timetable: timetable(labels, CRONJOB.label("schedule"), None)?,
            overlap: if skips { Overlap::Skip } else { Overlap::Replace },
            // swarm-cronjob makes up no missed run.
            catch_up: Some(Millis(0)),
            timeout: None,
            history: None,
            paused: false,
            cronjob_replicas: Some(CRONJOB.count(labels, "replicas")?.unwrap_or(1)),
        })
    }
}

fn is_cronjob(labels: &Labels) -> bool {
    flag(labels, "swarm.cronjob.enable") == Ok(Some(true))
}

pub(super) fn timetable(
    labels: &Labels,
    label: String,
    zone: Option<jiff::tz::TimeZone>,
) -> Result<Timetable, LabelError> {
    let parsed = match labels.get(&label) {
        Some(text) => Timetable::parse(text, zone),
        None => Err("a schedule needs a cron expression such as \"30 2 * * *\"".to_owned()),
    };
    parsed.map_err(|message| LabelError { label, message })
}
