//! A paused node keeps the tasks of global services; a part of `scale-down-order`.

use model::TaskState;
use model::lifecycle::Desired;
use model::object::{NodeState, Slot};
use model::spec::Availability;
use orchestrator_core::Entry;

use super::super::world::SimCluster;
use super::TaskMove;
use super::placement_valid::violated;

/// No other could be started there until the node takes tasks again.
pub(super) fn check(world: &SimCluster, entry: &Entry, moves: &[TaskMove]) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let known = entry.batch.base.is_some_and(|base| world.watch.room_changed <= base.0);
    if !known {
        return Ok(());
    }
    for TaskMove { task, before } in moves {
        let served =
            before.is_some_and(|b| b.desired <= Desired::Running && b.state == TaskState::Running);
        let stopped = served && task.desired >= Desired::Draining;
        let Slot::Node(own) = task.slot else { continue };
        let (Some(node), Some(service)) = (state.node(own), state.service(task.service)) else {
            continue;
        };
        let pauses = node.spec.availability == Availability::Pause;
        let stays = service.removed.is_none() && service.job.is_none();
        if !stopped || !pauses || !stays || node.status.state != NodeState::Ready {
            continue;
        }
        // One that had been started or staged beside it before the node was paused.
        let mut slot = state.tasks_in(task.service, task.slot).filter(|t| t.id != task.id);
        if slot.any(|t| {
            t.desired <= Desired::Running && (t.is_staged || t.status.state == TaskState::Running)
        }) {
            continue;
        }
        // A task that an update has not reached yet has the constraints of its own template.
        let templates = [service.template, task.template].map(|it| service.templates.get(&it));
        let suits = templates.into_iter().filter_map(|it| it?.task.placement.as_ref()).all(|p| {
            violated(p, node).is_none()
                && (p.platforms.is_empty() || node.description.platform.architecture == "x86_64")
        });
        if suits {
            return Err(format!(
                "task {} of {} is stopped on {}, which is paused",
                task.id, service.spec.name, node.description.hostname
            ));
        }
    }
    Ok(())
}
