//! Decides which tasks should move so that services are spread evenly over the nodes again.
//!
//! Input: the state. Output: tasks with their source and target nodes, and services that are left
//! as they are, with the reason. This moves nothing: the caller marks the tasks
//! (`Command::MoveTasks`), and `rollout` replaces marked tasks as it replaces those of a drained
//! node, within the service's own limits. Where a replacement goes is then decided by `scheduler`,
//! by the same order that is used here.
//!
//! Two passes: first each service by itself (by its placement preferences, then by node), then the
//! nodes' numbers of tasks, as far as no service is spread worse for it. A task moves only when that
//! makes a difference of two or more smaller, so that a second call finds nothing more.
//!
//! Deliberately absent: global services and jobs, which have no choice or soon end.

use std::collections::{BTreeMap, BTreeSet};

use model::lifecycle::Desired;
use model::object::{Node, RolloutState, Service, Slot, Task, Template};
use model::{NodeId, ServiceId, TaskId, TaskState};

use super::PlanLimits;
use super::builder::PlanBuilder;
use super::scheduler::path;
use crate::State;
use crate::node_filter::TaskRequirements;
use crate::volumes::exclusive::TemplateClaims;
use crate::volumes::{has_created, local_volumes};

/// One task that should move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    pub task: TaskId,
    pub service: ServiceId,
    pub slot: Slot,
    pub from: NodeId,
    /// Where it would be put now.
    pub to: NodeId,
}

/// Why a service is left as it is although it could be spread better.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Left {
    /// An update, a rollback or an earlier rebalancing is not done, or is paused.
    Changing,
    /// Its tasks keep data in volumes of their hosts, which would stay behind.
    HasVolumes,
}

/// The proposed moves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Rebalance {
    pub moves: Vec<PlannedMove>,
    pub left: BTreeMap<ServiceId, Left>,
}

/// Plans the moves. `only`: these services, also those with volumes; empty means all. `with_data`:
/// tasks that stay in any case, because the caller has found data that they would lose.
pub fn rebalance(
    state: &State,
    only: &BTreeSet<ServiceId>,
    with_data: &BTreeSet<TaskId>,
) -> Rebalance {
    let mut found = Rebalance::default();
    let mut plan_builder = PlanBuilder::new(state, state.clock(), PlanLimits::default());
    let mut free: Vec<Spread<'_>> = Vec::new();
    for service in state.live_services().filter(|it| only.is_empty() || only.contains(&it.id)) {
        let Some(mut spread) = Spread::of(state, service, with_data) else { continue };
        if let Some(why) = spread.kept(only) {
            found.left.extend(spread.next_move(&plan_builder).map(|_| (service.id, why)));
            continue;
        }
        while let Some(step) = spread.next_move(&plan_builder) {
            found.moves.push(spread.take(&mut plan_builder, step));
        }
        free.push(spread);
    }
    // Terminates, because each step reduces the sum of the squared task counts.
    while let Some((step, spread)) =
        free.iter_mut().find_map(|it| Some((it.neutral_move(&plan_builder)?, it)))
    {
        found.moves.push(spread.take(&mut plan_builder, step));
    }
    found
}

/// From which spot to which.
type SpotMove = (usize, usize);

/// How a service is spread.
struct Spread<'a> {
    service: &'a Service,
    template: &'a Template,
    requirements: TaskRequirements,
    claims: TemplateClaims,
    /// The nodes that may run its tasks.
    spots: Vec<Spot<'a>>,
}

struct Spot<'a> {
    node: &'a Node,
    /// Its value for each placement preference.
    path: Vec<String>,
    /// Tasks of the service there.
    count: u32,
    /// Those that can move, the last first to go.
    movable: Vec<&'a Task>,
}

