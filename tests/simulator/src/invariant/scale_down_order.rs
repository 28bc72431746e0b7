//! Scaling down removes non-serving slots first, and the oldest data last.

use std::collections::BTreeSet;

use model::lifecycle::Desired;
use model::object::{RolloutState, Slot};
use model::{Millis, TaskState};
use orchestrator_core::Entry;
use orchestrator_core::plan::PlanLimits;

use super::super::world::SimCluster;
use super::TaskMove;

pub(super) const DESCRIPTION: (&str, &str) = (
    "scale-down-order",
    "scaling down removes non-serving slots first, then those on the nodes with the \
     most slots; slots with local data go last, the newest first",
);

/// A task that served until just now counted as serving when it was planned.
const JUST: Millis = Millis(4_000);

pub(super) fn check(world: &SimCluster, entry: &Entry, moves: &[TaskMove]) -> Result<(), String> {
    let time = super::leader_time(world);
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let Some(base) = entry.batch.base else { return Ok(()) };
    if world.limits != PlanLimits::default() {
        // One scale-down may span several entries.
        return Ok(());
    }
    let mut checked = BTreeSet::new();
    for TaskMove { task, before } in moves {
        let stopped = before
            .is_some_and(|b| b.desired <= Desired::Running && b.state == TaskState::Running)
&& !super::is_silent(state, task)
            && task.desired >= Desired::Draining
            // A task that has just begun to serve did not when it was planned.
            && task.status.running_since.is_some_and(|since| time.since(since) > JUST)
            && matches!(task.slot, Slot::Replica(_));
        let Some(service) = state.service(task.service).filter(|_| stopped) else { continue };
        let changes = service.rollout.as_ref().is_some_and(|r| r.state == RolloutState::Running);
        if changes || service.removed.is_some() || service.job.is_some() {
            continue;
        }
        let wanted = |slot: Slot| {
            let tasks = state.tasks_in(service.id, slot);
            tasks.filter(|t| t.desired <= Desired::Running).count() > 0
        };
        if wanted(task.slot) || !checked.insert(service.id) {
            continue;
        }
        if super::volumes::has_volumes(&service.spec) {
            // The age of the data decides, which `scale_down_preview` checks on the plan's own state.
            continue;
        }
        let serves = |t: &&std::sync::Arc<model::object::Task>| {
            t.desired <= Desired::Running
                && !super::is_silent(state, t)
                && t.status.state == TaskState::Running
                && t.status.running_since.is_some_and(|since| time.since(since) > JUST)
        };
        let on =
            |node| state.tasks_of(service.id).filter(serves).filter(|t| t.node == node).count();
        let kept = |t: &&std::sync::Arc<model::object::Task>| t.desired <= Desired::Running;
        let here = state.tasks_of(service.id).filter(kept);
        // The same plan may evict tasks that the scale-down left, from a node that no longer suits.
        let evicted = moves.iter().filter(|TaskMove { task: other, before }| {
            (other.service, other.node) == (task.service, task.node)
                && before.is_some_and(|before| before.desired <= Desired::Running)
                && other.desired > Desired::Running
                && wanted(other.slot)
        });
        let left = here.filter(|t| t.node == task.node).count() + evicted.count();
        let moves = state.tasks_of(service.id).any(|t| t.leaves);
        let fuller = state.tasks_of(service.id).filter(serves).find(|t| on(t.node) >= left + 2);
        if let Some(other) = fuller.filter(|_| !moves) {
            return Err(format!(
                "{} removes {:?} and leaves {left} tasks there, where {:?} has {}",
                service.spec.name,
                task.slot,
                other.slot,
                on(other.node)
            ));
        }
        let slots: BTreeSet<Slot> = state.tasks_of(service.id).map(|t| t.slot).collect();
        let idle = slots.into_iter().filter(|slot| wanted(*slot)).find(|slot| {
            state.tasks_in(service.id, *slot).all(|t| {
                // An exit may be reported much later.
                let known = world.watch.tasks.get(&t.id).is_some_and(|seen| seen.version <= base.0);
                let long = known
                    && time.since(t.status.since) > JUST
                    && time.since(t.meta.updated_at) > JUST;
                long && t.status.state != TaskState::Running
                    && t.status.state != TaskState::Draining
            })
        });
        reached!();
        if let Some(idle) = idle {
            return Err(format!(
                "{} removes {:?}, which serves, and keeps {idle:?}, which does not",
                service.spec.name, task.slot
            ));
        }
    }
    Ok(())
}
