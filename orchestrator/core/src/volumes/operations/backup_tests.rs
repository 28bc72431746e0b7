//! Which backups count as good, and how they share a repository.

use model::api::{BackupSnapshot, Moment};
use model::object::OperationPhase::{
    self, Checking, Completing, Done, Dumping, Failed, Queued, Verifying,
};
use model::object::{BackupOptions, Operation, OperationKind, OperationOutcome, SnapshotState};
use model::wire::volumes::{JobStatus, VolumeJob};
use model::{Millis, Timestamp};
use serde_json::json;

use super::tests::{HOUR, backup, begin, cluster, last, restore, run_until};
use super::{describe, jobs, schedule};
use crate::command::{Command, ServiceStep, StepAction, StepResult, VolumeChange};
use crate::operations::{Answer, Facts, Pending, transfer};
use crate::test_kit::{SECOND, TestCluster};
use crate::volumes::{requests, restores, unclean_stops};

const DAY: u64 = 24 * HOUR.0;

/// Has the operation's job done with this state, if it may go on. Returns its phase afterwards.
fn finish_step(world: &mut TestCluster, number: u64, state: SnapshotState) -> OperationPhase {
    let operation = Operation::clone(world.state.operation(number).expect("an operation"));
    let outcome = OperationOutcome { state, reason: "why".into(), bytes: 1, ..Default::default() };
    let mut facts = Facts::default();
    loop {
        match transfer::step(&world.state, &operation, &facts, world.now) {
            Ok(outcome) => {
                let (step, result) = (operation.step, StepResult::Done(outcome));
                world.propose(VolumeChange::Step { number, step, result }.into()).expect("applied");
            }
            Err(Pending::Ask(query)) => {
                facts.learn(query, Ok(Answer::Job(JobStatus::Done(outcome.clone()))));
                continue;
            }
            Err(Pending::Wait(why @ Some(_))) => {
                let (step, result) = (operation.step, StepResult::Waiting(why));
                world.propose(VolumeChange::Step { number, step, result }.into()).expect("applied");
            }
            Err(pending) => assert_eq!(pending, Pending::Wait(None)),
        }
        return world.state.operation(number).expect("an operation").step.phase;
    }
}

fn back_up(world: &mut TestCluster, state: SnapshotState) {
    begin(world, backup);
    run_until(world, Completing);
    let number = last(world).number;
    finish_step(world, number, state);
}

fn verifies(world: &TestCluster, days: u64) -> bool {
    let target = &requests::targets(&world.state, "db").expect("a target")[0];
    let spec =
        target.backup(&world.state, BackupOptions::default(), world.now + Millis(days * DAY));
    spec.expect("data").kind.phases().contains(&Verifying)
}

#[test]
fn backups_are_verified_until_one_passes_and_then_monthly() {
    let mut world = cluster();
    back_up(&mut world, SnapshotState::Uploaded);
    assert!(verifies(&world, 0), "there was no room");
    back_up(&mut world, SnapshotState::Verified);
    assert_eq!([0, 29, 30].map(|days| verifies(&world, days)), [false, false, true]);
    for state in [SnapshotState::Broken, SnapshotState::Suspect] {
        back_up(&mut world, state);
        assert!(verifies(&world, 0));
    }
    world.update("db", |spec| {
        drop(spec.labels.insert("swarmctl.backup.verify_every".into(), "0".into()))
    });
    assert!(!verifies(&world, 99));
}

#[test]
fn live_backup_of_a_database_is_a_problem_and_does_not_pass_for_verified() {
    for (image, mode, is_sound) in [
        ("postgres:17", "live", false),
        ("postgres:17", "stop", true),
        ("redis", "live", false),
        ("redis sh -c redis-server", "live", false),
        ("mine mongod --dbpath /data", "live", false),
        ("redis --appendonly yes", "live", true),
        ("postgres:17 sleep 9", "live", true),
        ("app", "live", true),
    ] {
        let mut world = cluster();
        world.update("db", |spec| {
            spec.labels.insert("swarmctl.backup.mode".into(), mode.into());
            spec.labels.insert(model::spec::ACCEPT_DATA_LOSS_LABEL.into(), "data,wal".into());
            let container = spec.task_template.container_spec.as_mut().expect("a container");
            let mut words = image.split(' ').map(str::to_owned);
            (container.image, container.args) = (words.next().expect("an image"), words.collect());
        });
        world.advance(Millis::from_secs(30));
        let db = world.state.service_named("db").expect("db");
        let problems = describe::service_problems(&world.state, db, world.now);
        assert_eq!([verifies(&world, 0), problems.is_empty()], [is_sound; 2], "{image} {mode}");
    }
}

