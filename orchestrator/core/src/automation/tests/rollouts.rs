//! Tests of canary and blue/green updates with seeded traffic, and of an operator's actions.

use model::TaskId;
use model::object::Trial;
use model::spec::ServiceMode;
use model::wire::traffic::NodeTraffic;

use super::*;
use crate::automation::rollouts::RolloutAction::{self, Abort, Pause, Promote, Resume};
use crate::automation::rollouts::{Trials, act};

/// The error rate and the typical latency of a version.
type Quality = (f64, f64);
const USUAL: Quality = (0.02, 40.0);

fn on_trial(replicas: u64, labels: &str) -> TestCluster {
    let mut world = routed(replicas, "swarmctl.canary.", labels);
    edit(&mut world, new_image);
    world
}

/// The image tags of the backends and of the canaries, such as `111|2`.
pub(super) fn routing(world: &TestCluster) -> String {
    let service = service(world);
    let order = &world.told("m1").services[&service.id];
    let tag = |id: &TaskId| {
        let template = &service.templates[&world.state.task(*id)?.template];
        template.task.container_spec.as_ref()?.image.chars().last()
    };
    let canaries = order.canary.iter().flat_map(|canary| canary.backends.keys());
    order.backends.keys().filter_map(tag).chain(['|']).chain(canaries.filter_map(tag)).collect()
}

pub(super) fn operate(world: &mut TestCluster, action: RolloutAction) {
    let batch = act(&world.state, &service(world), action, world.now).expect("it applies");
    commit(world, batch);
}

fn update_state(world: &TestCluster) -> &'static str {
    service(world).rollout.as_ref().map_or("", |rollout| rollout.docker_state())
}

/// Twenty minutes of requests through `m1`. Returns the successive shares.
pub(super) fn run(world: &mut TestCluster, mut seed: u64, new: Quality) -> Vec<u8> {
    let mut random = move || {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 40) as f64 / f64::from(1 << 24)
    };
    let (mut trials, mut traffic, mut shares) =
        (Trials::default(), NodeTraffic::default(), Vec::new());
    for _ in 0..600 {
        world.now = world.now + Trials::INTERVAL;
        let order = world.told("m1").services[&service(world).id].clone();
        let Some(canary) = &order.canary else { break };
        shares.push(canary.percent);
        for request in 0..100 {
            let (tasks, (errors, latency)) = if request < canary.percent {
                (&canary.backends, new)
            } else {
                (&order.backends, USUAL)
            };
            let Some(task) = tasks.keys().next() else { continue };
            let stats =
                traffic.services.entry(order.id).or_default().tasks.entry(*task).or_default();
            stats.record(latency * (0.5 + random()), random() < errors);
        }
        let traffic = vec![(world.node("m1"), traffic.clone())];
        control(world, &mut trials, Findings { traffic, ..Findings::default() });
        world.settle();
    }
    pass(world, 10);
    shares.dedup();
    shares
}

#[test]
fn an_equal_version_is_promoted_and_a_worse_one_goes_back() {
    for seed in 1..=20 {
        let mut world = on_trial(3, "steps=5%,25%");
        assert_eq!(routing(&world), "111|2");
        assert_eq!(run(&mut world, seed, USUAL), [5, 25], "seed {seed}");
        assert_eq!((&*routing(&world), update_state(&world)), ("222|", "completed"));
        for (quality, why) in [((0.2, 40.0), "too many errors"), ((0.0, 120.0), "too slow")] {
            let mut world = on_trial(3, "steps=5%,25%");
            assert_eq!(run(&mut world, seed, quality), [5], "seed {seed}");
            assert!(last_action(&world).contains(why), "{}", last_action(&world));
            assert_eq!((&*routing(&world), update_state(&world)), ("111|", "rollback_completed"));
        }
    }
}

#[test]
fn a_trial_waits_while_it_is_paused_or_figures_are_missing() {
    let mut world = on_trial(2, "manual=true");
    operate(&mut world, Pause);
    assert_eq!(run(&mut world, 1, (0.0, 40.0)), [5]);
    operate(&mut world, Resume);
    world.join("w1", 2);
    world.settle();
    assert_eq!(run(&mut world, 1, (0.0, 40.0)), [5]);
    world.silence("w1");
    assert_eq!(run(&mut world, 1, (0.0, 40.0)), [5, 25]);
    assert!(Trial::of(&service(&world)).is_some_and(|trial| trial.passed));
}

#[test]
fn a_canary_that_crashes_ends_the_trial() {
    let mut world = on_trial(1, "steps=5");
    world.kill("web", 1, 3);
    run(&mut world, 1, USUAL);
    assert!(last_action(&world).contains("exit code 3"));
    assert_eq!(routing(&world), "1|");
}

#[test]
fn an_ended_task_goes_with_its_slot_while_another_keeps_the_old_version() {
    let mut world = on_trial(2, "steps=50");
    let first = model::object::Slot::Replica(1);
    let id = service(&world).id;
    let old = world.state.tasks_in(id, first).min_by_key(|task| task.template).expect("a task");
    let old = old.clone();
    world.say(&old, model::TaskState::Failed, Some(1));
    edit(&mut world, |spec| spec.mode = ServiceMode::replicated(1));
    assert_eq!(routing(&world), "1|2");
    assert_eq!(world.state.tasks_in(id, first).count(), 0);
}

#[test]
fn the_old_version_keeps_every_slot_through_crashes_scaling_drains_and_further_updates() {
    let mut world = on_trial(1, "steps=50");
    let old = world.state.tasks_of(service(&world).id).next().expect("a task").clone();
    world.say(&old, model::TaskState::Failed, Some(1));
    assert_eq!(routing(&world), "|2");
    world.change_leader();
    edit(&mut world, |spec| spec.mode = ServiceMode::replicated(3));
    assert_eq!(routing(&world), "111|22");
    world.join("w1", 2);
    world.settle();
    world.drain("m1");
    while world.round() {
        assert!(routing(&world).starts_with("111"), "{}", routing(&world));
    }
    edit(&mut world, |spec| {
        spec.task_template.container_spec.get_or_insert_default().image = "web:3".to_owned()
    });
    assert_eq!(routing(&world), "111|33");
    operate(&mut world, Abort);
    assert_eq!(routing(&world), "111|");
    pass(&mut world, 10);
    assert_eq!(world.running("web"), "1 running w1 | 2 running w1 | 3 running w1");
}

#[test]
fn blue_green_switches_in_one_entry_and_a_rollback_needs_no_trial() {
    let mut world = on_trial(3, "blue_green=true;manual=true");
    assert_eq!((run(&mut world, 1, USUAL), &*routing(&world)), (vec![0], "111|222"));
    operate(&mut world, Promote);
    assert_eq!(routing(&world), "222|");
    world.change("web", crate::command::ServiceChange::Rollback).expect("accepted");
    pass(&mut world, 10);
    assert_eq!(routing(&world), "111|");
}

#[test]
fn an_ordinary_update_is_paused_resumed_and_aborted() {
    for (action, expected) in [(Resume, "22|"), (Abort, "11|")] {
        let mut world = routed(2, "", "");
        world.update("web", new_image);
        while routing(&world) == "11|" {
            assert!(world.round(), "the update goes on");
        }
        operate(&mut world, Pause);
        pass(&mut world, 20);
        assert_eq!((routing(&world).matches('2').count(), update_state(&world)), (1, "paused"));
        operate(&mut world, action);
        pass(&mut world, 20);
        assert_eq!(routing(&world), expected);
    }
}
