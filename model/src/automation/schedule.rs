//! When a job runs, from our labels or those of swarm-cronjob.

use super::cron::Timetable;
use super::labels::{Errors, LabelGroup, flag, valid};
use crate::Millis;
use crate::spec::ServiceSpec;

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
        valid(|errors| Schedule::parse(spec, errors).or_else(|| Schedule::of_cronjob(spec, errors)))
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
        let mut errors = Errors::new();
        Schedule::of_cronjob(spec, &mut errors);
        Some(format!("the managers ignore the schedule: {}", errors.first()?))
    }

    pub(super) fn parse(spec: &ServiceSpec, errors: &mut Errors) -> Option<Schedule> {
        SCHEDULE.keys(&spec.labels).next()?;
        let keys = ["cron", "timezone", "overlap", "catch_up", "timeout", "history", "paused"];
        let mut labels = SCHEDULE.reader(&spec.labels, errors).only(&keys);
        if spec.mode.replicated_job.is_none() && spec.mode.global_job.is_none() {
            labels.refuse("cron", "a schedule needs the mode replicated-job or global-job");
        }
        let zone = labels.time_zone();
        let overlap = labels.value("overlap", "skip, queue or replace", |text| match text {
            "skip" => Some(Overlap::Skip),
            "queue" => Some(Overlap::Queue),
            "replace" => Some(Overlap::Replace),
            _ => None,
        });
        Some(Schedule {
            overlap: overlap.unwrap_or(Overlap::Skip),
            catch_up: labels.duration("catch_up"),
            timeout: labels.duration("timeout").filter(|limit| limit.0 > 0),
            history: labels.count("history"),
            paused: labels.is_on("paused"),
            cronjob_replicas: None,
            timetable: labels.timetable("cron", zone)?,
        })
    }

    /// The labels of swarm-cronjob count only without ours.
    fn of_cronjob(ServiceSpec { labels, .. }: &ServiceSpec, errors: &mut Errors) -> Option<Self> {
        if !flag(labels.get("swarm.cronjob.enable")?)? || SCHEDULE.keys(labels).next().is_some() {
            return None;
        }
        let mut labels = CRONJOB.reader(labels, errors);
        Some(Schedule {
            overlap: if labels.is_on("skip-running") { Overlap::Skip } else { Overlap::Replace },
            timetable: labels.timetable("schedule", None)?,
            // swarm-cronjob makes up no missed run.
            catch_up: Some(Millis(0)),
            timeout: None,
            history: None,
            paused: false,
            cronjob_replicas: Some(labels.count("replicas").unwrap_or(1)),
        })
    }
}
