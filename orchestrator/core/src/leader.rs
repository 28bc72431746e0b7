//! The leader's in-memory state for one term, and its handling of events.
//!
//! Input: sessions of agents and their frames, applied entries, proposal results, the time. Output:
//! frames for agents ([`OutgoingFrame`]), and batches to propose. One round of reports and one plan
//! are in flight at a time; later input is coalesced, so a slow disk makes batches larger, not
//! queues longer.
//!
//! A node's last report wins. It replaces the one that waits, and is compared with the state only
//! when the next round begins: until then the state may lack an earlier, different report.
//!
//! Deliberately absent: the replicated state, which the caller passes to each call, and which holds
//! everything that must outlive the term.

mod coalescer;
pub mod duplicates;
pub mod heartbeats;
mod inventories;
mod mesh_report;
#[cfg(test)]
mod report_tests;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use model::lifecycle::{Desired, Owner};
use model::object::{NodeDescription, NodeState, Revision, Task};
use model::wire::orders::{Fence, OrdersDelta};
use model::wire::session::{Capabilities, FromAgent, FromManager, MAX_ABSENCE, TaskReport};
use model::{Millis, NodeId, ServiceId, TaskId, TaskState, Timestamp};

use crate::State;
use crate::automation::{Rebalancer, Schedules, wake};
use crate::command::{AppliedEntry, Batch, Command, ObjectRef};
use crate::outcomes::Recorder;
use crate::plan::{Liveness, PlanLimits, WorkQueue, heartbeat_timeout, plan, ready};
use crate::project::Projector;
use crate::released::Lower;
use crate::released::level2::IgnoredEnds;
use crate::released::level3;
use coalescer::Coalescer;
use inventories::Inventories;

/// The interval between full passes, a safety net for missed dirty keys.
const FULL_PASS_INTERVAL: Millis = Millis::from_secs(60);

/// The interval grows by a millisecond for this many tasks, so that full passes take a small share
/// of the leader's time.
const TASKS_PER_EXTRA_MILLI: u64 = 2;

/// One leadership's memory.
#[derive(Debug, Default)]
pub struct LeaderState {
    /// Its term.
    pub term: u64,
    /// When each node was last seen.
    pub live: Liveness,
    /// The planner's pending work.
    pub work_queue: WorkQueue,
    /// The orders sent to each node.
    pub projector: Projector,
    /// The newest session of each node.
    pub sessions: BTreeMap<NodeId, u64>,
    /// Batches of the planner that have no answer yet.
    pub planned: usize,
    /// The planner's next wake-up time.
    pub wake_at: Option<Timestamp>,
    coalescer: Coalescer,
    full_pass_at: Timestamp,
    /// The node timeout at the last plan.
    node_timeout: Millis,
    schedules: Schedules,
    rebalancer: Rebalancer,
    outcomes: Recorder,
    /// Commands triggered by frames: a service to wake, a node leaving.
    commands: Vec<Command>,
    /// The latest description of each node, until a round takes it.
    descriptions: BTreeMap<NodeId, NodeDescription>,
    /// Descriptions whose addresses the level does not store yet. Agents send only changes.
    deferred: BTreeMap<NodeId, NodeDescription>,
    /// The nodes that have sent an ordinary heartbeat since the last round.
    present: BTreeSet<NodeId>,
    inventories: Inventories,
    ignored_ends: IgnoredEnds,
    /// Nodes that have reports to be written.
    reporting: BTreeMap<NodeId, NodeReports>,
    /// The number of the newest frame with reports in each node's session.
    report_seqs: BTreeMap<NodeId, u64>,
    /// The node whose reports were taken last. Nodes take turns, so that none starves.
    last_reporter: NodeId,
    /// Acknowledgements for agents that stop, once it is written that they will be back.
    stopping: Vec<OutgoingFrame>,
    in_flight: VecDeque<InFlight>,
    /// The last batch of reports has failed. It may still be committed, so the state does not show
    /// that a report is redundant.
    is_in_doubt: bool,
}

