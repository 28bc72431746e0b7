//! Validates the spec of a service.

use model::FeatureLevel;
use model::object::Service;
use model::spec::{
    LOCAL_VOLUMES_LABEL, ModeKind, NODE_TIMEOUT_LABEL, Placement, ResourceRequirements,
    RestartPolicy, ServiceSpec, TaskSpec, UpdateConfig,
};

use super::{Findings, container, endpoint, names};
use crate::command::CommandError;
use crate::released::level2;
use crate::volumes::Policy;
use model::constraint::{Constraint, Property};

/// The least that an engine accepts, bytes.
const MIN_MEMORY: i64 = 4 << 20;
/// The least that an engine accepts, billionths of a CPU.
const MIN_CPU: i64 = 1_000_000;

/// Validates a resolved spec by the rules of `level`. `old` is the service that it updates.
pub(super) fn validate(
    level: FeatureLevel,
    found: &mut Findings,
    spec: &ServiceSpec,
    old: Option<&Service>,
) -> Result<(), CommandError> {
    if !["", "container"].contains(&spec.task_template.runtime.as_str()) {
        let message = "services of another runtime than containers are not supported".to_owned();
        return Err(CommandError::NotImplemented { message });
    }
    // A new service without a name is given one where it is stored.
    if !spec.name.is_empty() {
        names::component(found, &spec.name);
    }
    found.unknown("", &spec.extra);
    for (label, expected) in invalid_labels(level, spec) {
        // One that level 1 stored must not block the service's updates after the upgrade.
        let mut stored = old.iter().flat_map(|old| old.previous_spec.iter().chain([&old.spec]));
        if !level2::refuses_stored_labels(&level)
            && stored.any(|it| it.labels.get(label) == spec.labels.get(label))
        {
            found.warn(format!("label {label} has no effect: expected {expected}"));
        } else {
            found.problem(format!("label {label}: expected {expected}"));
        }
    }
    mode(found, spec);
    endpoint::endpoint(found, spec);
    task(level, found, &spec.task_template);
    change(found, "update", spec.update_config.as_ref());
    change(found, "rollback", spec.rollback_config.as_ref());
    Ok(())
}

