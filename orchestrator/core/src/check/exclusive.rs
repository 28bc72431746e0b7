//! Validates a service's exclusive mounts.

use model::automation::{Autoscale, Canary};
use model::exclusive::{LABEL_PREFIX, declarations, exclusive_mounts};
use model::object::{Service, Template};
use model::spec::{ModeKind, Mount, ServiceSpec};

use super::Findings;
use crate::command::CommandError;

/// For admission only: older managers accept any label.
///
/// # Errors
/// [`CommandError::Invalid`].
pub fn exclusive(spec: &ServiceSpec) -> Result<(), CommandError> {
    let mut found = Findings::default();
    for label in spec.labels.keys().filter(|label| label.starts_with(LABEL_PREFIX)) {
        found.problem(format!(
            "service label {label}: it is a container label; use --container-label or \
             --container-label-add, or `x-exclusive` in a Compose file"
        ));
    }
    for (target, value) in declarations(&spec.task_template) {
        let mount = spec.task_template.mounts().find(|mount| mount.target == target);
        let problem = match mount {
            _ if !["true", "false"].contains(&value) => "expected true or false",
            None => "nothing is mounted there; correct the path, or use --container-label-rm",
            Some(_) if target.contains("{{") => "the path in the container cannot be a template",
            Some(mount) if value == "true" && is_written_from_several_nodes(spec, mount) => {
                "several tasks would write to this shared volume; run one replica, or put \
                 {{.Task.Slot}} in the volume's name"
            }
            Some(_) => continue,
        };
        found.problem(format!(
            "exclusive mount {target} (container label {LABEL_PREFIX}{target}): {problem}"
        ));
    }
    found.verdict(()).map(drop)
}

/// Agents and the scheduler keep writers apart only within a node.
fn is_written_from_several_nodes(spec: &ServiceSpec, mount: &Mount) -> bool {
    let has_several = match spec.mode.kind() {
        ModeKind::Replicated { replicas } => {
            replicas > 1 || Autoscale::of(spec).is_some_and(|it| it.max > 1)
        }
        ModeKind::ReplicatedJob { at_once, .. } => at_once > 1,
        ModeKind::Global | ModeKind::GlobalJob => true,
    };
    let is_shared =
        mount.r#type == "volume" && !mount.source.is_empty() && !mount.is_local_volume();
    has_several && is_shared && !mount.read_only && !mount.source.contains("{{")
}

/// Refuses a canary on an exclusive mount. `spec` is resolved. A service that already has both can
/// still be scaled, and deployed unchanged.
///
/// # Errors
/// [`CommandError::Invalid`].
pub fn exclusive_canary(spec: &ServiceSpec, old: Option<&Service>) -> Result<(), CommandError> {
    let template = old.and_then(|it| it.templates.get(&it.template));
    let named = template.into_iter().flat_map(|it| it.named_mounts());
    let mut named =
        named.filter(|it| model::anonymous::is_database(&spec.task_template, &it.target));
    let Some(mount) = exclusive_mounts(&spec.task_template).next().or(named.next()) else {
        return Ok(());
    };
    let is_unchanged = old.is_some_and(|old| {
        Canary::of(&old.spec).is_some()
            && Template::of(&old.spec, None).makes_the_same(&Template::of(spec, None))
    });
    if is_unchanged || Canary::of(spec).is_none() {
        return Ok(());
    }
    let problem = format!(
        "a canary or blue/green update would run two tasks on {}, which is exclusive; remove \
         `x-canary`, or set `x-exclusive: false` (--mount …,exclusive=false) if they can share it",
        mount.source
    );
    Err(CommandError::invalid(problem))
}
