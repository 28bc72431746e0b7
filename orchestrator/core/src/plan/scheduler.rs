//! Chooses a node for each of many equal tasks.
//!
//! Eligible nodes go into a heap, so each task costs O(log nodes). They are scored in the order of
//! their load, and only while one could beat the best so far: placing a few tasks does not visit
//! the whole cluster. Preferences form a tree of such heaps, for which every node is scored: at each
//! level the branch with the fewest tasks of the service comes first. A heap entry may be stale,
//! because other templates of the service use capacity too, so it is rechecked when popped.
//!
//! Deliberately absent: moving a running task. It is placed once; a better place is reached by
//! replacing it. Read `node_filter` for "may it run there".

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Bound::{Excluded, Unbounded};

use model::object::{Node, NodeState, Service, Template};
use model::reason::{Objection, Reason};
use model::spec::Availability;
use model::{Millis, NetworkId, NodeId, TaskState};

use super::builder::PlanBuilder;
use crate::node_filter::TaskRequirements;
use crate::state::NodesByLoad;
use crate::volumes::exclusive::TemplateClaims;

/// This many failures of a service on one node within [`FAULT_WINDOW`] make the node a last resort
/// for it: one or two point to the program, five in a row on one node to the node. SwarmKit's
/// figures.
const FAULT_THRESHOLD: u32 = 5;
const FAULT_WINDOW: Millis = Millis::from_secs(300);

/// Where a task would go, best first. The order of the fields *is* the policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    /// The service's recent failures on the node, once they reach the threshold.
    failures: u32,
    of_this_service: u32,
    tasks: u32,
    node: NodeId,
}

/// The nodes for the equal tasks of one batch.
pub(super) struct Scheduler<'a> {
    service: &'a Service,
    template: &'a Template,
    requirements: TaskRequirements,
    claims: TemplateClaims,
    root: Branch,
    /// The loads when this batch began. They only rise, so they bound the scores from below.
    by_load: NodesByLoad,
    /// The first entry of `by_load` that has not been scored.
    unscored: Option<(u32, NodeId)>,
    /// Why the others cannot take one (more).
    objections: BTreeMap<Objection, u32>,
    no_address: Option<NetworkId>,
}

/// The nodes with one value of a preference; without further preferences a heap.
#[derive(Default)]
struct Branch {
    /// Tasks of the service in it.
    tasks: u32,
    /// Nodes in heaps below.
    open: u32,
    children: BTreeMap<String, Branch>,
    nodes: BinaryHeap<Reverse<Score>>,
}

impl Branch {
    fn push(&mut self, path: &[String], score: Score) {
        self.open += 1;
        match path.split_first() {
            Some((first, rest)) => {
                self.children.entry(first.clone()).or_default().push(rest, score);
            }
            None => self.nodes.push(Reverse(score)),
        }
    }

    fn count(&mut self, path: &[String], tasks: u32) {
        self.tasks += tasks;
        if let Some((first, rest)) = path.split_first() {
            self.children.entry(first.clone()).or_default().count(rest, tasks);
        }
    }

    fn pop(&mut self) -> Option<Score> {
        if self.open == 0 {
            return None;
        }
        self.open -= 1;
        let open = self.children.values_mut().filter(|child| child.open > 0);
        match open.min_by_key(|child| child.tasks) {
            Some(child) => child.pop(),
            None => self.nodes.pop().map(|Reverse(score)| score),
        }
    }
}

impl<'a> Scheduler<'a> {
    /// Begins a batch of tasks of this template.
    pub(super) fn open(
        plan_builder: &PlanBuilder<'a>,
        service: &'a Service,
        template: &'a Template,
    ) -> Self {
        let by_load = plan_builder.nodes_by_load.clone();
        let mut places = Scheduler {
            service,
            template,
            requirements: TaskRequirements::of(plan_builder.state, template).pinned_for(service),
            claims: TemplateClaims::of(service.id, template),
            root: Branch::default(),
            unscored: by_load.get_min().copied(),
            by_load,
            objections: BTreeMap::new(),
            no_address: None,
        };
        // A branch is chosen by its tasks on all of its nodes.
        if template.task.placement.as_ref().is_some_and(|p| !p.preferences.is_empty()) {
            places.score_while(plan_builder, |_, _| true);
        }
        places
    }

