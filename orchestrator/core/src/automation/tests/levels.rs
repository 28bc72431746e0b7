//! Tests of automation at each feature level, across a rise of it, and beside clients' updates.

use model::automation::AUTOSCALE_MIN;
use model::object::status_label::STATUS_LABEL;
use model::object::{RollbackCause, Version};
use model::spec::ServiceMode;

use super::request_scaling::count;
use super::rollouts::{operate, routing};
use super::*;
use crate::automation::rollouts::RolloutAction::{Pause, Resume};
use crate::automation::{ControllerKind, Controllers, step, wake};
use crate::command::{RegistryAuth, ServiceChange, StepAction};
use crate::test_kit::web;
use crate::{Batch, Command, CommandError, Response};

const V1: FeatureLevel = FeatureLevel::V1;
const V2: FeatureLevel = FeatureLevel::V2;
const V3: FeatureLevel = FeatureLevel::V3;

fn autoscaled() -> ServiceSpec {
    routed_spec(2, "swarmctl.autoscale.", "min=0;max=30;requests=10")
}

fn scheduled() -> ServiceSpec {
    let job = web(1).replace("Replicated", "ReplicatedJob").replace("Replicas", "MaxConcurrent");
    labelled(&job, "swarmctl.schedule.", "cron=* * * * *")
}

fn scale(world: &TestCluster, replicas: u64) -> Command {
    Command::StepService(step(
        &service(world),
        StepAction::Scale { replicas },
        "scaled".to_owned(),
        world.now,
    ))
}

/// An update by a client that has read `read`.
fn send_back(
    world: &mut TestCluster,
    read: &Service,
    change: fn(&mut ServiceSpec),
) -> Result<Response, CommandError> {
    let mut spec = Box::new(read.shown_spec().into_owned());
    change(&mut spec);
    let (id, version, change) = (read.id, read.meta.version, ServiceChange::Spec(spec));
    world.client(Command::UpdateService { id, version, change, registry_auth: RegistryAuth::Keep })
}

/// What clients see of the service and its tasks.
fn seen(world: &TestCluster) -> String {
    let it = service(world);
    let mut tasks = Vec::from_iter(world.state.tasks().map(|task| (**task).clone()));
    let mut rollout = it.rollout.clone();
    // Ports are checked from level 3 on, and clients are shown neither field.
    tasks
        .iter_mut()
        .flat_map(|task| &mut task.status.container)
        .for_each(|it| it.port_status = None);
    rollout.iter_mut().for_each(|it| it.open_ports.clear());
    format!(
        "{:?}",
        (it.meta, it.shown_spec(), it.shown_rollback_spec(), &it.templates, rollout, it.job, tasks)
    )
}

/// Runs both parts at level 2, at level 3, and with the upgrade between them.
fn at_every_level(
    spec: &ServiceSpec,
    first: impl Fn(&mut TestCluster),
    second: impl Fn(&mut TestCluster),
) {
    compare_levels(seen, spec, first, second);
}

/// As [`at_every_level`], for ends that are equal only in this `view`.
fn compare_levels(
    view: fn(&TestCluster) -> String,
    spec: &ServiceSpec,
    first: impl Fn(&mut TestCluster),
    second: impl Fn(&mut TestCluster),
) {
    let ends = [(V2, V2), (V3, V3), (V2, V3)].map(|(from, to)| {
        let mut world = cluster_at(from, spec.clone());
        first(&mut world);
        let before = seen(&world);
        world.propose(Command::RaiseLevel { to }).expect("accepted");
        world.settle();
        assert_eq!(seen(&world), before, "{from} to {to}");
        assert_eq!(service(&world).spec.labels.contains_key(STATUS_LABEL), to == V2);
        second(&mut world);
        view(&world)
    });
    assert_eq!([&ends[0]; 2], [&ends[1], &ends[2]]);
}

