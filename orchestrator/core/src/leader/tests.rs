//! Tests of the leader's passes, of how it takes reports, and of when it sends deltas.

use model::wire::orders::Orders;

use super::*;
use crate::test_kit::{TestCluster, web};

/// A new leader that has had its first pass.
fn leader_of(world: &TestCluster) -> LeaderState {
    let mut leader = LeaderState::new(1, &world.state, world.now);
    assert_eq!(plan_at(&mut leader, world, world.now), []);
    leader
}

fn plan_at(leader: &mut LeaderState, world: &TestCluster, now: Timestamp) -> Vec<Batch> {
    leader.live.began(world.node("m1"), now);
    leader.plan(&world.state, now, &PlanLimits::default()).batches
}

fn running(replicas: u64) -> TestCluster {
    let mut world = TestCluster::with_workers(0);
    world.create(&web(replicas));
    world.settle();
    world
}

#[test]
fn a_full_pass_finds_a_missed_change_and_comes_later_with_more_tasks() {
    let mut world = running(10);
    let mut leader = leader_of(&world);
    world.kill("web", 1, 1);
    let due = world.now + FULL_PASS_INTERVAL + Millis(5);
    assert_eq!(plan_at(&mut leader, &world, due - Millis(1)), []);
    assert!(leader.is_due(due));
    assert_eq!(plan_at(&mut leader, &world, due).len(), 1);
}

#[test]
fn a_rejected_plan_is_repeated_without_visiting_other_services() {
    let mut world = running(2);
    let mut leader = leader_of(&world);
    let applied = world.entry(failure_of(&world, &world.newest("web", 1)));
    let _ = leader.applied(&world.state, [&applied].into_iter());
    // The leader is not told of this one, so only a visit to all services would plan it.
    world.create(&web(1).replace("\"web\"", "\"other\""));
    let rejected = plan_at(&mut leader, &world, world.now);
    assert_eq!(rejected.len(), 1);
    leader.settled(&world.state, false);
    assert_eq!(plan_at(&mut leader, &world, world.now), rejected);
}

#[test]
fn a_repeated_report_is_written_once_and_acknowledged_with_its_last_number() {
    let world = running(1);
    let mut leader = leader_of(&world);
    let session = (world.node("m1"), 1);
    leader.sessions.insert(session.0, session.1);
    let task = world.newest("web", 1);
    for seq in [1, 2] {
        let frame = FromAgent::Statuses { seq, statuses: vec![failed(&world, &task)] };
        assert_eq!(leader.heard(&world.state, session, frame, world.now), None);
    }
    assert_eq!(
        leader.reports(&world.state, &PlanLimits::default()).batches,
        [failure_of(&world, &task)]
    );
    let frames: Vec<_> = leader.reported(true).into_iter().map(|sent| sent.frame).collect();
    assert_eq!(frames, [FromManager::StatusAck { seq: 2 }]);
}

#[test]
fn a_running_task_ends_with_any_report_of_its_end() {
    for state in TaskState::ALL.into_iter().filter(|state| state.is_terminal()) {
        let mut world = running(1);
        let mut leader = leader_of(&world);
        let session = (world.node("m1"), 1);
        leader.sessions.insert(session.0, session.1);
        let statuses = vec![TaskReport { state, ..failed(&world, &world.newest("web", 1)) }];
        let frame = FromAgent::Statuses { seq: 1, statuses };
        assert_eq!(leader.heard(&world.state, session, frame, world.now), None);
        for batch in leader.reports(&world.state, &PlanLimits::default()).batches {
            let _ = world.entry(batch);
        }
        assert!(world.newest("web", 1).status.state.is_terminal(), "{state}");
    }
}

#[test]
fn nodes_that_keep_reporting_take_turns() {
    let mut world = TestCluster::with_workers(2);
    world.create(&web(3));
    world.settle();
    let mut leader = LeaderState::new(1, &world.state, world.now);
    let limits = PlanLimits { batch: 1, commands: 2, ..PlanLimits::default() };
    let mut acknowledged: BTreeMap<NodeId, u32> = BTreeMap::new();
    for seq in 1..=3 {
        for task in world.state.tasks() {
            let node = task.node.expect("placed");
            leader.sessions.insert(node, 1);
            let frame = FromAgent::Statuses { seq, statuses: vec![failed(&world, task)] };
            assert_eq!(leader.heard(&world.state, (node, 1), frame, world.now), None);
        }
        let batches = leader.reports(&world.state, &limits).batches;
        assert_eq!(leader.reports(&world.state, &limits).batches, [], "a round is in flight");
        for sent in batches.iter().flat_map(|_| leader.reported(true)) {
            *acknowledged.entry(sent.node).or_default() += 1;
        }
    }
    assert_eq!(Vec::from_iter(acknowledged.into_values()), [2, 2, 2]);
}