#[test]
fn live_backup_of_another_services_database_is_a_problem_too() {
    let mut world = cluster();
    world.update("db", |spec| {
        drop(spec.labels.insert("swarmctl.backup.mode".into(), "live".into()))
    });
    assert!(verifies(&world, 0));
    world.update("reader", |spec| {
        let container = spec.task_template.container_spec.as_mut().expect("a container");
        (container.image, container.env) = ("postgres:17".into(), vec!["PGDATA=/wal".into()]);
    });
    world.advance(Millis::from_secs(30));
    assert!(!verifies(&world, 0));
}

#[test]
fn backup_after_a_broken_one_counts_only_if_it_is_verified() {
    for (before, expected) in [(SnapshotState::Uploaded, false), (SnapshotState::Broken, true)] {
        let mut world = cluster();
        back_up(&mut world, before);
        let job = job_at(&mut world, Verifying);
        assert!(matches!(job, VolumeJob::Verify(it) if it.is_required == expected));
    }
}

#[test]
fn suspect_or_broken_backup_is_a_problem_until_a_good_one_follows() {
    for (state, advice) in
        [(SnapshotState::Suspect, "--accept-data-loss"), (SnapshotState::Broken, "under x-backup")]
    {
        let mut world = cluster();
        let problems = |world: &TestCluster| {
            let db = world.state.service_named("db").expect("db");
            describe::service_problems(&world.state, db, world.now)
        };
        let last_good = |world: &TestCluster| {
            requests::targets(&world.state, "db").expect("a target")[0].last_success(&world.state)
        };
        back_up(&mut world, SnapshotState::Verified);
        let good = last_good(&world);
        back_up(&mut world, state);
        assert_eq!((last(&world).step.phase, last_good(&world)), (Failed, good));
        assert!(describe::operation(&world.state, &last(&world)).error.contains(advice));
        assert!(problems(&world)[0].1.contains(advice), "{:?}", problems(&world));
        let soon = schedule::due(&world.state, world.node("m1"), world.now + Millis(HOUR.0 / 6));
        assert!(soon.iter().all(|it| it.volumes.is_empty()), "it would stop the service in vain");
        back_up(&mut world, SnapshotState::Uploaded);
        assert_eq!(problems(&world), []);
    }
}

/// `a`, `b` and `c` are dumped. Their backups are the operations 1 to 3.
fn three_dumps() -> TestCluster {
    let mut world = cluster();
    for name in ["a", "b", "c"] {
        let labels = json!({
            "swarmctl.backup.repository": "vault", "swarmctl.backup.schedule": "@yearly",
            "swarmctl.backup.dump": "dump", "swarmctl.backup.restore": "restore",
        });
        let mounts = [json!({"Type": "volume", "Source": format!("{name}_data"), "Target": "/v"})];
        let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": mounts}});
        world.create(&json!({"Name": name, "Labels": labels, "TaskTemplate": task}).to_string());
        world.advance(Millis::from_secs(30));
        begin(&mut world, |it| {
            let target = &requests::targets(&it.state, name).expect("a target")[0];
            target.backup(&it.state, BackupOptions::default(), it.now).expect("data")
        });
    }
    world
}

fn finish(world: &mut TestCluster, number: u64, steps: usize) -> OperationPhase {
    let phases = (0..steps).map(|_| finish_step(world, number, SnapshotState::Uploaded));
    phases.max().expect("a step")
}

