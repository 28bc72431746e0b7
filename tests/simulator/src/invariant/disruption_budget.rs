//! Planned stops keep a disruption budget, as counted when they are written.

use std::collections::BTreeSet;

use model::Desired;
use model::object::{NodeState, Task};

use super::super::quorum::MEMBERS;
use super::super::world::SimCluster;
use super::TaskMove;

pub(super) const DESCRIPTION: (&str, &str) = (
    "disruption-budget",
    "no planned stop takes a slot out of service beyond the disruption budget of its group",
);

pub(super) fn check(world: &SimCluster, moves: &[TaskMove]) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let is_up = |task: &Task| {
        let node = task.node.and_then(|id| state.node(id));
        task.status.serves()
            && node.is_some_and(|n| {
                !matches!(n.status.state, NodeState::Down | NodeState::Disconnected)
            })
    };
    for TaskMove { task, .. } in moves {
        if task.drain.is_none_or(|drain| drain.revision != state.revision()) || !is_up(task) {
            continue;
        }
        let (mut members, mut available, mut is_member) = (0, BTreeSet::new(), false);
        for (name, replicas) in MEMBERS {
            let Some(service) = state.service_named(name) else { continue };
            let up =
                state.tasks_of(service.id).filter(|t| t.desired <= Desired::Running && is_up(t));
            available.extend(up.map(|t| (t.service, t.slot)));
            members += replicas;
            is_member |= service.id == task.service;
        }
        if !is_member || available.contains(&(task.service, task.slot)) {
            continue;
        }
        reached!();
        if available.len() + 1 < members {
            return Err(format!(
                "stopping task {} leaves {} of {members} members",
                task.id,
                available.len()
            ));
        }
    }
    Ok(())
}
