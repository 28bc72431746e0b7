//! Operations against the planner, with jobs whose results the test chooses.

use model::api::{BackupSnapshot, MoveRequest, ProposedChange, VolumeRestoreRequest};
use model::object::OperationPhase::{self, Copying, Done, Failed, Installing, Stopping, Syncing};
use model::object::{Operation, OperationOutcome, OperationSpec, RepositoryAccess, RepositorySpec};
use model::storage::VolumeName;
use model::wire::inventory::Inventory;
use model::wire::volumes::{JobError, JobStatus};
use model::{Millis, TaskState};
use proptest::prelude::*;
use serde_json::json;

use super::{blockers, describe, schedule};
use crate::admission::{Context, preview};
use crate::command::{Command, Force, StepResult, VolumeChange};
use crate::operations::{Answer, Facts, Pending, transfer};
use crate::test_kit::{SECOND, TestCluster};
use crate::volumes::{requests as request, restores};
use crate::{State, volumes};

pub(super) const HOUR: Millis = Millis::from_secs(3_600);

/// `db` runs on `w1` with the volumes `data` and `wal`, and `reader` with `wal`.
pub(crate) fn cluster() -> TestCluster {
    let mut world = TestCluster::with_workers(2);
    let access = RepositoryAccess {
        url: "/backups".into(),
        password: "x".repeat(12),
        ..RepositoryAccess::default()
    };
    let repository = RepositorySpec { name: "vault".into(), access, schedule: "@yearly".into() };
    world.client(VolumeChange::SetRepository(repository).into()).expect("added");
    let mount =
        |name: &str| json!({"Type": "volume", "Source": name, "Target": format!("/{name}")});
    let labels = json!({"swarmctl.backup.repository": "vault", "swarmctl.backup.schedule": "@hourly", "swarmctl.backup.mode": "stop"});
    for (name, labels, mounts) in [
        ("db", labels, vec![mount("data"), mount("wal")]),
        ("reader", json!({}), vec![mount("wal")]),
    ] {
        let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": mounts}, "Placement": {"Constraints": ["node.hostname==w1"]}});
        world.create(&json!({"Name": name, "Labels": labels, "TaskTemplate": task}).to_string());
        world.settle();
        world.update(name, |spec| spec.task_template.placement = None);
    }
    world.advance(Millis::from_secs(30));
    world
}

pub(crate) fn move_to(world: &TestCluster, to: &str, use_old_copy: bool) -> OperationSpec {
    let wish =
        MoveRequest { name: "data".into(), to: to.into(), use_old_copy, ..MoveRequest::default() };
    request::to_move(&world.state, &wish).expect("found").expect("another node")
}

pub(crate) fn backup(world: &TestCluster) -> OperationSpec {
    let target = &request::targets(&world.state, "db").expect("a target")[0];
    target.backup(&world.state, Default::default(), world.now).expect("data")
}

pub(crate) fn restore(world: &TestCluster, saved: &[&str]) -> OperationSpec {
    let volumes = saved.iter().map(|it| ((*it).to_owned(), String::new())).collect();
    let (targets, snapshot) = (
        request::targets(&world.state, "db").expect("a target"),
        BackupSnapshot { volumes, ..BackupSnapshot::default() },
    );
    restores::to_restore(
        &world.state,
        targets.first(),
        "vault",
        &snapshot,
        &VolumeRestoreRequest::default(),
    )
    .expect("a node")
}

pub(super) fn begin(world: &mut TestCluster, spec: impl FnOnce(&TestCluster) -> OperationSpec) {
    let change = VolumeChange::Begin(spec(world));
    world.client(change.into()).expect("begun");
}

pub(super) fn last(world: &TestCluster) -> Operation {
    Operation::clone(world.state.operations().last().expect("an operation"))
}

fn record(world: &mut TestCluster, result: StepResult) -> bool {
    let Operation { number, step, .. } = last(world);
    world.propose(VolumeChange::Step { number, step, result }.into()).is_ok()
}

/// One round of a leader whose timeouts have all passed.
fn step(world: &mut TestCluster, job: Result<(), JobError>) {
    let operation = last(world);
    let (mut facts, done) = (Facts::default(), JobStatus::Done(OperationOutcome::default()));
    let result = loop {
        match transfer::step(&world.state, &operation, &facts, world.now) {
            Ok(outcome) => break StepResult::Done(outcome),
            Err(Pending::Ask(query)) => {
                facts.learn(query, job.clone().map(|()| Answer::Job(done.clone())))
            }
            Err(Pending::Failed(error)) => break transfer::after_error(&operation, error, HOUR),
            Err(Pending::Wait(_) | Pending::Propose(_)) => return,
        }
    };
    record(world, result);
}

