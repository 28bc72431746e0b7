//! A node where a service keeps failing is a last resort for it; a part of `placement-valid`.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::object::{Slot, Task};
use model::{Millis, NodeId, TaskState};
use orchestrator_core::command::Command;
use orchestrator_core::{Entry, State};

use super::super::world::SimCluster;
use super::TaskMove;
use super::placement_valid::{RECENT, has_just_ended};
use super::volumes::has_volumes;
use super::waiting_reasons::takers;

/// The failure threshold and its window, less a margin for commit latency.
const MANY: usize = 5;
const LATELY: Millis = Millis::from_secs(270);
pub(super) fn check(world: &SimCluster, entry: &Entry, moves: &[TaskMove]) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let Some(base) = entry.batch.base else { return Ok(()) };
    // Tasks that ended after planning still counted for the plan.
    if world.watch.room_changed > base.0 {
        return Ok(());
    }
    let time = super::leader_time(world);
    for TaskMove { task, before } in moves {
        let had_node = before.is_some_and(|b| b.state >= TaskState::Assigned);
        let Some(own) = task.node.filter(|_| !had_node && matches!(task.slot, Slot::Replica(_)))
        else {
            continue;
        };
        let service = state.service(task.service);
        let placement = service.and_then(|s| s.spec.task_template.placement.as_ref());
        // The zone comes before the node, and the data before both.
        let bound = service.is_some_and(|s| has_volumes(&s.spec));
        if bound || placement.is_some_and(|p| !p.preferences.is_empty()) {
            continue;
        }
        if lacked_addresses(state, entry, task) {
            continue;
        }
        let failed = |t: &&Arc<Task>| {
            let known = world.watch.tasks.get(&t.id).is_some_and(|seen| seen.version <= base.0);
            t.service == task.service
                && matches!(t.status.state, TaskState::Failed | TaskState::Rejected)
                && known
        };
        let lately = |t: &&Arc<Task>| t.status.since <= time && time.since(t.status.since) < LATELY;
        let failures = state.tasks_on(own).filter(failed).filter(lately).count();
        if failures < MANY {
            continue;
        }
        // Nodes without any failure that could take it, also a moment ago.
        let calm = |id: &NodeId| {
            let of_service = |t: &Arc<Task>| t.service == task.service;
            let bad =
                |t: &Arc<Task>| matches!(t.status.state, TaskState::Failed | TaskState::Rejected);
            let old = state
                .node(*id)
                .is_some_and(|n| time.since(n.meta.updated_at.max(n.status.since)) >= RECENT);
            let news = |t: &Arc<Task>| has_just_ended(t, time);
            old && !state.tasks_on(*id).any(|t| (of_service(t) && bad(t)) || news(t))
        };
        let better: BTreeSet<NodeId> = takers(state, task).into_iter().filter(calm).collect();
        if let Some(other) = better.first() {
            return Err(format!(
                "task {} was put on {own}, where {failures} of its service failed, and not on {other}",
                task.id
            ));
        }
    }
    Ok(())
}

/// Whether a network of the task has room for another node only by what this entry deleted: a lost
/// task holds its own address, and its node's.
fn lacked_addresses(state: &State, entry: &Entry, task: &Task) -> bool {
    let commands = entry.batch.commands.iter();
    let freed = 2 * commands.filter(|c| matches!(c, Command::DeleteTask { .. })).count();
    freed > 0 && task.attachments.iter().any(|a| state.free_addresses(a.network) <= freed)
}
