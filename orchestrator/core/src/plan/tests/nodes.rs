//! Tests of nodes that time out, return, drain, pause, change or leave.

use model::object::{NodeState, RolloutState};
use model::reason::{Objection, Reason};
use model::spec::{Availability, Role};
use model::{Millis, TaskState};

use super::{scale, state_of, with_update};
use crate::command::{Command, CommandError, Force};
use crate::test_kit::{NOBODY, SECOND, TestCluster, web};

#[test]
fn a_silent_node_keeps_its_tasks_until_the_grace_period_ends() {
    let mut world = TestCluster::with_workers(2);
    world.create(&web(3));
    world.settle();
    world.silence("w1");
    world.advance(Millis(1_900));
    assert_eq!(world.slots("web").len(), 3);
    assert!(world.running("web").contains("w1"));
    world.advance(Millis(200));
    assert!(!world.running("web").contains("w1"));
    assert_eq!(world.slots("web").len(), 3);
    assert!(world.show("web").contains("orphaned w1"));
    let task = world.state.tasks().find(|t| t.status.state == TaskState::Orphaned);
    let slot = task.expect("one").slot;
    assert!(world.state.tasks().filter(|t| t.slot == slot).all(|t| t.restarts.in_a_row == 0));
}

#[test]
fn a_node_whose_agent_was_stopped_in_order_keeps_its_tasks_and_gets_no_new_ones() {
    let mut world = TestCluster::with_workers(2);
    world.create(&web(3));
    world.settle();
    let node = world.node("w1");
    world.client(crate::plan::ready(node, Some(Millis(60_000)))).expect("taken");
    world.silence("w1");
    world.advance(Millis::from_secs(30));
    assert!(world.running("web").contains("w1"));
    scale(&mut world, 9);
    world.settle();
    let there = world.state.tasks_on(node).count();
    assert_eq!(there, 1, "{}", world.show("web"));
    world.advance(Millis::from_secs(31));
    assert!(!world.running("web").contains("w1"), "it did not come back in time");
    let status = &world.state.node(node).expect("a node").status;
    assert_eq!(status.message, "its agent was stopped and did not come back within 1 min");
    assert_eq!(status.absence, None);
}

#[test]
fn a_node_that_returns_takes_tasks_again() {
    let mut world = TestCluster::with_workers(1);
    world.create(&web(4));
    world.settle();
    world.silence("w1");
    world.advance(Millis(2_500));
    assert_eq!(world.spread("web"), [4]);
    world.hear("w1");
    world.advance(SECOND);
    world.settle();
    assert!(world.show("web").contains("orphaned"), "lost tasks stay in the history");
    assert_eq!(world.spread("web"), [4], "nothing moves by itself");
    world.update("web", |spec| {
        spec.task_template.force_update += 1;
        with_update(spec, |u| u.parallelism = 2);
    });
    world.settle();
    world.advance(Millis::from_secs(6));
    assert_eq!(world.spread("web"), [2, 2], "a forced update spreads again");
    assert_eq!(state_of(&world, "web"), RolloutState::Completed);
}

#[test]
fn a_node_that_is_heard_before_its_tasks_are_given_up_keeps_them() {
    let mut world = TestCluster::with_workers(1);
    world.create(&web(4));
    world.settle();
    // The node is marked down, but the consequences are not planned yet.
    let (node, message) = (world.node("w1"), "no heartbeat".to_owned());
    world
        .client(Command::NodeStatus { node, state: NodeState::Down, message, back_within: None })
        .expect("taken");
    world.settle();
    assert_eq!(world.spread("web"), [2, 2]);
    assert!(!world.show("web").contains("orphaned"), "{}", world.show("web"));
}

