//! A planned stop comes after every live node has dropped the task from its routes.

use agent_core::probes::ProbeVerdict;
use agent_core::worker::{ContainerHealth, ContainerPhase, Observed, ObservedContainer, TaskStep};
use model::lifecycle::Desired;
use model::object::NodeState;
use model::wire::orders::Orders;
use model::{Millis, TaskId, TaskState};

use orchestrator_core::command::Command;
use orchestrator_core::{Batch, Entry};

use super::super::host::SimHost;
use super::super::world::SimCluster;
use super::TaskMove;

pub(super) const DESCRIPTION: (&str, &str) = (
    "drained-before-stopped",
    "a task that serves is stopped only when no ready node routes to it, or after 2 s",
);

/// Checks that tasks that served at planning time drain before they stop.
pub(super) fn check_plan(
    world: &SimCluster,
    entry: &Entry,
    moves: &[TaskMove],
) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let Some(base) = entry.batch.base else { return Ok(()) };
    for TaskMove { task, before } in moves {
        let served = before.is_some_and(|b| {
            b.version <= base.0 && b.desired <= Desired::Running && b.state == TaskState::Running
        });
        let is_job = state.service(task.service).is_none_or(|s| s.job.is_some());
        // One whose end was written while there was no leader to see it serves no more.
        let serves = served && task.drain.is_none() && !task.status.state.is_terminal();
        if serves && !is_job && task.desired > Desired::Draining {
            return Err(format!("task {}, which serves, is to be {:?}", task.id, task.desired));
        }
    }
    Ok(())
}

/// Checks a plan's stops: no live node still routes to these tasks, including one that has just
/// returned and is not ready yet.
pub(super) fn check_stops(world: &SimCluster, batches: &[Batch]) -> Result<(), String> {
    let Some((leader, state)) = world.managers.leading() else { return Ok(()) };
    let time = super::leader_time(world);
    for command in batches.iter().flat_map(|batch| &batch.commands) {
        let Command::SetDesired { task, desired: Desired::Shutdown | Desired::Remove } = command
        else {
            continue;
        };
        let Some(task) = state.task(*task).filter(|t| t.desired == Desired::Draining) else {
            continue;
        };
        let serves = matches!(task.status.state, TaskState::Running | TaskState::Draining);
        let Some(drain) = task.drain.filter(|d| serves && time.since(d.since) < BOUND) else {
            continue;
        };
        for host in world.hosts.iter().filter(|host| !host.forgot && host.up) {
            let Some(node) = state.node(host.node) else { continue };
            let heard = leader.live.heard_at(host.node) + BOUND > time;
            let service = host.orders.as_ref().and_then(|o| o.services.get(&task.service));
            if (heard || node.status.state == NodeState::Ready)
                && service.is_some_and(|s| s.backends.contains_key(&task.id))
            {
                return Err(format!(
                    "task {} is to stop {} after {:?}, and {} routes to it",
                    task.id,
                    time.since(drain.since),
                    drain.revision,
                    host.name
                ));
            }
        }
    }
    Ok(())
}

/// How long a stop waits for nodes that do not answer.
const BOUND: Millis = Millis(2_000);

pub(super) fn check(
    world: &SimCluster,
    host: usize,
    task: TaskId,
    step: &TaskStep,
) -> Result<(), String> {
    if !matches!(step, TaskStep::Stop { .. }) {
        return Ok(());
    }
    let Some((leader, state)) = world.managers.leading() else { return Ok(()) };
    let Some(stopping) = state.task(task) else { return Ok(()) };
    let serves = matches!(stopping.status.state, TaskState::Running | TaskState::Draining);
    let ordered = stopping.desired >= Desired::Draining;
    let ill = match world.hosts[host].worker.observed(task) {
        Observed::Present(ObservedContainer {
            phase: ContainerPhase::Running { health, .. },
            ..
        }) => {
            matches!(health, ContainerHealth::Unhealthy { .. })
        }
        Observed::Present(_) | Observed::Absent | Observed::Unknown => false,
    };
    if !serves || !ordered || ill || failed_a_probe(&world.hosts[host], task) {
        return Ok(());
    }
    let Some(drain) = stopping.drain else {
        // It began to serve only after the order to stop had been given.
        return Ok(());
    };
    let routes = |orders: Option<&Orders>| {
        let service = orders.and_then(|orders| orders.services.get(&stopping.service));
        service.is_some_and(|service| service.backends.contains_key(&task))
    };
    for other in world.hosts.iter().filter(|h| h.awaited_until > world.now && !h.off) {
        let absence = state.node(other.node).and_then(|node| node.status.absence);
        // A new leader's clock may be so far ahead that the time is over.
        let time = super::leader_time(world);
        let before = absence.is_some_and(|a| a.since < drain.since && time < a.until);
        if before && routes(other.disk.orders.as_ref()) {
            return Err(format!(
                "{}, whose agent is expected back, routes to task {task}, which is being stopped",
                other.name
            ));
        }
    }
    if super::leader_time(world).since(drain.since) >= BOUND {
        return Ok(());
    }
    for (at, other) in world.hosts.iter().enumerate() {
        let connected = other.up && leader.sessions.get(&other.node).copied() == other.session;
        let Some(node) = state.node(other.node) else { continue };
        let ready = node.status.state == NodeState::Ready;
        // One that was marked down meanwhile was not waited for; it learns as it catches up.
        let learns = node.status.since >= drain.since;
        // Its agent has restarted with older routes than it had acknowledged.
        let relapsed = other.forgot && !other.heard;
        if at == host || !connected || !ready || other.session.is_none() || learns || relapsed {
            continue;
        }
        reached!();
        if routes(other.orders.as_ref()) {
            return Err(format!("{} routes to task {task}, which is being stopped", other.name));
        }
    }
    Ok(())
}

fn failed_a_probe(host: &SimHost, task: TaskId) -> bool {
    let record = host.worker.keep().remove(&task).and_then(|kept| kept.probes);
    record.is_some_and(|record| matches!(record.status.verdict, ProbeVerdict::Failed(_)))
}
