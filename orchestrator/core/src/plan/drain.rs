//! Stops draining tasks once no node sends them new traffic.
//!
//! A task that is to stop leaves names and routes first (desired: draining). It may stop when every
//! live node has acknowledged a revision without it, or after [`DRAIN_TIMEOUT`]. A node whose agent was
//! stopped gracefully keeps its old routes, so it is waited for until it is due back.

use model::lifecycle::Desired;
use model::object::{Node, NodeState, Revision, Task};
use model::spec::ModeKind;
use model::{Millis, NodeId, Timestamp};

use super::builder::PlanBuilder;
use super::liveness::Liveness;
use super::nodes::heartbeat_timeout;
use super::work_queue::WorkQueue;
use crate::State;
use crate::command::Command;

/// How long a stop waits for acknowledgements: the default node timeout. A node that has not
/// responded by then is about to be marked down, and its traffic is lost anyway.
pub(super) const DRAIN_TIMEOUT: Millis = Millis::from_secs(2);

pub(super) fn plan(
    plan_builder: &mut PlanBuilder<'_>,
    live: &Liveness,
    work_queue: &mut WorkQueue,
) {
    let (state, now) = (plan_builder.state, plan_builder.now);
    let is_due =
        std::mem::take(&mut work_queue.drain) || work_queue.drain_at.is_some_and(|at| at <= now);
    // While one node is known to be behind, the heartbeats of the others release no task.
    let is_blocked = work_queue.drain_blocker.is_some_and(|(node, revision)| {
        state.node(node).is_some_and(|node| may_route(state, live, node, now))
            && live.acknowledged(node) < revision
    });
    let may_release = std::mem::take(&mut work_queue.acknowledged) && !is_blocked;
    if !is_due && !may_release {
        return;
    }
    work_queue.drain_blocker = None;
    if state.draining().next().is_none() {
        work_queue.drain_at = None;
        plan_builder.end_of_key();
        return;
    }
    let slowest = slowest_node(state, live, now);
    let acknowledged = slowest.map_or(Revision(u64::MAX), |(revision, _)| revision);
    let mut awaited = Revision(u64::MAX);
    let mut wake: Option<Timestamp> = None;
    let back = state.nodes().filter_map(|node| node.status.absence).map(|absence| absence.until);
    let back = back.max().unwrap_or(Timestamp(0));
    for task in state.draining() {
        let Some(drain) = task.drain else { continue };
        let bound = (drain.since + DRAIN_TIMEOUT).max(back);
        if acknowledged >= drain.revision || bound <= now {
            plan_builder.push(Command::SetDesired { task: task.id, desired: end_of(state, task) });
            plan_builder.may_cut();
        } else {
            wake = Some(wake.map_or(bound, |at| at.min(bound)));
            awaited = awaited.min(drain.revision);
        }
    }
    work_queue.drain_blocker = wake.and(slowest).map(|(_, node)| (node, awaited));
    work_queue.drain_at = wake;
    plan_builder.end_of_key();
}

/// The oldest revision that any node still routes by, and that node.
fn slowest_node(state: &State, live: &Liveness, now: Timestamp) -> Option<(Revision, NodeId)> {
    let nodes = state.nodes().filter(|node| may_route(state, live, node, now));
    nodes.map(|node| (live.acknowledged(node.id), node.id)).min()
}

/// A node that has just come back uses its old routes, even before it is marked ready again.
fn may_route(state: &State, live: &Liveness, node: &Node, now: Timestamp) -> bool {
    node.status.state == NodeState::Ready || live.heard_at(node.id) + heartbeat_timeout(state) > now
}

/// If the slot remains, the task is kept as history; otherwise it is removed with its container.
fn end_of(state: &State, task: &Task) -> Desired {
    let Some(service) = state.live_service(task.service) else { return Desired::Remove };
    let wanted = |t: &Task| t.desired <= Desired::Running;
    let continues = state.tasks_in(task.service, task.slot).any(|t| wanted(t));
    match service.spec.mode.kind() {
        ModeKind::Replicated { .. } if !continues => Desired::Remove,
        ModeKind::ReplicatedJob { .. } | ModeKind::GlobalJob => Desired::Remove,
        ModeKind::Replicated { .. } | ModeKind::Global => Desired::Shutdown,
    }
}
