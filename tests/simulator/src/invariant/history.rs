//! The history of a slot's tasks is retained.

use std::collections::BTreeMap;

use model::ServiceId;
use model::lifecycle::Desired;
use model::object::{Audience, Task};
use model::spec::ModeKind;
use orchestrator_core::Entry;
use orchestrator_core::command::{AppliedEntry, ChangeKind, Command};

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) =
    ("history-retained", "a remaining slot keeps its last five ended tasks with their containers");

/// The default history limit.
const HISTORY_LIMIT: usize = 5;

/// The entry that last ended the record of a task of each service.
#[derive(Default)]
pub(super) struct Dropped(BTreeMap<ServiceId, u64>);

/// Checks the tasks that a plan removes.
pub(super) fn check(
    world: &mut SimCluster,
    entry: &Entry,
    applied: &AppliedEntry,
) -> Result<(), String> {
    // A plan that was refused drops nothing.
    if applied.responses.iter().all(Result::is_ok) {
        look(world, entry)?;
    }
    for change in applied.changes.iter().filter(|c| c.kind == ChangeKind::Removed) {
        if let Some(place) = &change.task {
            world.watch.history.0.insert(place.service, applied.revision.0);
        }
    }
    Ok(())
}

fn look(world: &SimCluster, entry: &Entry) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let Some(base) = entry.batch.base else { return Ok(()) };
    for command in &entry.batch.commands {
        let Command::SetDesired { task, desired: Desired::Remove } = command else { continue };
        // A standby that was not needed has never held its slot.
        let Some(task) = state.task(*task).filter(|t| !t.is_standby) else { continue };
        let Some(service) = state.service(task.service).filter(|s| s.removed.is_none()) else {
            continue;
        };
        if !matches!(service.spec.mode.kind(), ModeKind::Replicated { .. }) {
            continue;
        }
        // A node has ended a record meanwhile, of which the plan could not know.
        if world.watch.history.0.get(&task.service).is_some_and(|at| *at > base.0) {
            continue;
        }
        // The slot was held already when this was planned. A canary does not hold one.
        let continues = state.tasks_in(task.service, task.slot).any(|t| {
            t.id != task.id
                && t.desired <= Desired::Running
                && t.meta.version.0 <= base.0
                && super::audience(state, t) == Some(Audience::Everyone)
        });
        // A task that failed while draining got no further desired state.
        let stays = |t: &Task| {
            let failed = t.desired == Desired::Draining && t.status.state.is_terminal();
            t.desired == Desired::Shutdown || failed
        };
        let newer = state
            .tasks_in(task.service, task.slot)
            .filter(|t| stays(t) && t.meta.version > task.meta.version)
            .count();
        if continues {
            reached!();
        }
        if continues && newer < HISTORY_LIMIT {
            return Err(format!(
                "task {} of {} goes, {newer} of {:?} ended after it",
                task.id, service.spec.name, task.slot
            ));
        }
    }
    Ok(())
}
