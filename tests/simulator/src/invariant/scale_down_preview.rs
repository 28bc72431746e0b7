//! Which slots would be removed if a service were scaled down now; a part of `scale-down-order`.

use std::collections::{BTreeMap, BTreeSet};

use model::lifecycle::Desired;
use model::object::{Revision, RolloutState, Service, Slot};
use model::spec::{ModeKind, ServiceMode};
use model::{Millis, NodeId, TaskState};
use orchestrator_core::command::{Batch, Command, RegistryAuth, ServiceChange};
use orchestrator_core::plan::{PlanLimits, WorkQueue, plan};
use orchestrator_core::{Entry, State, volumes};

use super::super::world::SimCluster;

/// Checks when the planner has nothing to propose.
pub(super) fn check(world: &SimCluster) -> Result<(), String> {
    let Some((leader, state)) = world.managers.leading() else { return Ok(()) };
    let time = super::leader_time(world);
    for service in state.services().filter(|s| s.removed.is_none()) {
        let ModeKind::Replicated { replicas } = service.spec.mode.kind() else { continue };
        let changes = service.rollout.as_ref().is_some_and(|r| r.state != RolloutState::Completed);
        let on = spread(state, service);
        // Where every node has one task at most, it does not matter which go.
        let is_even_or_short = on.values().sum::<u64>() != replicas || on.values().all(|n| *n < 2);
        let has_volumes = super::volumes::has_volumes(&service.spec);
        if changes || (is_even_or_short && !has_volumes) {
            continue;
        }
        let mut spec = (*service.spec).clone();
        spec.mode = ServiceMode::replicated(replicas / 2);
        let command = Command::UpdateService {
            id: service.id,
            version: service.meta.version,
            change: ServiceChange::Spec(Box::new(spec)),
            registry_auth: RegistryAuth::Keep,
        };
        let entry = Entry {
            at: time,
            by: None,
            level: None,
            batch: Batch { commands: vec![command], base: None },
        };
        let mut then = state.clone();
        let applied = then.apply(Revision(state.revision().0 + 1), &entry);
        let mut work_queue = WorkQueue::default();
        work_queue.note(&then, &applied);
        let planned = plan(&then, &leader.live, time, &mut work_queue, &PlanLimits::default());
        if has_volumes {
            for batch in planned.batches {
                let entry = Entry { at: time, by: None, level: None, batch };
                let _ = then.apply(Revision(then.revision().0 + 1), &entry);
            }
            keeps_oldest_data(state, &then, service)?;
            continue;
        }
        let commands = planned.batches.iter().flat_map(|batch| &batch.commands);
        let stopped = commands.filter_map(|command| match command {
            Command::SetDesired { task, desired: Desired::Draining } => state.task(*task),
            _ => None,
        });
        let mut kept = on.clone();
        let nodes: Vec<NodeId> = stopped
            .filter(|t| t.service == service.id && t.desired <= Desired::Running)
            .filter_map(|t| t.node)
            .collect();
        for node in &nodes {
            kept.entry(*node).and_modify(|count| *count -= 1);
        }
        let least = nodes.iter().filter_map(|node| kept.get(node)).min();
        if let Some((least, most)) = least.zip(kept.values().max())
            && *most >= least + 2
        {
            let name = &service.spec.name;
            return Err(format!(
                "{name} would be left as {kept:?} after {on:?} if it were half as large"
            ));
        }
    }
    Ok(())
}

/// No slot stays whose data is missing, or over a minute newer than that of a removed slot.
fn keeps_oldest_data(before: &State, after: &State, service: &Service) -> Result<(), String> {
    let slots = |state: &State| -> BTreeSet<Slot> {
        let wanted = state.tasks_of(service.id).filter(|t| t.desired <= Desired::Running);
        wanted.map(|t| t.slot).collect()
    };
    let since = |slot: &Slot| volumes::data_since(before, service, *slot);
    let (all, kept) = (slots(before), slots(after));
    let Some(removed) = all.difference(&kept).filter_map(since).min() else { return Ok(()) };
    match kept.iter().find(|slot| since(slot).is_none_or(|at| at > removed + Millis::from_secs(60)))
    {
        Some(slot) => Err(format!("{} would keep {slot:?} and drop older data", service.spec.name)),
        None => Ok(()),
    }
}

/// How many of its tasks serve on each node; none when any is to go, to come or unready.
fn spread(state: &State, service: &Service) -> BTreeMap<NodeId, u64> {
    let mut on = BTreeMap::new();
    for task in state.tasks_of(service.id).filter(|t| t.desired <= Desired::Running) {
        let Some(node) = task.node.filter(|_| task.status.state == TaskState::Running) else {
            return BTreeMap::new();
        };
        if task.leaves || task.status.is_unready() || super::is_silent(state, task) {
            return BTreeMap::new();
        }
        *on.entry(node).or_default() += 1;
    }
    on
}
