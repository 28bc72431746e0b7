//! Starts the runs of scheduled services when they are due, and has their outcomes recorded.

use std::collections::BTreeMap;

use model::api::Verdict;
use model::automation::{Overlap, Schedule};
use model::object::{AutomationStatus, Service};
use model::{Millis, ServiceId, Timestamp};

use super::runs::{self, RunMonitor};
use super::{if_valid, step};
use crate::command::{AppliedEntry, Command, ObjectRef, StepAction};
use crate::plan::Timers;
use crate::progress::judge;
use crate::specs::replicas;
use crate::state::{State, is_live};

/// A run that starts within this time is not late. It covers an election.
const ON_TIME: Millis = Millis::from_secs(15);
/// When a run is proposed again if a user's write or an election came between.
const RETRY: Millis = Millis::from_secs(1);
/// Services that one call looks at; many schedules name midnight.
const MAX_PER_CALL: usize = 64;
/// Skipped runs are counted up to this number.
const MAX_COUNTED: usize = 100;
/// A look at a service visits all its tasks, so the next one waits a millisecond for this many.
const TASKS_PER_MILLI: usize = 20;

/// The leader's timers for schedules.
#[derive(Debug, Default)]
pub struct Schedules {
    timers: Timers,
    known: BTreeMap<ServiceId, Tracked>,
    /// When this leader first planned.
    began: Option<Timestamp>,
}

#[derive(Debug, Default)]
struct Tracked {
    /// Runs up to this time are skipped. `None` until this leader has looked at the service.
    skipped_until: Option<Timestamp>,
    /// A change of a task causes no look before this time.
    quiet_until: Timestamp,
}

impl Schedules {
    /// Starts with every scheduled service.
    #[must_use]
    pub fn new(state: &State) -> Schedules {
        let mut schedules = Schedules::default();
        for service in state.services().filter(|it| has_runs(it)) {
            schedules.wake(service.id, Timestamp(0));
        }
        schedules
    }

    /// Notes an applied entry, which `state` includes.
    pub fn note(&mut self, state: &State, applied: &AppliedEntry) {
        for change in &applied.changes {
            if let ObjectRef::Service(id) = change.object {
                let is_set = state.service(id).is_some_and(|s| s.settings.is_scheduled);
                if is_set || self.known.contains_key(&id) {
                    self.wake(id, Timestamp(0));
                }
            } else if let Some(task) = &change.task
                && let Some(known) = self.known.get(&task.service)
            {
                let at = known.quiet_until;
                self.wake(task.service, at);
            } else if change.object == ObjectRef::Cluster {
                // The feature level may have risen.
                for id in Vec::from_iter(self.known.keys().copied()) {
                    self.wake(id, Timestamp(0));
                }
            }
        }
    }

    /// When [`Schedules::plan`] has work.
    #[must_use]
    pub fn wake_at(&self) -> Option<Timestamp> {
        self.timers.first()
    }

    /// The commands that start runs and record their outcomes now.
    #[must_use]
    pub fn plan(&mut self, state: &State, now: Timestamp) -> Vec<Command> {
        let mut commands = Vec::new();
        // A run may have ended in time while no leader took reports.
        let reported_by = *self.began.get_or_insert(now) + ON_TIME;
        for _ in 0..MAX_PER_CALL {
            let Some(id) = self.timers.pop_due(now) else { break };
            let Some(service) = state.live_service(id).filter(|it| has_runs(it)) else {
                self.known.remove(&id);
                continue;
            };
            let (command, next) =
                self.known.entry(id).or_default().look(state, service, now, reported_by);
            if let Some(command) = command {
                commands.push(command);
                self.wake(id, now + RETRY);
            } else if let Some(next) = next {
                self.wake(id, next);
            }
        }
        commands
    }

    fn wake(&mut self, id: ServiceId, at: Timestamp) {
        self.known.entry(id).or_default();
        self.timers.set(id, at);
    }
}