#[test]
fn paused_canary_at_every_level_resumes_and_ends() {
    for (errors, expected) in [(0.0, "22|"), (0.5, "11|")] {
        let pause = |world: &mut TestCluster| {
            edit(world, new_image);
            operate(world, Pause);
            world.settle();
        };
        at_every_level(&routed_spec(2, "swarmctl.canary.", "steps=5,25"), pause, |world| {
            assert_eq!((rollouts::run(world, 1, (0.0, 40.0)), &*routing(world)), (vec![5], "11|2"));
            operate(world, Resume);
            rollouts::run(world, 1, (errors, 40.0));
            assert_eq!(routing(world), expected);
        });
    }
}

#[test]
fn running_scheduled_job_at_every_level_runs_once() {
    // Level 3 has entries that record the runs, so ids and versions differ.
    compare_levels(
        |world| {
            let it = service(world);
            format!("{:?}", (it.shown_spec(), it.shown_rollback_spec(), it.job, world.show("web")))
        },
        &scheduled(),
        |world| pass(world, 21),
        |world| {
            world.expect("web", "0 running m1");
            world.kill("web", 0, 0);
            pass(world, 58);
            world.expect("web", "0 complete m1");
            pass(world, 1);
            world.expect("web", "0 complete m1 | 0 running m1");
        },
    );
}

#[test]
fn service_scaled_to_zero_at_every_level_wakes_and_rolls_back() {
    let idle = |world: &mut TestCluster| {
        edit(world, new_image);
        assert_eq!(request_scaling::run(world, 0, |_| ()).last(), Some(&0));
    };
    // Only level 3 knows that the spec that is undone is not running. Its entries for outcomes
    // shift the versions.
    let view = |world: &TestCluster| {
        let it = service(world);
        format!("{:?}", (it.shown_spec(), Vec::from_iter(it.templates.values()), world.show("web")))
    };
    compare_levels(view, &autoscaled(), idle, |world| {
        let command = wake(&world.state, service(world).id, world.now).expect("it is idle");
        world.propose(command).expect("accepted");
        world.change("web", ServiceChange::Rollback).expect("accepted");
        pass(world, 10);
        assert_eq!(routing(world), "1|");
    });
}

