//! Turns `x-schedule`, `x-backup` and the like into labels, and checks these as managers do.

use model::automation::{
    self, AUTOSCALE, BACKUP, CANARY, LabelError, LabelGroup, REBALANCE_LABEL, SCHEDULE,
};
use model::disruption::{self, DISRUPTION_BUDGET};
use model::spec::{ReplicatedJob, RestartPolicy, ServiceSpec};

use super::text_map;
use crate::path::KeyPath;
use crate::problem::{Problem, Severity};
use crate::yaml::Node;

const SECTIONS: [(&str, LabelGroup); 5] = [
    ("x-backup", BACKUP),
    ("x-schedule", SCHEDULE),
    ("x-autoscale", AUTOSCALE),
    ("x-canary", CANARY),
    ("x-disruption-budget", DISRUPTION_BUDGET),
];

/// Docker's default retries forever, and the run that never ends would block all later ones.
const MAX_ATTEMPTS: u64 = 3;

pub(super) fn is_used(service: &Node) -> bool {
    let Some(deploy) = service.get("deploy") else { return false };
    let mut labels = deploy.get("labels").and_then(Node::as_map).into_iter().flatten();
    SECTIONS.iter().any(|(section, _)| deploy.get(section).is_some())
        || labels
            .any(|(name, _)| name.starts_with("swarmctl.") || name.starts_with("swarm.cronjob."))
}

pub(super) fn apply(
    spec: &mut ServiceSpec,
    service: &Node,
    path: &KeyPath<'_>,
    problems: &mut Vec<Problem>,
) {
    let Some(deploy) = service.get("deploy") else { return };
    for (section, group) in SECTIONS {
        let values =
            text_map(deploy, section).into_iter().filter(|(key, _)| !key.starts_with("x-"));
        spec.labels.extend(values.map(|(key, value)| (group.label(&key), value)));
    }
    for (section, group, key) in [("x-canary", CANARY, "steps"), ("x-backup", BACKUP, "paths")] {
        if let Some(list) = deploy.get(section).and_then(|it| it.get(key)) {
            let items: Vec<String> = list.items().iter().filter_map(Node::scalar_text).collect();
            spec.labels.insert(group.label(key), items.join(","));
        }
    }
    if let Some(value) = deploy.get("x-rebalance").and_then(Node::scalar_text) {
        spec.labels.insert(REBALANCE_LABEL.to_owned(), value);
    }
    if deploy.get("x-schedule").is_some_and(|schedule| !schedule.is_empty()) {
        if let Some(mode) = spec.mode.replicated.take_if(|_| deploy.get("mode").is_none()) {
            spec.mode.replicated_job = Some(ReplicatedJob {
                max_concurrent: mode.replicas,
                total_completions: mode.replicas,
            });
        }
        spec.task_template.restart_policy.get_or_insert_with(|| RestartPolicy {
            condition: "on-failure".to_owned(),
            max_attempts: Some(MAX_ATTEMPTS),
            ..RestartPolicy::default()
        });
    }
    let mut errors = automation::check(spec, model::routing::is_routed(&spec.labels, true));
    errors.extend(disruption::check(spec));
    if !errors.is_empty() {
        let path = path.key("deploy");
        let prefix = path.to_string();
        // A value that was refused earlier is missing here.
        if !problems.iter().any(|p| p.severity == Severity::Error && p.path.starts_with(&prefix)) {
            problems.extend(errors.iter().map(|error| locate(error, deploy, &path)));
        }
    }
}

/// Points at the value that became the label, or at the mapping that lacks it.
fn locate(error: &LabelError, deploy: &Node, path: &KeyPath<'_>) -> Problem {
    let own = SECTIONS.iter().find_map(|(section, group)| {
        deploy.get(section).and(group.key(&error.label)).map(|key| (*section, key))
    });
    let (section, key) = own.unwrap_or(("labels", &error.label));
    let mapping = deploy.get(section).unwrap_or(deploy);
    let span = mapping.get(key).unwrap_or(mapping).span;
    Problem::error(span, path.key(section).key(key).to_string(), &error.message)
}
