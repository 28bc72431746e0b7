//! Tests of autoscaling on HTTP traffic, and down to zero.

use model::automation::AUTOSCALE_MIN;
use model::wire::traffic::NodeTraffic;

use super::*;
use crate::automation::{Autoscaler, wake};
use crate::specs::replicas;

pub(super) fn count(world: &TestCluster) -> u64 {
    replicas(&service(world).spec).expect("replicated")
}

/// Twenty minutes at `rate` requests a second; a task saturates at 12. Returns the successive counts.
pub(super) fn run(world: &mut TestCluster, rate: u64, fault: fn(&mut NodeTraffic)) -> Vec<u64> {
    let (mut autoscaler, mut counts) = (Autoscaler::default(), vec![count(world)]);
    let mut traffic = NodeTraffic::default();
    for _ in 0..120 {
        world.now = world.now + Autoscaler::INTERVAL;
        let counted = traffic.services.entry(service(world).id).or_default();
        let latency = 30.0 / (1.0 - rate as f64 / 12.0 / count(world) as f64).max(0.01);
        for _ in 0..rate * 10 {
            counted.requests += 1;
            counted.tasks.entry(Default::default()).or_default().record(latency, false);
        }
        fault(&mut traffic);
        let traffic = vec![(world.node("m1"), traffic.clone())];
        if control(world, &mut autoscaler, Findings { traffic, ..Findings::default() }) {
            counts.push(count(world));
        }
        world.settle();
    }
    counts
}

#[test]
fn replicas_follow_the_requests_unless_figures_are_lost() {
    let mut world = routed(1, "swarmctl.autoscale.", "min=0;max=9;requests=10");
    assert_eq!(run(&mut world, 40, |_| ()), [1, 4]);
    assert_eq!(
        last_action(&world),
        "scaled 1 -> 4: tasks took at least 40 requests a second for 30 s, target 10"
    );
    assert_eq!(run(&mut world, 0, |traffic| traffic.epoch += 1), [4]);
    world.join("w1", 2);
    world.settle();
    assert_eq!(run(&mut world, 0, |_| ()), [4]);
}

#[test]
fn latency_is_held_without_flapping() {
    for rate in (15..70).step_by(5) {
        let mut world = routed(1, "swarmctl.autoscale.", "max=20;latency=100ms");
        let counts = run(&mut world, rate, |_| ());
        assert!(
            counts.is_sorted() && (rate / 9..=rate / 5).contains(&count(&world)),
            "{rate}: {counts:?}"
        );
        assert!(run(&mut world, 1, |_| ()).last() < counts.last());
    }
}

#[test]
fn an_idle_service_scales_to_zero_and_a_request_wakes_it() {
    let mut world = routed(2, "swarmctl.autoscale.", "min=0;max=9;requests=10");
    let websocket =
        |traffic: &mut NodeTraffic| traffic.services.values_mut().for_each(|s| s.active = 1);
    assert_eq!(run(&mut world, 0, websocket), [2, 1]);
    assert_eq!(run(&mut world, 0, |_| ()), [1, 0]);
    let command = wake(&world.state, service(&world).id, world.now).expect("it is idle");
    world.propose(command).expect("accepted");
    assert_eq!(run(&mut world, 0, |_| ()), [1, 0]);
    edit(&mut world, |spec| _ = spec.labels.insert(AUTOSCALE_MIN.to_owned(), "2".to_owned()));
    assert_eq!(count(&world), 2);
    edit(&mut world, |spec| spec.mode = model::spec::ServiceMode::replicated(0));
    assert_eq!(wake(&world.state, service(&world).id, world.now), None);
}
