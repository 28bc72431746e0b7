//! The steps that the worker plans, and their outcomes.

use model::{Millis, TaskId};

use super::observed::Observed;

/// One thing to do for one task. At most one is in flight for a task at any time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskEffect {
    pub task: TaskId,
    pub step: TaskStep,
}

/// An action on a task. Every step is idempotent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskStep {
    /// Inspect the container.
    Inspect,
    /// Have the image here.
    Pull,
    /// Create networks, secret and config files, and the container. The image is present.
    Create,
    /// Start the container.
    Start { container: String },
    /// Run one of the spec's hooks inside the container and wait for its end.
    Hook { container: String, hook: HookPoint },
    /// Wait until the ingress has no connection to the task, or for `limit`.
    Drain { limit: Millis },
    /// Send the stop signal, wait for the grace period, kill. Without a grace, the container's own.
    Stop { container: String, grace: Option<Millis> },
    /// Kill at once: stopping has not helped.
    Kill { container: String },
    /// Move the data of a database from the anonymous volumes of its ended container to named ones,
    /// and the journals of SQLite files to the host. Mark what has replaced its mounts as stale.
    KeepData { container: String },
    /// Remove the container, its anonymous volumes and its secret and config files.
    Remove { container: Option<String> },
    /// Cancel the pull in flight; it ends with [`StepOutcome::Abandoned`].
    Abandon,
}

/// Which hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HookPoint {
    PostStart(usize),
    PreStop(usize),
}

/// How a step ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepOutcome {
    /// Done, with the container's new state if the step inspected it.
    Done(Option<Observed>),
    /// The engine refused, for the reason it gave; nothing was changed.
    Refused(String),
    /// No response, or the engine is unreachable: the outcome is unknown.
    Unknown(String),
    /// A pull was cancelled because its task is no longer wanted.
    Abandoned,
}

impl TaskStep {
    /// A lower-case verb for logs.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            TaskStep::Inspect => "inspect",
            TaskStep::Pull => "pull",
            TaskStep::Create => "create",
            TaskStep::Start { .. } => "start",
            TaskStep::Hook { .. } => "hook",
            TaskStep::Drain { .. } => "drain",
            TaskStep::Stop { .. } => "stop",
            TaskStep::Kill { .. } => "kill",
            TaskStep::KeepData { .. } => "keep-data",
            TaskStep::Remove { .. } => "remove",
            TaskStep::Abandon => "abandon",
        }
    }
}