impl Tracked {
    /// What to write now, or else when to look again.
    fn look(
        &mut self,
        state: &State,
        service: &Service,
        now: Timestamp,
        reported_by: Timestamp,
    ) -> (Option<Command>, Option<Timestamp>) {
        self.quiet_until =
            now + Millis((state.tasks_of(service.id).count() / TASKS_PER_MILLI) as u64);
        let mut monitor = RunMonitor::new(state, service, now);
        let deadline = monitor.as_mut().and_then(|monitor| monitor.observe(reported_by));
        // The outcome of a run is written before the next one makes its tasks history.
        let record = monitor.as_ref().map(|it| it.record.clone()).unwrap_or_default();
        if let Some(command) = runs::store(service, record) {
            return (Some(command), None);
        }
        let Some(schedule) = service.settings.schedule.as_deref().filter(|it| !it.paused) else {
            return (None, deadline);
        };
        let command = self.decide(state, service, schedule, now).or_else(|| {
            let mut monitor = monitor?;
            monitor.count_skipped();
            // Another program has its own clock and time zone.
            runs::store(service, monitor.record)
                .filter(|_| external_scheduler(state, schedule).is_none())
        });
        (command, deadline.into_iter().chain(schedule.timetable.next_after(now)).min())
    }

    /// The command that starts a run, if one should start now.
    fn decide(
        &mut self,
        state: &State,
        service: &Service,
        schedule: &Schedule,
        now: Timestamp,
    ) -> Option<Command> {
        let last = AutomationStatus::of(service).at.unwrap_or(service.meta.updated_at);
        // An earlier leader skipped what was due before the last run ended. Only here do the
        // clocks of nodes count.
        let skipped_until = *self.skipped_until.get_or_insert_with(|| {
            let ends = state.tasks_of(service.id).map(|task| task.status.since.min(now));
            ends.max().filter(|_| schedule.overlap == Overlap::Skip).unwrap_or_default()
        });
        let too_late = schedule.catch_up.map_or(Timestamp(0), |limit| now - limit.max(ON_TIME));
        let since = last.max(skipped_until).max(too_late);
        let due = schedule.timetable.next_after(since).filter(|due| *due <= now)?;
        let overlaps = is_running(state, service);
        if overlaps && schedule.overlap == Overlap::Queue {
            return None;
        }
        if (overlaps && schedule.overlap == Overlap::Skip)
            || external_scheduler(state, schedule).is_some()
        {
            self.skipped_until = Some(now);
            return None;
        }
        let mut message = message(schedule, last, due, now);
        if overlaps {
            message.push_str("; it replaces a run that had not finished");
        }
        let replicas = replicas(&service.spec).and(schedule.cronjob_replicas);
        // A spec that would be refused waits for its next time.
        if_valid(state, service, step(service, StepAction::StartRun { replicas }, message, now))
    }
}

fn has_runs(service: &Service) -> bool {
    service.settings.is_scheduled || service.automation.runs.is_some()
}

fn message(schedule: &Schedule, last: Timestamp, due: Timestamp, now: Timestamp) -> String {
    let timetable = &schedule.timetable;
    let started = if now.since(due) > ON_TIME {
        format!("started a run late; it was due at {}", timetable.show(due))
    } else {
        "started a scheduled run".to_owned()
    };
    let times = std::iter::successors(timetable.next_after(last), |at| timetable.next_after(*at));
    match times.take_while(|at| *at <= now).skip(1).take(MAX_COUNTED).count() {
        0 => started,
        MAX_COUNTED => format!("{started} ({MAX_COUNTED} or more skipped since the last one)"),
        count => format!("{started} ({count} skipped since the last one)"),
    }
}

/// Whether a run of a scheduled service is in progress.
#[must_use]
pub fn is_running(state: &State, service: &Service) -> bool {
    let mut tasks = state.tasks_of(service.id).filter(|task| !state.is_unreachable_global(task));
    tasks.any(|task| is_live(task))
        || (service.job.is_some()
            && judge(state, service, state.clock()).verdict == Verdict::Waiting)
}

/// The swarm-cronjob service that starts the runs of this schedule. We would start each again.
#[must_use]
pub fn external_scheduler<'a>(state: &'a State, schedule: &Schedule) -> Option<&'a Service> {
    schedule.cronjob_replicas?;
    state.live_services().map(AsRef::as_ref).find(|service: &&Service| {
        let container = service.spec.task_template.container_spec.as_ref();
        container.is_some_and(|container| container.image.contains("swarm-cronjob"))
            && replicas(&service.spec) != Some(0)
    })
}