impl<'a> Spread<'a> {
    /// None for jobs and global services.
    fn of(state: &'a State, service: &'a Service, with_data: &BTreeSet<TaskId>) -> Option<Self> {
        crate::specs::replicas(&service.spec)?;
        let template: &'a Template = service.templates.get(&service.template)?;
        let requirements = TaskRequirements::of(state, template);
        let mut spots: Vec<Spot<'a>> = state
            .nodes()
            .filter(|node| requirements.unsuited(node).is_none())
            .map(|node| Spot {
                node,
                path: path(template, node),
                count: state.tally(service.id, node.id).live,
                movable: Vec::new(),
            })
            .collect();
        for task in state.tasks_of(service.id) {
            let runs = task.status.state == TaskState::Running && task.desired == Desired::Running;
            let spot = spots.iter_mut().find(|spot| Some(spot.node.id) == task.node);
            if let Some(spot) = spot.filter(|_| runs && !with_data.contains(&task.id)) {
                spot.movable.push(task);
            }
        }
        let claims = TemplateClaims::of(service.id, template);
        Some(Spread { service, template, requirements, claims, spots })
    }

    /// Why nothing of it may move.
    fn kept(&self, only: &BTreeSet<ServiceId>) -> Option<Left> {
        let rollout = self.service.rollout.as_ref();
        let changes = rollout.is_some_and(|it| it.state != RolloutState::Completed);
        let moving = self.spots.iter().flat_map(|spot| &spot.movable).any(|task| task.leaves);
        if changes || moving {
            return Some(Left::Changing);
        }
        let mut running = self.spots.iter().flat_map(|spot| &spot.movable);
        let has_volumes =
            local_volumes(self.template).next().is_some() || running.any(|task| has_created(task));
        (has_volumes && only.is_empty()).then_some(Left::HasVolumes)
    }

    /// The move that makes the service's spread more even.
    fn next_move(&self, plan_builder: &PlanBuilder<'_>) -> Option<SpotMove> {
        let all: Vec<usize> = (0..self.spots.len()).collect();
        self.within(plan_builder, &all, 0)
    }

    /// Among nodes that have the same values for the preferences above `depth`.
    fn within(
        &self,
        plan_builder: &PlanBuilder<'_>,
        members: &[usize],
        depth: usize,
    ) -> Option<SpotMove> {
        let mut branches: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for at in members {
            let Some(value) = self.spots[*at].path.get(depth) else {
                let (from, to) = (self.fullest(members)?, self.emptiest(plan_builder, members)?);
                return (self.spots[from].count >= self.spots[to].count + 2).then_some((from, to));
            };
            branches.entry(value).or_default().push(*at);
        }
        let sum = |members: &[usize]| members.iter().map(|at| self.spots[*at].count).sum::<u32>();
        let mut order: Vec<&Vec<usize>> = branches.values().collect();
        order.sort_by_key(|members| sum(members));
        for fullest in order.iter().rev() {
            for emptiest in order.iter().filter(|low| sum(fullest) >= sum(low) + 2) {
                let step = (self.fullest(fullest), self.emptiest(plan_builder, emptiest));
                if let (Some(from), Some(to)) = step {
                    return Some((from, to));
                }
            }
        }
        order.iter().find_map(|members| self.within(plan_builder, members, depth + 1))
    }

    fn fullest(&self, members: &[usize]) -> Option<usize> {
        let movable = members.iter().filter(|at| !self.spots[**at].movable.is_empty());
        movable.max_by_key(|at| (self.spots[**at].count, std::cmp::Reverse(**at))).copied()
    }

    fn emptiest(&self, plan_builder: &PlanBuilder<'_>, members: &[usize]) -> Option<usize> {
        let open = members.iter().filter(|at| self.has_room(plan_builder, &self.spots[**at]));
        let tasks = |at: usize| plan_builder.used(self.spots[at].node.id).tasks;
        open.min_by_key(|at| (self.spots[**at].count, tasks(**at), **at)).copied()
    }

    fn has_room(&self, plan_builder: &PlanBuilder<'_>, spot: &Spot<'_>) -> bool {
        let used = plan_builder.used(spot.node.id);
        self.requirements.no_room(spot.node, &used, spot.count).is_none()
            && plan_builder.second_writer(&self.claims, spot.node.id).is_none()
            && plan_builder.exhausted(spot.node.id, self.template).is_none()
    }

