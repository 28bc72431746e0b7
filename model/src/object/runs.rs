//! What the managers record about the runs of a scheduled service.

use serde::{Deserialize, Serialize};

use crate::{Millis, TaskId, Timestamp};

/// The runs of a service. Updates, rollbacks and the pruning of tasks leave it as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunRecord {
    pub current: Option<ActiveRun>,
    pub last: Option<EndedRun>,
    pub last_success: Option<SuccessfulRun>,
    /// The most runs in a row that were skipped since the last success, until that is a problem.
    pub skipped: u64,
    /// Only a successful run clears it.
    pub problem: Option<RunProblem>,
}

/// A run in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActiveRun {
    /// A job's iteration; of any other service, its count of forced updates.
    pub id: u64,
    pub started_at: Timestamp,
    /// The tasks that had to complete when it started.
    pub wanted: u64,
}

/// A run that is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedRun {
    pub id: u64,
    /// When the leader saw that it had ended.
    pub ended_at: Timestamp,
    /// `None` if it succeeded.
    pub failure: Option<RunProblemKind>,
}

/// A run whose tasks all completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuccessfulRun {
    pub at: Timestamp,
    pub took: Millis,
}

/// Why a schedule needs attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunProblem {
    pub kind: RunProblemKind,
    /// When the run started, or the first skipped one was due.
    pub at: Timestamp,
    /// The task whose log may tell more. It may have been pruned.
    pub task: Option<TaskId>,
    /// For people.
    pub detail: String,
}

/// What went wrong with a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunProblemKind {
    Failed,
    TimedOut,
    /// An update or the next run ended it.
    Interrupted,
    /// It has no time limit, and takes far longer than expected.
    Hung,
    Unplaced,
    Skipped,
}

impl RunProblemKind {
    /// Its name in the API, in events and in lists.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            RunProblemKind::Failed => "failed",
            RunProblemKind::TimedOut => "timed-out",
            RunProblemKind::Interrupted => "interrupted",
            RunProblemKind::Hung => "hung",
            RunProblemKind::Unplaced => "unplaced",
            RunProblemKind::Skipped => "skipped",
        }
    }
}

impl super::Service {
    /// Whether the last run of this job was that of `iteration`, and exceeded its time limit.
    #[must_use]
    pub fn has_timed_out(&self, iteration: u64) -> bool {
        let last = self.automation.runs.as_ref().and_then(|runs| runs.last);
        last.is_some_and(|run| run.id == iteration && run.failure == Some(RunProblemKind::TimedOut))
    }

    /// The scheduled run whose end has not been recorded yet.
    #[must_use]
    pub fn current_run(&self) -> Option<ActiveRun> {
        self.automation.runs.as_ref()?.current
    }

    /// What has gone wrong since the last successful run.
    #[must_use]
    pub fn run_problem(&self) -> Option<&RunProblem> {
        self.automation.runs.as_ref()?.problem.as_ref()
    }

    /// When a scheduled run last succeeded.
    #[must_use]
    pub fn last_success(&self) -> Option<Timestamp> {
        Some(self.automation.runs.as_ref()?.last_success?.at)
    }
}
