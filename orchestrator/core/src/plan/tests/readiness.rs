//! Tests of running tasks that their probes report as not ready.

use model::TaskState;
use model::object::RolloutState;
use model::wire::session::TaskReport;

use super::{image, scale, state_of, with_update};
use crate::command::Command;
use crate::test_kit::TestCluster;

fn two_replicas() -> TestCluster {
    let mut world = TestCluster::with_workers(0);
    world.create(
        r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web:1"}},
            "Mode":{"Replicated":{"Replicas":2}},"EndpointSpec":{"Ports":[{"TargetPort":80}]}}"#,
    );
    world.settle();
    world
}

fn set_ready(world: &mut TestCluster, slot: u64, ready: bool) {
    let task = world.newest("web", slot);
    let report = TaskReport {
        task: task.id,
        state: TaskState::Running,
        at: world.now,
        message: "started".to_owned(),
        not_ready: (!ready).then(|| "busy".to_owned()),
        error: String::new(),
        container: None,
        ports: Vec::new(),
    };
    let node = task.node.expect("placed");
    world.client(Command::Report { node, statuses: vec![report] }).expect("taken");
    world.settle();
}

fn backends(world: &TestCluster) -> Vec<model::TaskId> {
    world.told("m1").services.values().flat_map(|it| it.backends.keys().copied()).collect()
}

fn wait(world: &mut TestCluster) {
    world.now = world.now + model::Millis::from_secs(60);
    world.settle();
}

#[test]
fn unready_tasks_leave_routing_and_come_back() {
    let mut world = two_replicas();
    let before = backends(&world);
    for (slot, ready, left) in [(1, false, 1), (2, false, 0), (1, true, 1), (2, true, 2)] {
        set_ready(&mut world, slot, ready);
        assert_eq!(backends(&world).len(), left);
    }
    assert_eq!(backends(&world), before);
}

#[test]
fn a_dependent_service_waits_for_one_ready_task() {
    let mut world = two_replicas();
    set_ready(&mut world, 2, false);
    set_ready(&mut world, 1, false);
    world.create(
        r#"{"Name":"app","TaskTemplate":{"ContainerSpec":{"Image":"app:1"}},
            "DependsOn":[{"Service":"web","Condition":"service_healthy"}]}"#,
    );
    world.settle();
    assert_eq!(world.newest("app", 1).status.state, TaskState::Ready);
    set_ready(&mut world, 1, true);
    world.expect("app", "1 running m1");
}

#[test]
fn an_update_begins_with_an_unready_task_and_waits_while_a_new_one_is_unready() {
    let mut world = two_replicas();
    let ready = world.newest("web", 1).id;
    set_ready(&mut world, 2, false);
    world.update("web", |spec| {
        image("web:2")(spec);
        with_update(spec, |config| config.delay = 10_000_000_000);
    });
    world.settle();
    set_ready(&mut world, 2, false);
    wait(&mut world);
    assert_eq!(backends(&world), [ready]);
    set_ready(&mut world, 2, true);
    wait(&mut world);
    assert_eq!(state_of(&world, "web"), RolloutState::Completed);
}

#[test]
fn scaling_down_removes_an_unready_task_first() {
    let mut world = two_replicas();
    set_ready(&mut world, 1, false);
    scale(&mut world, 1);
    world.settle();
    assert_eq!(backends(&world).len(), 1);
}

#[test]
fn scaling_or_a_label_leaves_a_failed_update_paused_and_the_good_replicas_running() {
    for (replicas, good) in [(Some(3), 2), (Some(1), 1), (None, 1)] {
        let mut world = two_replicas();
        let first = world.newest("web", 2).template;
        world.break_image("web:2", 1);
        world.update("web", image("web:2"));
        world.advance(model::Millis::from_secs(20));
        assert_eq!(state_of(&world, "web"), RolloutState::Paused);
        match replicas {
            Some(replicas) => scale(&mut world, replicas),
            None => world.update("web", |it| it.labels.extend([("owner".into(), "ann".into())])),
        }
        world.advance(model::Millis::from_secs(60));
        let serving = world.state.tasks().filter(|it| world.state.serves(it));
        assert_eq!(serving.filter(|it| it.template == first).count(), good, "{replicas:?}");
        assert_eq!(state_of(&world, "web"), RolloutState::Paused);
    }
}

#[test]
fn resumed_update_stops_no_good_replica_while_the_new_version_still_crashes() {
    let mut world = two_replicas();
    let good = world.newest("web", 2);
    world.break_image("web:2", 1);
    world.update("web", image("web:2"));
    world.advance(model::Millis::from_secs(20));
    world.update("web", |it| with_update(it, |it| it.delay = 1));
    assert_eq!(state_of(&world, "web"), RolloutState::Running);
    world.advance(model::Millis::from_secs(120));
    assert!(world.state.task(good.id).is_some_and(|it| world.state.serves(it)));
    assert_eq!(state_of(&world, "web"), RolloutState::Paused);
}
