//! Follows the runs of a scheduled service: when one starts, how it ends, and when it takes too long.

use std::collections::BTreeSet;

use model::api::Verdict;
use model::automation::{Overlap, Schedule};
use model::object::{
    ActiveRun, AutomationStatus, EndedRun, RunProblem, RunProblemKind, RunRecord, Service, Slot,
    SuccessfulRun, Task,
};
use model::reason::Reason;
use model::{Desired, Millis, TaskState, Timestamp};

use crate::command::Command;
use crate::english::{counted, duration};
use crate::progress::judge;
use crate::released::level2;
use crate::specs::replicas;
use crate::state::{State, is_live};

/// No run counts as hung or unplaced sooner.
const MIN_PATIENCE: Millis = Millis::from_secs(60);
/// How long a run of a rarer schedule may take, unless the last one was slow too.
const MAX_PERIOD: Millis = Millis::from_secs(86_400);
/// This many skipped runs in a row are a problem.
const MAX_SKIPPED: usize = 3;
/// Characters of a task's error that are kept.
const MAX_ERROR: usize = 300;

/// One look at a service's runs.
pub(super) struct RunMonitor<'a> {
    state: &'a State,
    service: &'a Service,
    schedule: &'a Schedule,
    now: Timestamp,
    /// With what this look has found.
    pub(super) record: RunRecord,
}

/// The command that stores `runs`, unless the service has them.
pub(super) fn store(service: &Service, runs: RunRecord) -> Option<Command> {
    let runs = (runs != RunRecord::default()).then(|| Box::new(runs));
    let (is_new, version) = (runs != service.automation.runs, service.meta.version);
    is_new.then_some(Command::RecordRuns { service: service.id, version, runs })
}

impl<'a> RunMonitor<'a> {
    /// `None` if the service's runs are not recorded.
    pub(super) fn new(state: &'a State, service: &'a Service, now: Timestamp) -> Option<Self> {
        let schedule = service.settings.schedule.as_deref()?;
        let record = service.automation.runs.as_deref().cloned().unwrap_or_default();
        (!level2::omits_run_records(state) && Schedule::runs_to_completion(&service.spec))
            .then_some(RunMonitor { state, service, schedule, now, record })
    }

    /// Notes the start or the end of a run. Returns its next deadline, which is `not_before` or later.
    pub(super) fn observe(&mut self, not_before: Timestamp) -> Option<Timestamp> {
        let Some(run) = self.record.current else {
            self.record.current = self.started();
            return None;
        };
        let tasks = self.tasks(run.id);
        if self.note_end(run, &tasks) {
            None
        } else if self.now < not_before {
            Some(not_before)
        } else {
            self.check_deadlines(run, &tasks)
        }
    }

    /// Counts the times that have passed without a run, for whatever reason.
    pub(super) fn count_skipped(&mut self) {
        let acted = AutomationStatus::of(self.service).at.unwrap_or(self.service.meta.updated_at);
        let started = self.record.current.map(|run| run.started_at);
        let since = started.or(self.record.last.map(|run| run.ended_at)).unwrap_or_default();
        let timetable = &self.schedule.timetable;
        let Some(first) = timetable.next_after(since.max(acted)) else { return };
        let times = std::iter::successors(Some(first), |at| timetable.next_after(*at));
        let queued = usize::from(self.schedule.overlap == Overlap::Queue);
        let skipped = times.take_while(|at| *at <= self.now).skip(queued).take(MAX_SKIPPED).count();
        self.record.skipped = self.record.skipped.max(skipped as u64);
        if skipped == MAX_SKIPPED && self.record.problem.is_none() {
            let why = match started {
                Some(_) => "an earlier run was still in progress",
                None => "they could not be started in time",
            };
            self.report(RunProblemKind::Skipped, first, None, why.to_owned());
        }
    }

    /// The run that the service's spec and status ask for.
    fn requested(&self) -> Option<u64> {
        let spec = &self.service.spec;
        match self.service.job {
            Some(_) => AutomationStatus::of(self.service).run,
            None => (replicas(spec) != Some(0)).then_some(spec.task_template.force_update),
        }
    }

    /// Whether a run other than `id` is requested. A rollback brings back a job's earlier request.
    fn is_superseded(&self, id: u64) -> bool {
        self.requested().is_some_and(|new| new > id || (new < id && self.service.job.is_none()))
    }

    /// Whether the planner still creates tasks for this run.
    fn is_planned(&self, id: u64) -> bool {
        self.requested() == Some(id) && self.service.job.is_none_or(|job| job.iteration == id)
    }

