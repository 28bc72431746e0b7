//! Words the wait of a task for an exclusive mount, which the planner records as a limit per node.

use model::exclusive::exclusive_mounts;
use model::object::{Slot, Task};
use model::reason::{Objection, Reason};

use crate::State;
use crate::volumes::exclusive::TemplateClaims;

pub(super) const REMEDY: &str = "Run one task on that data: scale down, remove a renamed service's predecessor, or give each replica its own volume (`data-{{.Task.Slot}}`). Mount it `:ro` in a task that only reads. Set `x-exclusive: false` only if the programs can share it; two database servers cannot.";

/// `None` if the task waits for something else.
pub(crate) fn waits_for(state: &State, task: &Task, reason: &Reason) -> Option<String> {
    let Reason::NoSuitableNode { objections, volumes_on, .. } = reason else { return None };
    objections.get(&Objection::MaxReplicas)?;
    let template = state.template_of(task)?;
    let claims = TemplateClaims::of(task.service, template);
    if claims.is_empty() {
        return None;
    }
    let only = if let Slot::Node(node) = task.slot { Some(node) } else { *volumes_on };
    if let Some(node) = only.and_then(|id| state.node(id))
        && let Some((holder, claim)) = claims.holder(state, node.id, |other| other.id != task.id)
    {
        let (service, host) =
            (&state.service(holder.service)?.spec.name, &node.description.hostname);
        let slot = holder.slot.in_name(holder.node);
        return Some(format!(
            "waiting for exclusive {} on {host}: {service}.{slot} uses it",
            claim.volume
        ));
    }
    let mount = exclusive_mounts(&template.task).next();
    let limit = template.task.placement.as_ref().map_or(0, |placement| placement.max_replicas);
    // Tasks that exclude each other never reach a limit above one.
    if limit == 1 || (limit > 1 && mount.is_none()) {
        return None;
    }
    let name = mount.map(|mount| format!(" {}", mount.source)).unwrap_or_default();
    let in_use = format!("exclusive volume{name} in use");
    Some(reason.to_string().replace(&Objection::MaxReplicas.to_string(), &in_use))
}

/// The way out, if one of the tasks waits for an exclusive mount.
pub(super) fn remedy(state: &State, tasks: &[&Task]) -> Option<String> {
    tasks.iter().find_map(|task| waits_for(state, task, task.waiting.as_ref()?))?;
    Some(REMEDY.to_owned())
}