#[test]
fn hanging_dump_or_verification_holds_other_backups_up_for_a_minute() {
    for (steps, hangs_in) in [(1, Dumping), (4, Verifying)] {
        let mut world = three_dumps();
        assert_eq!(finish(&mut world, 1, steps), hangs_in);
        assert_eq!(finish(&mut world, 2, 1), Queued);
        world.advance(Millis::from_secs(61));
        assert_eq!(finish(&mut world, 3, 1), Queued, "the others keep their order");
        assert_eq!(finish(&mut world, 2, 6), Done);
        assert_eq!(finish(&mut world, 3, 6), Done);
    }
}

#[test]
fn verified_backup_says_that_it_waits_and_keeps_its_place() {
    for (steps, third) in [(0, Queued), (1, Dumping)] {
        let mut world = three_dumps();
        assert_eq!(finish(&mut world, 1, 4), Verifying);
        for number in 2..=2 + steps {
            world.advance(Millis::from_secs(61));
            assert_eq!(finish(&mut world, number, 1), Dumping);
        }
        assert_eq!(finish(&mut world, 2, 1), Checking);
        assert_eq!(finish(&mut world, 1, 1), Verifying);
        let shown = describe::operation(&world.state, world.state.operation(1).expect("there"));
        assert!(shown.error.contains("has ended; operation 2 uses"), "{}", shown.error);
        assert_eq!(finish(&mut world, 2, 3), Verifying, "the first is before it too");
        skip_a_day(&mut world);
        assert_eq!(finish(&mut world, 3, 1), third);
        assert_eq!(finish(&mut world, 1, 2), Done);
    }
}

#[test]
fn check_that_waits_for_a_verification_holds_nobody_up() {
    let mut world = three_dumps();
    let cancel = |world: &mut TestCluster, number| {
        let step = world.state.operation(number).expect("an operation").step;
        world.client(VolumeChange::Step { number, step, result: StepResult::Cancelled }.into())
    };
    [2, 3].into_iter().for_each(|it| drop(cancel(&mut world, it).expect("cancelled")));
    assert_eq!(finish(&mut world, 1, 4), Verifying);
    let check = OperationKind::Check { repository: "vault".into() };
    begin(&mut world, |it| schedule::on_manager(check, it.node("m1")));
    begin(&mut world, backup);
    world.advance(Millis::from_secs(61));
    assert_eq!([4, 5].map(|it| finish(&mut world, it, 1)), [Queued, Checking]);
}

#[test]
fn of_two_dumps_that_end_at_once_one_gets_the_repository() {
    let mut world = three_dumps();
    for number in [1, 2] {
        assert_eq!(finish(&mut world, number, 1), Dumping);
        world.advance(Millis::from_secs(61));
    }
    let applied = [1, 2].map(|number| {
        let step = world.state.operation(number).expect("an operation").step;
        let result = StepResult::Done(OperationOutcome::default());
        world.propose(VolumeChange::Step { number, step, result }.into()).is_ok()
    });
    assert_eq!(applied, [true, false]);
    skip_a_day(&mut world);
    assert_eq!(finish(&mut world, 2, 1), Dumping, "waiting has no time limit");
}

fn skip_a_day(world: &mut TestCluster) {
    world.now = world.now + Millis(DAY);
    world.advance(Millis::from_secs(61));
}

fn job_at(world: &mut TestCluster, phase: OperationPhase) -> VolumeJob {
    begin(world, backup);
    run_until(world, phase);
    let keys = jobs::Keys { node_password: str::to_owned, seal: &|_, _| Ok(String::new()) };
    jobs::build(&world.state, &last(world), keys).expect("a job")
}

#[test]
fn commands_get_the_variables_of_the_replica() {
    let mut world = cluster();
    world.update("db", |spec| {
        spec.labels.insert("swarmctl.backup.verify".into(), "true".into());
        let container = spec.task_template.container_spec.as_mut().expect("a container");
        (container.env, container.dir) = (vec!["AT=/data/{{.Task.Slot}}".into()], "/srv".into());
    });
    world.advance(Millis::from_secs(30));
    let VolumeJob::Verify(job) = job_at(&mut world, Verifying) else { panic!("another job") };
    let check = job.check.expect("a command");
    assert_eq!((&*check.env[0], &*check.directory), ("AT=/data/1", "/srv"));
}

