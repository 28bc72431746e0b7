//! The features of a service that need a feature level.

use crate::automation::{AUTOSCALE, BACKUP, BACKUP_CHECKS, CANARY, LabelGroup, SCHEDULE};
use crate::disruption::DISRUPTION_BUDGET;
use crate::spec::{LOCAL_VOLUMES_LABEL, Labels, ServiceSpec, TaskSpec};
use crate::{FeatureLevel, probe, routing};

/// Its name, the level that has it, and whether a spec uses it.
type Feature = (&'static str, FeatureLevel, fn(&ServiceSpec) -> bool);

const FEATURES: &[Feature] = &[
    ("HTTP routes", FeatureLevel::V2, |spec| routing::is_routed(&spec.labels, false)),
    ("at-most-one leases", FeatureLevel::V3, |spec| {
        crate::lease::of(&spec.task_template).is_some()
    }),
    ("proxied requests between services", FeatureLevel::V3, |spec| {
        spec.labels.contains_key(routing::INTERNAL_PORT_LABEL)
    }),
    ("listen timeouts", FeatureLevel::V3, |spec| {
        spec.labels.contains_key("swarmctl.upstream.listen_timeout")
    }),
    ("wildcard certificates by ACME", FeatureLevel::V3, |spec| {
        routing::orders_wildcard(&spec.labels)
    }),
    ("probes", FeatureLevel::V2, |spec| has_probes(&spec.task_template)),
    ("schedules", FeatureLevel::V2, |spec| has_labels(spec, SCHEDULE)),
    ("time limits of scheduled runs", FeatureLevel::V3, |spec| {
        spec.labels.contains_key(&SCHEDULE.label("timeout"))
    }),
    ("autoscaling", FeatureLevel::V2, |spec| has_labels(spec, AUTOSCALE)),
    ("backups", FeatureLevel::V3, |spec| has_labels(spec, BACKUP)),
    ("verified backups", FeatureLevel::V4, |spec| {
        BACKUP_CHECKS.iter().any(|key| spec.labels.contains_key(&BACKUP.label(key)))
    }),
    ("ingress ports on one address", FeatureLevel::V4, |spec| {
        let mut ports = spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
        ports.any(|port| !port.publish_mode.is_host() && !port.host_addresses().is_empty())
    }),
    ("canaries", FeatureLevel::V2, |spec| has_labels(spec, CANARY)),
    ("disruption budgets", FeatureLevel::V3, |spec| has_labels(spec, DISRUPTION_BUDGET)),
    ("exclusive volumes", FeatureLevel::V3, |spec| {
        crate::exclusive::is_declared(&spec.task_template)
    }),
    ("per-node and shared local volumes", FeatureLevel::V3, |spec| {
        has_level_3_volume_policy(&spec.labels)
    }),
    ("host names over 63 characters", FeatureLevel::V2, |spec| {
        spec.task_template.container_spec.as_ref().is_some_and(|c| c.hostname.len() > 63)
    }),
];

fn has_labels(spec: &ServiceSpec, group: LabelGroup) -> bool {
    spec.labels.keys().any(|label| group.key(label).is_some())
}

/// Whether the task has any probe.
#[must_use]
pub fn has_probes(task: &TaskSpec) -> bool {
    task.container_spec.as_ref().is_some_and(|c| probe::settings(&c.labels).next().is_some())
}

/// Whether the labels name a policy for local volumes that level 3 added.
#[must_use]
pub fn has_level_3_volume_policy(labels: &Labels) -> bool {
    labels.get(LOCAL_VOLUMES_LABEL).is_some_and(|it| it == "per-node" || it == "shared")
}

/// The names of the features above `level` that `spec` uses and `old` does not.
#[must_use]
pub fn above(
    level: FeatureLevel,
    spec: &ServiceSpec,
    old: Option<&ServiceSpec>,
) -> Vec<&'static str> {
    let missing = FEATURES.iter().filter(|(_, needed, is_used)| {
        *needed > level && is_used(spec) && !old.is_some_and(is_used)
    });
    missing.map(|(name, ..)| *name).collect()
}