    /// Scores further nodes while `is_needed` holds for the best score that the next could have.
    fn score_while(
        &mut self,
        plan_builder: &PlanBuilder<'a>,
        is_needed: impl Fn(&Branch, Score) -> bool,
    ) {
        while let Some((tasks, id)) = self.unscored
            && is_needed(&self.root, Score { failures: 0, of_this_service: 0, tasks, node: id })
        {
            self.unscored = self.by_load.range((Excluded((tasks, id)), Unbounded)).next().copied();
            let Some(node) = plan_builder.state.node(id) else { continue };
            let path = path(self.template, node);
            let staying = plan_builder.staying(self.service.id, id);
            // The tasks of a drained node run on only until their replacements do.
            // The same goes for a node that is down.
            let staying = if node.status.state == NodeState::Down { 0 } else { staying };
            if staying > 0 && node.spec.availability != Availability::Drain {
                self.root.count(&path, staying);
            }
            match self.requirements.unsuited(node) {
                Some(objection) => self.object(objection),
                None => self.offer(plan_builder, node, &path),
            }
        }
    }

    fn pop(&mut self, plan_builder: &PlanBuilder<'a>) -> Option<Score> {
        self.score_while(plan_builder, |root, bound| {
            root.nodes.peek().is_none_or(|Reverse(best)| bound < *best)
        });
        self.root.pop()
    }

    /// The best node for one more task, whose capacity is then reserved; or why there is none.
    /// Those that have `refused` tasks of its slot come last: what one node lacks (an image that
    /// was built there, a directory) another may have.
    pub(super) fn next(
        &mut self,
        plan_builder: &mut PlanBuilder<'a>,
        refused: &BTreeMap<NodeId, u32>,
    ) -> Result<NodeId, Reason> {
        let (mut best, mut passed_over) = (None, Vec::new());
        while let Some(score) = self.pop(plan_builder) {
            let Some(node) = plan_builder.state.node(score.node) else { continue };
            match self.judge(plan_builder, node) {
                Ok(now) if now == score => {}
                Ok(now) => {
                    self.root.push(&path(self.template, node), now);
                    continue;
                }
                Err(objection) => {
                    self.object(objection);
                    continue;
                }
            }
            if let Some(network) = plan_builder.exhausted(node.id, self.template) {
                self.no_address = Some(network);
                continue;
            }
            if let Some(times) = refused.get(&node.id) {
                passed_over.push((*times, node));
                continue;
            }
            best = Some(node);
            break;
        }
        if best.is_none() {
            // Stable: ties in rejections keep their order.
            passed_over.sort_by_key(|(times, _)| *times);
            best = (!passed_over.is_empty()).then(|| passed_over.remove(0).1);
        }
        for (_, node) in passed_over {
            self.offer(plan_builder, node, &path(self.template, node));
        }
        if let Some(node) = best {
            let claim = &self.requirements.claim;
            plan_builder.take_room(self.service.id, node.id, claim, self.template);
            let path = path(self.template, node);
            self.root.count(&path, 1);
            self.offer(plan_builder, node, &path);
            return Ok(node.id);
        }
        match self.no_address {
            Some(network) => Err(Reason::NoAddress { network }),
            None => Err(Reason::NoSuitableNode {
                objections: self.objections.clone(),
                volumes_on: None,
            }),
        }
    }

