//! At most one process for a slot on the nodes that the cluster can see.

use std::sync::Arc;

use model::object::{NodeState, Task};
use model::{Desired, TaskId, TaskState};

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "one-live",
    "a slot has at most one process on live nodes, unless its update or move is start-first",
);

pub(super) fn check(world: &SimCluster, host: usize, task: TaskId) -> Result<(), String> {
    let state = world.managers.newest();
    let Some(started) = state.task(task) else { return Ok(()) };
    let Some(service) = state.service(started.service) else { return Ok(()) };
    let says = |s: &model::spec::ServiceSpec| {
        s.effective_update().starts_first()
            || s.effective_rollback().starts_first()
            || model::automation::Canary::of(s).is_some()
    };
    if says(&service.spec) || service.previous_spec.as_ref().is_some_and(|s| says(s)) {
        return Ok(());
    }
    let is_moving = |t: &Arc<Task>| {
        let at = t.node.and_then(|node| world.by_node.get(&node));
        // Its exit may not be known yet.
        let is_serving = t.desired <= Desired::Running && t.status.state == TaskState::Running;
        t.leaves && (is_serving || at.is_some_and(|at| world.hosts[*at].engine.runs(t.id)))
    };
    if service.spec.effective_update().order.is_empty()
        && state.tasks_in(started.service, started.slot).filter(|t| t.id != task).any(is_moving)
    {
        return Ok(());
    }
    let ready = |node| state.node(node).is_some_and(|n| n.status.state == NodeState::Ready);
    if !ready(world.hosts[host].node) || started.status.state.is_terminal() {
        // The cluster has given this one up; its node will learn of it.
        return Ok(());
    }
    for other in state.tasks_in(started.service, started.slot).filter(|t| t.id != task) {
        reached!();
        let at = other.node.and_then(|node| world.by_node.get(&node));
        let Some(at) = at.filter(|at| world.hosts[**at].engine.runs(other.id)) else { continue };
        // Orphaned or known to have ended, so it does not count.
        if !other.status.state.is_terminal() && ready(world.hosts[*at].node) {
            return Err(format!("tasks {task} and {} of one slot both run", other.id));
        }
    }
    Ok(())
}