    /// A move after which the service is spread as well as before and the nodes' numbers of tasks
    /// are more equal.
    fn neutral_move(&self, plan_builder: &PlanBuilder<'_>) -> Option<SpotMove> {
        // The tasks on a node once the moves so far are made.
        let tasks = |at: usize| {
            let node = self.spots[at].node.id;
            let going = plan_builder.going.get(&node).copied().unwrap_or(0);
            plan_builder.used(node).tasks.saturating_sub(going)
        };
        let mut order: Vec<usize> = (0..self.spots.len()).collect();
        order.sort_by_key(|at| (tasks(*at), *at));
        for from in order.iter().rev().copied().filter(|at| !self.spots[*at].movable.is_empty()) {
            for to in order.iter().copied().take_while(|to| tasks(from) >= tasks(*to) + 2) {
                let (a, b) = (&self.spots[from], &self.spots[to]);
                if a.path == b.path && a.count > b.count && self.has_room(plan_builder, b) {
                    return Some((from, to));
                }
            }
        }
        None
    }

    fn take(&mut self, plan_builder: &mut PlanBuilder<'a>, (from, to): SpotMove) -> PlannedMove {
        let to_node = self.spots[to].node.id;
        let from_node = self.spots[from].node.id;
        self.spots[from].count -= 1;
        self.spots[to].count += 1;
        let task = self.spots[from].movable.pop().expect("only a spot with such a task is left");
        plan_builder.take_room(self.service.id, to_node, &self.requirements.claim, self.template);
        plan_builder.leaves(self.service.id, from_node);
        *plan_builder.going.entry(from_node).or_default() += 1;
        let (service, slot) = (self.service.id, task.slot);
        PlannedMove { task: task.id, service, slot, from: from_node, to: to_node }
    }
}

#[cfg(test)]
mod tests {
    use model::Millis;
    use model::spec::Availability;

    use super::*;
    use crate::command::Command;
    use crate::test_kit::{SECOND, TestCluster, web};

