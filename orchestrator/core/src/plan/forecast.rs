//! Predicts where a change leads, by running the planner on a copy of the state.
//!
//! Its agents obey at once and find no new volumes. Nodes that are down stay down, tasks that are
//! failing or not ready stay so, none starts without a path that it needs, and jobs and trials do not end.

use std::collections::BTreeSet;

use model::lifecycle::Desired;
use model::object::{NodeState, Revision, Task};
use model::wire::inventory::Inventory;
use model::wire::session::TaskReport;
use model::{Millis, ServiceId, TaskId, TaskState, Timestamp};

use super::{Liveness, PlanLimits, WorkQueue, plan};
use crate::State;
use crate::command::{Batch, Command};
use crate::volumes::has_records;

/// Bounds on the work for one request. Replacing a slot takes about four rounds.
const MAX_ROUNDS: usize = 2_000;
const MAX_COMMANDS: usize = 50_000;

/// Later timers do not expire.
const HORIZON: Millis = Millis::from_secs(7 * 86_400);

/// The state in which the services come to rest.
pub(crate) struct Forecast {
    pub(crate) state: State,
    /// If not, a bound was reached on the way there.
    pub(crate) is_complete: bool,
}

/// Plans these services until nothing is left to do.
pub(crate) fn forecast(state: State, services: &BTreeSet<ServiceId>, now: Timestamp) -> Forecast {
    let now = now.max(state.clock());
    let end = now + HORIZON;
    let mut live = Liveness::since(now);
    for node in state.nodes() {
        match node.status.state {
            // One heartbeat from the end of the forecast stands for all.
            NodeState::Ready => {
                live.began(node.id, end);
                live.applied(node.id, Revision(u64::MAX));
            }
            NodeState::Disconnected => live.left(node.id),
            NodeState::Down | NodeState::Unknown => {}
        }
    }
    let tasks = || services.iter().flat_map(|id| state.tasks_of(*id));
    let failing = tasks().filter(|task| task.restarts.in_a_row > 0).map(|task| task.id).collect();
    let changed = tasks().map(|task| task.id).collect();
    let mut run = Run { state, now, queue: WorkQueue::default(), changed, failing, commands: 0 };
    run.queue.services.clone_from(services);
    run.queue.drain = true;
    run.answer_volume_scan();
    for _ in 0..MAX_ROUNDS {
        let commands = run.commands;
        run.queue.services.retain(|id| services.contains(id));
        let planned = plan(&run.state, &live, run.now, &mut run.queue, &PlanLimits::default());
        for batch in planned.batches {
            run.apply(batch);
        }
        run.report();
        if run.commands > MAX_COMMANDS {
            break;
        }
        if run.commands == commands {
            match planned.wake_at.filter(|at| *at < end) {
                Some(at) => run.now = run.now.max(at),
                None => return Forecast { state: run.state, is_complete: true },
            }
        }
    }
    Forecast { state: run.state, is_complete: false }
}

struct Run {
    state: State,
    now: Timestamp,
    queue: WorkQueue,
    /// Tasks whose agents may have something to do.
    changed: BTreeSet<TaskId>,
    /// Tasks that are not expected to start.
    failing: BTreeSet<TaskId>,
    commands: usize,
}

impl Run {
    fn apply(&mut self, batch: Batch) {
        if batch.commands.is_empty() {
            return;
        }
        self.commands += batch.commands.len();
        let applied = self.state.apply_next(self.now, batch);
        self.queue.note(&self.state, &applied);
        if applied.responses.iter().any(Result::is_err) {
            self.queue.retry(&self.state);
        }
        let tasks = applied.changes.iter().filter_map(|it| it.task.as_ref()?.after.as_ref());
        self.changed.extend(tasks.map(|task| task.id));
    }

    fn answer_volume_scan(&mut self) {
        if !has_records(&self.state) {
            return;
        }
        let scan = self.state.cluster().map_or(0, |cluster| cluster.volume_scan.number);
        let answers = self.state.unlisted_nodes().map(|node| Command::ReportVolumes {
            node: node.id,
            changes: Box::new(Inventory { scan, ..Inventory::default() }),
            is_complete: true,
        });
        let commands = answers.collect();
        self.apply(Batch { commands, base: None });
    }

    fn report(&mut self) {
        let changed = std::mem::take(&mut self.changed);
        let commands =
            changed.iter().filter_map(|id| self.report_of(self.state.task(*id)?)).collect();
        self.apply(Batch { commands, base: None });
    }

    fn report_of(&self, task: &Task) -> Option<Command> {
        let node = self.state.node(task.node?).filter(|it| it.status.state == NodeState::Ready)?;
        let at = task.status.state;
        let state = match task.desired {
            Desired::Remove => TaskState::Remove,
            Desired::Shutdown if !at.is_terminal() => TaskState::Shutdown,
            _ if self.failing.contains(&task.id) || self.state.lacking_path(task).is_some() => {
                return None;
            }
            Desired::Ready if at < TaskState::Ready => TaskState::Ready,
            Desired::Running if at < TaskState::Running => TaskState::Running,
            _ => return None,
        };
        let report = TaskReport {
            task: task.id,
            state,
            at: self.now,
            message: String::new(),
            not_ready: None,
            error: String::new(),
            container: Some(task.status.container.clone().unwrap_or_default()),
            ports: Vec::new(),
        };
        Some(Command::Report { node: node.id, statuses: vec![report] })
    }
}