/// The labels with invalid values, each with what is expected.
pub(crate) fn invalid_labels(
    level: FeatureLevel,
    spec: &ServiceSpec,
) -> Vec<(&'static str, &'static str)> {
    let mut invalid = Vec::new();
    if Policy::of(&spec.labels).is_none() {
        invalid.push((LOCAL_VOLUMES_LABEL, r#""stay", "move", "per-node" or "shared""#));
    }
    let timeout = spec.labels.get(NODE_TIMEOUT_LABEL).map(|text| model::duration::parse(text));
    if !matches!(timeout, None | Some(Ok(0..))) {
        invalid.push((NODE_TIMEOUT_LABEL, "a duration such as 10m"));
    }
    level2::judge_labels(level, spec, &mut invalid);
    invalid
}

fn mode(found: &mut Findings, spec: &ServiceSpec) {
    let mode = &spec.mode;
    let given = [
        mode.replicated.is_some(),
        mode.global.is_some(),
        mode.replicated_job.is_some(),
        mode.global_job.is_some(),
    ];
    if given.iter().filter(|g| **g).count() > 1 {
        found.problem("must specify only one service mode");
        return;
    }
    if matches!(mode.kind(), ModeKind::ReplicatedJob { at_once: 0, .. }) {
        found.problem("Number of concurrent job tasks must be greater than 0");
    }
    let job = mode.replicated_job.is_some() || mode.global_job.is_some();
    if job && spec.update_config.is_some() {
        found.problem("Jobs may not have an update config");
    }
    if job && spec.rollback_config.is_some() {
        found.problem("Jobs may not have a rollback config");
    }
}

fn task(level: FeatureLevel, found: &mut Findings, spec: &TaskSpec) {
    found.unknown("TaskTemplate: ", &spec.extra);
    match &spec.container_spec {
        Some(spec) => container::container(level, found, spec),
        None => found.problem("TaskSpec: missing container spec"),
    }
    if let Some(resources) = &spec.resources {
        reservations(found, resources);
    }
    if let Some(policy) = &spec.restart_policy {
        restart(found, policy);
    }
    if let Some(spec) = &spec.placement {
        placement(found, spec);
    }
}

fn reservations(found: &mut Findings, spec: &ResourceRequirements) {
    found.unknown("Resources: ", &spec.extra);
    let limits = spec.limits.as_ref().map(|l| (l.nano_cpus, l.memory_bytes));
    let reserved = spec.reservations.as_ref().map(|r| (r.nano_cpus, r.memory_bytes));
    for (nano_cpus, memory) in limits.into_iter().chain(reserved) {
        if nano_cpus != 0 && nano_cpus < MIN_CPU {
            let cpus = format!("{}.{:09}", nano_cpus / 1_000_000_000, nano_cpus % 1_000_000_000);
            found.problem(format!("invalid cpu value {cpus}: Must be at least 0.001"));
        }
        if memory != 0 && memory < MIN_MEMORY {
            found.problem(format!("invalid memory value {memory}: Must be at least 4MiB"));
        }
    }
    if let (Some((cpus, memory)), Some((reserved_cpus, reserved_memory))) = (limits, reserved) {
        if memory != 0 && reserved_memory > memory {
            found.warn("more memory is reserved than the limit allows to use");
        }
        if cpus != 0 && reserved_cpus > cpus {
            found.warn("more CPU is reserved than the limit allows to use");
        }
    }
}

fn restart(found: &mut Findings, policy: &RestartPolicy) {
    found.unknown("RestartPolicy: ", &policy.extra);
    if !["", "none", "on-failure", "any"].contains(&policy.condition.as_str()) {
        found.problem(format!("invalid RestartCondition: {:?}", policy.condition));
    }
    if policy.delay.is_some_and(|delay| delay < 0) {
        found.problem("TaskSpec: restart-delay cannot be negative");
    }
    if policy.window.is_some_and(|window| window < 0) {
        found.problem("TaskSpec: restart-window cannot be negative");
    }
}

fn placement(found: &mut Findings, spec: &Placement) {
    found.unknown("Placement: ", &spec.extra);
    for text in &spec.constraints {
        match text.parse::<Constraint>() {
            Ok(Constraint { property: Property::Unknown(key), .. }) => {
                found.warn(format!(
                    "constraint {text:?}: no node has {key}, no task will be placed"
                ));
            }
            Ok(_) => {}
            Err(wrong) => found.problem(wrong.to_string()),
        }
    }
    for preference in &spec.preferences {
        found.unknown("preference: ", &preference.extra);
        let over = preference.spread.as_ref().map_or("", |s| s.spread_descriptor.as_str());
        if !over.starts_with("node.labels.") && !over.starts_with("engine.labels.") {
            found.warn(format!("placement preference over {over:?} has no effect"));
        }
    }
}

fn change(found: &mut Findings, what: &str, config: Option<&UpdateConfig>) {
    let Some(config) = config else { return };
    found.unknown(&format!("{what} config: "), &config.extra);
    if config.delay < 0 {
        found.problem(format!("TaskSpec: {what}-delay cannot be negative"));
    }
    if config.monitor < 0 {
        found.problem(format!("TaskSpec: {what}-monitor cannot be negative"));
    }
    if !(0.0..=1.0).contains(&config.max_failure_ratio) {
        found.problem(format!(
            "TaskSpec: {what}-maxfailureratio cannot be less than 0 or bigger than 1"
        ));
    }
    if !["", "pause", "continue", "rollback"].contains(&config.failure_action.as_str()) {
        found.problem(format!("unrecognized {what} failure action {}", config.failure_action));
    }
    if !["", "stop-first", "start-first"].contains(&config.order.as_str()) {
        found.problem(format!("unrecognized {what} order {}", config.order));
    }
}