    fn service(name: &str, replicas: u64, more: &str) -> String {
        format!(
            r#"{{"Name":"{name}","TaskTemplate":{{"ContainerSpec":{{"Image":"web:1"{more}}}}},
                "Mode":{{"Replicated":{{"Replicas":{replicas}}}}}}}"#
        )
    }

    /// Everything on `m1`, then `w1` and `w2` take tasks as well.
    fn crowded(services: &[String]) -> TestCluster {
        let mut world = TestCluster::with_workers(2);
        for node in ["w1", "w2"] {
            world.edit_node(node, |spec| spec.availability = Availability::Pause);
        }
        for spec in services {
            world.create(spec);
        }
        world.settle();
        world.advance(Millis::from_secs(10));
        for node in ["w1", "w2"] {
            world.edit_node(node, |spec| spec.availability = Availability::Active);
        }
        world.settle();
        world
    }

    fn mark(world: &mut TestCluster) -> usize {
        let found = rebalance(&world.state, &BTreeSet::new(), &BTreeSet::new());
        let tasks: Vec<TaskId> = found.moves.iter().map(|m| m.task).collect();
        world.client(Command::MoveTasks { tasks: tasks.clone() }).expect("taken");
        tasks.len()
    }

    /// The smallest number of running tasks that was seen on the way.
    fn let_it_happen(world: &mut TestCluster, service: &str) -> usize {
        let mut least = world.slots(service).len();
        for _ in 0..600 {
            world.round();
            least = least.min(world.slots(service).len());
            world.now = world.now + Millis(50);
        }
        world.settle();
        least
    }

    #[test]
    fn a_service_is_spread_over_the_nodes_that_came_back_a_few_tasks_at_a_time() {
        let mut world = crowded(&[web(9)]);
        assert_eq!(world.spread("web"), [9]);
        assert_eq!(mark(&mut world), 6);
        let least = let_it_happen(&mut world, "web");
        assert!(least >= 6, "a third at most is away: {least}");
        assert_eq!(world.spread("web"), [3, 3, 3]);
        assert_eq!(
            rebalance(&world.state, &BTreeSet::new(), &BTreeSet::new()),
            Rebalance::default()
        );
    }

    #[test]
    fn parallelism_bounds_a_move_and_start_first_keeps_every_slot_served() {
        let mut world = crowded(&[web(6)]);
        world.update("web", |spec| {
            let config = spec.update_config.get_or_insert_default();
            config.parallelism = 1;
            config.order = "start-first".to_owned();
        });
        world.settle();
        assert_eq!(mark(&mut world), 4);
        let least = let_it_happen(&mut world, "web");
        assert_eq!((least, world.spread("web")), (6, vec![2, 2, 2]));
    }

    #[test]
    fn many_services_of_one_task_are_spread_by_the_nodes_numbers() {
        let names: Vec<String> = (0..6).map(|i| format!("s{i}")).collect();
        let specs: Vec<String> = names.iter().map(|name| service(name, 1, "")).collect();
        let mut world = crowded(&specs);
        assert_eq!(mark(&mut world), 4);
        let_it_happen(&mut world, "s0");
        let on = |world: &TestCluster, node: &str| world.state.node_use(world.node(node)).tasks;
        assert_eq!(["m1", "w1", "w2"].map(|node| on(&world, node)), [2, 2, 2]);
        assert_eq!(mark(&mut world), 0, "there is nothing left to move");
    }

    #[test]
    fn balanced_service_stays_despite_odd_task() {
        let mut world = TestCluster::with_workers(2);
        world.create(&web(7));
        world.settle();
        assert_eq!(
            rebalance(&world.state, &BTreeSet::new(), &BTreeSet::new()),
            Rebalance::default()
        );
    }

    #[test]
    fn preferences_are_evened_out_first() {
        let mut world = TestCluster::with_workers(2);
        for (node, zone) in [("m1", "a"), ("w1", "a"), ("w2", "b")] {
            world.edit_node(node, |spec| {
                spec.labels.insert("zone".to_owned(), zone.to_owned());
            });
        }
        world.edit_node("w2", |spec| spec.availability = Availability::Pause);
        let id = world.create(
            r#"{"Name":"web","Mode":{"Replicated":{"Replicas":4}},"TaskTemplate":{
                "ContainerSpec":{"Image":"web:1"},
                "Placement":{"Preferences":[{"Spread":{"SpreadDescriptor":"node.labels.zone"}}]}}}"#,
        );
        world.settle();
        world.edit_node("w2", |spec| spec.availability = Availability::Active);
        world.settle();
        let found = rebalance(&world.state, &BTreeSet::from([id]), &BTreeSet::new());
        assert_eq!(found.moves.len(), 2);
        assert!(found.moves.iter().all(|m| m.to == world.node("w2")));
        mark(&mut world);
        let_it_happen(&mut world, "web");
        assert_eq!(world.spread("web"), [1, 1, 2]);
    }

    #[test]
    fn services_with_volumes_and_services_that_change_are_left_and_named() {
        let mounts = r#","Mounts":[{"Type":"volume","Source":"data","Target":"/data"}]"#;
        let mut world = crowded(&[service("db", 4, mounts), web(4)]);
        let db = world.state.service_named("db").expect("there").id;
        world.update("web", |spec| spec.task_template.force_update += 1);
        let web = world.state.service_named("web").expect("there").id;
        let found = rebalance(&world.state, &BTreeSet::new(), &BTreeSet::new());
        let left = BTreeMap::from([(db, Left::HasVolumes), (web, Left::Changing)]);
        assert_eq!(found, Rebalance { moves: Vec::new(), left });
        let found = rebalance(&world.state, &BTreeSet::from([db]), &BTreeSet::new());
        // Two for its own spread, the third because m1 still has the most tasks of all nodes.
        assert_eq!(found.moves.len(), 3, "it was asked for by name");
        let with_data = BTreeSet::from_iter(found.moves.iter().map(|it| it.task));
        let others = rebalance(&world.state, &BTreeSet::from([db]), &with_data).moves;
        assert!(matches!(others[..], [only] if !with_data.contains(&only.task)), "{others:?}");
        world.advance(SECOND);
    }
}
