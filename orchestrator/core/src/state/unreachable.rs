//! Tasks on nodes that are down: their status is the last that was heard, and may be out of date.

use std::sync::Arc;

use model::ServiceId;
use model::object::{NodeState, Slot, Task};

use super::State;
use super::read::with_any_id;

pub(super) fn is_down(state: NodeState) -> bool {
    matches!(state, NodeState::Down | NodeState::Disconnected)
}

impl State {
    /// The task has not ended, and its node is down. Nobody knows whether it runs.
    #[must_use]
    pub fn is_unreachable(&self, task: &Task) -> bool {
        !task.status.state.is_terminal()
            && task.node.is_some_and(|node| self.index.down_nodes.contains(&node))
    }

    /// No agent can be told about the task: it has no node, or that is down.
    pub(crate) fn is_out_of_reach(&self, task: &Task) -> bool {
        self.node_of(task).is_none_or(|node| is_down(node.status.state))
    }

    /// Nothing waits for such a task: a global service or job has no slot on a node that is down.
    #[must_use]
    pub fn is_unreachable_global(&self, task: &Task) -> bool {
        matches!(task.slot, Slot::Node(_)) && self.is_unreachable(task)
    }

    /// The task is running and ready, on a node that is not down.
    #[must_use]
    pub fn serves(&self, task: &Task) -> bool {
        task.status.serves() && !self.is_unreachable(task)
    }

    /// The service's [unreachable](Self::is_unreachable) tasks.
    pub fn unreachable_tasks(&self, service: ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        self.index.unreachable.range(with_any_id(service)).filter_map(|key| self.tasks.get(&key.1))
    }

    /// The service of each unreachable task.
    pub(crate) fn unreachable_services(&self) -> impl Iterator<Item = ServiceId> {
        self.index.unreachable.iter().map(|(service, _)| *service)
    }
}