#[test]
fn next_backup_after_a_restore_is_compared_with_the_restored_snapshot() {
    let mut world = cluster();
    back_up(&mut world, SnapshotState::Verified);
    begin(&mut world, |it| restore(it, &["data", "wal"]));
    run_until(&mut world, Done);
    assert!(crate::backup::take(&world.state).restored.contains_key("db.1"));
    for is_first in [true, false] {
        let VolumeJob::Complete { comparison, .. } = job_at(&mut world, Completing) else {
            panic!("another job")
        };
        assert_eq!(comparison.expect("compared").restored.is_some(), is_first);
        run_until(&mut world, Done);
    }
}

#[test]
fn cluster_is_backed_up_after_a_new_repository_or_a_switch_to_other_data() {
    let switches: [fn(&mut TestCluster); 7] = [
        |world| {
            let spec = serde_json::to_string(&world.state.service_named("db").expect("there").spec);
            world.remove("db");
            world.advance(Millis::from_secs(30));
            world.create(&spec.expect("a spec"));
        },
        |world| {
            world.advance(SECOND);
            world.update("db", |it| it.task_template.force_update += 1)
        },
        |world| {
            world.advance(SECOND);
            world.update("reader", |spec| {
                spec.labels.insert(model::spec::ACCEPT_DATA_LOSS_LABEL.into(), "wal".into());
                let container = spec.task_template.container_spec.as_mut().expect("a container");
                container.mounts[0].source = "own".into();
            })
        },
        |world| {
            world.advance(Millis::from_secs(1));
            let mut spec = world.state.repositories().next().expect("one").spec.clone();
            (spec.name, spec.access.url) = ("second".into(), "/second".into());
            world.client(VolumeChange::SetRepository(spec).into()).expect("added");
        },
        |world| {
            begin(world, |it| restore(it, &["data", "wal"]));
            run_until(world, Done);
        },
        |world| {
            world.update("db", |spec| {
                spec.labels.insert(model::spec::ACCEPT_DATA_LOSS_LABEL.into(), "data".into());
                let container = spec.task_template.container_spec.as_mut().expect("a container");
                container.mounts[0].source = "renamed".into();
            })
        },
        |world| {
            let mut spec = world.state.repository("vault").expect("there").spec.clone();
            spec.access.password = "y".repeat(12);
            world.advance(SECOND);
            world.client(VolumeChange::SetRepository(spec).into()).expect("stored");
        },
    ];
    for switch in switches {
        let mut world = cluster();
        let due = |world: &TestCluster| {
            let all = schedule::due(&world.state, world.node("m1"), world.now);
            all.into_iter().find(|it| matches!(it.kind, OperationKind::ClusterBackup { .. }))
        };
        back_up(&mut world, SnapshotState::Verified);
        begin(&mut world, |it| due(it).expect("after the first backup"));
        run_until(&mut world, Done);
        assert_eq!(due(&world), None);
        switch(&mut world);
        world.advance(Millis::from_secs(60));
        assert!(due(&world).is_some());
    }
}

#[test]
fn cluster_is_saved_again_only_if_its_backup_has_caught_a_withdrawn_release() {
    use crate::command::ServiceChange::Rollback;

    let release = |world: &mut TestCluster, image: &str| {
        world.advance(SECOND);
        world.update("web", |spec| {
            spec.task_template.container_spec.get_or_insert_default().image = image.to_owned();
        });
        world.advance(Millis::from_secs(30));
    };
    let kind = OperationKind::ClusterBackup { repository: "vault".into() };
    let save = |world: &mut TestCluster| {
        begin(world, |it| schedule::on_manager(kind.clone(), it.node("m1")));
        run_until(world, Done);
    };
    let is_due = |world: &TestCluster| {
        schedule::due(&world.state, world.node("m1"), world.now).iter().any(|it| it.kind == kind)
    };
    for (is_caught, rolls_back) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut world = cluster();
        world.break_image("web:2", 1);
        let service = world.create(&crate::test_kit::web(1));
        world.advance(Millis::from_secs(30));
        let version = world.state.service(service).expect("web").meta.version;
        world.propose(crate::Command::RecordServed { service, version }).expect("recorded");
        save(&mut world);
        release(&mut world, "web:2");
        if is_caught {
            save(&mut world);
        }
        assert!(!is_due(&world));
        if rolls_back {
            world.change("web", Rollback).expect("rolled back");
        } else {
            release(&mut world, "web:3");
        }
        assert_eq!(is_due(&world), is_caught);
        save(&mut world);
        assert!(!is_due(&world));
    }
}

