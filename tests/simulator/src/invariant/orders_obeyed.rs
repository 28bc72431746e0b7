//! An agent starts and stops tasks only as ordered, one step at a time.

use agent_core::worker::{
    ContainerHealth, ContainerPhase, Observed, ObservedContainer, StopReason, TaskStep,
};
use model::lifecycle::Desired;
use model::{Millis, TaskId};

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "orders-obeyed",
    "a healthy container is stopped only by orders, from a manager or from disk, \
     never because the disk lacks them; a container is created with its secrets; a \
     task has one step at a time, and none without an engine or after its container \
     was removed",
);

/// The default stop grace period.
const GRACE: Millis = Millis::from_secs(10);

pub(super) fn check(
    world: &SimCluster,
    host: usize,
    task: TaskId,
    step: &TaskStep,
) -> Result<(), String> {
    let host = &world.hosts[host];
    reached!();
    if *step != TaskStep::Abandon && host.flights.contains_key(&task) {
        return Err(format!("{} begins {} of task {task} beside another", host.name, step.name()));
    }
    if *step != TaskStep::Abandon && !host.engine_up {
        return Err(format!("{} begins {} of {task} without an engine", host.name, step.name()));
    }
    let is_cleared = host.cleared.contains(&task);
    if *step != TaskStep::Abandon && *step != TaskStep::Inspect && is_cleared {
        return Err(format!("{} begins {} of {task}, which it removed", host.name, step.name()));
    }
    let order = host.orders.as_ref().and_then(|orders| orders.tasks.get(&task));
    let desired = order.map_or(Desired::Remove, |order| order.desired);
    if let (TaskStep::Stop { grace, .. }, Some(order)) = (step, order) {
        let spec = order.spec.container_spec.as_ref();
        let promised = spec.and_then(|s| s.stop_grace_period).map_or(GRACE, Millis::from_nanos);
        if *grace != Some(promised) {
            return Err(format!("{} gives task {task} {grace:?}, not {promised}", host.name));
        }
    }
    let kept = host.worker.keep().remove(&task).unwrap_or_default();
    if let (TaskStep::Create, Some(order), Some(orders)) = (step, order, &host.orders) {
        let container = order.spec.container_spec.iter();
        let mut secrets = container.flat_map(|c| &c.secrets);
        let lacks = secrets.find(|secret| {
            let id = secret.secret();
            id.and_then(|id| orders.secrets.get(&id)).is_none_or(|file| file.data.is_empty())
        });
        if let Some(secret) = lacks {
            let (name, secret) = (&host.name, &secret.secret_name);
            return Err(format!("{name} makes task {task} without {secret}"));
        }
    }
    let aborts_start = desired == Desired::Shutdown
        && kept.state == model::TaskState::Starting
        && matches!(
            host.worker.observed(task),
            Observed::Present(ObservedContainer { phase: ContainerPhase::Created, .. })
        );
    match step {
        TaskStep::Stop { .. } | TaskStep::Kill { .. }
            if order.is_none() && !host.heard && !host.stop_requested.contains(&task) =>
        {
            return Err(format!("{} stops task {task} without a manager's order", host.name));
        }
        TaskStep::Stop { .. } | TaskStep::Kill { .. } if desired < Desired::Shutdown => {
            let ill = match host.worker.observed(task) {
                Observed::Present(ObservedContainer {
                    phase: ContainerPhase::Running { health, .. },
                    ..
                }) => {
                    matches!(health, ContainerHealth::Unhealthy { .. })
                }
                Observed::Present(_) | Observed::Absent | Observed::Unknown => false,
            };
            let broken = matches!(kept.ending, Some(StopReason::Broken(_)));
            // Without its orders on disk, a host may have begun a stop for a deposed leader.
            let is_repeated = host.forgot && host.stop_requested.contains(&task);
            let over = broken || is_repeated || kept.state.is_terminal();
            // A task that never served has nothing to drain; one that was started meanwhile is stopped.
            if !ill && !over {
                return Err(format!("{} stops task {task}, which is to be {desired:?}", host.name));
            }
        }
        TaskStep::Start { .. } if desired == Desired::Ready => {
            return Err(format!("{} starts task {task}, which is to wait", host.name));
        }
        TaskStep::Remove { .. } if desired < Desired::Remove && !aborts_start => {
            return Err(format!(
                "{} removes the container of task {task}, which is to be {desired:?}",
                host.name
            ));
        }
        TaskStep::Pull
        | TaskStep::Create
        | TaskStep::Start { .. }
        | TaskStep::Inspect
        | TaskStep::Hook { .. }
        | TaskStep::Drain { .. }
        | TaskStep::Stop { .. }
        | TaskStep::Kill { .. }
        | TaskStep::KeepData { .. }
        | TaskStep::Remove { .. }
        | TaskStep::Abandon => {}
    }
    Ok(())
}
