//! The disruption budget of a service, read from its labels: `swarmctl.disruption-budget.group=etcd`.

use crate::automation::labels::{Errors, valid};
use crate::automation::{LabelError, LabelGroup};
use crate::spec::{Labels, ModeKind, ServiceSpec};

/// The labels of a budget.
pub const DISRUPTION_BUDGET: LabelGroup = LabelGroup("swarmctl.disruption-budget.");

const GROUP: &str = "group";
const MAX_UNAVAILABLE: &str = "max_unavailable";
const MIN_AVAILABLE: &str = "min_available";

/// Limits the planned stops of a service's tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DisruptionBudget {
    /// The services of one stack that name the same group are counted together.
    pub group: Option<String>,
    pub limit: DisruptionLimit,
}

/// A number of members, which are the slots of the service or of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DisruptionLimit {
    MaxUnavailable(u64),
    MinAvailable(u64),
}

impl DisruptionBudget {
    /// The budget in a service's labels, if there is a valid one.
    #[must_use]
    pub fn of(labels: &Labels) -> Option<DisruptionBudget> {
        valid(|errors| DisruptionBudget::parse(labels, errors))
    }

    /// How many of so many members must stay available.
    #[must_use]
    pub fn required(&self, members: u64) -> u64 {
        match self.limit {
            DisruptionLimit::MaxUnavailable(most) => members.saturating_sub(most),
            DisruptionLimit::MinAvailable(least) => least,
        }
    }

    /// The label, as `KEY=VALUE`, with which `by` fewer members are required.
    #[must_use]
    pub fn relaxed(&self, by: u64) -> String {
        let (key, number) = match self.limit {
            DisruptionLimit::MaxUnavailable(most) => (MAX_UNAVAILABLE, most + by),
            DisruptionLimit::MinAvailable(least) => (MIN_AVAILABLE, least.saturating_sub(by)),
        };
        format!("{}={number}", DISRUPTION_BUDGET.label(key))
    }

    fn parse(labels: &Labels, errors: &mut Errors) -> Option<DisruptionBudget> {
        DISRUPTION_BUDGET.keys(labels).next()?;
        let keys = [GROUP, MAX_UNAVAILABLE, MIN_AVAILABLE];
        let mut labels = DISRUPTION_BUDGET.reader(labels, errors).only(&keys);
        let group = labels.value(GROUP, "a name", |it| (!it.is_empty()).then(|| it.to_owned()));
        let (most, least) = (labels.number(MAX_UNAVAILABLE), labels.number(MIN_AVAILABLE));
        if most.is_some() && least.is_some() {
            let message = "cannot be combined with max_unavailable; remove one of them";
            labels.refuse(MIN_AVAILABLE, message);
        }
        let limit = match least {
            Some(least) => DisruptionLimit::MinAvailable(least),
            None => DisruptionLimit::MaxUnavailable(most.unwrap_or(1)),
        };
        Some(DisruptionBudget { group, limit })
    }
}

/// Every mistake in the budget of a service.
#[must_use]
pub fn check(spec: &ServiceSpec) -> Vec<LabelError> {
    let mut errors = Errors::default();
    DisruptionBudget::parse(&spec.labels, &mut errors);
    let is_job = matches!(spec.mode.kind(), ModeKind::ReplicatedJob { .. } | ModeKind::GlobalJob);
    if let Some(key) = DISRUPTION_BUDGET.keys(&spec.labels).next().filter(|_| is_job) {
        let message = "a job cannot have a disruption budget; remove it";
        DISRUPTION_BUDGET.reader(&spec.labels, &mut errors).refuse(key, message);
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_is_read_unless_a_label_is_wrong() {
        for (settings, required) in [
            ("group=etcd", Some(4)),
            ("max_unavailable=2", Some(3)),
            ("max_unavailable=9", Some(0)),
            ("group=etcd min_available=2", Some(2)),
            ("group=", None),
            ("max_unavailable=50%", None),
            ("max-unavailable=1", None),
            ("max_unavailable=1 min_available=1", None),
        ] {
            let pairs = settings.split(' ').filter_map(|pair| pair.split_once('='));
            let labels = pairs.map(|(key, text)| (DISRUPTION_BUDGET.label(key), text.to_owned()));
            let spec = ServiceSpec { labels: labels.collect(), ..ServiceSpec::default() };
            let budget = DisruptionBudget::of(&spec.labels);
            assert_eq!(budget.map(|budget| budget.required(5)), required, "{settings}");
            assert_eq!(check(&spec).len(), usize::from(required.is_none()), "{settings}");
        }
    }
}