    /// This node, whose room is then taken; or why not.
    pub(super) fn only(
        plan_builder: &mut PlanBuilder<'a>,
        service: &'a Service,
        template: &'a Template,
        id: NodeId,
    ) -> Result<NodeId, Reason> {
        let requirements = TaskRequirements::of(plan_builder.state, template).pinned_for(service);
        let objection = match plan_builder.state.node(id) {
            None => Some(Objection::NotReady),
            Some(node) => requirements.unsuited(node).or_else(|| {
                let live = plan_builder.live(service.id, id);
                requirements.no_room(node, &plan_builder.used(id), live)
            }),
        };
        let claims = TemplateClaims::of(service.id, template);
        if let Some(objection) = objection.or_else(|| plan_builder.second_writer(&claims, id)) {
            let objections = BTreeMap::from([(objection, 1)]);
            return Err(Reason::NoSuitableNode { objections, volumes_on: None });
        }
        if let Some(network) = plan_builder.exhausted(id, template) {
            return Err(Reason::NoAddress { network });
        }
        plan_builder.take_room(service.id, id, &requirements.claim, template);
        Ok(id)
    }

    fn object(&mut self, objection: Objection) {
        *self.objections.entry(objection).or_default() += 1;
    }

    /// Puts the node into its heap if it has room for one more.
    fn offer(&mut self, plan_builder: &PlanBuilder<'a>, node: &Node, path: &[String]) {
        match self.judge(plan_builder, node) {
            Ok(score) => self.root.push(path, score),
            Err(objection) => self.object(objection),
        }
    }

    /// The node's score for one more task, or its objection.
    fn judge(&self, plan_builder: &PlanBuilder<'a>, node: &Node) -> Result<Score, Objection> {
        let used = plan_builder.used(node.id);
        let live = plan_builder.live(self.service.id, node.id);
        let objection = self.requirements.no_room(node, &used, live);
        match objection.or_else(|| plan_builder.second_writer(&self.claims, node.id)) {
            Some(objection) => Err(objection),
            None => Ok(Score {
                failures: failures(plan_builder, self.service, node.id),
                of_this_service: plan_builder.staying(self.service.id, node.id),
                tasks: used.tasks,
                node: node.id,
            }),
        }
    }
}

/// The node's value for each preference of the template, first preference first.
pub(super) fn path(template: &Template, node: &Node) -> Vec<String> {
    let placement = template.task.placement.iter();
    placement
        .flat_map(|p| &p.preferences)
        .filter_map(|preference| preference.spread.as_ref())
        .filter_map(|spread| {
            let over = spread.spread_descriptor.as_str();
            let (labels, name) = if let Some(name) = over.strip_prefix("node.labels.") {
                (&node.spec.labels, name)
            } else {
                (&node.description.engine.labels, over.strip_prefix("engine.labels.")?)
            };
            Some(labels.get(name).cloned().unwrap_or_default())
        })
        .collect()
}

/// The failures of the service on the node recently, if they are many.
fn failures(plan_builder: &PlanBuilder<'_>, service: &Service, node: NodeId) -> u32 {
    if plan_builder.state.tally(service.id, node).failed < FAULT_THRESHOLD {
        return 0;
    }
    let lately = plan_builder.state.tasks_on(node).filter(|task| {
        task.service == service.id
            && matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
            && plan_builder.now.since(task.status.since) < FAULT_WINDOW
    });
    let failures = u32::try_from(lately.count()).unwrap_or(u32::MAX);
    if failures < FAULT_THRESHOLD { 0 } else { failures }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::PlanLimits;
    use crate::test_kit::{TestCluster, web};

    #[test]
    fn few_nodes_are_scored_and_the_choices_are_those_of_scoring_all() {
        let mut world = TestCluster::with_workers(39);
        world.create(&web(50).replace("\"web\"", "\"other\""));
        let id = world.create(&web(3));
        world.drain("w7");
        world.settle();
        let service = world.state.service(id).expect("there");
        let choices = |scores_all: bool| {
            let mut builder = PlanBuilder::new(&world.state, world.now, PlanLimits::default());
            let mut scheduler =
                Scheduler::open(&builder, service, &service.templates[&service.template]);
            scheduler.score_while(&builder, |_, _| scores_all);
            let mut chosen = vec![scheduler.next(&mut builder, &BTreeMap::new())];
            assert_eq!(scheduler.root.nodes.len() > 4, scores_all);
            chosen.extend((0..100).map(|_| scheduler.next(&mut builder, &BTreeMap::new())));
            chosen
        };
        assert_eq!(choices(false), choices(true));
    }
}