#[test]
fn a_node_that_says_twice_that_it_leaves_is_gone() {
    let mut world = TestCluster::with_workers(2);
    let (node, message) = (world.node("w1"), "it has left".to_owned());
    let left =
        Command::NodeStatus { node, state: NodeState::Disconnected, message, back_within: None };
    world.silence("w1");
    world.client(left.clone()).expect("taken");
    world.advance(SECOND);
    // The connection broke before the acknowledgement arrived.
    world.live.began(node, world.now);
    world.live.left(node);
    world.work_queue.note_host(node);
    world.client(left).expect("taken");
    world.settle();
    let state = world.state.node(node).expect("a node").status.state;
    assert_eq!(state, NodeState::Disconnected);
}

#[test]
fn a_new_leader_gives_everybody_the_time_to_find_it() {
    let mut world = TestCluster::with_workers(4);
    world.create(&web(5));
    world.settle();
    for node in ["m1", "w1", "w2"] {
        world.silence(node);
    }
    world.live = crate::plan::Liveness::since(world.now);
    world.advance(Millis(9_900));
    assert!(world.state.nodes().all(|n| n.status.state == NodeState::Ready));
    world.advance(Millis(200));
    let down = world.state.nodes().filter(|n| n.status.state == NodeState::Down).count();
    assert_eq!(down, 3);
    assert_eq!(world.slots("web").len(), 5);
}

#[test]
fn a_new_leader_gives_a_node_up_sooner_when_its_host_is_gone() {
    let mut world = TestCluster::with_workers(4);
    for node in ["m1", "w1"] {
        world.silence(node);
    }
    world.live = crate::plan::Liveness::since(world.now);
    let gone = world.node("m1");
    world.live.answers(gone, false);
    world.work_queue.note_host(gone);
    world.advance(Millis(1_900));
    assert!(is_ready(&world, "m1"));
    world.advance(Millis(200));
    assert!(!is_ready(&world, "m1"));
    assert!(is_ready(&world, "w1"), "of that one nothing is known");
}

#[test]
fn the_election_counts_towards_the_timeout_of_an_unreachable_predecessor() {
    for (silence, answers, timeout) in
        [(800, false, 1_200), (9_000, false, 1_000), (800, true, 10_000)]
    {
        let mut world = TestCluster::with_workers(4);
        world.advance(Millis(10_000));
        world.silence("m1");
        world.change_leader();
        let predecessor = world.node("m1");
        world.live.succeeds(predecessor, Millis(silence));
        world.live.answers(predecessor, answers);
        world.advance(Millis(timeout - 100));
        assert!(is_ready(&world, "m1"), "before {timeout} ms");
        world.advance(Millis(100));
        assert!(!is_ready(&world, "m1"), "after {timeout} ms");
    }
}

#[test]
fn a_shorter_heartbeat_period_applies_from_the_change_on() {
    let set_period = |world: &mut TestCluster, period: i64| {
        let cluster = world.state.cluster().expect("started").clone();
        let mut spec = cluster.spec.clone();
        spec.dispatcher.heartbeat_period = period;
        let update = crate::command::Command::UpdateCluster {
            version: cluster.meta.version,
            spec: Box::new(spec),
            rotate_worker_token: None,
            rotate_manager_token: None,
            unlock_key: None,
            root: None,
        };
        world.client(update).expect("accepted");
    };
    let mut world = TestCluster::with_workers(0);
    set_period(&mut world, 30_000_000_000);
    let mut leader = crate::leader::LeaderState::new(1, &world.state, world.now);
    leader.live.began(world.node("m1"), world.now);
    set_period(&mut world, 500_000_000);
    let limits = crate::plan::PlanLimits::default();
    let mut batches_after =
        |ms| leader.plan(&world.state, world.now + Millis(ms), &limits).batches.len();
    // The agent's next heartbeat would have been due after 30 s.
    assert_eq!([25_000, 26_900, 27_000].map(&mut batches_after), [0, 0, 1]);
}

#[test]
fn a_new_leader_doubts_that_most_are_lost() {
    let mut world = TestCluster::with_workers(4);
    for node in ["m1", "w1", "w2"] {
        world.silence(node);
    }
    world.live = crate::plan::Liveness::since(world.now);
    for node in ["m1", "w1", "w2"] {
        let node = world.node(node);
        world.live.answers(node, false);
        world.work_queue.note_host(node);
    }
    world.advance(Millis(3_900));
    assert!(world.state.nodes().all(|n| n.status.state == NodeState::Ready));
    world.advance(Millis(200));
    let down = world.state.nodes().filter(|n| n.status.state == NodeState::Down).count();
    assert_eq!(down, 3);
}

