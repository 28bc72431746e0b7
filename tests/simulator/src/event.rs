//! The events of a simulated cluster, and their time-ordered queue.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BinaryHeap};
use std::fmt;

use agent_core::worker::{Mark, ObservedContainer, StepOutcome, TaskStep};
use model::wire::orders::Fence;
use model::wire::session::{FromAgent, FromManager};
use model::{TaskId, Timestamp};

/// A scheduled event. Hosts are identified by number; `life` is the agent incarnation that the
/// event belongs to.
#[derive(Clone, Debug)]
pub(super) enum SimEvent {
    /// The proposal is agreed on.
    Commit(u64),
    Elect,
    /// The leader handles its input and runs the planner.
    Work {
        term: u64,
    },
    /// A host's call reaches a manager.
    Called {
        host: usize,
        session: u64,
        manager: usize,
        /// As in the agent's hello.
        have: Option<Fence>,
    },
    /// A connection ends, and the host is notified.
    HungUp {
        host: usize,
        session: u64,
    },
    /// A connection ends, and the leader is notified.
    Left {
        host: usize,
        session: u64,
    },
    /// The session's timer has fired.
    Wake {
        host: usize,
        life: u64,
    },
    ToLeader {
        host: usize,
        session: u64,
        frame: Box<FromAgent>,
    },
    ToHost {
        host: usize,
        session: u64,
        frame: Box<FromManager>,
    },
    /// The agent is stopped gracefully, and started again after this many milliseconds.
    StopAgent {
        host: usize,
        wait: u64,
    },
    /// The agent asks its engine for all containers.
    Relist {
        host: usize,
        life: u64,
    },
    /// The host's names and routes are now those of this revision.
    Routed {
        host: usize,
        life: u64,
        revision: u64,
    },
    Drive {
        host: usize,
        life: u64,
    },
    /// The engine's list of containers, as it was when it was requested.
    Listed {
        host: usize,
        life: u64,
        mark: Mark,
        listed: BTreeMap<TaskId, ObservedContainer>,
    },
    StepEnds {
        host: usize,
        life: u64,
        task: TaskId,
        step: Box<TaskStep>,
        flight: u64,
    },
    /// The agent receives the result of a step.
    Answered {
        host: usize,
        life: u64,
        task: TaskId,
        outcome: Box<StepOutcome>,
        flight: u64,
    },
    GateOpens {
        host: usize,
        task: TaskId,
        pid: i64,
    },
    /// The health check gives a verdict.
    Healthy {
        host: usize,
        task: TaskId,
        pid: i64,
    },
    Unhealthy {
        host: usize,
        task: TaskId,
        pid: i64,
    },
    Exits {
        host: usize,
        task: TaskId,
        pid: i64,
        code: i64,
    },
    /// A container is removed externally.
    Removed {
        host: usize,
        task: TaskId,
    },
    /// The next user request, and the next fault.
    UserRequest(u64),
    Fault(u64),
    /// Users check on what they broke on purpose.
    Repair,
    ManagerUp(usize),
    HostUp(usize),
    EngineUp(usize),
    CutOff(usize),
    Healed(usize),
    RegistryUp,
    /// An agent's process ends and is started again.
    AgentDies {
        host: usize,
        away: u64,
    },
    /// A host announces that it leaves the cluster.
    Leaves(usize),
    /// A stale leader learns at last that it is one.
    StaleGone(u64),
    /// A host's session breaks.
    Shaken(usize),
    /// A host that was removed asks to join again.
    Rejoin(usize),
}

impl SimEvent {
    /// The host whose agent would have to act, if it can.
    pub(super) fn agent(&self) -> Option<usize> {
        match self {
            SimEvent::HungUp { host, .. }
            | SimEvent::Wake { host, .. }
            | SimEvent::ToHost { host, .. }
            | SimEvent::Relist { host, .. }
            | SimEvent::Routed { host, .. }
            | SimEvent::Drive { host, .. }
            | SimEvent::Listed { host, .. } => Some(*host),
            SimEvent::Commit(_)
            | SimEvent::Elect
            | SimEvent::Work { .. }
            | SimEvent::Called { .. }
            | SimEvent::Left { .. }
            | SimEvent::ToLeader { .. }
            | SimEvent::StepEnds { .. }
            | SimEvent::Answered { .. }
            | SimEvent::GateOpens { .. }
            | SimEvent::Healthy { .. }
            | SimEvent::Unhealthy { .. }
            | SimEvent::Exits { .. }
            | SimEvent::Removed { .. }
            | SimEvent::UserRequest(_)
            | SimEvent::Fault(_)
            | SimEvent::Repair
            | SimEvent::ManagerUp(_)
            | SimEvent::StopAgent { .. }
            | SimEvent::HostUp(_)
            | SimEvent::EngineUp(_)
            | SimEvent::CutOff(_)
            | SimEvent::Healed(_)
            | SimEvent::RegistryUp
            | SimEvent::AgentDies { .. }
            | SimEvent::Leaves(_)
            | SimEvent::StaleGone(_)
            | SimEvent::Shaken(_)
            | SimEvent::Rejoin(_) => None,
        }
    }
}

impl fmt::Display for SimEvent {
    /// One line of the trace. Orders are abbreviated to their fence.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SimEvent::ToHost { host, session, frame } => {
                write!(f, "to host {host} ({session}): ")?;
                match &**frame {
                    FromManager::Orders { orders } => write!(
                        f,
                        "orders {}.{}: {} tasks, {} services",
                        orders.fence.term,
                        orders.fence.revision.0,
                        orders.tasks.len(),
                        orders.services.len()
                    ),
                    FromManager::Delta { delta } => write!(
                        f,
                        "delta {} -> {}.{}: tasks {:?} gone {:?}",
                        delta.from.revision.0,
                        delta.to.term,
                        delta.to.revision.0,
                        delta
                            .tasks
                            .set
                            .values()
                            .map(|t| format!("{} {:?}", t.id, t.desired))
                            .collect::<Vec<_>>(),
                        delta.tasks.gone
                    ),
                    other => write!(f, "{other:?}"),
                }
            }
            other => write!(f, "{other:?}"),
        }
    }
}

/// Events by time; those of one time in the order in which they were put.
#[derive(Default)]
pub(super) struct Queue {
    heap: BinaryHeap<QueueItem>,
    numbered: u64,
}

struct QueueItem {
    at: Timestamp,
    number: u64,
    event: SimEvent,
}

impl Queue {
    pub(super) fn put(&mut self, at: Timestamp, event: SimEvent) {
        self.numbered += 1;
        self.heap.push(QueueItem { at, number: self.numbered, event });
    }

    pub(super) fn pending(&self) -> impl Iterator<Item = &SimEvent> {
        self.heap.iter().map(|item| &item.event)
    }

    /// The next event, if it is not later than `end`.
    pub(super) fn pop(&mut self, end: Timestamp) -> Option<(Timestamp, SimEvent)> {
        if self.heap.peek()?.at > end {
            return None;
        }
        self.heap.pop().map(|item| (item.at, item.event))
    }
}

impl PartialEq for QueueItem {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for QueueItem {}

impl PartialOrd for QueueItem {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for QueueItem {
    /// The earliest is the greatest.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}