pub(super) fn run_until(world: &mut TestCluster, phase: OperationPhase) {
    for _ in 0..30 {
        world.advance(SECOND);
        step(world, Ok(()));
        if last(world).step.phase >= phase {
            return;
        }
    }
    panic!("stuck: {:?}", last(world));
}

#[test]
fn move_leaves_no_reader_on_the_old_copy() {
    for (path, stack, passes) in [
        ("/srv/app/public", "other", false),
        ("/srv/app/public", "global", false),
        ("/srv", "global", true),
        ("/srv", "s", false),
        ("/srv", "other", true),
        ("/srv", "", true),
        ("/srv/apple", "s", true),
    ] {
        let mut world = TestCluster::with_workers(2);
        let has_stacks = !stack.is_empty();
        let (stack, is_global) = if stack == "global" { ("s", true) } else { (stack, false) };
        for (name, stack, path, writes) in
            [("app", "s", "/srv/app", true), ("proxy", stack, path, false)]
        {
            let mount = json!({"Type": "bind", "Source": path, "Target": "/d", "ReadOnly": !writes, "BindOptions": {"CreateMountpoint": writes}});
            let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": [mount]}, "Placement": {"Constraints": ["node.hostname==w1"]}});
            let labels =
                if has_stacks { json!({model::spec::STACK_LABEL: stack}) } else { json!({}) };
            let mut spec = json!({"Name": name, "Labels": labels, "TaskTemplate": task});
            if is_global && !writes {
                spec["Mode"] = json!({"Global": {}});
            }
            world.create(&spec.to_string());
            world.advance(Millis::from_secs(60));
        }
        let wish =
            MoveRequest { name: "/srv/app".into(), to: "w2".into(), ..MoveRequest::default() };
        let spec = request::to_move(&world.state, &wish).expect("found").expect("another node");
        let found = super::obstacles::find(&world.state, &spec).join("\n");
        assert_eq!(!found.contains("proxy would go on reading"), passes, "{path}: {found}");
        let kind = model::object::OperationKind::Restore {
            repository: "vault".into(),
            replica: model::object::Replica { service: "app".into(), slot: 1 },
            snapshot: "abc".into(),
            rehearsal: None,
            saved_as: Default::default(),
            made: None,
        };
        let found =
            super::obstacles::find(&world.state, &OperationSpec { kind, ..spec }).join("\n");
        assert_eq!(!found.contains("proxy would go on reading"), passes, "{path}: {found}");
    }
}

#[track_caller]
fn assert_runs_on(world: &mut TestCluster, host: &str) {
    world.advance(Millis::from_secs(90));
    for service in ["db", "reader"] {
        let id = world.state.service_named(service).expect("a service").id;
        let live = world.state.tasks_of(id).filter(|it| !it.status.state.is_terminal());
        assert_eq!(
            Vec::from_iter(live.map(|it| (it.node, it.status.state))),
            [(Some(world.node(host)), TaskState::Running)],
            "{}",
            world.show(service)
        );
    }
}

#[test]
fn move_takes_related_volumes_along_and_can_be_reverted() {
    let mut world = cluster();
    begin(&mut world, |it| move_to(it, "w2", false));
    run_until(&mut world, Copying);
    assert_runs_on(&mut world, "w1");
    run_until(&mut world, Stopping);
    assert!(!record(&mut world, StepResult::Done(OperationOutcome::default())), "tasks still run");
    run_until(&mut world, Done);
    assert_runs_on(&mut world, "w2");
    assert_eq!(State::from_bytes(&world.state.to_bytes()).expect("read"), world.state);
    begin(&mut world, |it| move_to(it, "w1", true));
    run_until(&mut world, Done);
    assert_runs_on(&mut world, "w1");
}

#[test]
fn emptied_old_copy_is_no_way_back() {
    use model::object::VolumeContent::{Data, Empty};
    for (content, is_refused) in [(Data, false), (Empty, true)] {
        let mut world = cluster();
        begin(&mut world, |it| move_to(it, "w2", false));
        run_until(&mut world, Done);
        for (host, content) in [("w2", Data), ("w1", content)] {
            let volumes = ["data", "wal"].map(|it| (VolumeName(it.into()), content.into())).into();
            let (scan, engine_id) = (world.state.volume_scan().number, Some(host.to_owned()));
            let found = Inventory { scan, engine_id, volumes, ..Default::default() };
            let command = world.state.inventory_changes(world.node(host), &found);
            world.propose(command.expect("news")).expect("written");
        }
        let found = super::obstacles::find(&world.state, &move_to(&world, "w1", true));
        assert_eq!(found.iter().any(|it| it.contains("is empty")), is_refused, "{found:?}");
    }
}