/// Whether a node counts as ready.
fn is_ready(world: &TestCluster, name: &str) -> bool {
    world.state.node(world.node(name)).is_some_and(|n| n.status.state == NodeState::Ready)
}

#[test]
fn a_host_that_was_slow_and_not_lost_is_given_more_time_for_a_while() {
    let mut world = TestCluster::with_workers(2);
    let slow = world.node("w1");
    world.silence("w1");
    world.advance(Millis(1_900));
    world.live.heard(slow, world.now);
    world.advance(Millis(3_700));
    assert!(is_ready(&world, "w1"));
    world.advance(Millis(200));
    assert!(!is_ready(&world, "w1"), "but not forever");
    world.live.heard(slow, world.now);
    world.work_queue.note_heartbeat(&world.state, slow);
    world.advance(Millis(100));
    assert!(is_ready(&world, "w1"), "it was there");
    world.advance(Millis(7_000));
    assert!(is_ready(&world, "w1"), "and is slower than was known");
    world.live.heard(slow, world.now);
    world.advance(Millis(11_000));
    assert!(!is_ready(&world, "w1"), "nobody is waited for longer than five times as long");
    world.now = world.now + Millis::from_secs(601);
    world.live.began(slow, world.now);
    world.live.heard(slow, world.now);
    world.work_queue.note_heartbeat(&world.state, slow);
    world.advance(Millis(1_900));
    assert!(is_ready(&world, "w1"));
    world.advance(Millis(100));
    assert!(!is_ready(&world, "w1"), "what is long past is forgotten");
    world.silence("w2");
    world.advance(Millis(2_000));
    assert!(!is_ready(&world, "w2"), "the others are judged as ever");
}

#[test]
fn the_silence_before_a_new_session_says_nothing_of_a_hosts_speed() {
    let mut world = TestCluster::with_workers(2);
    let lost = world.node("w1");
    world.silence("w1");
    world.advance(Millis(8_000));
    world.live.began(lost, world.now);
    world.work_queue.note_heartbeat(&world.state, lost);
    world.advance(Millis(1_900));
    assert!(is_ready(&world, "w1"));
    world.advance(Millis(100));
    assert!(!is_ready(&world, "w1"));
}

#[test]
fn time_in_which_the_leader_itself_stood_still_is_no_silence_of_others() {
    let mut world = TestCluster::with_workers(2);
    world.silence("w1");
    world.advance(Millis(1_500));
    let stood_still = Millis(60_000);
    world.now = world.now + stood_still;
    world.live.slept(stood_still, world.now);
    world.advance(Millis(400));
    assert!(is_ready(&world, "w1"));
    world.advance(Millis(100));
    assert!(!is_ready(&world, "w1"), "the silence before it counts");
}

#[test]
fn a_drained_node_loses_its_tasks_in_turn() {
    let mut world = TestCluster::with_workers(2);
    world.create(&web(6));
    world.settle();
    world.drain("w1");
    world.settle();
    assert_eq!(world.spread("web"), [3, 3]);
    assert!(!world.running("web").contains("w1"));
    world.edit_node("w1", |spec| spec.availability = Availability::Active);
    scale(&mut world, 8);
    world.settle();
    assert_eq!(world.spread("web"), [3, 2, 3]);
}

#[test]
fn a_node_is_drained_although_what_left_another_has_no_place() {
    // Found by the simulator: the task without a place used the budget up, forever.
    let mut world = TestCluster::with_workers(2);
    world.create(
        r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web:1"},
            "Placement":{"MaxReplicas":1}},"Mode":{"Replicated":{"Replicas":3}},
            "UpdateConfig":{"Parallelism":1}}"#,
    );
    world.settle();
    world.drain("w1");
    world.settle();
    assert_eq!(world.spread("web"), [1, 1]);
    world.drain("w2");
    world.settle();
    assert_eq!(world.spread("web"), [1]);
    assert!(world.running("web").contains("m1"));
}

