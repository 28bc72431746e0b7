//! The observed state of a task's container: unknown, absent, or present with its status.

use model::object::ContainerStatus;
use model::spec::PortConfig;
use serde::{Deserialize, Serialize};

use super::mount::WritableMount;

/// Whether a container exists. An unknown one is inspected before any other step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Observed {
    /// Not inspected yet, the engine is unreachable, or a step ended without a response.
    #[default]
    Unknown,
    /// The engine reported that there is none.
    Absent,
    /// The engine described it.
    Present(ObservedContainer),
}

/// A container as the engine described it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedContainer {
    /// The engine's id.
    pub id: String,
    pub phase: ContainerPhase,
    /// Host-mode ports as the engine opened them.
    pub ports: Vec<PortConfig>,
    /// Its last health check failed, or none has passed yet.
    pub failing: bool,
    /// Describes how the container deviates from its spec; usually empty.
    pub warning: String,
    /// It has started without a change of the project's files.
    pub lacks_changes: bool,
    /// The directories of the host that were created for it.
    pub created_directories: Vec<String>,
    pub writable_mounts: Vec<WritableMount>,
    /// The paths of its [anonymous volumes](model::anonymous).
    pub anonymous_volumes: Vec<String>,
}

/// Where a container is in its life.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContainerPhase {
    /// Created, never started.
    Created,
    /// Its first process runs (a paused one counts as running).
    Running { pid: i64, health: ContainerHealth },
    /// Its first process has ended.
    Ended(ContainerExit),
}

/// The status of the container's health check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ContainerHealth {
    /// It has none: running is healthy.
    #[default]
    Unchecked,
    /// The first process is still the gate, or has exited without the engine's notice.
    Gated,
    /// No verdict yet.
    Starting,
    Healthy,
    /// As many checks in a row have failed as its retries allow.
    Unhealthy {
        /// The output of the last check.
        output: String,
    },
}

/// How a container's first process ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerExit {
    pub code: i64,
    /// The engine's own words, when it has any.
    pub error: String,
    pub out_of_memory: bool,
    /// Stopped together with its engine or host: it did not exit on its own, whatever the exit code.
    #[serde(default)]
    pub interrupted: bool,
    /// Someone asked it to terminate, as `docker stop` does.
    #[serde(default)]
    pub terminated: bool,
}

impl Observed {
    pub(super) fn is_created(&self) -> bool {
        matches!(self, Observed::Present(it) if it.phase == ContainerPhase::Created)
    }

    /// The container with its process and health, if it runs.
    pub(super) fn running(&self) -> Option<(&ObservedContainer, i64, &ContainerHealth)> {
        let Observed::Present(container) = self else { return None };
        let ContainerPhase::Running { pid, health } = &container.phase else { return None };
        Some((container, *pid, health))
    }
}

impl ObservedContainer {
    /// A description for the task's status.
    #[must_use]
    pub fn status(&self) -> ContainerStatus {
        let (pid, exit_code) = match &self.phase {
            ContainerPhase::Created => (0, None),
            ContainerPhase::Running { pid, .. } => (*pid, None),
            ContainerPhase::Ended(exit) => (0, Some(exit.code)),
        };
        let is_volume = |mount| matches!(mount, &WritableMount::Volume(_));
        ContainerStatus {
            id: self.id.clone(),
            pid,
            exit_code,
            failing: self.failing,
            has_writable_volume: self.writable_mounts.iter().any(is_volume),
            warning: self.warning.clone(),
            lacks_changes: self.lacks_changes,
            created_directories: self.created_directories.clone(),
            ..ContainerStatus::default()
        }
    }
}

impl ContainerExit {
    /// The error message, in Docker's wording; empty for exit code 0.
    #[must_use]
    pub fn complaint(&self) -> String {
        if self.code == 0 && !self.out_of_memory {
            return String::new();
        }
        let mut text = format!("task: non-zero exit ({})", self.code);
        if self.out_of_memory {
            text.push_str(": killed because it ran out of memory");
        }
        // The exit codes of shells and `docker run`.
        let by_code = match self.code {
            126 => "command cannot be executed",
            127 => "command not found",
            _ => "",
        };
        let why = if self.error.is_empty() { by_code } else { &self.error };
        if why.is_empty() { text } else { format!("{text}: {why}") }
    }
}