#[test]
fn step_at_level_2_is_an_update_with_the_label() {
    let world = cluster_at(V2, autoscaled());
    let old = service(&world);
    assert_eq!(old.spec.labels[STATUS_LABEL], "{}");
    let mut spec = ServiceSpec { mode: ServiceMode::replicated(3), ..(*old.spec).clone() };
    spec.labels
        .insert(STATUS_LABEL.to_owned(), format!(r#"{{"at":{},"message":"scaled"}}"#, world.now.0));
    let (id, version, change) = (old.id, old.meta.version, ServiceChange::Spec(Box::new(spec)));
    let entry =
        world.state.entry(world.now, Batch { commands: vec![scale(&world, 3)], base: None });
    assert_eq!(
        entry.batch.commands,
        [Command::UpdateService { id, version, change, registry_auth: RegistryAuth::Keep }]
    );
}

#[test]
fn step_takes_effect_once_and_outdates_plans() {
    for level in [V2, V3] {
        let mut world = cluster_at(level, autoscaled());
        let stop = Command::SetDesired {
            task: world.newest("web", 1).id,
            desired: model::Desired::Shutdown,
        };
        let plan = Batch { commands: vec![stop], base: Some(world.state.revision()) };
        let command = scale(&world, 3);
        world.propose(command.clone()).expect("accepted");
        assert!(matches!(world.propose(command), Err(CommandError::Stale { .. })));
        assert!(matches!(world.entry(plan).responses[..], [Err(CommandError::Outdated { .. })]));
    }
}

#[test]
fn update_after_steps_keeps_their_count_unless_it_sets_one() {
    let by_hand: fn(&mut ServiceSpec) = |spec| spec.mode = ServiceMode::replicated(2);
    for (change, expected) in [(by_hand, (2, "2")), (new_image, (7, "0"))] {
        let mut world = cluster_with(autoscaled());
        let [read, ..] = [4, 0, 7].map(|replicas| {
            world.propose(scale(&world, replicas)).expect("accepted");
            service(&world)
        });
        send_back(&mut world, &read, change).expect("not stale");
        assert_eq!((count(&world), &*service(&world).spec.labels[AUTOSCALE_MIN]), expected);
        world.propose(scale(&world, 9)).expect("accepted");
        assert!(matches!(send_back(&mut world, &read, change), Err(CommandError::Stale { .. })));
    }
}

#[test]
fn update_of_a_forgotten_or_future_version_is_stale() {
    let mut world = cluster_with(autoscaled());
    let mut read = Service::clone(&service(&world));
    for replicas in 3..20 {
        world.propose(scale(&world, replicas)).expect("accepted");
    }
    for version in [read.meta.version, Version(u64::MAX)] {
        read.meta.version = version;
        assert!(matches!(send_back(&mut world, &read, new_image), Err(CommandError::Stale { .. })));
    }
}

#[test]
fn update_after_a_cronjob_run_does_not_stop_it() {
    let mut world =
        cluster_with(labelled(&web(0), "swarm.cronjob.", "enable=true;schedule=0 * * * * *"));
    let read = service(&world);
    pass(&mut world, 21);
    send_back(&mut world, &read, |_| ()).expect("not stale");
    pass(&mut world, 5);
    world.expect("web", "1 running m1");
}

#[test]
fn labels_at_level_1_have_no_effect_until_the_upgrade() {
    let mut world = TestCluster::at_level(V1, 0);
    world.automate();
    world
        .propose(Command::CreateService {
            spec: Box::new(scheduled()),
            registry_auth: None,
            is_held: false,
        })
        .expect("accepted");
    pass(&mut world, 90);
    world.expect("web", "0 running m1");
    let old = service(&world);
    assert_eq!(old.iteration(), 0);
    edit(&mut world, |spec| {
        drop(spec.labels.insert(STATUS_LABEL.to_owned(), r#"{"at":1}"#.to_owned()))
    });
    assert_eq!(service(&world).previous_spec.as_ref(), Some(&old.spec));
    let before = seen(&world);
    finalize(&mut world);
    assert_eq!(seen(&world), before);
    world.kill("web", 0, 0);
    pass(&mut world, 60);
    assert_eq!(last_action(&world), "started a scheduled run");
}

#[test]
fn own_status_label_at_every_level_is_stored() {
    for level in [V1, V2, V3] {
        for text in ["ok", r#"{"mine":1}"#] {
            let mut world =
                cluster_at(level, labelled(&web(1), "swarmctl.", &format!("status={text}")));
            edit(&mut world, new_image);
            finalize(&mut world);
            assert_eq!(service(&world).shown_spec().labels[STATUS_LABEL], text);
        }
    }
}

#[test]
fn rollback_at_every_level_has_its_cause() {
    for level in [V1, V2, V3] {
        for cause in [RollbackCause::Requested, RollbackCause::Failure] {
            let mut world = cluster_at(level, labelled(&web(1), "", ""));
            edit(&mut world, new_image);
            pass(&mut world, 10);
            let old = service(&world);
            let response = match cause {
                RollbackCause::Requested | RollbackCause::Stack => {
                    world.change("web", ServiceChange::Rollback)
                }
                RollbackCause::Failure => world.propose(Command::RollBack {
                    service: old.id,
                    template: old.template,
                    message: "failed".to_owned(),
                }),
            };
            response.expect("accepted");
            assert_eq!(service(&world).rollout.as_ref().and_then(|it| it.cause), Some(cause));
            pass(&mut world, 10);
            assert_eq!(
                service(&world).rollback_spec().is_none(),
                cause == RollbackCause::Failure && level > V1
            );
        }
    }
}

#[test]
fn controllers_without_work_need_no_round() {
    let mut world = cluster_with(autoscaled());
    let due = |world: &TestCluster| {
        ControllerKind::ALL
            .map(|kind| Controllers::default().get(kind).due_at(&world.state, world.now).is_some())
    };
    assert_eq!(due(&world), [true, false, false, false, true, false]);
    world.propose(scale(&world, 0)).expect("accepted");
    // Its visitors are still watched.
    assert_eq!(due(&world), [false, false, false, false, true, false]);
    world.client(crate::Command::RemoveService { id: service(&world).id }).expect("accepted");
    world.settle();
    assert_eq!(due(&world), [false; 6]);
}