#[test]
fn a_drain_does_not_wait_for_a_start_first_replacement_that_has_no_place() {
    // Found by the simulator: the old task stayed on the drained node permanently.
    let mut world = TestCluster::with_workers(2);
    world.edit_node("w1", |spec| {
        spec.labels.insert("disk".to_owned(), "ssd".to_owned());
    });
    world.create(
        r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web:1"},
            "Placement":{"Constraints":["node.labels.disk==ssd"]}},
            "Mode":{"Replicated":{"Replicas":1}},"UpdateConfig":{"Order":"start-first"}}"#,
    );
    world.settle();
    world.edit_node("w1", |spec| spec.availability = Availability::Pause);
    world.update("web", super::image("web:2"));
    world.settle();
    assert!(world.running("web").contains("w1"), "the old one serves: {}", world.show("web"));
    world.drain("w1");
    world.settle();
    assert_eq!(world.spread("web"), [0usize; 0], "{}", world.show("web"));
    world.edit_node("w1", |spec| spec.availability = Availability::Active);
    world.settle();
    assert_eq!(world.spread("web"), [1]);
}

#[test]
fn a_paused_node_keeps_what_it_has() {
    let mut world = TestCluster::with_workers(1);
    world.create(&web(2));
    world.settle();
    world.edit_node("w1", |spec| spec.availability = Availability::Pause);
    scale(&mut world, 5);
    world.settle();
    assert_eq!(world.spread("web"), [4, 1]);
}

#[test]
fn a_constraint_that_is_no_longer_met_moves_the_task() {
    let mut world = TestCluster::with_workers(2);
    for node in ["w1", "w2"] {
        world.edit_node(node, |spec| {
            spec.labels.insert("disk".to_owned(), "ssd".to_owned());
        });
    }
    world.create(
        r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web:1"},
            "Placement":{"Constraints":["node.labels.disk==ssd"],"MaxReplicas":1}},
            "Mode":{"Replicated":{"Replicas":3}}}"#,
    );
    world.settle();
    assert_eq!(world.spread("web"), [1, 1]);
    let waiting = world.state.tasks().find_map(|t| t.waiting.clone()).expect("a reason");
    let Reason::NoSuitableNode { objections, .. } = waiting else { panic!("{waiting:?}") };
    assert_eq!(objections[&Objection::Constraint], 1);
    assert_eq!(objections[&Objection::MaxReplicas], 2);
    world.edit_node("w1", |spec| spec.labels.clear());
    world.edit_node("m1", |spec| {
        spec.labels.insert("disk".to_owned(), "ssd".to_owned());
    });
    world.settle();
    assert_eq!(world.spread("web"), [1, 1]);
    assert!(!world.running("web").contains("w1"));
}

#[test]
fn a_node_can_be_removed_when_it_is_down_or_by_force() {
    let mut world = TestCluster::with_workers(2);
    world.create(&web(3));
    world.settle();
    let id = world.node("w1");
    let refused = world.client(Command::RemoveNode { id, force: Force::No }).expect_err("ready");
    assert!(refused.to_string().ends_with("is not down and can't be removed"), "{refused}");
    world.client(Command::RemoveNode { id, force: Force::Yes }).expect("forced");
    world.settle();
    assert_eq!(world.slots("web").len(), 3);
    assert_eq!(world.spread("web").iter().sum::<usize>(), 3);
    let id = NOBODY.into();
    let missing = world.client(Command::RemoveNode { id, force: Force::Yes });
    assert!(matches!(missing, Err(CommandError::NotFound { .. })));
}

