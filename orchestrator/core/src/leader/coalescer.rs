//! Coalesces each node's deltas while the planner has a backlog.
//!
//! A frame and the agent's replies cost more than the few tasks in it. So while more plans are known
//! to follow, nodes take turns, a fixed number after each plan.

use std::collections::{BTreeMap, VecDeque};

use model::lifecycle::Desired;
use model::object::Task;
use model::wire::orders::OrdersDelta;
use model::{NodeId, TaskState};

use crate::command::{AppliedEntry, ChangeKind, ObjectChange};

/// The deltas that have been computed but not sent: at most one for each node.
#[derive(Debug, Default)]
pub(super) struct Coalescer {
    /// The last plan left services in the work queue, and not all nodes can have their turn at once.
    is_congested: bool,
    /// `None` keeps the turn of a node whose delta has left early.
    deferred: BTreeMap<NodeId, Option<OrdersDelta>>,
    /// The keys of `deferred`, oldest first.
    turns: VecDeque<NodeId>,
}

impl Coalescer {
    /// Takes the deltas that `entries` caused, and returns those to send now.
    pub(super) fn push<'a>(
        &mut self,
        deltas: BTreeMap<NodeId, OrdersDelta>,
        entries: impl Iterator<Item = &'a AppliedEntry>,
    ) -> Vec<(NodeId, OrdersDelta)> {
        let may_wait = self.is_congested && entries.flat_map(|entry| &entry.changes).all(only_adds);
        let mut urgent = Vec::new();
        for (node, delta) in deltas {
            let delta = match self.take(node) {
                Some(earlier) => earlier.then(delta).expect("a session's deltas have no gap"),
                None => delta,
            };
            if !may_wait {
                urgent.push((node, delta));
            } else if self.deferred.insert(node, Some(delta)).is_none() {
                self.turns.push_back(node);
            }
        }
        urgent
    }

    /// After a plan: the deltas whose turn has come. Without congestion, that is all of them.
    pub(super) fn release(
        &mut self,
        is_congested: bool,
        limit: usize,
    ) -> Vec<(NodeId, OrdersDelta)> {
        self.is_congested = is_congested;
        let turns = std::iter::from_fn(|| self.turns.pop_front());
        let deltas = turns.filter_map(|node| Some((node, self.deferred.remove(&node)??)));
        deltas.take(if is_congested { limit } else { usize::MAX }).collect()
    }

    /// Removes the node's deferred delta.
    pub(super) fn take(&mut self, node: NodeId) -> Option<OrdersDelta> {
        self.deferred.get_mut(&node)?.take()
    }
}

/// Anything else may take a route away, and requests fail until the nodes know of it.
pub(super) fn only_adds(change: &ObjectChange) -> bool {
    let is_coming_up = |task: &Task| {
        task.desired <= Desired::Running
            && task.status.state <= TaskState::Running
            && !task.status.is_unready()
            && !task.status.container.as_ref().is_some_and(|container| container.failing)
    };
    match &change.task {
        Some(task) => task.after.as_deref().is_some_and(is_coming_up),
        None => change.kind == ChangeKind::Created,
    }
}
