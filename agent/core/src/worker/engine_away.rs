//! What the worker knows of a task while its engine says nothing.
//!
//! A process that runs is left alone. One that is gone gets no traffic, and after a limit its task ends,
//! so that another node can run it. So does a task that cannot be started.

use model::wire::session::TaskReport;
use model::{Millis, TaskId, TaskState, Timestamp, legacy_status};

use super::task::TaskProgress;
use super::{ContainerPhase, Observed, Worker};

/// A working engine reports an exit sooner, with its code.
const NOTICE: Millis = Millis(500);
/// Longer than an engine takes to restart.
const LIMIT: Millis = Millis::from_secs(30);

/// What one task waits for the engine with.
#[derive(Debug, Default)]
pub(super) struct EngineAway {
    /// A process that has ended, and when.
    exit: Option<(i64, Timestamp)>,
    is_exit_reported: bool,
    /// Since when it could not be started.
    stranded_since: Option<Timestamp>,
}

/// The first process of a container whose task has not ended.
#[derive(Debug)]
pub struct TaskProcess<'a> {
    pub task: TaskId,
    pub container: &'a str,
    pub pid: i64,
    /// See [`Worker::process_seen`].
    pub was_seen: bool,
}

impl Worker {
    /// The processes to watch.
    pub fn processes(&self) -> impl Iterator<Item = TaskProcess<'_>> {
        self.tasks.iter().filter(|(_, it)| !it.kept.state.is_terminal()).filter_map(|(task, it)| {
            let container = it.kept.container.as_ref().filter(|container| container.pid > 0)?;
            Some(TaskProcess {
                task: *task,
                container: &container.id,
                pid: container.pid,
                was_seen: it.kept.is_process_visible,
            })
        })
    }

    /// The kernel shows the task's process. An engine in another PID namespace hides it.
    pub fn process_seen(&mut self, task: TaskId) {
        self.tasks.entry(task).and_modify(|it| it.kept.is_process_visible = true);
    }

    /// The kernel says that the process has ended.
    pub fn process_ended(&mut self, task: TaskId, pid: i64, now: Timestamp) {
        self.tasks.entry(task).and_modify(|it| it.away.exit = Some((pid, now)));
    }
}

impl TaskProgress {
    /// When the kernel saw the process end. A busy engine says so only seconds later.
    pub(super) fn exited_at(&self) -> Option<Timestamp> {
        let container = self.kept.container.as_ref().filter(|_| !self.kept.state.is_terminal())?;
        self.away.exit.filter(|(pid, _)| [*pid, 0].contains(&container.pid)).map(|(_, at)| at)
    }

    /// Returns when to look again. `is_stranded`: the engine is away, and all containers were known.
    pub(super) fn without_engine(
        &mut self,
        is_stranded: bool,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let is_explained = matches!(&self.observed, Observed::Present(it) if matches!(it.phase, ContainerPhase::Ended(_)));
        let exit =
            self.exited_at().filter(|_| self.kept.container.as_ref().is_some_and(|it| it.pid > 0));
        let is_reported = exit.is_some_and(|at| at + NOTICE <= now);
        self.dirty |=
            std::mem::replace(&mut self.away.is_exit_reported, is_reported) != is_reported;
        let is_stranded = is_stranded && self.kept.state < TaskState::Starting;
        self.away.stranded_since = self.away.stranded_since.or(Some(now)).filter(|_| is_stranded);
        let since = exit.filter(|_| !is_explained).or(self.away.stranded_since)?;
        if since + LIMIT <= now {
            self.end(TaskState::Shutdown, "its engine does not respond", "", now);
            return None;
        }
        Some(since + if exit.is_some() && !is_reported { NOTICE } else { LIMIT })
    }

    pub(super) fn with_exit(&self, mut report: TaskReport) -> TaskReport {
        if self.away.is_exit_reported && report.state == TaskState::Running {
            report.message = legacy_status::not_ready_message(legacy_status::PROCESS_ENDED);
            report.not_ready = Some(legacy_status::PROCESS_ENDED.to_owned());
        }
        report
    }
}
