//! The settings of what the cluster does by itself: schedules, autoscaling and rebalancing.
//!
//! They are service labels, so that every Docker client can set them and none drops them.

mod autoscale;
mod cron;
mod labels;
mod schedule;
mod status;
#[cfg(test)]
mod tests;

pub use autoscale::{AUTOSCALE, AUTOSCALE_MIN, Autoscale, Metric, Target};
pub use cron::Timetable;
pub use labels::{LabelError, LabelGroup};
pub use schedule::{Overlap, SCHEDULE, Schedule};
pub use status::{AutomationStatus, STATUS_LABEL};

use crate::spec::{Labels, ServiceSpec};

/// The label of a service or of the cluster that switches automatic rebalancing off (`"false"`).
pub const REBALANCE_LABEL: &str = "swarmctl.rebalance";

/// Whether the labels of a service or of the cluster allow automatic rebalancing.
#[must_use]
pub fn may_rebalance(labels: &Labels) -> bool {
    labels::flag(labels, REBALANCE_LABEL).is_ok_and(|flag| flag != Some(false))
}

/// Validates the settings of a service.
///
/// # Errors
/// The first label that is wrong.
pub fn check(spec: &ServiceSpec) -> Result<(), LabelError> {
    Schedule::parse(spec)?;
    Autoscale::parse(spec)?;
    labels::flag(&spec.labels, REBALANCE_LABEL).map(drop)
}
