//! Plans of which only the first batches are written.

use model::Millis;
use model::lifecycle::Desired;

use super::{image, with_update};
use crate::plan::{PlanLimits, plan};
use crate::test_kit::{TestCluster, web};

/// Writes only the first of the smallest batches that a plan can have.
fn write_first_batch(world: &mut TestCluster) {
    let limits = PlanLimits { batch: 1, ..PlanLimits::default() };
    let planned = plan(&world.state, &world.live, world.now, &mut world.work_queue, &limits);
    assert!(world.entry(planned.batches[0].clone()).responses.iter().all(Result::is_ok));
    world.work_queue.everything(&world.state);
}

#[test]
fn a_slot_keeps_its_failure_count() {
    let mut world = TestCluster::with_workers(1);
    world.create(&web(2));
    world.settle();
    world.kill("web", 1, 1);
    world.kill("web", 2, 1);
    write_first_batch(&mut world);
    world.settle();
    assert_eq!([1, 2].map(|slot| world.newest("web", slot).restarts.in_a_row), [1, 1]);
}

#[test]
fn an_update_counts_each_failure_once() {
    let mut world = TestCluster::with_workers(1);
    world.create(&web(2));
    world.settle();
    world.update("web", |spec| {
        image("web:2")(spec);
        with_update(spec, |u| (u.parallelism, u.failure_action) = (0, "continue".to_owned()));
    });
    world.advance(Millis(500));
    world.kill("web", 1, 1);
    world.kill("web", 2, 1);
    write_first_batch(&mut world);
    world.settle();
    let rollout = world.state.service_named("web").and_then(|web| web.rollout.as_ref());
    assert_eq!(rollout.expect("an update").failures, 2);
}

#[test]
fn a_drain_counts_a_slot_that_has_no_successor_yet() {
    let mut world = TestCluster::with_workers(1);
    world.create(&web(4));
    world.update("web", |spec| with_update(spec, |u| u.parallelism = 1));
    world.settle();
    world.frozen = true;
    world.drain("w1");
    write_first_batch(&mut world);
    world.plan_once();
    let stopped = world.state.tasks_on(world.node("w1")).filter(|t| t.desired > Desired::Running);
    assert_eq!(stopped.count(), 1);
}