/// What follows on the result of a batch of reports.
#[derive(Debug, Default)]
struct InFlight {
    /// Sent if it is written.
    acks: Vec<OutgoingFrame>,
    reporters: BTreeSet<NodeId>,
    /// Proposed again if not, because agents send a description only once.
    descriptions: BTreeMap<NodeId, NodeDescription>,
}

/// Reports of one node: the latest of each task.
#[derive(Debug)]
struct NodeReports {
    session: u64,
    seq: u64,
    tasks: BTreeMap<TaskId, TaskReport>,
}

/// A frame for an agent. Frames returned together are sent in order.
#[derive(Clone, Debug, PartialEq)]
pub struct OutgoingFrame {
    /// Whose.
    pub node: NodeId,
    /// On which of its sessions.
    pub session: u64,
    /// The frame to send.
    pub frame: FromManager,
}

/// The effects of one run of the planner, or of one round of reports.
#[derive(Debug, Default)]
pub struct Effects {
    /// The batches to propose, in order.
    pub batches: Vec<Batch>,
    /// The frames to send now.
    pub frames: Vec<OutgoingFrame>,
}

impl LeaderState {
    /// A leadership begins.
    #[must_use]
    pub fn new(term: u64, state: &State, now: Timestamp) -> LeaderState {
        let mut work_queue = WorkQueue::default();
        work_queue.everything(state);
        LeaderState {
            term,
            live: Liveness::since(now),
            work_queue,
            projector: Projector::new(term),
            full_pass_at: next_full_pass(state, now),
            node_timeout: heartbeat_timeout(state),
            schedules: Schedules::new(state),
            rebalancer: Rebalancer::new(state, now),
            outcomes: Recorder::new(state, now),
            ..LeaderState::default()
        }
    }

    /// The state did not come from the one before by entries: begin again with it.
    #[must_use]
    pub fn reset(&mut self, state: &State) -> Vec<OutgoingFrame> {
        self.work_queue.everything(state);
        let mut sent = self.end_removed_sessions(state);
        self.schedules = Schedules::new(state);
        let nodes: Vec<NodeId> = self.sessions.keys().copied().collect();
        // Its shared tables follow entries, so they lack those that were skipped.
        let old = std::mem::replace(&mut self.projector, Projector::new(self.term));
        for node in nodes {
            sent.extend(self.open(state, node, old.capabilities(node)));
        }
        sent
    }

