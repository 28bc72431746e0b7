//! Counts of a service's tasks, so that listing services does not visit their tasks.

use model::TaskState;
use model::lifecycle::Desired;
use model::object::Task;

/// The tasks of a service, or of one run of a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskCounts {
    /// Not told to stop, whether or not they have ended.
    pub wanted: u32,
    /// Wanted, running and ready.
    pub serving: u32,
    /// Ended with exit code 0.
    pub completed: u32,
    /// Both wanted and completed.
    pub wanted_completed: u32,
}

impl TaskCounts {
    /// What one task contributes.
    pub(super) fn of(task: &Task) -> TaskCounts {
        let is_wanted = task.desired <= Desired::Running;
        let has_completed = task.status.state == TaskState::Complete;
        TaskCounts {
            wanted: is_wanted.into(),
            serving: (is_wanted && task.status.serves()).into(),
            completed: has_completed.into(),
            wanted_completed: (is_wanted && has_completed).into(),
        }
    }

    /// These counts, with the contribution `new` in place of `old`.
    pub(super) fn replace(self, old: TaskCounts, new: TaskCounts) -> TaskCounts {
        TaskCounts {
            wanted: self.wanted + new.wanted - old.wanted,
            serving: self.serving + new.serving - old.serving,
            completed: self.completed + new.completed - old.completed,
            wanted_completed: self.wanted_completed + new.wanted_completed - old.wanted_completed,
        }
    }
}