#[test]
fn old_copy_gets_no_task_even_from_a_service_that_may_start_anywhere() {
    let mut world = cluster();
    begin(&mut world, |it| move_to(it, "w2", false));
    run_until(&mut world, Done);
    world.update("reader", |spec| {
        drop(spec.labels.insert("swarmctl.local-volumes".into(), "move".into()))
    });
    ["m1", "w2"].into_iter().for_each(|host| world.drain(host));
    world.advance(Millis::from_secs(60));
    assert_eq!(world.newest("reader", 1).node, None);
}

#[test]
fn move_to_a_drained_node_is_refused_for_each_service() {
    let mut world = cluster();
    world.drain("w2");
    let refusal = request::check(&world.state, &VolumeChange::Begin(move_to(&world, "w2", false)));
    let text = refusal.expect_err("refused").to_string();
    assert!(text.contains("db cannot run on w2") && text.contains("reader cannot"), "{text}");
}

#[test]
fn lost_node_gets_no_task_back_after_a_restore_elsewhere() {
    let mut world = cluster();
    world.drain("m1");
    world.silence("w1");
    world.advance(Millis::from_secs(60));
    let remedy = volumes::remedy(&world.state, &world.newest("db", 1)).expect("a remedy");
    assert!(remedy.contains("`swarmctl volume restore db.1`"), "{remedy}");
    begin(&mut world, |it| restore(it, &["data", "wal", "/etc"]));
    assert_eq!(last(&world).spec.volumes.len(), 2, "only what the service mounts");
    run_until(&mut world, Done);
    assert_runs_on(&mut world, "w2");
    world.hear("w1");
    assert_runs_on(&mut world, "w2");
}

#[test]
fn volume_with_a_device_is_refused_before_its_move_begins() {
    let mut world = cluster();
    let driver = json!({"Options": {"type": "none", "o": "bind", "device": "/srv/files"}});
    let mount = json!({"Type": "volume", "Source": "files", "Target": "/files", "VolumeOptions": {"DriverConfig": driver}});
    let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": [mount]}, "Placement": {"Constraints": ["node.hostname==w1"]}});
    world.create(&json!({"Name": "site", "TaskTemplate": task}).to_string());
    world.settle();
    world.update("site", |spec| spec.task_template.placement = None);
    world.advance(Millis::from_secs(30));
    let wish = MoveRequest { name: "files".into(), to: "w2".into(), ..MoveRequest::default() };
    let spec = request::to_move(&world.state, &wish).expect("found").expect("another node");
    let refusal = request::check(&world.state, &VolumeChange::Begin(spec)).expect_err("refused");
    assert!(refusal.to_string().contains("cannot move; mount /srv/files itself"), "{refusal}");
}

#[test]
fn restore_of_one_of_two_volumes_names_the_other_and_advice_that_works() {
    let mut world = cluster();
    world.remove("reader");
    world.drain("m1");
    world.silence("w1");
    world.advance(Millis::from_secs(60));
    let planned = |world: &TestCluster, spec| super::describe::planned(&world.state, &spec);
    assert!(!planned(&world, restore(&world, &["data", "wal"])).leaves_service_waiting);
    for (saved, other) in [("data", "wal"), ("wal", "data")] {
        let status = planned(&world, restore(&world, &[saved]));
        let forget = format!("`swarmctl volume forget {other} --node w1`");
        assert!(status.leaves_service_waiting && status.warning.contains(&forget), "{status:?}");
    }
    begin(&mut world, |it| restore(it, &["wal"]));
    run_until(&mut world, Done);
    world.advance(Millis::from_secs(15));
    assert!(planned(&world, last(&world).spec).leaves_service_waiting);
    let remedy = volumes::remedy(&world.state, &world.newest("db", 1)).expect("a remedy");
    assert!(remedy.contains("forget data --node w1") && !remedy.contains("=move"), "{remedy}");
    let (name, node) = (model::storage::VolumeName("data".into()), world.node("w1"));
    world.client(crate::Command::ForgetVolume { name, node }).expect("forgotten");
    world.advance(Millis::from_secs(15));
    assert_eq!(world.running("db"), "1 running w2");
    assert!(!planned(&world, last(&world).spec).leaves_service_waiting);
}

