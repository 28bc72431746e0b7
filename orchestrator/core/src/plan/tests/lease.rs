//! Tests of "at most one": who gets a lease renewed, and when another task may start.

use model::lease::{EXPIRED_EXIT_CODE, Renewal};
use model::object::Task;
use model::spec::{ServiceMode, ServiceSpec};
use model::{Millis, TaskState, Timestamp};

use super::{image, scale, with_update};
use crate::command::{Command, Force};
use crate::test_kit::TestCluster;
use crate::{State, check};

const SPEC: &str = r#"{"Name":"web","Mode":{"Replicated":{"Replicas":1}},"TaskTemplate":{
    "ContainerSpec":{"Image":"web:1","Labels":{"swarmctl.at-most-one":"30s"}},
    "RestartPolicy":{"Condition":"none"},
    "Placement":{"Constraints":["node.role==worker"]}}}"#;

/// The holder runs on w1 and has just renewed its lease; w2 is free.
fn with_holder() -> (TestCluster, Task) {
    let mut world = TestCluster::with_workers(1);
    world.create(SPEC);
    world.settle();
    world.join("w2", 9);
    world.advance(Millis::from_secs(10));
    let holder = world.newest("web", 1);
    assert!(renews(&mut world, &holder));
    (world, holder)
}

fn renews(world: &mut TestCluster, task: &Task) -> bool {
    let request = Renewal { sent_at: Timestamp(1), tasks: [task.id].into() };
    let node = task.node.expect("placed");
    !world.live.renewals.grant(&world.state, node, request, world.now).tasks.is_empty()
}

fn has_successor(world: &TestCluster, holder: &Task) -> bool {
    world.state.tasks().any(|task| task.id != holder.id && task.status.state == TaskState::Running)
}

fn remove_option(spec: &mut ServiceSpec) {
    spec.task_template.container_spec.as_mut().expect("a container").labels.clear();
    with_update(spec, |config| config.order = "start-first".to_owned());
}

#[test]
fn successor_of_silent_holder_waits_for_lease() {
    let paths: [fn(&mut TestCluster); 7] = [
        |_| {},
        |world| world.update("web", image("web:2")),
        |world| world.update("web", remove_option),
        |world| {
            let id = world.node("w1");
            world.client(Command::RemoveNode { id, force: Force::Yes }).expect("removed");
        },
        |world| {
            scale(world, 0);
            world.settle();
            scale(world, 1);
        },
        |world| {
            world.remove("web");
            world.create(SPEC);
        },
        |world| {
            world.advance(Millis::from_secs(20));
            world.change_leader();
        },
    ];
    for (number, path) in paths.into_iter().enumerate() {
        let (mut world, holder) = with_holder();
        world.silence("w1");
        path(&mut world);
        world.advance(Millis::from_secs(33));
        assert!(!has_successor(&world, &holder), "{number}: {}", world.show("web"));
        world.advance(Millis::from_secs(5));
        assert!(has_successor(&world, &holder), "{number}: {}", world.show("web"));
        assert!(!renews(&mut world, &holder), "{number}");
    }
}

#[test]
fn reported_stop_frees_lease_at_once() {
    let (mut world, holder) = with_holder();
    world.update("web", remove_option);
    world.advance(Millis::from_secs(5));
    assert!(has_successor(&world, &holder));
    assert_eq!(world.state.lease("web"), None);
}

#[test]
fn expired_task_is_replaced_despite_condition_none() {
    let (mut world, holder) = with_holder();
    world.say(&holder, TaskState::Shutdown, Some(i64::from(EXPIRED_EXIT_CODE)));
    world.advance(Millis::from_secs(6));
    assert!(has_successor(&world, &holder));
    assert_eq!(world.newest("web", 1).restarts.in_window, 0);
}

#[test]
fn snapshot_keeps_holder() {
    let (world, holder) = with_holder();
    let state = State::from_bytes(&world.state.to_bytes()).expect("a state");
    assert!(state.lease_held_by(&holder).is_some());
}

#[test]
fn overlapping_settings_are_refused() {
    let mut spec: ServiceSpec = serde_json::from_str(SPEC).expect("a spec");
    assert!(check::lease(&spec, None).is_ok());
    spec.mode = ServiceMode::replicated(2);
    with_update(&mut spec, |config| config.order = "start-first".to_owned());
    let refusal = check::lease(&spec, None).expect_err("refused").to_string();
    assert!(refusal.contains("several tasks") && refusal.contains("start-first"), "{refusal}");
}
