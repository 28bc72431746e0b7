//! Stops draining tasks once no node sends them new traffic.
//!
//! A task that is to stop leaves names and routes first (desired: draining). It may stop when every
//! live node has acknowledged a revision without it, or after [`DRAIN_TIMEOUT`]. A node whose agent was
//! stopped gracefully keeps its old routes, so it is waited for until it is due back.

use model::lifecycle::Desired;
use model::object::{NodeState, Revision, Task};
use model::spec::ModeKind;
use model::{Millis, Timestamp};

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
    let look =
        std::mem::take(&mut work_queue.drain) || work_queue.drain_at.is_some_and(|at| at <= now);
    if !look {
        return;
    }
    if state.draining().next().is_none() {
        work_queue.drain_at = None;
        plan_builder.end_of_key();
        return;
    }
    let acknowledged = acknowledged_by_all(state, live, now);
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
        }
    }
    work_queue.drain_at = wake;
    plan_builder.end_of_key();
}

/// The oldest revision that any live node still routes by. A node that has just come back uses its
/// old routes, even before it is marked ready again.
fn acknowledged_by_all(state: &State, live: &Liveness, now: Timestamp) -> Revision {
    let limit = heartbeat_timeout(state);
    state
        .nodes()
        .filter(|n| n.status.state == NodeState::Ready || live.heard_at(n.id) + limit > now)
        .map(|n| live.acknowledged(n.id))
        .min()
        .unwrap_or(Revision(u64::MAX))
}

/// If the slot remains, the task is kept as history; otherwise it is removed with its container.
fn end_of(state: &State, task: &Task) -> Desired {
    let Some(service) = state.service(task.service).filter(|s| s.removed.is_none()) else {
        return Desired::Remove;
    };
    let wanted = |t: &Task| t.desired <= Desired::Running;
    let continues = state.tasks_in(task.service, task.slot).any(|t| wanted(t));
    match service.spec.mode.kind() {
        ModeKind::Replicated { .. } if !continues => Desired::Remove,
        ModeKind::ReplicatedJob { .. } | ModeKind::GlobalJob => Desired::Remove,
        ModeKind::Replicated { .. } | ModeKind::Global => Desired::Shutdown,
    }
}
