//! Decides when a service is spread over the nodes again, one task at a time.
//!
//! A change that may have made room starts a sweep over the services once it has lasted. A service
//! stays in the queue until no task of it has a better place (`plan::better_place`). For a reader
//! that is apart from its writer, that place is the writer's node.

use std::collections::BTreeMap;

use model::api::Verdict;
use model::automation::may_rebalance;
use model::object::{Node, Service, Template};
use model::{Desired, Millis, NodeId, ServiceId, Timestamp};

use crate::State;
use crate::command::{AppliedEntry, Command, ObjectRef};
use crate::plan::better_place;
use crate::progress::judge;
use crate::specs::replicas;
use crate::stateful::holds_data_or_identity;
use crate::volumes::{local_volumes, readers};

/// How long a node must be ready and unchanged before tasks move to it.
const STEADY: Millis = Millis::from_secs(30);
/// The pause after each call. A call moves one task, so this paces the whole cluster.
const PACE: Millis = Millis(500);
/// One call looks at this many services, and at no further one after this many tasks.
const MAX_PER_CALL: usize = 32;
const MAX_TASKS_PER_CALL: u32 = 5_000;
/// The pause after a move that did not last. It doubles, up to about 17 hours.
const FIRST_PAUSE: Millis = Millis::from_secs(60);
const MAX_DOUBLINGS: u32 = 10;

/// Why the tasks of a service never move by themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pinned {
    ClusterSetting,
    ServiceSetting,
    /// Local volumes, or directories of the host that it may write to.
    LocalData,
    /// Other state, such as an anonymous volume, or a name by which peers know a task.
    StateOrIdentity,
    HostPorts,
    /// A new task would begin the work again.
    RunsOnce,
}

/// The leader's queue of services to look at.
#[derive(Debug, Default)]
pub struct Rebalancer {
    sweep_at: Option<Timestamp>,
    queue: BTreeMap<ServiceId, Timestamp>,
    /// The earliest time in `queue`.
    first: Option<Timestamp>,
    not_before: Timestamp,
    moves: BTreeMap<ServiceId, LastMove>,
}

#[derive(Debug)]
struct LastMove {
    at: Timestamp,
    to: NodeId,
    /// The service's tasks on that node before the move.
    had: u32,
    /// Moves in a row before it that did not last.
    futile: u32,
    /// The service has not converged since.
    is_open: bool,
}

enum Step {
    Done,
    Wait(Timestamp),
    Move(Command),
}

impl Rebalancer {
    /// A new leader first finds out which nodes are alive.
    #[must_use]
    pub fn new(state: &State, now: Timestamp) -> Rebalancer {
        let sweep_at = is_on(state).then_some(now + STEADY);
        Rebalancer { sweep_at, not_before: now, ..Rebalancer::default() }
    }

    /// Notes an applied entry, which `state` includes.
    pub fn note(&mut self, state: &State, applied: &AppliedEntry) {
        if applied.changes.is_empty() || !is_on(state) {
            return;
        }
        self.sweep_at.get_or_insert(applied.at + STEADY);
        for change in &applied.changes {
            if let (ObjectRef::Task(_), Some(task)) = (change.object, &change.task)
                && self.moves.get(&task.service).is_some_and(|last| last.is_open)
            {
                self.queue.insert(task.service, applied.at);
                self.first = Some(applied.at);
            }
        }
    }

    /// When [`Rebalancer::plan`] has work.
    #[must_use]
    pub fn wake_at(&self) -> Option<Timestamp> {
        self.sweep_at.into_iter().chain(self.first).min().map(|at| at.max(self.not_before))
    }

    /// The command that moves a task now. Call it only when the planner has nothing to do, so that
    /// the state shows all the room that is taken.
    #[must_use]
    pub fn plan(&mut self, state: &State, now: Timestamp) -> Option<Command> {
        self.wake_at().filter(|at| *at <= now)?;
        self.not_before = now + PACE;
        if self.sweep_at.take_if(|at| *at <= now).is_some() {
            self.moves.retain(|id, _| state.service(*id).is_some());
            let may_move =
                |it: &Service| replicas(&it.spec) > Some(1) || readers::follows_writers(it);
            for service in state.services().filter(|it| may_move(it)) {
                let at = self.queue.entry(service.id).or_insert(now);
                *at = now.min(*at);
            }
        }
        let due = self.queue.iter().filter(|(_, at)| **at <= now);
        let mut due: Vec<_> = due.map(|(id, at)| (*at, *id)).collect();
        due.sort_unstable();
        let mut tasks = 0;
        let due = due.into_iter().take(MAX_PER_CALL).take_while(|(_, id)| {
            let before = tasks;
            tasks += state.service(*id).map_or(0, |service| state.task_counts(service).serving);
            before < MAX_TASKS_PER_CALL
        });
        let command = due.map(|(_, id)| id).find_map(|id| {
            self.queue.remove(&id);
            let (at, command) = match self.step(state, state.service(id)?, now) {
                Step::Done => return None,
                Step::Wait(at) => (at, None),
                // In case the command is lost.
                Step::Move(command) => (now + STEADY, Some(command)),
            };
            self.queue.insert(id, at);
            command
        });
        self.first = self.queue.values().min().copied();
        command
    }

