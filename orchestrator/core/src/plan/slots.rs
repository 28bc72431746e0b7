//! The tasks of a service, grouped by slot.

use std::sync::Arc;

use model::TaskState;
use model::lifecycle::Desired;
use model::object::{Slot, Task, TemplateVersion};
use model::reason::Reason;

/// One slot: all its tasks on record, oldest first.
pub(super) struct SlotView<'a> {
    pub(super) slot: Slot,
    pub(super) tasks: Vec<&'a Task>,
}

/// Groups tasks that are ordered by slot.
pub(super) fn views<'a>(tasks: impl Iterator<Item = &'a Arc<Task>>) -> Vec<SlotView<'a>> {
    let mut views: Vec<SlotView<'_>> = Vec::new();
    for task in tasks {
        match views.last_mut() {
            Some(view) if view.slot == task.slot => view.tasks.push(task),
            Some(_) | None => views.push(SlotView { slot: task.slot, tasks: vec![task] }),
        }
    }
    views
}

/// The task was lost with its node. A task that had already ended never counts as lost.
pub(super) fn is_lost(task: &Task) -> bool {
    task.status.state == TaskState::Orphaned
}

/// It ended, and its restart policy starts no other.
pub(super) fn is_given_up(task: &Task) -> bool {
    matches!(task.waiting, Some(Reason::RestartsExhausted { .. }))
}

/// The task ended, and a later plan recorded why it has no successor. A reason from before it ended
/// (a delay or a dependency) does not count.
pub(super) fn is_dealt_with(task: &Task) -> bool {
    let held = matches!(task.waiting, Some(Reason::UpdateInProgress | Reason::UpdatePaused));
    held || is_given_up(task)
}

/// The task has a node and may run.
pub(super) fn is_released(task: &Task) -> bool {
    task.node.is_some() && task.desired == Desired::Running
}

pub(super) fn wanted(task: &Task) -> bool {
    task.desired <= Desired::Running
}

impl<'a> SlotView<'a> {
    /// Wanted and not ended, oldest first: one, or two during a start-first replacement.
    pub(super) fn live(&self) -> impl DoubleEndedIterator<Item = &'a Task> {
        self.tasks.iter().copied().filter(|t| crate::state::is_live(t))
    }

    /// The newest task that ended unexpectedly and has not been handled; else one whose restart
    /// policy is exhausted.
    pub(super) fn ended(&self) -> Option<&'a Task> {
        let ended = self.tasks.iter().rev().copied();
        let mut ended = ended.filter(|t| wanted(t) && t.status.state.is_terminal());
        ended.clone().find(|t| !is_given_up(t)).or_else(|| ended.next())
    }

    /// A task is still stopping.
    pub(super) fn is_leaving(&self) -> bool {
        self.tasks.iter().any(|t| !wanted(t) && !t.status.state.is_terminal())
    }

    /// The slot counts as one of the service's.
    pub(super) fn is_held(&self) -> bool {
        self.tasks.iter().any(|t| wanted(t))
    }

    /// The slot had a task of another template. A task that was never assigned does not count.
    pub(super) fn is_replaced(&self, current: TemplateVersion) -> bool {
        self.tasks.iter().any(|t| t.template != current && t.node.is_some())
    }

    /// A task of the slot has run.
    pub(super) fn has_run(&self) -> bool {
        self.tasks.iter().any(|t| t.has_run())
    }

    /// A predecessor of the task has run: in this run of a job, and since the slot was last added.
    pub(super) fn has_run_before(&self, task: &Task) -> bool {
        let follows = |t: &&&Task| {
            t.job_iteration == task.job_iteration && t.desired < Desired::Remove && t.has_run()
        };
        task.has_run() || self.tasks.iter().any(|t| follows(&t))
    }

    /// Whether `a` was created before `b`.
    pub(super) fn is_older(&self, a: &Task, b: &Task) -> bool {
        let at = |task: &Task| self.tasks.iter().position(|t| t.id == task.id);
        at(a) < at(b)
    }
}