#[test]
fn node_removal_advises_restore_only_for_lost_node_with_backup() {
    for (has_backup, is_lost) in [(true, true), (true, false), (false, true)] {
        let mut world = cluster();
        if has_backup {
            begin(&mut world, backup);
            run_until(&mut world, Done);
        }
        if is_lost {
            world.silence("w1");
        }
        world.advance(Millis::from_secs(60));
        let forced = vec![ProposedChange::RemoveNode { node: "w1".into(), force: true }];
        let plan = preview(&world.state, forced, Context::simulated(world.now));
        let refusal = world.client(Command::RemoveNode { id: world.node("w1"), force: Force::No });
        for text in [format!("{:?}", plan.impacts), refusal.expect_err("refused").to_string()] {
            assert_eq!(
                text.contains("`swarmctl volume restore db.1`"),
                has_backup && is_lost,
                "{text}"
            );
        }
    }
}

#[test]
fn failed_backup_is_a_problem_and_is_retried_three_times() {
    let mut world = cluster();
    let due = |world: &TestCluster, after| {
        schedule::due(&world.state, world.node("m1"), world.now + after)
    };
    let problems = |world: &TestCluster, after| {
        describe::service_problems(
            &world.state,
            world.state.service_named("db").expect("db"),
            world.now + after,
        )
    };
    assert_eq!(due(&world, HOUR), [backup(&world)]);
    assert!(problems(&world, Millis(3 * HOUR.0))[0].0.contains("late"));
    world.update("db", |spec| {
        drop(spec.labels.insert("swarmctl.backup.schedule".into(), "@yearly".into()))
    });
    for retries in [1, 1, 1, 0] {
        begin(&mut world, backup);
        run_until(&mut world, Syncing);
        step(&mut world, Err(JobError::permanent("no space")));
        assert_runs_on(&mut world, "w1");
        assert!(problems(&world, SECOND)[0].0.contains("failed: no space"));
        assert_eq!((due(&world, SECOND).len(), due(&world, HOUR).len()), (0, retries));
    }
    begin(&mut world, backup);
    run_until(&mut world, Done);
    assert_eq!(problems(&world, SECOND), []);
    assert_eq!(due(&world, SECOND)[0].volumes, [], "the cluster's own backup follows");
}

#[test]
fn backup_that_hangs_releases_its_service() {
    let mut world = cluster();
    begin(&mut world, backup);
    run_until(&mut world, Syncing);
    world.advance(Millis(HOUR.0 + 1));
    step(&mut world, Ok(()));
    assert_eq!(last(&world).step.phase, Failed);
    assert_runs_on(&mut world, "w1");
}

#[test]
fn concurrent_moves_share_one_disruption_budget() {
    let mut world = TestCluster::with_workers(2);
    let mounts = [json!({"Type": "volume", "Source": "v{{.Task.Slot}}", "Target": "/v"})];
    let (labels, task) = (
        json!({"swarmctl.disruption-budget.max_unavailable": "1"}),
        json!({"ContainerSpec": {"Image": "app:1", "Mounts": mounts}}),
    );
    world.create(&json!({"Name": "ring", "Labels": labels, "Mode": {"Replicated": {"Replicas": 3}}, "TaskTemplate": task}).to_string());
    world.advance(Millis::from_secs(30));
    let may_stop = ["v1", "v2"].map(|name| {
        let wish = MoveRequest { name: name.into(), ..MoveRequest::default() };
        begin(&mut world, |it| request::to_move(&it.state, &wish).expect("found").expect("a node"));
        step(&mut world, Ok(()));
        record(&mut world, StepResult::Done(OperationOutcome::default()))
    });
    assert_eq!(may_stop, [true, false]);
}

fn disturb(world: &mut TestCluster, event: u8) {
    match event {
        0 => world.silence("w1"),
        1 => world.silence("w2"),
        2 | 3 => ["w1", "w2"].into_iter().for_each(|host| world.hear(host)),
        4 => world.change_leader(),
        5 => world.update("db", |spec| spec.task_template.force_update += 1),
        6 => step(world, Err(JobError::transient("lost"))),
        7 => world.advance(Millis::from_secs(15)),
        8..12 => drop(world.round()),
        12 | 13 => world.advance(SECOND),
        _ => step(world, Ok(())),
    }
}