#[test]
fn nothing_is_put_on_a_node_that_is_given_up_in_the_same_plan() {
    // Found by the simulator: the batch was refused as a whole, and proposed again forever.
    let mut world = TestCluster::with_workers(2);
    world.settle();
    world.silence("w1");
    world.advance(Millis(1_900));
    world.frozen = true;
    world.create(&web(3));
    world.now = world.now + Millis(200);
    // `plan_once` asserts that every proposal is accepted.
    while world.plan_once() {}
    let lost = world.node("w1");
    assert_eq!(world.state.node(lost).expect("there").status.state, NodeState::Down);
    assert_eq!(world.state.tasks().filter(|t| t.node.is_some_and(|n| n != lost)).count(), 3);
}

#[test]
fn a_manager_that_is_lost_for_good_is_removed_by_force_only() {
    let mut world = TestCluster::with_workers(1);
    world.edit_node("w1", |spec| spec.role = Role::Manager);
    world.silence("w1");
    let id = world.node("w1");
    let remove = |world: &mut TestCluster, force| world.client(Command::RemoveNode { id, force });
    assert!(remove(&mut world, Force::Yes).is_err(), "nobody says that it is lost");
    world.advance(Millis::from_secs(10));
    assert!(remove(&mut world, Force::No).is_err());
    remove(&mut world, Force::Yes).expect("it is lost");
    assert!(world.state.node(id).is_none());
    let id = world.node("m1");
    assert!(world.client(Command::RemoveNode { id, force: Force::Yes }).is_err(), "the last one");
}

#[test]
fn finished_task_is_not_rerun_after_node_removal() {
    // Found by the simulator: it counted as lost with the node.
    let mut world = TestCluster::with_workers(1);
    world.create(
        r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web:1"},
            "Placement":{"Constraints":["node.role==worker"]},
            "RestartPolicy":{"Condition":"none"}}}"#,
    );
    world.break_image("web:1", 1);
    world.settle();
    let last = world.newest("web", 1);
    assert!(matches!(last.waiting, Some(Reason::RestartsExhausted { .. })), "{last:?}");
    let id = world.node("w1");
    world.silence("w1");
    world.advance(Millis::from_secs(3));
    world.client(Command::RemoveNode { id, force: Force::No }).expect("it is down");
    world.settle();
    assert_eq!(world.newest("web", 1).id, last.id);
}

#[test]
fn after_a_forced_start_lost_managers_can_be_removed_at_once_and_no_id_comes_twice() {
    let mut world = TestCluster::with_workers(2);
    world.edit_node("w1", |spec| spec.role = Role::Manager);
    let (manager, lost) = (world.node("m1"), world.node("w1"));
    let seed = |world: &TestCluster| world.state.cluster().expect("a cluster").seed;
    let first = seed(&world);
    let remove = Command::RemoveNode { id: lost, force: Force::Yes };
    world.client(remove.clone()).expect_err("it is ready");
    let begin = Command::BeginHistory { incarnation: 7, manager };
    world.client(begin.clone()).expect("begun");
    let second = seed(&world);
    assert_ne!(first, second);
    world.client(begin).expect("begun already");
    assert_eq!(seed(&world), second);
    world.client(remove).expect("it is lost");
}

#[test]
fn node_without_engine_or_disk_space_gets_tasks_only_when_it_recovers() {
    use model::object::{HostConditions, NodeDescription};

    let well = HostConditions::default();
    for unwell in
        [HostConditions { engine_down: true, ..well }, HostConditions { disk_full: true, ..well }]
    {
        let mut world = TestCluster::with_workers(2);
        let node = world.node("w1");
        let describe = |world: &mut TestCluster, conditions| {
            let known = world.state.node(node).expect("there").description.clone();
            let description = Box::new(NodeDescription { conditions, ..known });
            world.propose(crate::Command::DescribeNode { node, description }).expect("accepted");
            world.settle();
        };
        describe(&mut world, unwell);
        world.create(&crate::test_kit::web(6));
        world.create(r#"{"Name":"all","Mode":{"Global":{}},"TaskTemplate":{"ContainerSpec":{"Image":"a:1"}}}"#);
        world.settle();
        assert_eq!(world.state.node_use(node).tasks, 0);
        describe(&mut world, well);
        assert!(world.state.node_use(node).tasks > 0);
    }
}
