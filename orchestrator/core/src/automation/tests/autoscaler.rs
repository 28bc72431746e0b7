//! Tests of autoscaling, with seeded load curves.

use model::api::UsageSample;
use model::automation::AUTOSCALE_MIN;
use model::object::AutomationStatus;
use model::spec::ServiceMode;
use model::wire::agent_call::NodeUsage;

use super::*;
use crate::automation::Autoscaler;
use crate::specs::replicas;

fn file(labels: &str) -> ServiceSpec {
    let spec = r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web:1"},
        "Resources":{"Reservations":{"NanoCPUs":200000000,"MemoryBytes":104857600}}}}"#;
    labelled(spec, "swarmctl.autoscale.", &format!("min=2;max=12;{labels}"))
}

fn count(world: &TestCluster) -> u64 {
    replicas(&service(world).spec).expect("replicated")
}

/// Runs rounds of a new leader. The load is in replicas at 50%. Returns the successive counts.
fn run(
    world: &mut TestCluster,
    rounds: u32,
    mut load: impl FnMut(u32) -> f32,
    fault: fn(&mut NodeUsage),
) -> Vec<u64> {
    let (mut autoscaler, mut counts) = (Autoscaler::default(), vec![count(world)]);
    for round in 0..rounds {
        world.now = world.now + Autoscaler::INTERVAL;
        let share = load(round) / count(world) as f32;
        let used = UsageSample {
            cpu: share * 0.1,
            memory: (share * 52_428_800.0).max(1.0),
            ..UsageSample::default()
        };
        let mut usage = NodeUsage::default();
        usage.host.cpu = round as f32;
        usage.tasks.extend(world.state.tasks().map(|task| (task.id, used)));
        fault(&mut usage);
        let usage = vec![(world.node("m1"), usage)];
        if control(world, &mut autoscaler, Findings { usage, ..Findings::default() }) {
            counts.push(count(world));
        }
        world.settle();
    }
    counts
}

#[test]
fn replicas_follow_either_metric_in_steps_and_within_bounds() {
    for (target, used) in [("cpu=50%", "0.2 CPU"), ("cpu=900;memory=50", "100 MiB of memory")] {
        let mut world = cluster_with(file(&format!("{target};down_step=6")));
        assert_eq!(run(&mut world, 30, |_| 60.0, |_| ()), [2, 6, 12]);
        assert_eq!(
            AutomationStatus::of(&service(&world)).message,
            format!("scaled 6 -> 12: tasks used at least 500% of {used} for 30 s, target 50%")
        );
        assert_eq!(run(&mut world, 30, |_| 0.0, |_| ()), [12]);
        assert_eq!(run(&mut world, 70, |_| 0.0, |_| ()), [12, 6, 2]);
    }
}

#[test]
fn unmeasured_memory_does_not_scale_down() {
    let mut world = cluster_with(file("memory=50"));
    assert_eq!(run(&mut world, 30, |_| 60.0, |_| ()), [2, 6, 12]);
    assert_eq!(
        run(&mut world, 70, |_| 60.0, |it| it.tasks.values_mut().for_each(|it| it.memory = 0.0)),
        [12]
    );
}

#[test]
fn noise_waves_and_spikes_cause_no_flapping() {
    for seed in 1..=30u64 {
        let mut state = seed;
        let mut random = move || {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (state >> 40) as f32 / (1 << 24) as f32
        };
        let level = 2.5 + random() * 5.0;
        let curve = |round: u32| {
            let shape = match seed % 3 {
                0 => 1.0 + 0.5 * (round as f32 / 4.0).sin(),
                1 if round % 50 < 2 => 5.0,
                _ => 1.0,
            };
            level * shape * (0.8 + 0.4 * random())
        };
        // Three hours.
        let counts = run(&mut cluster_with(file("cpu=50")), 1_080, curve, |_| ());
        assert!(counts.is_sorted(), "seed {seed}: {counts:?}");
        let last = counts[counts.len() - 1] as f32;
        assert!((level * 0.9..level * 2.0).contains(&last), "seed {seed}: {level} {counts:?}");
    }
}

#[test]
fn lost_or_frozen_samples_change_nothing() {
    let mut world = cluster_with(file("cpu=50"));
    assert_eq!(run(&mut world, 20, |_| 4.5, |usage| usage.host.cpu = 0.0), [2]);
    assert_eq!(run(&mut world, 20, |_| 4.5, |_| ()), [2, 5]);
    assert_eq!(run(&mut world, 90, |_| 0.0, |usage| _ = usage.tasks.pop_first()), [5]);
}

#[test]
fn a_redeploy_and_a_rollback_keep_the_count_and_scaling_by_hand_sets_the_minimum() {
    let mut world = cluster_with(file("cpu=50"));
    edit(&mut world, new_image);
    assert_eq!(run(&mut world, 20, |_| 4.5, |_| ()), [2, 5]);
    world.change("web", crate::command::ServiceChange::Rollback).expect("accepted");
    let before = service(&world);
    edit(&mut world, |spec| *spec = file("cpu=50"));
    assert_eq!((count(&world), &service(&world).spec), (5, &before.spec));
    edit(&mut world, |spec| spec.mode = ServiceMode::replicated(7));
    assert_eq!(service(&world).spec.labels[AUTOSCALE_MIN], "7");
    assert_eq!(run(&mut world, 60, |_| 0.0, |_| ()), [7]);
}
