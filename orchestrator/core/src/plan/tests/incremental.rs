//! A change costs the planner a visit to the slots that it concerns, and no others.

use std::collections::BTreeSet;

use model::object::{RolloutState, Slot};
use model::{Millis, TaskState};

use super::{image, scale, state_of, with_update};
use crate::plan::{PlanLimits, plan};
use crate::test_kit::{TestCluster, web};

/// In the nanoseconds of Docker's API.
const SECOND: i64 = 1_000_000_000;
const GLOBAL: &str =
    r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web:1"}},"Mode":{"Global":{}}}"#;

/// The slots of `web` that the next plan visits; `None` means all.
fn visits(world: &TestCluster) -> Option<BTreeSet<Slot>> {
    let id = world.state.service_named("web").expect("there").id;
    world.work_queue.slots.get(&id)?.open().cloned()
}

fn running(spec: &str) -> TestCluster {
    let mut world = TestCluster::with_workers(3);
    world.create(spec);
    world.settle();
    assert_eq!(visits(&world), Some(BTreeSet::new()));
    world
}

#[test]
fn a_failed_task_is_replaced_without_visiting_other_slots() {
    let mut world = running(&web(12));
    world.kill("web", 7, 1);
    while world.spread("web").iter().sum::<usize>() < 12 {
        assert_eq!(visits(&world), Some([Slot::Replica(7)].into()));
        world.advance(Millis(100));
    }
    assert_eq!(visits(&world), Some(BTreeSet::new()));
}

#[test]
fn a_drain_visits_only_the_slots_on_its_node() {
    let mut world = running(&web(12));
    let there = world.state.tasks_on(world.node("w1")).map(|task| task.slot).collect();
    world.drain("w1");
    assert_eq!(visits(&world), Some(there));
    world.settle();
    assert_eq!(world.spread("web"), [4, 4, 4]);
}

#[test]
fn a_new_node_costs_a_global_service_one_slot() {
    let mut world = running(GLOBAL);
    world.join("w4", 5);
    assert_eq!(visits(&world), Some([Slot::Node(world.node("w4"))].into()));
    world.settle();
    assert_eq!(world.spread("web"), [1; 5]);
}

#[test]
fn slots_that_did_not_fit_into_a_plan_are_filled_by_the_next() {
    let mut world = running(GLOBAL);
    world.frozen = true;
    for (name, number) in [("w4", 5), ("w5", 6)] {
        world.join(name, number);
    }
    // Marks the nodes ready.
    world.plan_once();
    let limits = PlanLimits { batch: 1, commands: 1, ..PlanLimits::default() };
    let first = plan(&world.state, &world.live, world.now, &mut world.work_queue, &limits);
    assert_eq!(first.batches.len(), 1);
    let applied = world.entry(first.batches[0].clone());
    assert_eq!(applied.changes.len(), 1);
    world.frozen = false;
    world.settle();
    assert_eq!(world.spread("web"), [1; 6]);
}

#[test]
fn scaling_keeps_the_settled_slots() {
    let mut world = running(&web(4));
    for (replicas, each) in [(12, 3), (4, 1), (8, 2)] {
        scale(&mut world, replicas);
        assert_eq!(visits(&world), Some(BTreeSet::new()));
        world.advance(Millis::from_secs(30));
        assert_eq!(world.spread("web"), [each; 4]);
    }
}

#[test]
fn a_changed_service_is_visited_in_full() {
    let mut world = running(&web(4));
    world.update("web", |spec| {
        image("web:2")(spec);
        spec.mode = model::spec::ServiceMode::replicated(5);
    });
    assert_eq!(visits(&world), None);
}

#[test]
fn a_running_update_visits_only_the_slots_that_it_works_on() {
    let mut world = running(&web(30));
    world.update("web", |spec| {
        image("web:2")(spec);
        with_update(spec, |u| (u.parallelism, u.delay, u.monitor) = (2, SECOND, SECOND));
    });
    for _ in 0..14 {
        world.advance(Millis::from_secs(1));
        assert!(visits(&world).is_some_and(|slots| slots.len() <= 4), "{:?}", visits(&world));
        assert_eq!(state_of(&world, "web"), RolloutState::Running);
    }
    world.advance(Millis::from_secs(2));
    assert_eq!(state_of(&world, "web"), RolloutState::Completed);
    let current = world.state.service_named("web").expect("there").template;
    assert!((1..=30).all(|slot| world.newest("web", slot).template == current));
}

#[test]
fn a_job_visits_only_the_slot_that_has_completed() {
    let mode = r#"{"ReplicatedJob":{"MaxConcurrent":3,"TotalCompletions":10}}"#;
    let mut world = running(&GLOBAL.replace(r#"{"Global":{}}"#, mode));
    for slot in 0..10 {
        world.say(&world.newest("web", slot), TaskState::Complete, Some(0));
        assert_eq!(visits(&world), Some([Slot::Replica(slot)].into()));
        while world.round() {}
        assert_eq!(world.spread("web").iter().sum::<usize>(), 3.min(9 - slot as usize));
    }
}

#[test]
fn a_full_pass_over_many_slots_takes_several_calls() {
    let mut world = running(&web(4));
    world.create(&web(4).replace("\"web\"", "\"other\""));
    world.settle();
    world.work_queue.everything(&world.state);
    let limits = PlanLimits { slots: 4, ..PlanLimits::default() };
    let continues = [(); 2].map(|()| {
        let planned = plan(&world.state, &world.live, world.now, &mut world.work_queue, &limits);
        planned.wake_at == Some(world.now)
    });
    assert_eq!(continues, [true, false]);

    let ids: Vec<_> = world.state.services().map(|service| service.id).collect();
    let mut planned_services: Vec<&model::ServiceId> = Vec::new();
    for _ in 0..4 {
        world.work_queue.everything(&world.state);
        let _ = plan(&world.state, &world.live, world.now, &mut world.work_queue, &limits);
        planned_services.extend(ids.iter().filter(|id| !world.work_queue.services.contains(id)));
    }
    assert_eq!(planned_services, [&ids[0], &ids[1], &ids[0], &ids[1]], "they take turns");
}