    /// Entries have been applied, oldest first; `state` is the one after them.
    #[must_use]
    pub fn applied<'a>(
        &mut self,
        state: &State,
        entries: impl Iterator<Item = &'a AppliedEntry> + Clone,
    ) -> Vec<OutgoingFrame> {
        for applied in entries.clone() {
            self.work_queue.note(state, applied);
            self.schedules.note(state, applied);
            self.rebalancer.note(state, applied);
            self.outcomes.note(state, applied);
        }
        let deltas = self.projector.update(state, entries.clone());
        // A deferred delta counts too: the node is behind until it has applied it.
        for (node, delta) in &deltas {
            self.live.sent(*node, delta.to.revision);
        }
        let urgent = self.coalescer.push(deltas, entries.clone());
        let mut sent = self.delta_frames(urgent);
        self.live.projected(state.revision());
        let is_removed_node =
            |object| matches!(object, ObjectRef::Node(id) if state.node(id).is_none());
        if entries.flat_map(|entry| &entry.changes).any(|change| is_removed_node(change.object)) {
            sent.extend(self.end_removed_sessions(state));
        }
        sent
    }

    /// The deferred deltas that are due after a plan.
    fn release_deltas(&mut self, limits: &PlanLimits) -> Vec<OutgoingFrame> {
        // If every node has its turn after each plan, deferring saves little and delays every start.
        let is_congested = self.work_queue.has_services() && self.sessions.len() > limits.deltas;
        let due = self.coalescer.release(is_congested, limits.deltas);
        self.delta_frames(due)
    }

    fn delta_frames(&self, deltas: Vec<(NodeId, OrdersDelta)>) -> Vec<OutgoingFrame> {
        let frames = deltas.into_iter().filter_map(|(node, delta)| {
            let frame = FromManager::Delta { delta: Box::new(delta) };
            Some(OutgoingFrame { node, session: *self.sessions.get(&node)?, frame })
        });
        frames.collect()
    }

    /// Removed nodes are notified once.
    fn end_removed_sessions(&mut self, state: &State) -> Vec<OutgoingFrame> {
        let mut sent = Vec::new();
        let gone = self.sessions.extract_if(.., |node, _| state.node(*node).is_none());
        for (node, session) in gone {
            self.projector.close(node);
            self.live.forget(node);
            self.inventories.remove(node);
            sent.push(OutgoingFrame { node, session, frame: FromManager::Removed });
        }
        sent
    }

    /// A node's agent has begun a session, in place of any other.
    #[must_use]
    pub fn began(
        &mut self,
        state: &State,
        (node, session): (NodeId, u64),
        description: NodeDescription,
        capabilities: Capabilities,
        now: Timestamp,
    ) -> Option<OutgoingFrame> {
        if state.node(node).is_none() {
            // Removed while it was disconnected.
            return Some(OutgoingFrame { node, session, frame: FromManager::Removed });
        }
        self.sessions.insert(node, session);
        self.inventories.remove(node);
        self.reporting.remove(&node);
        self.report_seqs.remove(&node);
        self.live.catches_up(node, now);
        self.live.began(node, now);
        self.work_queue.note_host(node);
        self.descriptions.insert(node, description);
        self.open(state, node, capabilities)
    }

    /// A session is over.
    pub fn ended(&mut self, node: NodeId, session: u64) {
        if self.sessions.get(&node) == Some(&session) {
            self.sessions.remove(&node);
            self.inventories.remove(node);
            self.reporting.remove(&node);
            self.report_seqs.remove(&node);
            self.projector.close(node);
            self.live.ended(node);
        }
    }

    /// Handles an agent's frame. Frames from a superseded session are ignored.
    #[must_use]
    pub fn heard(
        &mut self,
        state: &State,
        (node, session): (NodeId, u64),
        frame: FromAgent,
        now: Timestamp,
    ) -> Option<OutgoingFrame> {
        if self.sessions.get(&node) != Some(&session) {
            return None;
        }
        if state.node(node).is_some_and(|it| it.description.conditions.engine_down) {
            self.live.catches_up(node, now);
        }
        let has_reports = matches!(frame, FromAgent::Statuses { .. })
            || self.reporting.contains_key(&node)
            || self.in_flight.iter().any(|it| it.reporters.contains(&node));
        self.live.heard_in_session(node, has_reports, now);
        self.work_queue.note_heartbeat(state, node);
        match frame {
            FromAgent::Hello { .. } => {}
            FromAgent::Heartbeat { renew: Some(request), .. } => {
                let renewal = self.live.renewals.grant(state, node, request, now);
                let frame = FromManager::LeasesRenewed { renewal };
                return Some(OutgoingFrame { node, session, frame });
            }
            FromAgent::Heartbeat { applied, back_within: None, awaited, .. } => {
                awaited.into_iter().for_each(|service| self.wake(state, service, now));
                self.live.applied(node, applied);
                self.present.insert(node);
            }
            FromAgent::Heartbeat { seq, applied, back_within: Some(time), .. } => {
                self.live.applied(node, applied);
                let time = time.min(MAX_ABSENCE);
                self.live.stops(node, time);
                self.commands.push(ready(node, Some(time)));
                let frame = FromManager::HeartbeatAck { seq };
                self.stopping.push(OutgoingFrame { node, session, frame });
            }
            // A later frame has had all that was not acknowledged, and perhaps newer reports.
            FromAgent::Statuses { seq, .. } if self.report_seqs.get(&node) > Some(&seq) => {}
            FromAgent::Statuses { seq, statuses } => {
                self.report_seqs.insert(node, seq);
                let none = || NodeReports { session, seq, tasks: BTreeMap::new() };
                let waiting = self.reporting.entry(node).or_insert_with(none);
                waiting.seq = seq;
                waiting.tasks.extend(statuses.into_iter().map(|report| (report.task, report)));
            }
            FromAgent::Description { description } => {
                self.descriptions.insert(node, description);
            }
            FromAgent::Inventory { seq, inventory } => {
                self.inventories.insert(node, seq, inventory)
            }
            FromAgent::Resend => return self.open(state, node, self.projector.capabilities(node)),
            FromAgent::Leaving => {
                self.live.left(node);
                let message = "the node has left the cluster".to_owned();
                let state = NodeState::Disconnected;
                self.commands.push(Command::NodeStatus { node, state, message, back_within: None });
            }
        }
        self.inventories.note(node);
        None
    }

    /// Whether the node's agent has been seen in this term, or is not expected.
    #[must_use]
    pub fn has_heard(&self, state: &State, node: NodeId) -> bool {
        let ready = state.node(node).is_some_and(|n| n.status.state == NodeState::Ready);
        !ready || self.live.heard_at(node) > Timestamp(0)
    }

    /// The ready nodes whose routes may be older than `revision`.
    #[must_use]
    pub fn lagging_nodes(&self, state: &State, revision: Revision) -> Vec<NodeId> {
        let ready = state.ready_nodes();
        ready.map(|node| node.id).filter(|id| self.live.acknowledged(*id) < revision).collect()
    }

    /// Records whether the host of a node not yet seen is reachable.
    pub fn found(&mut self, node: NodeId, answers: bool) {
        if self.live.answers(node, answers) {
            self.work_queue.note_host(node);
        }
    }

    /// This manager was stalled for this long, until now.
    pub fn slept(&mut self, lost: Millis, now: Timestamp) {
        if lost > Millis(0) {
            self.live.slept(lost, now);
        }
    }

    /// The reports that the state lacks, and acknowledgements of the others; nothing while a round
    /// is in flight. Pass the result of each batch to [`LeaderState::reported`], in order. `state`
    /// must include the batches that were written.
    ///
    /// They have the limits of a plan, so that they keep up with the tasks that plans create.
    #[must_use]
    pub fn reports(&mut self, state: &State, limits: &PlanLimits) -> Effects {
        if !self.in_flight.is_empty() {
            return Effects::default();
        }
        self.commands.extend(self.ignored_ends.due(state));
        let (most, mut frames) = (limits.commands.div_ceil(limits.batch), Vec::new());
        let batches = std::iter::from_fn(|| self.next_reports(state, limits.batch, &mut frames));
        Effects { batches: batches.take(most).collect(), frames }
    }

    /// A batch of about `size` reports. Adds the acknowledgements that need no write to `frames`.
    fn next_reports(
        &mut self,
        state: &State,
        size: usize,
        frames: &mut Vec<OutgoingFrame>,
    ) -> Option<Batch> {
        let mut descriptions = std::mem::take(&mut self.descriptions);
        self.deferred.retain(|node, _| !descriptions.contains_key(node));
        if level3::omits_addresses(state) {
            let with_addresses = descriptions.iter().filter(|(_, it)| !it.addresses.is_empty());
            self.deferred.extend(with_addresses.map(|(node, it)| (*node, it.clone())));
        } else {
            descriptions.append(&mut self.deferred);
        }
        let mut commands = Vec::new();
        descriptions.retain(|node, description| {
            let command = self.describe(state, *node, description.clone());
            command.map(|command| commands.push(command)).is_some()
        });
        commands.append(&mut self.commands);
        for node in std::mem::take(&mut self.present) {
            // Heartbeats are repeated, so they also end an absence that is committed late.
            let was_absent = state.node(node).is_some_and(|n| n.status.absence.is_some());
            // A goodbye holds for the rest of its session.
            if was_absent && !self.live.has_left(node) && self.live.back_within(node).is_none() {
                commands.push(ready(node, None));
            }
        }
        let (mut count, mut acks) = (0, std::mem::take(&mut self.stopping));
        while count < size
            && let Some((node, NodeReports { session, seq, tasks })) = self.next_reporter()
        {
            let ack = OutgoingFrame { node, session, frame: FromManager::StatusAck { seq } };
            let news = tasks.into_values().filter(|it| self.is_in_doubt || !state.knows(it));
            let statuses = Vec::from_iter(news.map(|report| admissible(state, report)));
            if statuses.is_empty() {
                frames.push(ack);
            } else {
                count += statuses.len();
                self.ignored_ends.note(state, node, &statuses);
                acks.push(ack);
                commands.push(Command::Report { node, statuses });
            }
        }
        commands.extend(self.inventories.take(state, size));
        if commands.is_empty() {
            return None;
        }
        let reporters = acks.iter().map(|it| it.node).collect();
        self.in_flight.push_back(InFlight { acks, reporters, descriptions });
        Some(Batch { commands, base: None })
    }

    fn next_reporter(&mut self) -> Option<(NodeId, NodeReports)> {
        let later = self.reporting.range((Excluded(self.last_reporter), Unbounded));
        self.last_reporter = *later.chain(&self.reporting).next()?.0;
        self.reporting.remove_entry(&self.last_reporter)
    }

    /// A batch of [`LeaderState::reports`] is in the log, or perhaps not: then agents send again.
    #[must_use]
    pub fn reported(&mut self, written: bool) -> Vec<OutgoingFrame> {
        let InFlight { mut acks, descriptions, .. } =
            self.in_flight.pop_front().unwrap_or_default();
        // The log keeps the order of proposals, so a written batch settles those before it.
        self.is_in_doubt = !written;
        for (node, description) in descriptions.into_iter().filter(|_| !written) {
            self.descriptions.entry(node).or_insert(description);
        }
        acks.retain(|sent| written && self.sessions.get(&sent.node) == Some(&sent.session));
        acks
    }

    /// Whether the planner should run; never while a plan is in flight.
    #[must_use]
    pub fn is_due(&self, now: Timestamp) -> bool {
        let woken = self.wake_at.is_some_and(|at| at <= now);
        self.planned == 0 && (woken || !self.work_queue.is_idle(now))
    }

    /// Runs the planner. Pass the result of each batch to [`LeaderState::settled`].
    #[must_use]
    pub fn plan(&mut self, state: &State, now: Timestamp, limits: &PlanLimits) -> Effects {
        let timeout = heartbeat_timeout(state);
        if timeout < std::mem::replace(&mut self.node_timeout, timeout) {
            self.live.restart_timeouts(now);
        }
        if self.full_pass_at <= now {
            self.work_queue.everything(state);
            self.full_pass_at = next_full_pass(state, now);
            self.outcomes = Recorder::new(state, now);
            self.commands.extend(state.mesh_maintenance(now));
        }
        let mut plan = plan(state, &self.live, now, &mut self.work_queue, limits);
        self.automate(state, now, &mut plan.batches);
        let times = [
            plan.wake_at,
            self.schedules.wake_at(),
            self.rebalancer.wake_at(),
            self.outcomes.wake_at(),
        ];
        self.wake_at = times.into_iter().flatten().chain([self.full_pass_at]).min();
        self.planned = plan.batches.len();
        Effects { batches: plan.batches, frames: self.release_deltas(limits) }
    }

    /// Records the result of a plan's batch. A rejection or an unknown outcome repeats the plan.
    pub fn settled(&mut self, state: &State, as_planned: bool) {
        self.planned = self.planned.saturating_sub(1);
        if !as_planned {
            self.work_queue.retry(state);
        }
    }

    /// Adds runs, moves and outcomes. They come last: a write to a service outdates the plans for it.
    fn automate(&mut self, state: &State, now: Timestamp, batches: &mut Vec<Batch>) {
        let mut commands = self.schedules.plan(state, now);
        // The plan may add a task to a run that looks finished; the schedule then decides again.
        commands.retain(|run| {
            let Command::StepService(run) = run else { return true };
            !batches.iter().flat_map(|batch| &batch.commands).any(|planned| match planned {
                Command::CreateTask(task) => task.service == run.service,
                other => matches!(other, Command::NodeStatus { .. } | Command::Orphan { .. }),
            })
        });
        if batches.is_empty() && !self.work_queue.has_services() {
            commands.extend(self.rebalancer.plan(state, now));
        }
        // What has converged depends on which nodes are up.
        let mut planned = batches.iter().flat_map(|batch| &batch.commands);
        if !planned.any(|command| matches!(command, Command::NodeStatus { .. })) {
            commands.extend(self.outcomes.plan(state, &self.live, now));
        }
        if !commands.is_empty() {
            batches.push(Batch { commands, base: None });
        }
    }

    /// Every heartbeat repeats what is awaited, so a lost command is made up for.
    fn wake(&mut self, state: &State, service: ServiceId, now: Timestamp) {
        let is_same =
            |c: &Command| matches!(c, Command::StepService(step) if step.service == service);
        if !self.commands.iter().any(is_same) {
            self.commands.extend(wake(state, service, now));
        }
    }

    fn describe(
        &self,
        state: &State,
        node: NodeId,
        mut description: NodeDescription,
    ) -> Option<Command> {
        description.lower(state);
        mesh_report::admit(state, node, &mut description);
        let is_news = state.node(node)?.description != description || self.is_in_doubt;
        is_news.then(|| Command::DescribeNode { node, description: Box::new(description) })
    }

    fn open(
        &mut self,
        state: &State,
        node: NodeId,
        capabilities: Capabilities,
    ) -> Option<OutgoingFrame> {
        let session = *self.sessions.get(&node)?;
        let orders = self.projector.open(state, node, capabilities);
        // The full orders include it.
        self.coalescer.take(node);
        self.live.sent(node, orders.fence.revision);
        let frame = FromManager::Orders { orders: Box::new(orders) };
        Some(OutgoingFrame { node, session, frame })
    }
}

/// Whether a leader has to confirm its leadership before it welcomes an agent with this fence.
///
/// A deposed leader's orders lack the newest tasks, and an agent without a fence would stop them.
/// Other agents are not kept waiting for a quorum: meanwhile they would count as silent.
#[must_use]
pub fn needs_confirmation(have: Option<Fence>) -> bool {
    have.is_none()
}

/// An agent that lost its records may report an end that the state ignores, such as the rejection of
/// a task that was running. The task would then count as running forever, so it fails instead.
fn admissible(state: &State, report: TaskReport) -> TaskReport {
    let is_ignored = |task: &Arc<Task>| match report.state {
        _ if task.status.state.is_terminal() => false,
        TaskState::Remove => task.desired != Desired::Remove,
        end => !task.status.state.may_become(end, Owner::Agent),
    };
    if report.state.is_terminal() && state.task(report.task).is_some_and(is_ignored) {
        return TaskReport { state: TaskState::Failed, ..report };
    }
    report
}

fn next_full_pass(state: &State, now: Timestamp) -> Timestamp {
    now + FULL_PASS_INTERVAL + Millis(state.tasks().len() as u64 / TASKS_PER_EXTRA_MILLI)
}
