//! An agent's task reports are accurate.

use std::collections::BTreeSet;

use agent_core::worker::{ContainerHealth, ContainerPhase};
use model::lifecycle::Desired;
use model::wire::session::TaskReport;
use model::{TaskId, TaskState};

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "reports-correct",
    "a task is reported as ended when its process has ended, as shut down when it \
     was ordered to or was stopped with its engine or by its lease, as running when its program has \
     started and its check has passed",
);

/// Processes that were started, each with the task it was started for.
pub(super) type Started = BTreeSet<TaskId>;

pub(super) fn check(world: &SimCluster, host: usize, reports: &[TaskReport]) -> Result<(), String> {
    let host = &world.hosts[host];
    for report in reports {
        let task = report.task;
        if report.state.is_terminal() && host.engine.runs(task) {
            return Err(format!(
                "{} reports task {task} as {}, its process runs: {}",
                host.name, report.state, report.error
            ));
        }
        let order = host.orders.as_ref().and_then(|orders| orders.tasks.get(&task));
        let wanted = order.is_some_and(|order| order.desired <= Desired::Running);
        if report.state == TaskState::Complete && host.engine.interrupted.contains(&task) {
            return Err(format!("{} reports task {task} as complete, it was stopped", host.name));
        }
        let phase = host.engine.containers.get(&task).map(|container| &container.phase);
        // The container may have been removed since the agent saw its end.
        let interrupted = host.engine.interrupted.contains(&task)
            || host.engine.expired.contains(&task)
            || matches!(phase, Some(ContainerPhase::Ended(exit)) if exit.interrupted);
        if report.state == TaskState::Shutdown && wanted && !interrupted && !host.forgot {
            return Err(format!("{} reports task {task} as shut down, unasked", host.name));
        }
        if report.state != TaskState::Running || !host.engine_up {
            continue;
        }
        reached!();
        let awaited = match phase {
            Some(ContainerPhase::Running { health: ContainerHealth::Starting, .. }) => "check",
            Some(ContainerPhase::Running { health: ContainerHealth::Gated, .. }) => "program",
            _ => continue,
        };
        return Err(format!("{} reports task {task} as running before its {awaited}", host.name));
    }
    Ok(())
}

/// Checks that a task starts only one process in its lifetime.
pub(super) fn check_start(world: &mut SimCluster, host: usize, task: TaskId) -> Result<(), String> {
    let forgot = world.hosts[host].forgot;
    if !world.watch.started.insert(task) && !forgot {
        return Err(format!("{} has started task {task} again", world.hosts[host].name));
    }
    Ok(())
}
