//! Automatic rebalancing moves little, and ends with an even spread.

use model::automation::may_rebalance;
use model::{Desired, TaskState};
use orchestrator_core::command::Command;
use orchestrator_core::{Batch, State};

pub(super) const DESCRIPTION: (&str, &str) = (
    "rebalancing-bounded",
    "only one task of a fully running service moves by itself, never with volumes or host ports, until the spread is even",
);

/// Checks the planner's proposals.
pub(super) fn check(state: &State, batches: &[Batch]) -> Result<(), String> {
    for command in batches.iter().flat_map(|batch| &batch.commands) {
        let Command::MoveTasks { tasks } = command else { continue };
        let [id] = tasks[..] else { return Err(format!("{} tasks move at once", tasks.len())) };
        let task = state.task(id).ok_or("an unknown task moves")?;
        let service = state.service(task.service).ok_or("a task without a service moves")?;
        let template = &service.templates[&task.template];
        let mut live = state.tasks_of(service.id).filter(|t| !t.status.state.is_terminal());
        let here = task.node.map_or(0, |node| state.tally(service.id, node).live);
        let has_zones =
            service.spec.task_template.placement.iter().any(|p| !p.preferences.is_empty());
        let objections = [
            (state.cluster().is_some_and(|c| !may_rebalance(&c.spec.labels)), "rebalancing is off"),
            (!template.host_ports.is_empty(), "it has host ports"),
            (template.task.container_spec.iter().any(|c| !c.mounts.is_empty()), "it has volumes"),
            (here < 2 && !has_zones, "it is alone on its node"),
            (
                live.any(|t| {
                    t.leaves
                        || t.desired != Desired::Running
                        || t.status.state != TaskState::Running
                }),
                "another is starting or stopping",
            ),
        ];
        reached!();
        if let Some((_, why)) = objections.iter().find(|(applies, _)| *applies) {
            return Err(format!("a task of {} moves, but {why}", service.spec.name));
        }
    }
    Ok(())
}

pub(super) fn settled(state: &State) -> Result<(), String> {
    let Some(service) = state.service_named("spread") else { return Ok(()) };
    let tallies: Vec<_> = state.nodes().map(|node| state.tally(service.id, node.id)).collect();
    let most = tallies.iter().map(|tally| tally.live).max().unwrap_or(0);
    let mut short = tallies.iter().filter(|tally| tally.live + 2 <= most).peekable();
    reached!();
    // A node where tasks have failed may be avoided.
    if short.peek().is_some() && short.all(|tally| tally.failed == 0) {
        let counts: Vec<u32> = tallies.iter().map(|tally| tally.live).collect();
        return Err(format!("tasks stay spread as {counts:?}"));
    }
    Ok(())
}
