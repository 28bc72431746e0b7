//! What the invariants remember between checks, and how each entry changed the tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::lifecycle::Desired;
use model::object::{Slot, Task};
use model::wire::orders::Fence;
use model::{Millis, NodeId, ServiceId, TaskId, TaskState, Timestamp};
use orchestrator_core::command::{AppliedEntry, Command, ObjectRef};

use super::super::world::SimCluster;
use super::{
    address_quarantine, addresses, as_written, attempts, back_off, deltas_sent, dependencies_first,
    history, hooks, node_timeout, reports, routes, serving_floor, update_gives_up, volumes,
};

/// The state that invariants keep between checks.
#[derive(Default)]
pub struct Watch {
    pub(super) tasks: BTreeMap<TaskId, TaskSnapshot>,
    /// Entries since the last full check.
    pub(super) entries: usize,
    pub(super) handed_out: u64,
    /// The node whose orders were checked last.
    pub(super) turn: usize,
    /// Orders that hosts have taken in.
    pub(super) arrived: u64,
    /// The newest orders that each node has accepted, over restarts of its agent.
    pub(super) fences: BTreeMap<NodeId, Fence>,
    pub(super) sent: deltas_sent::Sent,
    pub(super) empty_plans: u64,
    /// Batches of the planner that were agreed on.
    pub(crate) plans_written: u64,
    /// The records of success that have been written.
    pub(super) successes: std::collections::BTreeSet<String>,
    /// The last of them.
    pub(crate) last_plan: Vec<Command>,
    /// Plans that were refused, in a row.
    pub(super) refused: u32,
    /// The base of the last of them.
    pub(super) refused_base: Option<u64>,
    pub(super) back_off: back_off::Ends,
    /// When a returning node last removed a slot's lost task before it had a successor.
    pub(super) emptied: BTreeMap<(ServiceId, Slot), u64>,
    /// Tasks that were stopped because their node did not suit them.
    pub(super) evicted: BTreeSet<TaskId>,
    pub(super) refused_tasks: attempts::Refused,
    pub(super) routes: routes::Stale,
    pub(super) rest: address_quarantine::Given,
    pub(super) addresses: addresses::Sizes,
    pub(super) failing: update_gives_up::Failing,
    pub(super) first: dependencies_first::DependencyProgress,
    pub(super) started: reports::Started,
    pub(super) history: history::Dropped,
    pub(super) hooks: hooks::HookCounts,
    pub(super) silences: node_timeout::Silences,
    pub(super) left: BTreeMap<NodeId, Timestamp>,
    pub(super) written: as_written::WrittenSpecs,
    /// The last entry that changed a node, or gave room back.
    pub(super) room_changed: u64,
    /// Something was written or sent, so the consistency check is due.
    pub(crate) told_apart: bool,
    pub(super) updates: serving_floor::Updates,
    pub(super) volumes: volumes::KnownVolumes,
    pub(super) data: super::never_empty::DataHistory,
}

/// A task as it was after the entry that changed it last.
#[derive(Clone, Copy)]
pub(crate) struct TaskSnapshot {
    slot: (ServiceId, Slot),
    pub(super) state: TaskState,
    pub(super) desired: Desired,
    /// It ended, and a plan recorded why it has no successor.
    pub(super) is_dealt_with: bool,
    /// The position of that entry in the log.
    pub(super) version: u64,
    /// The position at which it was first seen to be no longer wanted.
    pub(super) stopped_at: Option<u64>,
}

impl TaskSnapshot {
    fn of(task: &Task, version: u64) -> TaskSnapshot {
        let (state, desired) = (task.status.state, task.desired);
        let slot = (task.service, task.slot);
        let stopped_at = (desired > Desired::Running).then_some(version);
        let is_dealt_with = is_dealt_with(task);
        TaskSnapshot { slot, state, desired, is_dealt_with, version, stopped_at }
    }

    /// Its slot, if it was lost and has no successor yet.
    fn vacated(&self) -> Option<(ServiceId, Slot)> {
        (self.state == TaskState::Orphaned && self.desired <= Desired::Running).then_some(self.slot)
    }
}

/// A reason that applies to an ended task, not to one waiting to start.
pub(super) fn is_dealt_with(task: &Task) -> bool {
    use model::reason::Reason::{RestartsExhausted, UpdateInProgress, UpdatePaused};
    matches!(task.waiting, Some(RestartsExhausted { .. } | UpdateInProgress | UpdatePaused))
}

/// One entry's change to a task.
pub(crate) struct TaskMove {
    pub(super) task: Arc<Task>,
    pub(super) before: Option<TaskSnapshot>,
}

impl Watch {
    /// Records that this term's leader saw a node again after this silence.
    pub(crate) fn note_silence(&mut self, term: u64, node: NodeId, silent: Millis) {
        let (known, longest) = self.silences.entry(node).or_insert((term, silent));
        *longest = if *known == term { silent.max(*longest) } else { silent };
        *known = term;
    }

    /// Records that the leader received a node's goodbye.
    pub(crate) fn note_left(&mut self, node: NodeId, now: Timestamp) {
        self.left.insert(node, now);
    }

    /// An agent that was restarted before its goodbye was confirmed stays in the cluster.
    pub(crate) fn note_session(&mut self, node: NodeId) {
        self.left.remove(&node);
    }
}

/// Notes an entry after which another place may be the best one.
pub(super) fn note_room(world: &mut SimCluster, applied: &AppliedEntry, moves: &[TaskMove]) {
    let gone = |id: TaskId| !moves.iter().any(|moved| moved.task.id == id);
    let changes = applied.changes.iter().any(|change| match change.object {
        ObjectRef::Task(id) => gone(id),
        ObjectRef::Node(_) | ObjectRef::Network(_) | ObjectRef::Service(_) => true,
        _ => false,
    });
    if changes || moves.iter().any(|moved| moved.task.status.state.is_terminal()) {
        world.watch.room_changed = applied.revision.0;
    }
}

pub(super) fn moves(world: &mut SimCluster, applied: &AppliedEntry) -> Vec<TaskMove> {
    let Some((_, state)) = world.managers.leading() else { return Vec::new() };
    let mut moves = Vec::new();
    for change in &applied.changes {
        let ObjectRef::Task(id) = change.object else { continue };
        let Some(task) = state.task(id) else {
            let slot = world.watch.tasks.remove(&id).and_then(|before| before.vacated());
            world.watch.emptied.extend(slot.map(|slot| (slot, applied.revision.0)));
            continue;
        };
        let version = applied.revision.0;
        let mut now = TaskSnapshot::of(task, version);
        now.stopped_at = world.watch.tasks.get(&id).and_then(|it| it.stopped_at).or(now.stopped_at);
        let before = world.watch.tasks.insert(id, now);
        // Created unobserved while a new leader caught up, so nothing is known about it.
        let new = task.meta.version.0 == applied.revision.0;
        let before = if new { before } else { before.or(Some(now)) };
        moves.push(TaskMove { task: task.clone(), before });
    }
    moves
}

/// Records the task states at the start of a term, because the previous term's last entries were
/// not observed.
pub(crate) fn after_election(world: &mut SimCluster) {
    let Some((_, state)) = world.managers.leading() else { return };
    let version = state.revision().0;
    let gone = world.watch.tasks.iter().filter(|(id, _)| state.task(**id).is_none());
    world.watch.emptied.extend(gone.filter_map(|(_, before)| Some((before.vacated()?, version))));
    world.watch.tasks = state.tasks().map(|t| (t.id, TaskSnapshot::of(t, version))).collect();
}