/// `ring` has two replicas with a volume each.
fn ring() -> TestCluster {
    let mut world = cluster();
    let labels = &world.state.service_named("db").expect("db").spec.labels;
    let mounts = [json!({"Type": "volume", "Source": "v{{.Task.Slot}}", "Target": "/v"})];
    let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": mounts}});
    let mode = json!({"Replicated": {"Replicas": 2}});
    let spec = json!({"Name": "ring", "Labels": labels, "Mode": mode, "TaskTemplate": task});
    world.create(&spec.to_string());
    world.advance(Millis::from_secs(30));
    world
}

/// Returns the slots that are backed up then.
fn scale_ring(world: &mut TestCluster, replicas: u64) -> Vec<u64> {
    world.update("ring", |spec| spec.mode = model::spec::ServiceMode::replicated(replicas));
    world.advance(Millis::from_secs(90));
    let targets = requests::targets(&world.state, "ring").expect("targets");
    targets.iter().map(|it| it.replica.slot).collect()
}

#[test]
fn stopped_service_has_a_backup_for_each_replica_with_data() {
    assert_eq!(scale_ring(&mut ring(), 0), [1, 2]);
}

fn reset_first_replica(world: &mut TestCluster) {
    scale_ring(world, 0);
    let name = model::storage::VolumeName("v1".into());
    let node = world.state.volumes_named(&name).next().expect("a copy").node;
    world.propose(crate::command::Command::ForgetVolume { name, node }).expect("forgotten");
}

#[test]
fn replica_that_scaling_down_has_kept_is_backed_up_and_starts_again() {
    let mut world = ring();
    reset_first_replica(&mut world);
    scale_ring(&mut world, 2);
    assert_eq!(scale_ring(&mut world, 1), [2]);
    scale_ring(&mut world, 0);
    assert_eq!(scale_ring(&mut world, 1), [2]);
    let spec = json!(world.state.service_named("ring").expect("ring").spec);
    world.remove("ring");
    world.advance(Millis::from_secs(90));
    world.create(&spec.to_string());
    world.advance(Millis::from_secs(30));
    assert!(world.running("ring").starts_with("2 running"));
}

#[test]
fn replica_that_was_scaled_away_does_not_replace_one_that_was_reset() {
    let mut world = ring();
    assert_eq!(scale_ring(&mut world, 1), [1]);
    reset_first_replica(&mut world);
    assert_eq!(scale_ring(&mut world, 1), [1]);
}

#[test]
fn operations_stop_and_take_along_the_users_of_inner_directories() {
    let mut world = cluster();
    let labels = json!(world.state.service_named("db").expect("db").spec.labels);
    for (name, labels, path) in [("app", labels, "/s"), ("worker", json!({}), "/s/up")] {
        let mount = json!({"Type": "bind", "Source": path, "Target": "/d", "BindOptions": {"CreateMountpoint": true}});
        let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": [mount]}, "Placement": {"Constraints": ["node.hostname==w1"]}});
        world.create(&json!({"Name": name, "Labels": labels, "TaskTemplate": task}).to_string());
        world.advance(Millis::from_secs(30));
    }
    let target = &requests::targets(&world.state, "app").expect("a target")[0];
    let wish = model::api::MoveRequest { name: "/s".into(), to: "w2".into(), ..Default::default() };
    for spec in [
        target.backup(&world.state, BackupOptions::default(), world.now).expect("data"),
        requests::to_move(&world.state, &wish).expect("found").expect("another node"),
    ] {
        assert_eq!(json!(spec.volumes), json!(["/s", "/s/up"]));
        assert_eq!(world.state.volume_users(&spec).len(), 2);
    }
}

