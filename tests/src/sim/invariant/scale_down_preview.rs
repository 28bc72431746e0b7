//! Which slots would be removed if a service were scaled down now; a part of `scale-down-order`.

use std::collections::BTreeMap;

use model::lifecycle::Desired;
use model::object::{Revision, RolloutState, Service};
use model::spec::{ModeKind, ServiceMode};
use model::{NodeId, TaskState};
use orchestrator_core::command::{Batch, Command, RegistryAuth, ServiceChange};
use orchestrator_core::plan::{PlanLimits, WorkQueue, plan};
use orchestrator_core::{Entry, State};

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
        if changes || on.values().sum::<u64>() != replicas || on.values().all(|n| *n < 2) {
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

/// How many of its tasks serve on each node; none when any is to go, to come or unready.
fn spread(state: &State, service: &Service) -> BTreeMap<NodeId, u64> {
    let mut on = BTreeMap::new();
    for task in state.tasks_of(service.id).filter(|t| t.desired <= Desired::Running) {
        let Some(node) = task.node.filter(|_| task.status.state == TaskState::Running) else {
            return BTreeMap::new();
        };
        if task.leaves || task.status.is_unready() {
            return BTreeMap::new();
        }
        *on.entry(node).or_default() += 1;
    }
    on
}