proptest! {
    #[test]
    fn any_faults_leave_one_valid_copy_and_running_services(kind in 0..4, events in prop::collection::vec(0..20u8, 0..30)) {
        check_faults(kind, &events);
    }
}

fn check_faults(kind: i32, events: &[u8]) {
    let mut world = cluster();
    begin(&mut world, |it| match kind {
        0 => backup(it),
        1 => restore(it, &["data", "wal"]),
        _ => move_to(it, "w2", false),
    });
    let home =
        |world: &TestCluster| if kind > 1 && last(world).step.phase == Done { "w2" } else { "w1" };
    for event in events {
        disturb(&mut world, *event);
        let (node, is_copying) =
            (world.node(home(&world)), matches!(last(&world).step.phase, Syncing | Installing));
        for name in ["data", "wal"].map(|it| VolumeName(it.to_owned())) {
            assert_eq!(
                Vec::from_iter(
                    world.state.volumes_named(&name).filter(|it| it.holds_data()).map(|it| it.node)
                ),
                [node]
            );
        }
        let mut placed = world
            .state
            .tasks()
            .filter(|it| !it.status.state.is_terminal())
            .filter_map(|it| it.node);
        assert!(placed.all(|it| it == node && !is_copying), "{}", world.show("db"));
    }
    disturb(&mut world, 2);
    run_until(&mut world, Done);
    let host = home(&world);
    assert_runs_on(&mut world, host);
}

fn make_db_a_database(world: &mut TestCluster) {
    world.update("db", |spec| {
        let container = spec.task_template.container_spec.as_mut().expect("a container");
        container.env.push("PGDATA=/data".to_owned());
    });
    world.advance(Millis::from_secs(30));
}

#[test]
fn empty_snapshot_of_a_database_is_neither_good_nor_restored() {
    let mut world = cluster();
    make_db_a_database(&mut world);
    begin(&mut world, backup);
    run_until(&mut world, Done);
    assert!(last(&world).error.is_some_and(|it| it.contains("volume is empty")));
    let target = &request::targets(&world.state, "db").expect("a target")[0];
    assert_eq!(target.last_success(&world.state), None);
    let volumes = [("data".to_owned(), String::new())].into();
    let empty = BackupSnapshot { volumes, ..BackupSnapshot::default() };
    let refusal =
        restores::to_restore(&world.state, Some(target), "vault", &empty, &Default::default());
    assert!(refusal.is_err_and(|it| it.to_string().contains("is empty")));
}

#[test]
fn image_volumes_are_checked_at_the_start_and_before_anything_stops() {
    let world = cluster();
    let specs = [move_to(&world, "w2", false), backup(&world), restore(&world, &["data", "wal"])];
    for spec in specs {
        let phases = [OperationPhase::Queued, Copying, Syncing, Done];
        let counts = phases.map(|it| blockers::tasks_at_risk(&world.state, &spec, it).len());
        assert_eq!(counts, [2, 2, 0, 0], "{spec:?}");
    }
}

#[test]
fn tied_services_follow_a_restore_after_a_move_and_the_loss_of_its_target() {
    for (host, reverts) in [("m1", false), ("w1", false), ("w1", true)] {
        let mut world = cluster();
        for name in ["db", "reader"] {
            world.update(name, |spec| {
                let tie = json!({"Type": "volume", "Source": "same-node", "Target": model::storage::SAME_NODE_TARGET});
                let mounts = &mut spec.task_template.container_spec.as_mut().expect("one").mounts;
                mounts.retain(|_| name == "db");
                mounts.push(serde_json::from_value(tie).expect("a mount"));
            });
        }
        world.advance(Millis::from_secs(60));
        begin(&mut world, |it| move_to(it, "w2", false));
        run_until(&mut world, Done);
        world.advance(Millis::from_secs(60));
        assert_eq!(world.running("reader"), "1 running w2");
        world.silence("w2");
        world.advance(Millis::from_secs(600));
        let node = world.node(host);
        begin(&mut world, |it| match host {
            "w1" if reverts => move_to(it, host, true),
            _ => OperationSpec { node, ..restore(it, &["data", "wal"]) },
        });
        run_until(&mut world, Done);
        world.advance(Millis::from_secs(60));
        for name in ["db", "reader"] {
            assert!(
                world.running(name).contains(&format!("1 running {host}")),
                "{name} {host} {reverts}: {}",
                world.show(name)
            );
        }
    }
}