#[test]
fn only_the_volume_of_an_append_only_file_may_shrink_and_only_by_default() {
    for (limit, expected) in [(None, json!(["data"])), (Some("50%"), json!([]))] {
        let mut world = cluster();
        world.update("db", |spec| {
            spec.labels.extend(limit.map(|it| ("swarmctl.backup.max_shrink".into(), it.into())));
            spec.labels.insert(model::spec::ACCEPT_DATA_LOSS_LABEL.into(), "data".into());
            let container = spec.task_template.container_spec.as_mut().expect("a container");
            container.args = ["redis-server", "--appendonly", "yes"].map(String::from).into();
        });
        world.advance(Millis::from_secs(30));
        begin(&mut world, backup);
        let keys = jobs::Keys { node_password: str::to_owned, seal: &|_, _| Ok(String::new()) };
        let mut operation = last(&world);
        operation.step.phase = Completing;
        let Ok(VolumeJob::Complete { comparison: Some(it), .. }) =
            jobs::build(&world.state, &operation, keys)
        else {
            panic!("another job")
        };
        assert_eq!((it.max_shrink, json!(it.compacted)), (50, expected));
    }
}

#[test]
fn request_joins_only_a_backup_that_has_not_begun() {
    let mut world = cluster();
    for _ in 0..2 {
        begin(&mut world, backup);
    }
    assert_eq!(last(&world).number, 1);
    run_until(&mut world, Verifying);
    begin(&mut world, backup);
    assert_eq!(finish(&mut world, 2, 1), Queued);
}

#[test]
fn dump_is_compared_at_each_backup_unless_the_volume_is_the_database() {
    for (variable, is_compared) in
        [("A=b", true), ("PGDATA=/data/pg", true), ("PGDATA=/data", false)]
    {
        let mut world = cluster();
        world.update("db", |spec| {
            for (key, value) in [
                ("mode", "dump"),
                ("dump", "a"),
                ("restore", "b"),
                ("paths", "/data"),
                ("max_shrink", "100%"),
            ] {
                spec.labels.insert(format!("swarmctl.backup.{key}"), value.into());
            }
            spec.task_template.container_spec.as_mut().expect("a container").env =
                vec![variable.into()];
        });
        world.advance(Millis::from_secs(30));
        begin(&mut world, backup);
        assert_eq!(finish(&mut world, 1, 5), Completing);
        assert_eq!(finish_step(&mut world, 1, SnapshotState::Verified), Done);
        assert_eq!(verifies(&world, 0), is_compared, "{variable}");
        if is_compared {
            begin(&mut world, backup);
            assert_eq!(finish(&mut world, 2, 4), Verifying);
            let keys = jobs::Keys { node_password: str::to_owned, seal: &|_, _| Ok(String::new()) };
            let job = jobs::build(&world.state, &last(&world), keys).expect("a job");
            assert!(matches!(job, VolumeJob::Verify(it) if it.may_skip && it.original.is_some()));
        }
    }
}

#[test]
fn loss_of_a_node_names_only_a_good_backup() {
    use crate::diagnosis::{impact, managers::Members};
    let mut world = cluster();
    for (state, counts) in [(SnapshotState::Broken, false), (SnapshotState::Verified, true)] {
        back_up(&mut world, state);
        let loss = impact::of_loss(&world.state, &Members::default(), world.node("w1"), world.now);
        assert_eq!(loss.data[0].last_backup.is_some(), counts, "{loss:?}");
    }
}

#[test]
fn unreadable_repository_holds_a_restore_up_only_if_it_may_have_a_newer_snapshot() {
    let check = |world: &TestCluster, at: Timestamp| {
        let (id, subject) = ("abc".to_owned(), "db.1".to_owned());
        let chosen = BackupSnapshot { id, subject, time: Moment(at), ..Default::default() };
        restores::check_unreadable(&world.state, "vault", &chosen).map_err(|it| it.to_string())
    };
    let mut world = cluster();
    let start = world.now;
    check(&world, start).expect("it was never used");
    check(&world, Timestamp(0)).expect_err("a lost cluster may have used it");
    world.advance(SECOND);
    back_up(&mut world, SnapshotState::Verified);
    assert!(check(&world, start).is_err_and(|it| it.contains("`--snapshot abc`")));
    check(&world, world.now + SECOND).expect("its last backup is older");
}