    fn step(&mut self, state: &State, service: &Service, now: Timestamp) -> Step {
        // Checked first, because everything else visits all its tasks.
        let is_incomplete =
            Some(state.task_counts(service).serving.into()) < replicas(&service.spec);
        if is_incomplete || service.removed.is_some() {
            return Step::Done;
        }
        let stray =
            readers::find(state, service).and_then(|it| Some((it.task.id, it.destination?)));
        if pins(state, service).any(|it| it != Pinned::LocalData || stray.is_none()) {
            return Step::Done;
        }
        let progress = judge(state, service, now);
        let mut tasks = state.tasks_of(service.id);
        let is_stopping =
            tasks.any(|t| t.desired > Desired::Running && !t.status.state.is_terminal());
        // The change that ends this brings the service back into the queue.
        if progress.verdict != Verdict::Converged || progress.completed > 0 || is_stopping {
            return Step::Done;
        }
        let config = service.spec.effective_update();
        let pause = config.effective_monitor().max(Millis::from_nanos(config.delay));
        let mut at = now - progress.stable_for + pause;
        if at > now {
            return Step::Wait(at);
        }
        self.moves.entry(service.id).and_modify(|last| last.is_open = false);
        let Some((task, to)) = stray.or_else(|| better_place(state, service, now)) else {
            return Step::Done;
        };
        let (had, mut futile) = (state.tally(service.id, to.id).live, 0);
        // The last move is to be made again: its task failed there, or the node comes and goes.
        if let Some(last) = self.moves.get(&service.id) {
            let pause = FIRST_PAUSE.doubled(last.futile.min(MAX_DOUBLINGS));
            if now.since(last.at).0 < pause.0 * 10 {
                futile = last.futile;
                if state.tally(service.id, last.to).live <= last.had {
                    (at, futile) = (last.at + pause, futile + 1);
                }
            }
        }
        at = at.max(steady_at(to));
        if at > now {
            return Step::Wait(at);
        }
        self.moves.insert(service.id, LastMove { at: now, to: to.id, had, futile, is_open: true });
        Step::Move(Command::MoveTasks { tasks: vec![task] })
    }
}

pub(super) fn steady_at(node: &Node) -> Timestamp {
    node.status.since.max(node.meta.updated_at) + STEADY
}

pub(super) fn is_on(state: &State) -> bool {
    state.cluster().is_some_and(|cluster| may_rebalance(&cluster.spec.labels))
}

/// Why the service is not rebalanced automatically, if it is not.
#[must_use]
pub fn pinned(state: &State, service: &Service) -> Option<Pinned> {
    pins(state, service).next()
}

fn pins(state: &State, service: &Service) -> impl Iterator<Item = Pinned> {
    let reasons = service.templates.get(&service.template).map(|it| reasons(state, service, it));
    reasons.into_iter().flatten().filter_map(|(applies, reason)| applies.then_some(reason))
}

fn reasons(state: &State, service: &Service, template: &Template) -> [(bool, Pinned); 6] {
    let mut mounts = template.task.mounts();
    let writes_to_host = mounts.any(|m| matches!(m.r#type.as_str(), "bind" | "") && !m.read_only);
    let policy = template.task.restart_policy.as_ref();
    let runs_once = policy.is_some_and(|p| p.condition == "none") || service.settings.is_scheduled;
    let has_created = state.tasks_of(service.id).any(|task| crate::volumes::has_created(task));
    let mut wanted = state.wanted_tasks(service.id);
    let has_data = writes_to_host || has_created || local_volumes(template).next().is_some();
    [
        (has_data, Pinned::LocalData),
        (!template.host_ports.is_empty(), Pinned::HostPorts),
        (runs_once, Pinned::RunsOnce),
        (wanted.any(|task| holds_data_or_identity(service, task)), Pinned::StateOrIdentity),
        (!may_rebalance(&service.spec.labels), Pinned::ServiceSetting),
        (!is_on(state), Pinned::ClusterSetting),
    ]
}
