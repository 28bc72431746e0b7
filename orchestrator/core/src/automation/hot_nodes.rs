//! Moves tasks off nodes whose CPUs stay saturated.
//!
//! The target must stay well below the threshold with the task's load added, so no move causes another.
//! The scheduler knows no load, so the replacement is placed here; the planner completes the move.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::api::Verdict;
use model::object::{Node, Service, Task};
use model::spec::Availability;
use model::wire::agent_call::NodeUsage;
use model::{Desired, Millis, NodeId, Timestamp};

use super::rebalancer::{is_on, pinned, steady_at};
use super::{Controller, Findings, Inquiry};
use crate::State;
use crate::command::{Batch, Command, CreateTask};
use crate::plan::is_equal_place;
use crate::progress::judge;
use crate::specs::replicas;

/// Shares of a node's CPUs: from which it is hot, what a target may reach, and what is worth a move.
const HOT: f64 = 0.9;
const COOL: f64 = 0.7;
const WORTHWHILE: f64 = 0.05;
/// Successive samples that must agree.
const SAMPLES: usize = 5;
/// How long every task of the service must have run. This limit outlives an election.
const SETTLED: Millis = Millis::from_secs(1_800);

/// The cores in use on each node in the last rounds.
#[derive(Debug, Default)]
pub struct HotNodes {
    nodes: BTreeMap<NodeId, (NodeUsage, VecDeque<f64>)>,
}

impl Controller for HotNodes {
    fn interval(&self) -> Millis {
        Self::INTERVAL
    }

    fn due_at(&self, state: &State, now: Timestamp) -> Option<Timestamp> {
        (!Self::nodes(state).is_empty()).then_some(now)
    }

    fn inquire(&mut self, state: &State, _: Timestamp) -> Inquiry {
        Inquiry { usage: Self::nodes(state), ..Inquiry::default() }
    }

    fn decide(
        &mut self,
        state: &State,
        _: &Inquiry,
        findings: Findings,
        now: Timestamp,
    ) -> Vec<Batch> {
        Vec::from_iter(self.observe(state, findings.usage, now))
    }
}

impl HotNodes {
    /// The pause between two rounds.
    pub const INTERVAL: Millis = Millis::from_secs(60);

    /// The nodes to ask for their usage; none if nothing could move.
    fn nodes(state: &State) -> BTreeSet<NodeId> {
        let is_needed =
            is_on(state) && state.nodes().len() > 1 && state.services().any(|s| may_move(state, s));
        let active =
            state.nodes().filter(|n| is_needed && n.spec.availability == Availability::Active);
        active.map(|node| node.id).collect()
    }

    /// Takes the responses of one round, and returns at most one move.
    fn observe(
        &mut self,
        state: &State,
        responses: Vec<(NodeId, NodeUsage)>,
        now: Timestamp,
    ) -> Option<Batch> {
        let mut before = std::mem::take(&mut self.nodes);
        for (node, usage) in responses {
            // An unchanged response is an old sample.
            let (_, mut cores) =
                before.remove(&node).filter(|(last, _)| *last != usage).unwrap_or_default();
            cores.push_front(f64::from(usage.host.cpu));
            cores.truncate(SAMPLES);
            self.nodes.insert(node, (usage, cores));
        }
        let (task, to) = self.choose(state, now)?;
        self.nodes.retain(|node, _| *node != to && Some(*node) != task.node);
        let replacement = CreateTask {
            node: Some(to),
            not_before: task.not_before,
            restarts: task.passed_on(),
            beside: Some(task.id),
            ..CreateTask::new(state.service(task.service)?, task.slot, Desired::Running)
        };
        let commands = vec![
            Command::MoveTasks { tasks: vec![task.id] },
            Command::CreateTask(Box::new(replacement)),
        ];
        Some(Batch { commands, base: Some(state.revision()) })
    }

    /// The busiest task of a hot node that fits elsewhere, and the node with most room.
    fn choose<'a>(&self, state: &'a State, now: Timestamp) -> Option<(&'a Task, NodeId)> {
        let (mut tasks, mut targets) = (Vec::new(), Vec::new());
        for (id, (usage, used)) in self.nodes.iter().filter(|(_, (_, used))| used.len() == SAMPLES)
        {
            let Some(node) = state.node(*id).filter(|n| steady_at(n) <= now && cores(n) > 0.0)
            else {
                continue;
            };
            targets.push((cores(node) * COOL - used.iter().copied().fold(0.0, f64::max), node));
            if used.iter().all(|used| *used >= cores(node) * HOT) {
                let running = state
                    .tasks_on(*id)
                    .filter(|task| task.desired == Desired::Running && task.status.serves());
                let measured =
                    running.filter_map(|t| Some((f64::from(usage.tasks.get(&t.id)?.cpu), t, node)));
                tasks.extend(measured.filter(|(load, ..)| *load >= cores(node) * WORTHWHILE));
            }
        }
        tasks.sort_by(|a, b| b.0.total_cmp(&a.0));
        targets.sort_by(|a, b| b.0.total_cmp(&a.0));
        tasks.into_iter().find_map(|(load, task, from)| {
            let mut targets = targets.iter().take_while(|(room, _)| *room >= load).peekable();
            targets.peek()?;
            let service = state.service(task.service).filter(|s| may_move(state, s))?;
            let progress = judge(state, service, now);
            if progress.verdict != Verdict::Converged || progress.stable_for < SETTLED {
                return None;
            }
            let (_, to) = targets.find(|(_, to)| is_equal_place(state, service, from, to, now))?;
            Some((&**task, to.id))
        })
    }
}

/// An overloaded service cannot spare a task, so it moves start-first or not at all.
fn may_move(state: &State, service: &Service) -> bool {
    let spec = &service.spec;
    service.removed.is_none()
        && replicas(spec) > Some(1)
        && spec.moves_start_first()
        && pinned(state, service).is_none()
}

fn cores(node: &Node) -> f64 {
    node.description.resources.nano_cpus as f64 / 1e9
}
