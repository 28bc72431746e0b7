//! The tasks of a silent node are given up only for a replacement, neither early nor late.

use std::sync::Arc;

use model::lifecycle::Desired;
use model::object::{Audience, AutomationStatus, Node, NodeState, Service, Slot, Task};
use model::spec::{Availability, ModeKind, NODE_TIMEOUT_LABEL};
use model::{FeatureLevel, Millis, TaskState};
use orchestrator_core::plan::fenced_at;
use orchestrator_core::plan::heartbeat_timeout;
use orchestrator_core::stateful::has_state_or_identity;
use orchestrator_core::{Entry, State};

use super::super::world::SimCluster;
use super::TaskMove;
use super::liveness::is_wanted;
use super::placement_valid::violated;
use super::waiting_reasons::could_take;

pub(super) const DESCRIPTION: (&str, &str) = (
    "failover",
    "no task restarts because its host was silent and came back: it is given up only for a \
     prepared replacement on another node, at once or, with state or identity, after 10 s",
);

/// Ten seconds of silence, less the two before the node was marked down.
const WAIT: Millis = Millis(8_000);

/// The task's node is down or has left.
pub(super) fn is_silent(state: &State, task: &Task) -> bool {
    task.node.and_then(|id| state.node(id)).is_some_and(|node| is_down(node))
}

pub(super) fn is_down(node: &Node) -> bool {
    matches!(node.status.state, NodeState::Down | NodeState::Disconnected)
}

/// Checks the tasks that a plan gives up, if it knew the nodes and services as they are.
pub(super) fn check(world: &SimCluster, entry: &Entry, moves: &[TaskMove]) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    if entry.batch.base.is_none_or(|base| world.watch.room_changed > base.0) {
        return Ok(());
    }
    for TaskMove { task, before } in moves {
        if !before.is_some_and(|b| b.desired == Desired::Running && !b.state.is_terminal()) {
            continue;
        }
        let node = task.node.and_then(|id| state.node(id));
        let (Some(node), Some(service)) = (node, state.service(task.service)) else { continue };
        // Replicas are also stopped by scaling and moves.
        let is_stopped = task.desired > Desired::Running
            && matches!(service.spec.mode.kind(), ModeKind::Global)
            && task.template == service.template;
        let is_given_up = is_stopped || task.status.state == TaskState::Orphaned;
        if !is_given_up || node.status.state != NodeState::Down || !may_stay(service, task, node) {
            continue;
        }
        let slot = || state.tasks_in(task.service, task.slot);
        let was_wanted =
            |t: &Arc<Task>| is_wanted(t) || moves.iter().any(|moved| moved.task.id == t.id);
        // It was itself a replacement.
        if slot().take_while(|t| t.id != task.id).any(was_wanted) {
            continue;
        }
        reached!();
        let has_standbys = state.level() >= FeatureLevel::V3;
        let prepared = if has_standbys { TaskState::Ready } else { TaskState::Assigned };
        // A plan from before the upgrade was finalized may be written after it.
        let is_new = |t: &Task| t.node.is_some() && t.meta.version.0 == state.revision().0;
        let replaces = |t: &Arc<Task>| {
            is_wanted(t) && t.node != task.node && (t.status.state >= prepared || is_new(t))
        };
        if !slot().any(replaces) {
            return Err(format!("task {} is given up, and nothing can take its place", task.id));
        }
        let down_for = state.clock().since(node.status.since);
        if down_for < wait_of(service, task) {
            return Err(format!("task {} has state, and is given up after {down_for}", task.id));
        }
    }
    Ok(())
}

fn wait_of(service: &Service, task: &Task) -> Millis {
    let label = service.spec.labels.get(NODE_TIMEOUT_LABEL);
    match label.and_then(|text| model::duration::parse(text).ok()) {
        Some(nanos) => Millis(Millis::from_nanos(nanos).0.saturating_sub(2_000)),
        None if has_state_or_identity(service, task) => WAIT,
        None => Millis(0),
    }
}

/// No user has asked the task to go, and it is no canary.
fn may_stay(service: &Service, task: &Task, node: &Node) -> bool {
    let placement = service.templates.get(&task.template).and_then(|t| t.task.placement.as_ref());
    let status = AutomationStatus::in_force(service);
    service.removed.is_none()
        && status.audience(service, task.template) == Audience::Everyone
        && node.spec.availability != Availability::Drain
        && placement.is_none_or(|placement| violated(placement, node).is_none())
}

/// Checks when the planner has nothing to propose: every task on a silent node is kept for a reason.
pub(super) fn check_left(world: &SimCluster) -> Result<(), String> {
    let Some((leader, state)) = world.managers.leading() else { return Ok(()) };
    if leader.planned > 0 || !leader.unseen.is_empty() || leader.work_queue.has_services() {
        return Ok(());
    }
    let time = super::leader_time(world);
    for node in state.nodes().filter(|node| is_down(node)) {
        let has_left = node.status.state == NodeState::Disconnected;
        let isolated = leader.live.isolated_until(node, heartbeat_timeout(state));
        for task in state.tasks_on(node.id).filter(|task| !task.status.state.is_terminal()) {
            let Some(service) = state.service(task.service) else { continue };
            let due = isolated.max(Some(node.status.since + wait_of(service, task)));
            let is_kept = !has_left && (due > Some(time) || is_irreplaceable(state, service, task));
            if !is_kept && fenced_at(state, &leader.live, task) <= Some(time) {
                let (name, is) = (&node.description.hostname, task.status.state);
                return Err(format!("{name} is down and task {} there is still {is}", task.id));
            }
        }
    }
    Ok(())
}

/// The task is wanted, and no replacement could start now.
fn is_irreplaceable(state: &State, service: &Service, task: &Task) -> bool {
    let mut newer = state.tasks_in(task.service, task.slot).skip_while(|t| t.id != task.id).skip(1);
    let is_awaited =
        newer.any(|t| is_wanted(t) && !(t.is_standby && t.status.state == TaskState::Ready));
    // Without a standby, no record says why there is no place.
    let has_no_place = || {
        let spec = &service.spec.task_template;
        state.level() < FeatureLevel::V3
            && (task.template != service.template
                || spec.mounts().next().is_some()
                || could_take(state, task).is_none())
    };
    task.desired == Desired::Running
        && (matches!(task.slot, Slot::Node(_)) || is_awaited || has_no_place())
}