    fn tasks(&self, id: u64) -> Vec<&'a Task> {
        let service = self.service;
        let of_run = |task: &&Task| match service.job {
            Some(_) => task.job_iteration == id,
            None => {
                let template = service.templates.get(&task.template);
                task.desired <= Desired::Running
                    && template.is_some_and(|it| it.task.force_update == id)
            }
        };
        self.state.tasks_of(service.id).map(AsRef::as_ref).filter(of_run).collect()
    }

    fn started(&self) -> Option<ActiveRun> {
        let (id, service) = (self.requested()?, self.service);
        let is_new = self.record.last.is_none_or(|last| self.is_superseded(last.id));
        // A run that has ended goes on when a node joins and makes it up.
        let goes_on = !service.has_timed_out(id) && self.tasks(id).into_iter().any(is_live);
        // The upgrade may find a run whose tasks have been pruned since.
        let is_known = self.is_planned(id) || self.record.last.is_some();
        ((is_new && is_known) || goes_on).then(|| {
            let job = service.job.filter(|_| is_new);
            let started_at = job.map_or(self.now, |job| job.last_execution);
            ActiveRun { id, started_at, wanted: judge(self.state, service, self.now).wanted }
        })
    }

    /// Returns whether the run is over. Only completed tasks make it a success.
    fn note_end(&mut self, run: ActiveRun, tasks: &[&Task]) -> bool {
        if !self.is_superseded(run.id) && tasks.iter().copied().any(is_live) {
            return false;
        }
        let progress = self.is_planned(run.id).then(|| judge(self.state, self.service, self.now));
        let wanted = progress.as_ref().map_or(run.wanted, |it| it.wanted).max(1);
        let completed = tasks.iter().filter(|task| task.status.state == TaskState::Complete);
        let completed_slots: BTreeSet<Slot> = completed.clone().map(|task| task.slot).collect();
        let done = completed_slots.len() as u64;
        let failed = tasks.iter().copied().find(|task| {
            task.desired <= Desired::Running
                && matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
                && !completed_slots.contains(&task.slot)
        });
        if done >= wanted && failed.is_none() {
            // Nodes' clocks may be wrong.
            let at = completed
                .map(|task| task.status.since)
                .fold(run.started_at, Ord::max)
                .min(self.now);
            let last_success = Some(SuccessfulRun { at, took: at.since(run.started_at) });
            self.record = RunRecord { last_success, ..RunRecord::default() };
            self.end(run, None);
            return true;
        }
        let count = format!("{done} of {} completed", counted(wanted, "task"));
        let (kind, detail) = match (progress.map(|it| it.verdict), failed) {
            (Some(Verdict::Waiting), _) => return false,
            (_, Some(task)) => (RunProblemKind::Failed, self.error(task)),
            (Some(Verdict::Converged), None) => {
                (RunProblemKind::Unplaced, "no node suits it".to_owned())
            }
            (Some(_), None) => (RunProblemKind::Failed, count),
            (None, None) => (RunProblemKind::Interrupted, count),
        };
        self.report(kind, run.started_at, failed, detail);
        self.end(run, Some(kind));
        true
    }

    fn check_deadlines(&mut self, run: ActiveRun, tasks: &[&Task]) -> Option<Timestamp> {
        let live = || tasks.iter().copied().filter(|task| is_live(task));
        let running = live().find(|task| task.status.state == TaskState::Running);
        let unplaced = live().filter(|_| running.is_none()).find_map(|task| {
            let reason = task.waiting.as_ref()?;
            matches!(reason, Reason::NoSuitableNode { .. } | Reason::NoAddress { .. }).then(|| {
                crate::volumes::waiting_text(self.state, task, reason)
                    .unwrap_or_else(|| reason.to_string())
            })
        });
        let limit = self.schedule.timeout.unwrap_or_else(|| self.default_timeout(run));
        let age = self.now.since(run.started_at);
        let is_reported = self.record.problem.as_ref().is_some_and(|problem| {
            problem.at == run.started_at
                && matches!(problem.kind, RunProblemKind::Hung | RunProblemKind::Unplaced)
        });
        if age >= limit && self.schedule.timeout.is_some() {
            let why = unplaced.map(|reason| format!("; {reason}")).unwrap_or_default();
            let detail = format!("its limit was {}{why}", duration(limit));
            self.report(RunProblemKind::TimedOut, run.started_at, running, detail);
            self.end(run, Some(RunProblemKind::TimedOut));
        } else if let Some(reason) = unplaced.filter(|_| age >= MIN_PATIENCE && !is_reported) {
            self.report(RunProblemKind::Unplaced, run.started_at, None, reason);
        } else if age >= limit && !is_reported {
            let detail = format!("it had not ended after {}", duration(limit));
            self.report(RunProblemKind::Hung, run.started_at, running, detail);
        }
        let deadlines = [MIN_PATIENCE, limit].map(|span| run.started_at + span);
        deadlines.into_iter().filter(|at| *at > self.now).min()
    }

    /// How long a run without a time limit may take before it counts as hung.
    fn default_timeout(&self, run: ActiveRun) -> Millis {
        let timetable = &self.schedule.timetable;
        let next = timetable.next_after(run.started_at);
        let period = next.and_then(|next| Some(timetable.next_after(next)?.since(next)));
        let usual = self.record.last_success.map_or(0, |success| success.took.0);
        period
            .unwrap_or(MAX_PERIOD)
            .clamp(MIN_PATIENCE, MAX_PERIOD)
            .max(Millis(usual.saturating_mul(2)))
    }

    fn error(&self, task: &Task) -> String {
        let error = task.status.error.trim().trim_start_matches("task: ");
        let error: String = error.chars().take(MAX_ERROR).collect();
        match self.state.node_of(task) {
            Some(node) => format!("{error} on {}", node.description.hostname),
            None => error,
        }
    }

    fn report(&mut self, kind: RunProblemKind, at: Timestamp, task: Option<&Task>, detail: String) {
        self.record.problem = Some(RunProblem { kind, at, task: task.map(|task| task.id), detail });
    }

    fn end(&mut self, run: ActiveRun, failure: Option<RunProblemKind>) {
        self.record.current = None;
        self.record.last = Some(EndedRun { id: run.id, ended_at: self.now, failure });
    }
}
