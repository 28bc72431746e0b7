//! Starts the runs of scheduled services when they are due.

use std::collections::{BTreeMap, BTreeSet};

use model::api::Verdict;
use model::automation::{Overlap, Schedule};
use model::object::{AutomationStatus, Service};
use model::{Desired, Millis, ServiceId, Timestamp};

use super::{if_valid, replicas, step};
use crate::State;
use crate::command::{AppliedEntry, Command, ObjectRef, StepAction};
use crate::progress::judge;

/// A run that starts within this time is not late. It covers an election.
const ON_TIME: Millis = Millis::from_secs(15);
/// When a run is proposed again if a user's write or an election came between.
const RETRY: Millis = Millis::from_secs(1);
/// Services that one call looks at; many schedules name midnight.
const MAX_PER_CALL: usize = 64;
/// Skipped runs are counted up to this number.
const MAX_COUNTED: usize = 100;

/// The leader's timers for schedules.
#[derive(Debug, Default)]
pub struct Schedules {
    timers: BTreeSet<(Timestamp, ServiceId)>,
    known: BTreeMap<ServiceId, Tracked>,
}

#[derive(Debug, Default)]
struct Tracked {
    wake_at: Timestamp,
    /// Runs up to this time are skipped. `None` until this leader has looked at the service.
    skipped_until: Option<Timestamp>,
    is_queued: bool,
}

impl Schedules {
    /// Starts with every scheduled service.
    #[must_use]
    pub fn new(state: &State) -> Schedules {
        let mut schedules = Schedules::default();
        for service in state.services().filter(|service| service.settings.is_scheduled) {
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
                && self.known.get(&task.service).is_some_and(|known| known.is_queued)
            {
                self.wake(task.service, Timestamp(0));
            }
        }
    }

    /// When [`Schedules::plan`] has work.
    #[must_use]
    pub fn wake_at(&self) -> Option<Timestamp> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// The commands that start runs now.
    #[must_use]
    pub fn plan(&mut self, state: &State, now: Timestamp) -> Vec<Command> {
        let mut commands = Vec::new();
        for _ in 0..MAX_PER_CALL {
            let Some(&(_, id)) = self.timers.first().filter(|(at, _)| *at <= now) else { break };
            self.timers.pop_first();
            let service = state.service(id).filter(|service| service.removed.is_none());
            let schedule =
                service.and_then(|s| s.settings.schedule.as_deref()).filter(|s| !s.paused);
            let Some((service, schedule)) = service.zip(schedule) else {
                self.known.remove(&id);
                continue;
            };
            let run = self.known.entry(id).or_default().decide(state, service, schedule, now);
            if let Some(run) = run {
                commands.push(run);
                self.wake(id, now + RETRY);
            } else if let Some(next) = schedule.timetable.next_after(now) {
                self.wake(id, next);
            }
        }
        commands
    }

    fn wake(&mut self, id: ServiceId, at: Timestamp) {
        let old = std::mem::replace(&mut self.known.entry(id).or_default().wake_at, at);
        self.timers.remove(&(old, id));
        self.timers.insert((at, id));
    }
}

impl Tracked {
    /// The command that starts a run, if one should start now.
    fn decide(
        &mut self,
        state: &State,
        service: &Service,
        schedule: &Schedule,
        now: Timestamp,
    ) -> Option<Command> {
        self.is_queued = false;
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
            self.is_queued = true;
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
    let mut tasks = state.tasks_of(service.id);
    tasks.any(|task| task.desired <= Desired::Running && !task.status.state.is_terminal())
        || (service.job.is_some()
            && judge(state, service, state.clock()).verdict == Verdict::Waiting)
}

/// The swarm-cronjob service that starts the runs of this schedule. We would start each again.
#[must_use]
pub fn external_scheduler<'a>(state: &'a State, schedule: &Schedule) -> Option<&'a Service> {
    schedule.cronjob_replicas?;
    state.services().map(AsRef::as_ref).find(|service: &&Service| {
        let container = service.spec.task_template.container_spec.as_ref();
        container.is_some_and(|container| container.image.contains("swarm-cronjob"))
            && service.removed.is_none()
            && replicas(&service.spec) != Some(0)
    })
}
