//! Renews leases, and releases those whose holders have certainly stopped.
//!
//! The state says which task holds a service's lease, and `gate` starts no other meanwhile. When it
//! was last renewed is only in the leader's memory, so no two clocks are ever compared: a new leader
//! assumes that its predecessor renewed every lease at the last moment.

use std::collections::BTreeMap;

use model::lease::{Lease, Renewal};
use model::object::Task;
use model::{Millis, NodeId, TaskId, Timestamp};

use super::builder::PlanBuilder;
use super::liveness::Liveness;
use super::work_queue::WorkQueue;
use crate::State;
use crate::command::Command;

/// The time that a host gets to kill a container's processes.
const KILL_MARGIN: Millis = Millis::from_secs(2);

/// The leader's clock may be faster than a host's by one part in this many.
const CLOCK_DRIFT: u64 = 10;

/// The renewals of one term.
#[derive(Clone, Debug, Default)]
pub(crate) struct Renewals {
    term_began: Timestamp,
    latest: BTreeMap<TaskId, Timestamp>,
}

impl Renewals {
    pub(super) fn since(term_began: Timestamp) -> Renewals {
        Renewals { term_began, latest: BTreeMap::new() }
    }

    /// The part of a node's request that is granted. The leadership must have been confirmed since
    /// the request arrived.
    pub(crate) fn grant(
        &mut self,
        state: &State,
        node: NodeId,
        mut request: Renewal,
        now: Timestamp,
    ) -> Renewal {
        request.tasks.retain(|id| {
            let task = state.unfinished_task(*id).filter(|task| task.node == Some(node));
            task.is_some_and(|task| state.lease_held_by(task).is_some())
        });
        for task in &request.tasks {
            let latest = self.latest.entry(*task).or_default();
            *latest = now.max(*latest);
        }
        if self.latest.len() > 2 * state.lease_count() {
            let holders = state.leases().map(|(_, lease)| lease.holder);
            self.latest = holders.filter_map(|id| Some((id, *self.latest.get(&id)?))).collect();
        }
        request
    }

    fn fenced_at(&self, lease: Lease) -> Timestamp {
        let renewed = self.latest.get(&lease.holder).copied().unwrap_or_default();
        let drift = Millis(lease.duration.0 / CLOCK_DRIFT);
        renewed.max(self.term_began) + lease.duration + drift + KILL_MARGIN
    }
}

/// The time from which the task is certainly stopped, unless its lease is renewed before; `None` if
/// it holds no lease.
#[must_use]
pub fn fenced_at(state: &State, live: &Liveness, task: &Task) -> Option<Timestamp> {
    state.lease_held_by(task).map(|lease| live.renewals.fenced_at(lease))
}

/// Releases only leases that cannot be renewed any more, so that no renewal overtakes the command.
pub(super) fn plan(
    plan_builder: &mut PlanBuilder<'_>,
    live: &Liveness,
    work_queue: &mut WorkQueue,
) {
    let (state, now) = (plan_builder.state, plan_builder.now);
    if work_queue.leases_at.take_if(|at| *at <= now).is_none() {
        return;
    }
    for (name, lease) in state.leases().filter(|(_, it)| state.unfinished_task(it.holder).is_none())
    {
        let fenced = live.renewals.fenced_at(lease);
        if fenced <= now {
            let (service, holder) = (name.to_owned(), lease.holder);
            plan_builder.push(Command::ReleaseLease { service, holder });
            plan_builder.end_of_key();
        } else {
            work_queue.leases_at = Some(work_queue.leases_at.map_or(fenced, |at| at.min(fenced)));
        }
    }
}
