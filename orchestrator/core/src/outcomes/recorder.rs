//! Watches the specs and revisions that have not served yet, and records when they have.

use std::collections::BTreeSet;

use model::object::{DeployOutcome, Service};
use model::{Millis, ServiceId, Timestamp};

use super::{Health, is_one_shot, pending};
use crate::State;
use crate::command::{AppliedEntry, Command, ObjectKey, ObjectRef};
use crate::plan::Liveness;

/// The shortest time between two rounds.
const INTERVAL: Millis = Millis::from_secs(1);
/// The next round waits a millisecond longer for this many tasks that a round has visited.
const TASKS_PER_MILLI: u64 = 20;
/// Services that one round records.
const MAX_PER_ROUND: usize = 1_000;

/// What the leader has to look at in its next round.
#[derive(Debug, Default)]
pub struct Recorder {
    services: BTreeSet<ServiceId>,
    stacks: BTreeSet<String>,
    next_round: Timestamp,
}

impl Recorder {
    /// Starts with everything that has not served yet.
    #[must_use]
    pub fn new(state: &State, now: Timestamp) -> Recorder {
        let mut recorder = Recorder { next_round: now + INTERVAL, ..Recorder::default() };
        state.services().for_each(|service| recorder.watch(state, service));
        recorder
    }

    /// Notes an applied entry, which `state` includes.
    pub fn note(&mut self, state: &State, applied: &AppliedEntry) {
        // A revision may change no service.
        for change in &applied.keyed {
            if let ObjectKey::Stack(name) = &change.key
                && pending(state, name).is_some()
            {
                self.stacks.insert(name.clone());
            }
        }
        let mut last = None;
        for change in &applied.changes {
            let id = match (change.object, &change.task) {
                (ObjectRef::Service(id), _) => id,
                (_, Some(task)) => task.service,
                (_, None) => continue,
            };
            if last.replace(id) != Some(id)
                && let Some(service) = state.service(id)
            {
                self.watch(state, service);
            }
        }
    }

    fn watch(&mut self, state: &State, service: &Service) {
        if super::awaits_record(state, service) {
            self.services.insert(service.id);
        }
        let stack = service.spec.stack().filter(|stack| pending(state, stack).is_some());
        self.stacks.extend(stack.map(str::to_owned));
    }

    /// When [`Recorder::plan`] has work.
    #[must_use]
    pub fn wake_at(&self) -> Option<Timestamp> {
        (!self.services.is_empty() || !self.stacks.is_empty()).then_some(self.next_round)
    }

    /// The commands that record success. What has converged is watched until its record is in the
    /// state, the rest again after its next change.
    #[must_use]
    pub fn plan(&mut self, state: &State, live: &Liveness, now: Timestamp) -> Vec<Command> {
        let mut commands = Vec::new();
        if self.wake_at().is_none_or(|at| at > now) {
            return commands;
        }
        let size = |service: &Service| u64::from(state.task_counts(service).wanted);
        let mut visited = 0;
        self.services.retain(|id| {
            let service = state.live_service(*id);
            let Some(service) = service.filter(|it| !it.outcomes.has_served) else { return false };
            if commands.len() >= MAX_PER_ROUND {
                return true;
            }
            visited += size(service);
            let health = Health::of_service(state, service, now);
            if health == Health::Stable && is_observed(state, live, service) {
                commands
                    .push(Command::RecordServed { service: *id, version: service.meta.version });
            }
            health >= Health::Recovering
        });
        self.stacks.retain(|stack| {
            let Some(revision) = pending(state, stack) else { return false };
            let mut services =
                revision.request.services.iter().filter_map(|it| state.service_named(&it.name));
            visited += services.clone().map(|it| size(it)).sum::<u64>();
            let health = Health::of_revision(state, revision, now);
            let is_known = |it: &Service| {
                (it.outcomes.has_served && it.meta.updated_at < revision.at)
                    || is_observed(state, live, it)
            };
            if health == Health::Stable && services.all(|it| is_known(it)) {
                let (number, outcome) = (revision.number, DeployOutcome::Served);
                commands.push(Command::RecordOutcome { stack: stack.clone(), number, outcome });
            }
            health >= Health::Recovering
        });
        self.next_round = now + INTERVAL + Millis(visited / TASKS_PER_MILLI);
        commands
    }
}

/// Whether the nodes have seen the tasks of the service's last change outlast their monitor time.
fn is_observed(state: &State, live: &Liveness, service: &Service) -> bool {
    let monitor = state.monitor_time(service, &service.spec.effective_update());
    let mut running = state.wanted_tasks(service.id).filter(|it| state.serves(it));
    is_one_shot(state, service)
        || service.settings.is_scheduled
        || running.all(|task| {
            let safe_at = task.status.running_since.map(|it| it + monitor);
            safe_at.is_none_or(|it| it < service.meta.updated_at || live.has_observed(task, it))
        })
}