#[test]
fn long_pause_of_a_published_port_is_a_warning() {
    use model::api::ClusterHealth::{Changing, Warning};
    let mut world = cluster();
    let ports = json!({"Ports": [{"TargetPort": 5432, "PublishedPort": 5432}]});
    world.update("db", |it| it.endpoint_spec = serde_json::from_value(ports).expect("ports"));
    world.advance(Millis::from_secs(60));
    begin(&mut world, backup);
    run_until(&mut world, OperationPhase::Syncing);
    for (seconds, severity) in [(40, Changing), (30, Warning)] {
        world.advance(Millis::from_secs(seconds));
        let status = crate::diagnosis::status::assess(
            &world.state,
            &Default::default(),
            &[],
            None,
            world.now,
        );
        let of = |name| status.problems.iter().find(|it| it.name == name).map(|it| it.severity);
        assert_eq!((of("db"), of("reader")), (Some(severity), Some(Changing)), "{status:?}");
    }
}

#[test]
fn short_pauses_of_a_published_port_add_up() {
    use model::api::ClusterHealth::{Changing, Warning};
    let mut world = cluster();
    let ports = json!({"Ports": [{"TargetPort": 5432, "PublishedPort": 5432}]});
    world.update("db", |it| it.endpoint_spec = serde_json::from_value(ports).expect("ports"));
    for (calm, severity) in [(120, Changing), (20, Warning), (120, Changing)] {
        world.advance(Millis::from_secs(calm));
        begin(&mut world, backup);
        run_until(&mut world, OperationPhase::Syncing);
        world.advance(Millis::from_secs(35));
        let status = crate::diagnosis::status::assess(
            &world.state,
            &Default::default(),
            &[],
            None,
            world.now,
        );
        let found = status.problems.iter().find(|it| it.name == "db").map(|it| it.severity);
        assert_eq!(found, Some(severity), "{status:?}");
        run_until(&mut world, Done);
    }
}

#[test]
fn stop_backup_is_suspect_if_it_has_killed_a_server_that_saves_on_exit() {
    for (command, code, is_good) in [
        ("redis-server | tee log", 137, false),
        ("redis-server | tee log", 143, false),
        ("redis-server", 0, true),
        ("redis-server --appendonly yes | tee log", 137, true),
        ("wait-for redis 6379; app", 137, true),
    ] {
        let mut world = cluster();
        world.update("db", |spec| {
            let container = spec.task_template.container_spec.as_mut().expect("a container");
            container.args = ["sh", "-c", command].map(str::to_owned).into();
        });
        world.advance(Millis::from_secs(30));
        begin(&mut world, backup);
        run_until(&mut world, OperationPhase::Copying);
        let task = world.newest("db", 1);
        world.frozen = true;
        run_until(&mut world, OperationPhase::Stopping);
        world.advance(Millis::from_secs(15));
        world.say(&task, model::TaskState::Shutdown, Some(code));
        world.frozen = false;
        world.advance(Millis::from_secs(15));
        let number = last(&world).number;
        assert!((0..9).any(|_| finish(&mut world, number, 1) == Completing));
        let keys = jobs::Keys { node_password: str::to_owned, seal: &|_, _| Ok(String::new()) };
        let job = jobs::build(&world.state, &last(&world), keys).expect("a job");
        let VolumeJob::Complete { outcome, .. } = job else { panic!("another job") };
        assert_eq!(outcome.state.is_good(), is_good, "{command}");
        let db = world.state.service_named("db").expect("db");
        let warns = |now| !unclean_stops::warnings(&world.state, db, now).is_empty();
        assert_eq!([world.now, world.now + HOUR].map(warns), [!is_good, false], "{command}");
    }
}

