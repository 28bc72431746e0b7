//! Refuses settings that contradict "at most one", or under which a host could not enforce it.

use model::automation::AutomationSettings;
use model::lease::{self, LABEL};
use model::object::Service;
use model::spec::{ModeKind, ServiceSpec};

use super::Findings;
use crate::command::CommandError;

/// To be called before a spec is proposed, and not by `State::apply`: older managers accept any
/// label.
pub(crate) fn lease(spec: &ServiceSpec, old: Option<&Service>) -> Result<(), CommandError> {
    let mut found = Findings::default();
    if spec.labels.contains_key(LABEL) {
        found.problem(format!(
            "service label {LABEL}: this is a container label; use --at-most-one, \
             --container-label, or `x-at-most-one` in a Compose file"
        ));
    }
    let value = spec.task_template.container_spec.as_ref().and_then(|c| c.labels.get(LABEL));
    match value.map_or(Ok(None), |value| lease::parse(value)) {
        Err(error) => found.problem(format!("container label {LABEL}: {error}")),
        Ok(Some(_)) => {
            for conflict in conflicts(spec) {
                found.problem(format!("at-most-one cannot be combined with {conflict}"));
            }
        }
        Ok(None) => {
            let had_lease = old.is_some_and(|old| lease::of(&old.spec.task_template).is_some());
            if had_lease && AutomationSettings::of(spec).canary.is_some() {
                let message = "a canary cannot start beside a task with at-most-one; turn that \
                               off first, and add the canary in a second update";
                found.problem(message.to_owned());
            }
        }
    }
    found.verdict(()).map(|_| ())
}

fn conflicts(spec: &ServiceSpec) -> Vec<&'static str> {
    let AutomationSettings { autoscale, canary, .. } = AutomationSettings::of(spec);
    let is_single = matches!(
        spec.mode.kind(),
        ModeKind::Replicated { replicas: 0 | 1 } | ModeKind::ReplicatedJob { at_once: 0 | 1, .. }
    );
    let engine = spec.task_template.container_spec.as_ref().and_then(|c| c.engine.as_ref());
    let shares_pids = engine.is_some_and(|it| !matches!(it.pid_mode.as_str(), "" | "private"));
    let all = [
        (!is_single, "several tasks at a time; use one replica, or one service for each"),
        (autoscale.is_some_and(|it| it.max > 1), "autoscaling beyond one replica; set `max: 1`"),
        (canary.is_some(), "a canary, which runs beside the old task; remove the canary"),
        (spec.effective_update().starts_first(), "update order start-first; use stop-first"),
        (
            spec.rollback_config.as_ref().is_some_and(|it| it.starts_first()),
            "rollback order start-first; use stop-first",
        ),
        (shares_pids, "a shared PID namespace, where processes outlive their init; remove `pid`"),
    ];
    all.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect()
}
