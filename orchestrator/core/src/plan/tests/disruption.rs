//! Tests of disruption budgets.

use model::reason::Reason;
use model::spec::Availability;
use model::{Desired, Millis};
use serde_json::json;

use super::*;
use crate::command::Command;
use crate::diagnosis::describe;

const MEMBERS: [&str; 3] = ["e1", "e2", "e3"];
const A_WHILE: Millis = Millis::from_secs(15);

/// One service on each worker, in these stacks, with the same group.
fn quorum(stacks: [&str; 3]) -> TestCluster {
    let mut world = TestCluster::with_workers(3);
    for (name, stack) in MEMBERS.into_iter().zip(stacks) {
        let constraint = format!("node.hostname=={}", name.replace('e', "w"));
        let spec = json!({
            "Name": name,
            "Labels": {"swarmctl.disruption-budget.group": "etcd", "com.docker.stack.namespace": stack},
            "TaskTemplate": {"ContainerSpec": {"Image": "e:1"}, "Placement": {"Constraints": [constraint]}},
        });
        world.create(&spec.to_string());
    }
    world.settle();
    world
}

fn available(world: &TestCluster) -> usize {
    world.state.tasks().filter(|task| world.state.is_available(task)).count()
}

fn drain_two(world: &mut TestCluster) {
    for node in ["w1", "w2"] {
        world.drain(node);
        world.advance(A_WHILE);
    }
}

#[test]
fn services_updated_together_stop_one_at_a_time() {
    let mut world = quorum(["a"; 3]);
    for name in MEMBERS {
        world.update(name, image("e:2"));
    }
    for _ in 0..300 {
        world.round();
        assert!(available(&world) >= 2);
        world.now = world.now + Millis(100);
    }
    assert_eq!(MEMBERS.map(|name| state_of(&world, name)), [RolloutState::Completed; 3]);
}

#[test]
fn second_drain_waits_until_its_way_out_is_taken() {
    let mut world = quorum(["a"; 3]);
    drain_two(&mut world);
    let (task, label) = (world.newest("e2", 1), "swarmctl.disruption-budget.max_unavailable");
    let why = describe::why(&world.state, &task, task.waiting.as_ref().expect("a reason"));
    assert!(why.ends_with(&format!("--label-add {label}=2 e2")), "{why}");
    world.update("e2", |spec| drop(spec.labels.insert(label.to_owned(), "2".to_owned())));
    world.advance(A_WHILE);
    assert_eq!(available(&world), 1);
}

#[test]
fn wait_ends_when_either_node_is_activated() {
    for (node, running) in [("w1", ""), ("w2", "1 running w2")] {
        let mut world = quorum(["a"; 3]);
        drain_two(&mut world);
        world.edit_node(node, |spec| spec.availability = Availability::Active);
        world.advance(A_WHILE);
        assert_eq!(world.running("e2"), running);
        assert!(!matches!(world.newest("e2", 1).waiting, Some(Reason::DisruptionBudget { .. })));
    }
}

#[test]
fn groups_of_other_stacks_do_not_count() {
    let mut world = quorum(["a", "b", "b"]);
    drain_two(&mut world);
    assert_eq!(available(&world), 1);
}

#[test]
fn silent_member_blocks_stops_of_others_also_in_apply() {
    let mut world = quorum(["a"; 3]);
    let [first, second] = ["e1", "e2"].map(|name| world.newest(name, 1).id);
    world.silence("w1");
    world.advance(A_WHILE);
    world.update("e2", image("e:2"));
    world.settle();
    assert_eq!(world.state.task(second).map(|task| task.desired), Some(Desired::Running));
    assert!(world.propose(Command::CheckDisruptionBudget { task: second }).is_err());
    assert!(world.propose(Command::CheckDisruptionBudget { task: first }).is_ok());
}

#[test]
fn global_service_keeps_its_quorum_through_drains() {
    let mut world = TestCluster::with_workers(2);
    world.create(
        r#"{"Name":"e","Labels":{"swarmctl.disruption-budget.max_unavailable":"1"},
            "TaskTemplate":{"ContainerSpec":{"Image":"e:1"}},"Mode":{"Global":{}}}"#,
    );
    world.settle();
    drain_two(&mut world);
    assert_eq!(available(&world), 2);
}