#[test]
fn a_node_that_returns_and_stops_its_agent_at_once_is_still_expected_back() {
    let mut world = TestCluster::with_workers(1);
    let (node, wait) = (world.node("w1"), Millis::from_secs(60));
    world.silence("w1");
    world.advance(Millis::from_secs(5));
    let mut leader = leader_of(&world);
    leader.sessions.insert(node, 1);
    leader.live.began(node, world.now);
    let (applied, awaited) = Default::default();
    let goodbye =
        FromAgent::Heartbeat { seq: 1, applied, back_within: Some(wait), awaited, renew: None };
    assert_eq!(leader.heard(&world.state, (node, 1), goodbye, world.now), None);
    let reports = leader.reports(&world.state, &PlanLimits::default()).batches;
    let planned = plan_at(&mut leader, &world, world.now);
    assert_eq!(planned.len(), 1);
    for batch in reports.into_iter().chain(planned) {
        let _ = world.entry(batch);
    }
    assert!(world.state.node(node).expect("a node").status.absence.is_some());
}

#[test]
fn a_late_heartbeat_does_not_end_an_absence_but_one_of_the_next_session_does() {
    let mut world = TestCluster::with_workers(1);
    let node = world.node("w1");
    let mut leader = leader_of(&world);
    leader.sessions.insert(node, 1);
    let mut is_absent_after = |leader: &mut LeaderState, back_within| {
        let (applied, awaited) = Default::default();
        let heartbeat = FromAgent::Heartbeat { seq: 1, applied, back_within, awaited, renew: None };
        assert_eq!(leader.heard(&world.state, (node, 1), heartbeat, world.now), None);
        for batch in leader.reports(&world.state, &PlanLimits::default()).batches {
            let _ = (world.entry(batch), leader.reported(true));
        }
        world.state.node(node).expect("a node").status.absence.is_some()
    };
    assert!(is_absent_after(&mut leader, Some(Millis::from_secs(60))));
    assert!(is_absent_after(&mut leader, None));
    leader.live.began(node, Timestamp(1));
    assert!(!is_absent_after(&mut leader, None));
}

#[test]
fn a_heartbeat_after_leaving_does_not_make_a_node_ready() {
    let mut world = TestCluster::with_workers(1);
    let node = world.node("w1");
    world.client(ready(node, Some(Millis::from_secs(60)))).expect("taken");
    let mut leader = leader_of(&world);
    leader.sessions.insert(node, 1);
    let (applied, awaited) = Default::default();
    let heartbeat =
        FromAgent::Heartbeat { seq: 1, applied, back_within: None, awaited, renew: None };
    for frame in [FromAgent::Leaving, heartbeat] {
        assert_eq!(leader.heard(&world.state, (node, 1), frame, world.now), None);
    }
    for batch in leader.reports(&world.state, &PlanLimits::default()).batches {
        let _ = world.entry(batch);
    }
    assert_eq!(world.state.node(node).expect("a node").status.state, NodeState::Disconnected);
}

/// A leader that plans one task at a time, with sessions of agents that only keep their orders.
struct BusyLeader {
    world: TestCluster,
    leader: LeaderState,
    orders: BTreeMap<NodeId, Orders>,
    deltas: usize,
}

impl BusyLeader {
    /// It has just begun to plan a service with this many replicas.
    fn starting(replicas: u64) -> BusyLeader {
        let mut world = TestCluster::with_workers(1);
        world.create(&web(replicas));
        let leader = LeaderState::new(1, &world.state, world.now);
        let mut busy = BusyLeader { world, leader, orders: BTreeMap::new(), deltas: 0 };
        busy.connect("m1");
        busy.connect("w1");
        busy
    }

    fn connect(&mut self, name: &str) {
        let (state, node) = (&self.world.state, self.world.node(name));
        let description = state.node(node).expect("a node").description.clone();
        let sent =
            self.leader.began(state, (node, 1), description, Capabilities::CURRENT, self.world.now);
        self.deliver(sent);
    }

    fn deliver(&mut self, frames: impl IntoIterator<Item = OutgoingFrame>) {
        for OutgoingFrame { node, frame, .. } in frames {
            if let FromManager::Orders { orders } = frame {
                self.orders.insert(node, *orders);
            } else if let FromManager::Delta { delta } = frame {
                self.orders.get_mut(&node).expect("orders").take(*delta).expect("no gap");
                self.deltas += 1;
            }
        }
    }

    fn write(&mut self, batch: Batch) {
        let applied = self.world.entry(batch);
        let sent = self.leader.applied(&self.world.state, [&applied].into_iter());
        self.deliver(sent);
    }

    /// One plan, after which this many nodes have their turn.
    fn plan(&mut self, deltas: usize) {
        let limits = PlanLimits { batch: 1, commands: 1, deltas, ..PlanLimits::default() };
        let effects = self.leader.plan(&self.world.state, self.world.now, &limits);
        self.deliver(effects.frames);
        for batch in effects.batches {
            self.write(batch);
            self.leader.settled(&self.world.state, true);
        }
    }

    fn ordered_tasks(&self) -> usize {
        self.orders.values().map(|orders| orders.tasks.len()).sum()
    }
}

