//! Commands about repositories and volume operations.

use model::Timestamp;
use model::object::{OperationOutcome, OperationSpec, OperationStep, Replica, RepositorySpec};
use serde::{Deserialize, Serialize};

use super::Command;

/// One change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeChange {
    SetRepository(RepositorySpec),
    RemoveRepository(String),
    /// The repository of this name was created anew at its address.
    ForgetBackups(String),
    /// A recovery has found snapshots of these times: the newest good one, and the newest verified one.
    InheritBackups(Vec<(Replica, Timestamp, Option<Timestamp>)>),
    /// Queues an operation, unless an equal one is under way. The response's id is its number.
    Begin(OperationSpec),
    /// The same for a part of `parent`. Refused unless that is still at this step.
    BeginChild {
        parent: u64,
        step: OperationStep,
        spec: OperationSpec,
    },
    /// Refused unless the operation is still at this step.
    Step {
        number: u64,
        step: OperationStep,
        result: StepResult,
    },
}

/// What has become of a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepResult {
    /// The next phase begins. After the last, the node has cleaned up.
    Done(OperationOutcome),
    /// The step goes on, with or without an obstacle.
    Waiting(Option<String>),
    /// The services start again, and so does the operation.
    Retry(String),
    Failed(String),
    Cancelled,
}

impl From<VolumeChange> for Command {
    fn from(change: VolumeChange) -> Command {
        Command::Volumes(Box::new(change))
    }
}
