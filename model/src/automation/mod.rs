//! The settings of what the cluster does by itself: schedules, autoscaling, canaries and rebalancing.
//!
//! They are service labels, so that every Docker client can set them and none drops them.

mod alerts;
mod autoscale;
mod backup;
mod canary;
mod cron;
pub(crate) mod labels;
mod schedule;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use alerts::{ALERTS, AlertLimits};
pub use autoscale::{AUTOSCALE, AUTOSCALE_MIN, Autoscale, Metric, Target};
pub(crate) use backup::CHECKS as BACKUP_CHECKS;
pub use backup::{BACKUP, BackupMode, BackupPolicy, Retention};
pub use canary::{CANARY, Canary};
pub use cron::Timetable;
pub use labels::{LabelError, LabelGroup};
pub use schedule::{Overlap, SCHEDULE, Schedule};

use crate::spec::{Labels, ServiceSpec};

/// The valid settings in a service's labels.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AutomationSettings {
    /// See [`Schedule::is_set`].
    pub is_scheduled: bool,
    pub schedule: Option<Arc<Schedule>>,
    pub autoscale: Option<Arc<Autoscale>>,
    pub backup: Option<Arc<BackupPolicy>>,
    pub canary: Option<Arc<Canary>>,
}

impl AutomationSettings {
    /// Parses the labels.
    #[must_use]
    pub fn of(spec: &ServiceSpec) -> AutomationSettings {
        AutomationSettings {
            is_scheduled: Schedule::is_set(spec),
            schedule: Schedule::of(spec).map(Arc::new),
            autoscale: Autoscale::of(spec).map(Arc::new),
            backup: BackupPolicy::of(spec).map(Arc::new),
            canary: Canary::of(spec).map(Arc::new),
        }
    }
}

/// The label of a service or of the cluster that switches automatic rebalancing off (`"false"`).
pub const REBALANCE_LABEL: &str = "swarmctl.rebalance";

/// Whether the labels of a service or of the cluster allow automatic rebalancing.
#[must_use]
pub fn may_rebalance(labels: &Labels) -> bool {
    labels.get(REBALANCE_LABEL).is_none_or(|text| labels::flag(text) == Some(true))
}

/// Every mistake in our own labels of a service. `is_routed`: it has HTTP routes.
#[must_use]
pub fn check(spec: &ServiceSpec, is_routed: bool) -> Vec<LabelError> {
    let mut errors = Vec::new();
    AlertLimits::parse(spec, &mut errors);
    Schedule::parse(spec, &mut errors);
    Autoscale::parse(spec, is_routed, &mut errors);
    BackupPolicy::parse(spec, &mut errors);
    Canary::parse(spec, is_routed, &mut errors);
    LabelGroup("").reader(&spec.labels, &mut errors).is_on(REBALANCE_LABEL);
    errors
}