#[test]
fn deltas_are_coalesced_during_a_backlog_and_all_sent_at_its_end() {
    let mut busy = BusyLeader::starting(8);
    (0..6).for_each(|_| busy.plan(0));
    assert_eq!(busy.ordered_tasks(), 0);
    busy.plan(1);
    assert_eq!((busy.deltas, busy.ordered_tasks()), (1, 3));
    while busy.leader.is_due(busy.world.now) {
        busy.plan(0);
    }
    assert_eq!(busy.ordered_tasks(), 8);
    assert!(busy.deltas <= 4, "{}", busy.deltas);
}

#[test]
fn a_small_cluster_defers_nothing() {
    let mut busy = BusyLeader::starting(8);
    (0..4).for_each(|_| busy.plan(2));
    assert!(busy.leader.work_queue.has_services());
    assert_eq!(busy.ordered_tasks(), 4);
}

#[test]
fn the_end_of_a_task_is_not_deferred() {
    let mut busy = BusyLeader::starting(8);
    (0..4).for_each(|_| busy.plan(0));
    let node = busy.world.node("m1");
    let task = busy.world.state.tasks_on(node).next().expect("a task").clone();
    busy.write(failure_of(&busy.world, &task));
    assert_eq!(busy.orders[&node].tasks[&task.id].desired, Desired::Shutdown);
}

#[test]
fn a_task_that_its_agent_drains_is_not_deferred() {
    let mut world = TestCluster::with_workers(0);
    world.create(&web(1));
    world.settle();
    let report =
        TaskReport { state: TaskState::Draining, ..failed(&world, &world.newest("web", 1)) };
    let report = Command::Report { node: world.node("m1"), statuses: vec![report] };
    let applied = world.entry(Batch { commands: vec![report], base: None });
    assert!(!applied.changes.iter().all(super::coalescer::only_adds));
}

#[test]
fn full_orders_replace_a_deferred_delta() {
    let mut busy = BusyLeader::starting(8);
    (0..4).for_each(|_| busy.plan(0));
    busy.connect("w1");
    (0..10).for_each(|_| busy.plan(1));
    assert_eq!(busy.ordered_tasks(), 8);
}

fn failed(world: &TestCluster, task: &Task) -> TaskReport {
    TaskReport {
        task: task.id,
        state: TaskState::Failed,
        at: world.now,
        message: String::new(),
        not_ready: None,
        error: "exit code 1".to_owned(),
        container: task.status.container.clone(),
        ports: Vec::new(),
    }
}

fn failure_of(world: &TestCluster, task: &Task) -> Batch {
    let report = Command::Report { node: world.node("m1"), statuses: vec![failed(world, task)] };
    Batch { commands: vec![report], base: None }
}

#[test]
fn a_reset_forgets_the_members_of_networks_from_before_it() {
    let mut world = TestCluster::with_workers(1);
    let spec = serde_json::from_str(r#"{"Name":"net"}"#).expect("a spec");
    world.client(Command::CreateNetwork { spec }).expect("created");
    world.create(
        r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web:1"},
            "Networks":[{"Target":"net"}]},"Mode":{"Replicated":{"Replicas":2}}}"#,
    );
    world.settle();
    let mut leader = leader_of(&world);
    let nodes =
        [(world.node("m1"), Capabilities::CURRENT), (world.node("w1"), Capabilities::default())];
    for (node, capabilities) in nodes {
        let _ = leader.began(
            &world.state,
            (node, 1),
            NodeDescription::default(),
            capabilities,
            world.now,
        );
    }
    // The leader misses these entries.
    world.update("web", |spec| spec.mode = model::spec::ServiceMode::replicated(6));
    world.settle();
    let _ = leader.reset(&world.state);
    let applied = world.entry(failure_of(&world, &world.newest("web", 1)));
    let _ = leader.applied(&world.state, [&applied].into_iter());
    for (node, capabilities) in nodes {
        let sent = leader.projector.orders(node).expect("a session");
        let addresses: usize =
            sent.networks.values().map(|network| network.members.tasks.len()).sum();
        assert_eq!(addresses, 5);
        assert_eq!(leader.projector.capabilities(node), capabilities);
    }
}

#[test]
fn frame_vouches_for_no_exit_that_may_be_on_its_way() {
    let world = running(1);
    let (mut leader, task) = (leader_of(&world), world.newest("web", 1));
    let session = (world.node("m1"), 1);
    leader.sessions.insert(session.0, session.1);
    let vouches = |leader: &mut LeaderState, frame, after| {
        let _ = leader.heard(&world.state, session, frame, world.now + Millis(after));
        leader.live.has_observed(&task, world.now + Millis(5_000))
    };
    assert!(!vouches(&mut leader, FromAgent::Resend, 5_400));
    let report = FromAgent::Statuses { seq: 1, statuses: vec![failed(&world, &task)] };
    assert!(!vouches(&mut leader, report, 6_000));
    let _ = leader.reports(&world.state, &PlanLimits::default());
    assert!(!vouches(&mut leader, FromAgent::Resend, 7_000));
    let _ = leader.reported(true);
    assert!(vouches(&mut leader, FromAgent::Resend, 8_000));
}