#[test]
fn sleeping_service_is_backed_up_once_more() {
    for sleeps in [true, false] {
        let mut world = cluster();
        world.remove("reader");
        world.advance(Millis::from_secs(30));
        back_up(&mut world, SnapshotState::Verified);
        world.advance(Millis::from_secs(30));
        world.update("db", |spec| {
            let labels = [
                ("autoscale.min", "0"),
                ("autoscale.max", "1"),
                ("autoscale.requests", "9"),
                ("route.host", "a.test"),
                ("route.port", "80"),
            ];
            let labels = labels.map(|(key, value)| (format!("swarmctl.{key}"), value.to_owned()));
            spec.labels.extend(labels.into_iter().filter(|_| sleeps));
            spec.task_template.container_spec.iter_mut().for_each(|it| {
                it.engine.get_or_insert_default().network_mode = "host".into();
            });
        });
        world.advance(Millis::from_secs(30));
        let db = world.state.service_named("db").expect("db");
        let step = ServiceStep {
            service: db.id,
            version: db.meta.version,
            action: StepAction::Scale { replicas: 0 },
            at: world.now,
            message: String::new(),
        };
        world.propose(Command::StepService(Box::new(step))).expect("scaled");
        world.advance(Millis::from_secs(30));
        let is_due = |world: &TestCluster| {
            requests::targets(&world.state, "db").expect("a target")[0]
                .due_at(&world.state)
                .is_some()
        };
        assert_eq!(is_due(&world), sleeps);
        back_up(&mut world, SnapshotState::Uploaded);
        assert!(!is_due(&world));
    }
}

#[test]
fn failed_check_reads_the_same_data_again_and_has_backups_verified() {
    let mut world = cluster();
    back_up(&mut world, SnapshotState::Verified);
    let mut check = |result: StepResult| {
        world.now = world.now + Millis(DAY);
        let kind = OperationKind::Check { repository: "vault".into() };
        begin(&mut world, |it| schedule::on_manager(kind, it.node("m1")));
        let (number, keys) = (
            last(&world).number,
            jobs::Keys { node_password: str::to_owned, seal: &|_, _| Ok(String::new()) },
        );
        finish_step(&mut world, number, SnapshotState::Uploaded);
        let job = jobs::build(&world.state, &last(&world), keys).expect("a job");
        let VolumeJob::Check { round, subjects, .. } = job else { panic!("another job") };
        assert_eq!(subjects, ["db.1"]);
        while !last(&world).is_cleaned_up {
            let step = last(&world).step;
            let result = if step.phase.is_final() {
                StepResult::Done(Default::default())
            } else {
                result.clone()
            };
            world.propose(VolumeChange::Step { number, step, result }.into()).expect("applied");
        }
        (round, verifies(&world, 0))
    };
    let (passes, fails) =
        (StepResult::Done(Default::default()), StepResult::Failed("damage".into()));
    let [first, failed, again, next] =
        [&passes, &fails, &passes, &passes].map(|it| check(it.clone()));
    assert!(first.0 != failed.0 && failed.0 == again.0 && again.0 != next.0);
    assert_eq!([first.1, failed.1, again.1], [false, true, false]);
}

#[test]
fn repository_that_was_created_anew_has_no_backups() {
    let mut world = cluster();
    back_up(&mut world, SnapshotState::Verified);
    world.client(VolumeChange::ForgetBackups("vault".into()).into()).expect("forgotten");
    let target = &requests::targets(&world.state, "db").expect("a target")[0];
    assert_eq!(target.last_success(&world.state), None);
    let due = schedule::due(&world.state, world.node("m1"), world.now + HOUR + HOUR);
    assert!(due.iter().any(|it| !it.volumes.is_empty()));
}

#[test]
fn dump_is_loaded_only_by_the_command_that_it_was_saved_for() {
    let world = three_dumps();
    let targets = requests::targets(&world.state, "a").expect("a target");
    let saved_for = |command| crate::volumes::backups::restore_digest(command);
    for (restore_digest, force, rehearsal, passes) in [
        (saved_for(" restore\n"), false, None, true),
        (String::new(), false, None, true),
        (saved_for("psql"), false, None, false),
        (saved_for("psql"), true, None, true),
        (saved_for("psql"), false, Some("new".to_owned()), true),
    ] {
        let (volumes, dump_owner) = ([("a_data".into(), "dump".into())].into(), Some(vec![0; 3]));
        let snapshot = BackupSnapshot { volumes, dump_owner, restore_digest, ..Default::default() };
        let request = model::api::VolumeRestoreRequest { force, rehearsal, ..Default::default() };
        let spec =
            restores::to_restore(&world.state, targets.first(), "vault", &snapshot, &request);
        assert_eq!(spec.is_ok(), passes, "{request:?}: {spec:?}");
    }
}
