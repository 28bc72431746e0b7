//! The features of a service that need a feature level.

use model::automation::{AUTOSCALE, CANARY, LabelGroup, SCHEDULE};
use model::object::Service;
use model::spec::ServiceSpec;
use model::{FeatureLevel, routing};

use super::container::MAX_LABEL;
use crate::command::CommandError;
use crate::{State, upgrade};

/// Its name, the level that has it, and whether a spec uses it.
type Feature = (&'static str, FeatureLevel, fn(&ServiceSpec) -> bool);

const FEATURES: &[Feature] = &[
    ("HTTP routes", FeatureLevel::V2, |spec| routing::is_routed(&spec.labels, false)),
    ("probes", FeatureLevel::V2, |spec| upgrade::has_probes(&spec.task_template)),
    ("schedules", FeatureLevel::V2, |spec| has_labels(spec, SCHEDULE)),
    ("autoscaling", FeatureLevel::V2, |spec| has_labels(spec, AUTOSCALE)),
    ("canaries", FeatureLevel::V2, |spec| has_labels(spec, CANARY)),
    ("host names over 63 characters", FeatureLevel::V2, |spec| {
        spec.task_template.container_spec.as_ref().is_some_and(|c| c.hostname.len() > MAX_LABEL)
    }),
];

fn has_labels(spec: &ServiceSpec, group: LabelGroup) -> bool {
    spec.labels.keys().any(|label| group.key(label).is_some())
}

/// Refuses features above the cluster's level. Labels that the service already has do not block
/// its updates.
pub(super) fn available(
    state: &State,
    spec: &ServiceSpec,
    old: Option<&Service>,
) -> Result<(), CommandError> {
    let missing = FEATURES.iter().filter(|(_, level, is_used)| {
        *level > upgrade::usable_level(state)
            && is_used(spec)
            && !old.is_some_and(|old| is_used(&old.spec))
    });
    let names: Vec<&str> = missing.map(|(name, ..)| *name).collect();
    if names.is_empty() { Ok(()) } else { Err(upgrade::unavailable(state, &names.join(", "))) }
}
