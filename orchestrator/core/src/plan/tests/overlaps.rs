//! Updates, moves and failures that overlap.

use model::api::Verdict;
use model::lifecycle::Desired;
use model::object::{RolloutState, Task};
use model::spec::{Availability, Placement, RestartPolicy};
use model::{Millis, TaskState};

use super::{image, scale, state_of, with_update};
use crate::command::Command;
use crate::progress::judge;
use crate::test_kit::{TestCluster, web};

fn start_first(replicas: u64, workers: usize) -> TestCluster {
    let mut world = TestCluster::with_workers(workers);
    world.create(&web(replicas));
    world.update("web", |spec| with_update(spec, |u| u.order = "start-first".to_owned()));
    world.settle();
    world
}

fn host_of(world: &TestCluster, task: &Task) -> String {
    let node = world.state.node(task.node.expect("placed")).expect("there");
    node.description.hostname.clone()
}

#[test]
fn an_update_ends_although_a_new_task_was_interrupted_and_may_not_restart() {
    let mut world = TestCluster::with_workers(0);
    world.create(&web(2));
    world.settle();
    world.update("web", |spec| {
        image("web:2")(spec);
        let never = RestartPolicy { condition: "none".to_owned(), ..RestartPolicy::default() };
        spec.task_template.restart_policy = Some(never);
    });
    world.settle();
    let new = world.newest("web", 1);
    world.say(&new, TaskState::Shutdown, Some(143));
    world.advance(Millis::from_secs(60));
    assert_eq!(state_of(&world, "web"), RolloutState::Completed, "{}", world.show("web"));
}

#[test]
fn a_move_during_a_paused_update_keeps_a_replacement_that_the_update_would_move() {
    let mut world = start_first(2, 1);
    let old = world.newest("web", 1);
    let host = host_of(&world, &old);
    world.frozen = true;
    world.update("web", |spec| {
        let constraints = vec![format!("node.hostname=={host}")];
        spec.task_template.placement = Some(Placement { constraints, ..Placement::default() });
    });
    let service = world.state.service_named("web").expect("there");
    let mut rollout = service.rollout.clone().expect("an update");
    rollout.state = RolloutState::Paused;
    let (service, template) = (service.id, service.template);
    world.client(Command::StepRollout { service, template, rollout }).expect("accepted");
    // The replacement has the old template, and must go to the node that the new one excludes.
    world.edit_node(&host, |spec| spec.availability = Availability::Pause);
    world.client(Command::MoveTasks { tasks: vec![old.id] }).expect("accepted");
    for _ in 0..10 {
        world.plan_once();
    }
    assert_eq!(world.state.tasks_in(service, old.slot).count(), 2, "{}", world.show("web"));
}

#[test]
fn two_tasks_of_one_slot_do_not_count_as_two_replicas() {
    let mut world = start_first(1, 1);
    world.drain(&host_of(&world, &world.newest("web", 1)));
    world.plan_once();
    let new = world.newest("web", 1);
    world.say(&new, TaskState::Running, None);
    scale(&mut world, 2);
    let service = world.state.service_named("web").expect("there");
    assert_eq!(judge(&world.state, service, world.now).verdict, Verdict::Waiting);
}

#[test]
fn tasks_on_a_drained_node_do_not_count_for_its_zone() {
    let mut world = TestCluster::with_workers(2);
    for (node, zone) in [("m1", "a"), ("w1", "b"), ("w2", "b")] {
        world.edit_node(node, |spec| drop(spec.labels.insert("zone".to_owned(), zone.to_owned())));
    }
    world.create(
        r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web:1"},
            "Placement":{"Preferences":[{"Spread":{"SpreadDescriptor":"node.labels.zone"}}]}},
            "UpdateConfig":{"Parallelism":0,"Order":"start-first"},
            "Mode":{"Replicated":{"Replicas":8}}}"#,
    );
    world.settle();
    world.frozen = true;
    world.drain("w1");
    world.settle();
    scale(&mut world, 10);
    world.settle();
    world.frozen = false;
    world.settle();
    assert_eq!(world.spread("web"), [5, 5]);
}

#[test]
fn an_old_task_that_ended_together_with_its_completed_replacement_becomes_history() {
    let mut world = start_first(1, 0);
    let old = world.newest("web", 1);
    world.frozen = true;
    world.update("web", |spec| {
        image("web:2")(spec);
        let policy = RestartPolicy { condition: "on-failure".to_owned(), ..Default::default() };
        spec.task_template.restart_policy = Some(policy);
    });
    world.settle();
    world.say(&old, TaskState::Shutdown, Some(143));
    world.say(&world.newest("web", 1), TaskState::Complete, Some(0));
    world.settle();
    let desired: Vec<_> = world.state.tasks_in(old.service, old.slot).map(|t| t.desired).collect();
    assert_eq!(desired, [Desired::Shutdown, Desired::Running], "{}", world.show("web"));
}
