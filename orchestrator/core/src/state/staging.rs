//! The room that a staged task shares with the tasks that it replaces.
//!
//! It starts only when they have ended, so it may have their ports and reservations. Against all
//! other tasks, both count.

use std::sync::Arc;

use model::object::{Slot, Task};
use model::{Desired, NodeId, ServiceId, TaskId};

use super::{Claim, NodeUse, State};

impl State {
    /// The tasks of a slot that have not ended and are older than `task`, or than a new one.
    pub(crate) fn predecessors(
        &self,
        service: ServiceId,
        slot: Slot,
        task: Option<TaskId>,
    ) -> impl Iterator<Item = &Arc<Task>> {
        let older = self.tasks_in(service, slot).take_while(move |other| Some(other.id) != task);
        older.filter(|other| !other.status.state.is_terminal())
    }

    pub(crate) fn claim_of(&self, task: &Task) -> Claim {
        self.template_of(task).map(|template| Claim::of(template)).unwrap_or_default()
    }

    /// The node's usage, and the service's live tasks there, that count against placing the task.
    pub(super) fn usage_against(&self, task: &Task, node: NodeId) -> (Arc<NodeUse>, u32) {
        let (mut used, mut live) = (self.node_use(node), self.tally(task.service, node).live);
        if task.is_staged {
            let older = self.predecessors(task.service, task.slot, Some(task.id));
            for old in older.filter(|old| old.node == Some(node)) {
                Arc::make_mut(&mut used).remove(&self.claim_of(old));
                live = live.saturating_sub(u32::from(old.desired <= Desired::Running));
            }
        }
        (used, live)
    }

    /// The node's usage by the tasks that may be running.
    pub(super) fn unstaged_use(&self, node: NodeId) -> Arc<NodeUse> {
        let mut used = self.node_use(node);
        for task in self.tasks_on(node).filter(|t| t.is_staged && !t.status.state.is_terminal()) {
            Arc::make_mut(&mut used).remove(&self.claim_of(task));
        }
        used
    }
}
