//! What a recovery restores, by what the nodes report of their volumes.

use model::api::{Backup, BackupSnapshot, VolumeRestoreRequest};
use model::object::VolumeContent::{Data, Empty};
use model::object::{OperationOutcome, RepositoryAccess, RepositorySpec};
use serde_json::{Value, json};

use super::inventory::{Found, cluster, directory, report, scan, volume};
use crate::admission::Context;
use crate::admission::stack::{Jobs, RestoreMode, restore};
use crate::command::{StepResult, VolumeChange};
use crate::test_kit::{SECOND, TestCluster};
use crate::volumes::catalog;
use crate::volumes::recovery::{self, DataPlan};
use crate::volumes::requests;
use crate::{backup, volumes};

const SHOP: Found = ("w1", "/shop", Data);
const DATA: Found = ("w1", "data", Data);

pub(super) fn deploy(world: &mut TestCluster, mounts: &[Value], found: &[Found]) {
    let password = "x".repeat(12);
    let access = RepositoryAccess { url: "/backups".into(), password, ..Default::default() };
    let repository = RepositorySpec { name: "vault".into(), access, schedule: "@yearly".into() };
    world.client(VolumeChange::SetRepository(repository).into()).expect("added");
    let labels = json!({"swarmctl.backup.repository": "vault", "swarmctl.backup.schedule": "@yearly", "swarmctl.backup.mode": "stop"});
    let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": mounts}});
    world.create(&json!({"Name": "db", "Labels": labels, "TaskTemplate": task}).to_string());
    scan(world, found);
}

/// The backup of a cluster in which `db` has run on what was found.
fn lost_cluster(mounts: &[Value], found: &[Found]) -> Backup {
    let mut world = cluster();
    deploy(&mut world, mounts, found);
    assert_eq!(world.running("db"), "1 running w1");
    Backup { cluster_id: "lost".into(), ..backup::take(&world.state) }
}

/// The same hosts in a cluster where they have other ids, and at a later time.
pub(super) fn new_cluster(found: &[Found]) -> TestCluster {
    let mut world = TestCluster::with_workers(0);
    world.create(&crate::test_kit::web(0));
    world.remove("web");
    world.advance(model::Millis::from_secs(7));
    world.join("w2", 3);
    world.join("w1", 2);
    scan(&mut world, found);
    world
}

/// Before any node has answered the scan for the restored services.
pub(super) fn restored(saved: &Backup, found: &[Found]) -> TestCluster {
    let mut world = new_cluster(found);
    let context = Context::simulated(world.now);
    let plan = restore(&world.state, saved, RestoreMode::Refuse, Jobs::Leave, context);
    for batch in plan.expect("a plan").batches {
        assert!(world.entry(batch.into_batch()).responses.iter().all(Result::is_ok));
    }
    world
}

pub(super) fn snapshot() -> BackupSnapshot {
    BackupSnapshot {
        id: "0123456789".into(),
        cluster_id: "lost".into(),
        subject: "db.1".into(),
        volumes: ["/shop", "data"].map(|it| (it.to_owned(), String::new())).into(),
        ..BackupSnapshot::default()
    }
}

fn plan(world: &TestCluster, saved: &Backup) -> Result<DataPlan, String> {
    let targets = requests::targets(&world.state, "db").expect("a target");
    recovery::plan(&world.state, saved, &targets[0], &[snapshot()])
}

pub(super) fn finish_operation(world: &mut TestCluster) {
    for _ in 0..30 {
        world.advance(SECOND);
        let Some(it) = world.state.active_operations().next().cloned() else { return };
        let result = StepResult::Done(OperationOutcome::default());
        let _ =
            world.propose(VolumeChange::Step { number: it.number, step: it.step, result }.into());
    }
    panic!("the operation is stuck");
}

#[test]
fn directory_is_not_gone_before_its_host_has_answered() {
    let saved = lost_cluster(&[directory()], &[SHOP]);
    let mut world = restored(&saved, &[]);
    report(&mut world, "m1", &[]);
    report(&mut world, "w2", &[]);
    assert!(plan(&world, &saved).is_err_and(|it| it.starts_with("w1 has not listed its volumes")));
    let listed = catalog::list(&world.state, "/shop", "").expect("a list");
    assert!(!listed[0].1.vanished);
    let db = world.state.service_named("db").expect("restored");
    assert_eq!(volumes::vanished(&world.state, db), []);
    scan(&mut world, &[SHOP]);
    assert_eq!(plan(&world, &saved), Ok(DataPlan::Nothing));
    assert_eq!(world.running("db"), "1 running w1");
}

#[test]
fn directory_without_backup_is_given_up_only_once_it_is_gone() {
    let mut saved = lost_cluster(&[directory()], &[SHOP]);
    saved.services[0].spec.labels.clear();
    let mut world = restored(&saved, &[]);
    assert!(!recovery::uncovered(&world.state, &saved).concat().contains("forget"));
    scan(&mut world, &[]);
    assert!(recovery::uncovered(&world.state, &saved)[0].contains("volume forget /shop"));
    assert!(recovery::uncovered(&world.state, &saved)[0].contains("volume snapshots /shop"));
    scan(&mut world, &[SHOP]);
    assert_eq!(recovery::uncovered(&world.state, &saved), [""; 0]);
}

#[test]
fn lost_data_is_restored_once_however_often_it_is_asked_for() {
    let saved = lost_cluster(&[directory()], &[SHOP]);
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[]);
    let Ok(DataPlan::Restore(spec)) = plan(&world, &saved) else { panic!("it is lost") };
    world.client(VolumeChange::Begin(*spec).into()).expect("begun");
    assert_eq!(plan(&world, &saved), Ok(DataPlan::Follow(1)));
    finish_operation(&mut world);
    assert_eq!(plan(&world, &saved), Ok(DataPlan::Nothing));
}

#[test]
fn lost_data_comes_from_the_snapshot_that_its_replica_had_gone_back_to() {
    use model::object::{OperationKind, RestoredSnapshot};
    let mut saved = lost_cluster(&[volume(false)], &[DATA]);
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[]);
    let of = |id: &str, subject: &str, time| BackupSnapshot {
        id: id.into(),
        subject: subject.into(),
        time: model::api::Moment(model::Timestamp(time)),
        volumes: [("data".to_owned(), String::new())].into(),
        ..snapshot()
    };
    let all = [of("good", "db.1", 1), of("other", "old.1", 1), of("bad", "db.1", 5)];
    for (id, at, expected) in [
        ("good", 6, Some("good")),
        ("other", 6, Some("other")),
        ("good", 4, Some("bad")),
        ("gone", 6, None),
    ] {
        let restored = RestoredSnapshot {
            made: None,
            id: id.into(),
            at: model::Timestamp(at),
            volumes: Vec::new(),
        };
        saved.restored = [("db.1".to_owned(), restored)].into();
        let targets = requests::targets(&world.state, "db").expect("a target");
        let taken =
            recovery::plan(&world.state, &saved, &targets[0], &all).ok().map(|it| match it {
                DataPlan::Restore(ref spec)
                    if let OperationKind::Restore { snapshot, .. } = &spec.kind =>
                {
                    snapshot.clone()
                }
                other => panic!("{other:?}"),
            });
        assert_eq!(taken.as_deref(), expected, "{id} at {at}");
    }
}

#[test]
fn volume_that_two_services_back_up_comes_from_the_newer_snapshot() {
    let mut lost = cluster();
    deploy(&mut lost, &[volume(false)], &[DATA]);
    let mut worker = json!(lost.state.service_named("db").expect("db").spec);
    worker["Name"] = json!("worker");
    lost.create(&worker.to_string());
    scan(&mut lost, &[DATA]);
    let saved = Backup { cluster_id: "lost".into(), ..backup::take(&lost.state) };
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[]);
    for (older, newer) in [("db.1", "worker.1"), ("worker.1", "db.1")] {
        let all = [(older, 1), (newer, 2)].map(|(subject, time)| BackupSnapshot {
            subject: subject.into(),
            time: model::api::Moment(model::Timestamp(time)),
            ..snapshot()
        });
        let plans = [older, newer].map(|name| {
            let targets = requests::targets(&world.state, name).expect("a target");
            recovery::plan(&world.state, &saved, &targets[0], &all)
        });
        assert!(matches!(plans, [Ok(DataPlan::Nothing), Ok(DataPlan::Restore(_))]), "{plans:?}");
    }
}

#[test]
fn own_volume_is_restored_beside_a_shared_one_that_another_service_has_saved_later() {
    let (mut lost, mut own) = (cluster(), directory());
    own["Target"] = json!("/own");
    deploy(&mut lost, &[volume(false), own], &[DATA, SHOP]);
    let mut worker = json!(lost.state.service_named("db").expect("db").spec);
    worker["Name"] = json!("worker");
    worker["TaskTemplate"]["ContainerSpec"]["Mounts"] = json!([volume(false)]);
    lost.create(&worker.to_string());
    scan(&mut lost, &[DATA, SHOP]);
    let mut saved = Backup { cluster_id: "lost".into(), ..backup::take(&lost.state) };
    saved.volumes.iter_mut().for_each(|it| it.hostname = "gone".into());
    // An earlier restore of `db` has left the shared volume to `worker` too.
    let own = json!({"id": snapshot().id, "at": 10, "volumes": ["/shop"]});
    saved.restored.insert("db.1".into(), serde_json::from_value(own).expect("a record"));
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[]);
    let time = model::api::Moment(model::Timestamp(9));
    let all = [snapshot(), BackupSnapshot { subject: "worker.1".into(), time, ..snapshot() }];
    let [first, second] = [("db", "/shop"), ("worker", "data")].map(|(name, volume)| {
        let targets = requests::targets(&world.state, name).expect("a target");
        let plan = recovery::plan(&world.state, &saved, &targets[0], &all);
        let Ok(DataPlan::Restore(spec)) = plan else { panic!("{plan:?}") };
        assert_eq!(json!(spec.volumes), json!([volume]));
        world.client(VolumeChange::Begin(*spec.clone()).into()).expect("begun");
        spec.node
    });
    assert_eq!(first, second);
}

#[test]
fn lost_shared_volume_is_restored_from_the_service_that_has_saved_it_last() {
    let mut world = cluster();
    deploy(&mut world, &[volume(false)], &[DATA]);
    let mut worker = json!(world.state.service_named("db").expect("db").spec);
    worker["Name"] = json!("worker");
    world.create(&worker.to_string());
    scan(&mut world, &[DATA]);
    for name in ["db", "worker"] {
        let targets = requests::targets(&world.state, name).expect("a target");
        let backup = targets[0].backup(&world.state, Default::default(), world.now);
        world.client(VolumeChange::Begin(backup.expect("a backup")).into()).expect("begun");
        finish_operation(&mut world);
    }
    world.silence("w1");
    world.advance(model::Millis::from_secs(60));
    let [older, later] = ["db", "worker"].map(|name| {
        let targets = requests::targets(&world.state, name).expect("a target");
        let snapshot = BackupSnapshot {
            subject: format!("{name}.1"),
            volumes: [("data".to_owned(), String::new())].into(),
            ..snapshot()
        };
        let request = VolumeRestoreRequest::default();
        volumes::restores::to_restore(&world.state, targets.first(), "vault", &snapshot, &request)
    });
    assert!(older.is_err_and(|it| it.to_string().contains("volume restore worker.1")));
    assert!(later.is_ok(), "{later:?}");
}

#[test]
fn removal_of_a_lost_node_advises_the_snapshots_of_the_former_cluster() {
    let mut world = restored(&lost_cluster(&[volume(false)], &[DATA]), &[DATA]);
    scan(&mut world, &[DATA]);
    world.silence("w1");
    world.advance(model::Millis::from_secs(60));
    let advice = crate::diagnosis::impact::restore_commands(&world.state, world.node("w1"));
    assert_eq!(advice.as_deref(), Some("`swarmctl volume restore db.1`"));
}

#[test]
fn removal_of_a_lost_member_advises_no_restore_while_the_others_serve() {
    let mount = json!({"Type": "volume", "Source": "data{{.Task.Slot}}", "Target": "/d"});
    let found = [("w1", "data1", Data)];
    let mut world = restored(&lost_cluster(&[mount], &found), &found);
    scan(&mut world, &found);
    world.update("db", |it| {
        it.labels.insert(model::spec::NOT_READY_PEERS_LABEL.to_owned(), "true".to_owned());
        it.task_template.placement.get_or_insert_default().max_replicas = 1;
        model::takeover::set_count(it, 2);
    });
    scan(&mut world, &found);
    world.advance(model::Millis::from_secs(60));
    assert!(world.running("db").contains("2 running"), "{}", world.running("db"));
    world.silence("w1");
    world.advance(model::Millis::from_secs(60));
    let (state, lost) = (&world.state, world.node("w1"));
    assert_eq!(crate::diagnosis::impact::restore_commands(state, lost), None);
    let data = crate::diagnosis::impact::only_copies_on(state, lost).expect("its data");
    assert!(data.contains("unless its other members replicate it"), "{data}");
}

#[test]
fn data_without_a_snapshot_is_named_if_a_deploy_came_first_and_did_not_find_it() {
    let mut saved = lost_cluster(&[volume(false)], &[DATA]);
    // Also if the service was stopped, and its node had not seen the first file yet.
    (saved.volumes[0].claims[0].in_use, saved.volumes[0].content) = (false, Empty);
    for (found, missing) in [(&[][..], 1), (&[DATA], 0)] {
        let mut world = new_cluster(found);
        deploy(&mut world, &[volume(false)], found);
        assert_eq!(recovery::preempted(&world.state, &saved).len(), missing);
    }
}

#[test]
fn volume_that_stands_for_a_directory_comes_back_with_it() {
    let mut mount = volume(false);
    mount["VolumeOptions"] =
        json!({"DriverConfig": {"Options": {"type": "none", "o": "bind", "device": "/shop"}}});
    let saved = lost_cluster(&[mount], &[SHOP, DATA]);
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[]);
    let Ok(DataPlan::Restore(spec)) = plan(&world, &saved) else { panic!("it is lost") };
    world.client(VolumeChange::Begin(*spec).into()).expect("begun");
    finish_operation(&mut world);
    scan(&mut world, &[SHOP]);
    assert_eq!(world.running("db"), "1 running w1");
    assert_eq!(recovery::uncovered(&world.state, &saved), [""; 0]);
}

#[test]
fn service_whose_later_snapshot_has_another_volume_is_named() {
    let saved = lost_cluster(&[volume(false)], &[DATA]);
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[DATA]);
    let time = model::api::Moment(saved.created_at.0 + SECOND);
    let volumes = [("renamed".to_owned(), String::new())].into();
    let targets = requests::targets(&world.state, "db").expect("a target");
    let later = [BackupSnapshot { time, volumes, ..snapshot() }];
    let why = recovery::plan(&world.state, &saved, &targets[0], &later).expect_err("named");
    assert!(why.contains("has renamed, which it does not mount now"), "{why}");
}

#[test]
fn content_of_another_volume_or_host_is_not_restored_over() {
    let mut second = volume(false);
    second["Target"] = json!("/second");
    let saved = lost_cluster(&[directory(), second], &[SHOP, DATA]);
    for kept in [DATA, ("w2", "/shop", Data)] {
        let mut world = restored(&saved, &[]);
        scan(&mut world, &[kept]);
        let why = plan(&world, &saved).expect_err("something has survived");
        assert!(why.contains("with content, so nothing was restored"), "{why}");
    }
}

#[test]
fn service_that_was_deployed_first_is_named_until_it_is_restored() {
    let saved = lost_cluster(&[volume(false)], &[DATA]);
    let mut world = new_cluster(&[]);
    deploy(&mut world, &[volume(false)], &[]);
    let why = plan(&world, &saved).expect_err("it has started empty");
    assert!(why.ends_with("swarmctl volume restore db.1 --snapshot 01234567"), "{why}");
    let (targets, request) =
        (requests::targets(&world.state, "db"), VolumeRestoreRequest::default());
    let target = &targets.expect("a target")[0];
    let spec = crate::volumes::restores::to_restore(
        &world.state,
        Some(target),
        "vault",
        &snapshot(),
        &request,
    );
    world.client(VolumeChange::Begin(spec.expect("a restore")).into()).expect("begun");
    finish_operation(&mut world);
    assert_eq!(plan(&world, &saved), Ok(DataPlan::Nothing));
}

#[test]
fn service_that_was_deployed_onto_its_surviving_data_needs_nothing() {
    let saved = lost_cluster(&[volume(false)], &[DATA]);
    let mut world = new_cluster(&[DATA]);
    deploy(&mut world, &[volume(false)], &[DATA]);
    assert_eq!(plan(&world, &saved), Ok(DataPlan::Nothing));
}

#[test]
fn files_on_a_reinstalled_host_do_not_pass_for_the_data() {
    let mut saved = lost_cluster(&[directory()], &[SHOP]);
    saved.volumes[0].engine_id = "former".into();
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[SHOP]);
    let why = plan(&world, &saved).expect_err("the files may be a checkout's");
    assert!(
        why.contains("w1 has a new Docker Engine") && why.contains("01234567 --into compare-db.1"),
        "{why}"
    );

    saved.services[0].spec.labels.clear();
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[SHOP]);
    assert!(recovery::uncovered(&world.state, &saved).concat().contains("new Docker Engine"));
}

#[test]
fn surviving_directory_that_an_earlier_deploy_does_not_mount_is_named() {
    let saved = lost_cluster(&[directory()], &[SHOP]);
    let (mut world, mut elsewhere) = (new_cluster(&[]), directory());
    elsewhere["Source"] = json!("/other/shop");
    deploy(&mut world, &[elsewhere], &[]);
    let problems = recovery::uncovered(&world.state, &saved).concat();
    assert!(problems.contains("mounts /shop, which may still have its data on w1"), "{problems}");
}

#[test]
fn empty_directory_of_a_new_checkout_is_restored() {
    let saved = lost_cluster(&[directory()], &[SHOP]);
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[("w1", "/shop", Empty)]);
    assert!(matches!(plan(&world, &saved), Ok(DataPlan::Restore(_))));
    assert_ne!(world.running("db"), "1 running w1");
}

#[test]
fn named_volume_that_was_emptied_is_restored() {
    let (saved, emptied) = (lost_cluster(&[volume(false)], &[DATA]), [("w1", "data", Empty)]);
    let mut world = restored(&saved, &emptied);
    scan(&mut world, &emptied);
    assert!(matches!(plan(&world, &saved), Ok(DataPlan::Restore(_))));
    assert_ne!(world.running("db"), "1 running w1");
}

#[test]
fn directory_that_was_emptied_beside_surviving_data_is_named() {
    let mut second = volume(false);
    second["Target"] = json!("/second");
    let saved = lost_cluster(&[directory(), second], &[SHOP, DATA]);
    let mut world = restored(&saved, &[DATA]);
    scan(&mut world, &[("w1", "/shop", Empty), DATA]);
    assert!(plan(&world, &saved).is_err_and(|it| it.starts_with("db.1 lacks directory /shop")));
    assert_ne!(world.running("db"), "1 running w1");
}

#[test]
fn empty_directory_beside_surviving_data_holds_nothing_up() {
    let mut second = volume(false);
    second["Target"] = json!("/second");
    let found = [("w1", "/shop", Empty), DATA];
    let saved = lost_cluster(&[directory(), second], &found);
    let mut world = restored(&saved, &found[1..]);
    scan(&mut world, &found);
    assert_eq!(plan(&world, &saved), Ok(DataPlan::Nothing));
    assert_eq!(world.running("db"), "1 running w1");
}

#[test]
fn replica_that_is_scaled_away_is_named_with_the_way_back() {
    let mut saved = lost_cluster(&[directory()], &[SHOP]);
    saved.volumes[0].claims[0].slot = 2;
    saved.volumes[0].claims[0].resumes = false;
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[]);
    let problems = recovery::uncovered(&world.state, &saved).concat();
    assert!(problems.contains("To restore it, scale db to 2"), "{problems}");
}

#[test]
fn host_that_has_not_answered_is_waited_for() {
    let saved = lost_cluster(&[directory()], &[SHOP]);
    let mut world = restored(&saved, &[]);
    assert!(recovery::awaits_host(&world.state));
    scan(&mut world, &[]);
    assert!(!recovery::awaits_host(&world.state));
}

#[test]
fn service_that_started_afresh_is_still_named_after_its_host_has_joined_again() {
    let saved = lost_cluster(&[volume(false)], &[DATA]);
    let (mut world, emptied) = (new_cluster(&[]), [("w1", "data", Empty)]);
    ["m1", "w2"].into_iter().for_each(|host| world.drain(host));
    deploy(&mut world, &[volume(false)], &emptied);
    assert_eq!(world.running("db"), "1 running w1");
    let (node, state) = (world.node("w1"), model::object::NodeState::Disconnected);
    world.silence("w1");
    let left =
        crate::Command::NodeStatus { node, state, message: String::new(), back_within: None };
    world.propose(left).expect("left");
    world.join("w1", 2);
    scan(&mut world, &[DATA]);
    assert!(plan(&world, &saved).is_err_and(|it| it.contains("has started afresh")));
    assert_eq!(volumes::moved(&world.state, &world.newest("db", 1)), None);
}

#[test]
fn surviving_copy_is_named_beside_the_one_that_started_afresh() {
    let saved = lost_cluster(&[volume(false)], &[DATA]);
    let mut world = new_cluster(&[]);
    world.drain("w1");
    deploy(&mut world, &[volume(false)], &[]);
    scan(&mut world, &[DATA]);
    let why = plan(&world, &saved).expect_err("it has started empty");
    assert!(why.contains("w1 has a copy that may have newer data"), "{why}");

    world.update("db", |spec| spec.labels.clear());
    let problems = recovery::uncovered(&world.state, &saved).concat();
    assert!(problems.contains("w1 has a copy that may have newer data"), "{problems}");
}

#[test]
fn copy_of_a_host_that_joins_after_the_restore_is_named() {
    let saved = lost_cluster(&[volume(false)], &[DATA]);
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[]);
    let Ok(DataPlan::Restore(spec)) = plan(&world, &saved) else { panic!("it is lost") };
    let (target, other) = if spec.node == world.node("w1") { ("w1", "w2") } else { ("w2", "w1") };
    world.client(VolumeChange::Begin(*spec).into()).expect("begun");
    finish_operation(&mut world);
    scan(&mut world, &[(target, "data", Data), (other, "data", Data)]);
    assert!(plan(&world, &saved).is_err_and(|it| it.contains("may have newer data")));
}

#[test]
fn recovery_does_not_choose_between_clusters() {
    let (world, choose) = (cluster(), crate::operations::recovery::choose_snapshot);
    let own = world.state.cluster().expect("a cluster").id.to_string();
    let all =
        [("a1", "lost"), ("b2", &own), ("c3", "lost"), ("d4", "drill")].map(|(id, cluster)| {
            let time = model::api::Moment(model::Timestamp(id.as_bytes()[0].into()));
            let (id, cluster_id) = (id.to_owned(), cluster.to_owned());
            BackupSnapshot { id, cluster_id, time, subject: "cluster".into(), ..snapshot() }
        });
    assert_eq!(choose(&world.state, &all[..3], "").expect("one other cluster").id, "c3");
    let refusal = choose(&world.state, &all, "").expect_err("two").to_string();
    assert!(
        refusal.contains("--snapshot c3: cluster lost") && !refusal.contains("a1"),
        "{refusal}"
    );
    assert_eq!(choose(&world.state, &all, "c").expect("named").id, "c3");
}

#[test]
fn restore_with_volumes_reports_the_ids_of_its_services() {
    let (saved, mut world) = (lost_cluster(&[volume(false)], &[DATA]), new_cluster(&[DATA]));
    let context = Context::simulated(world.now);
    let mut plan =
        restore(&world.state, &saved, RestoreMode::Refuse, Jobs::Leave, context).expect("a plan");
    let responses = world.entry(plan.batches.remove(0).into_batch()).responses;
    crate::admission::stack::write_ids(&mut plan.changes, &responses[plan.preliminary..]);
    let db = world.state.service_named("db").expect("restored");
    assert!(plan.changes.iter().any(|it| it.name == "db" && it.id == db.id.to_string()));
}

#[test]
fn inner_directory_follows_the_outer_one_and_does_not_pass_with_its_older_snapshot() {
    let (mut lost, found) = (cluster(), [SHOP, ("w1", "/shop/part", Data)]);
    deploy(&mut lost, &[directory()], &found[..1]);
    let mut worker = json!(lost.state.service_named("db").expect("db").spec);
    worker["Name"] = json!("worker");
    worker["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["Source"] = json!("/shop/part");
    lost.create(&worker.to_string());
    scan(&mut lost, &found);
    for (node, is_refused) in [("", true), ("w2", false)] {
        let targets = requests::targets(&lost.state, "db").expect("a target");
        let request = model::api::VolumeRestoreRequest { node: node.into(), ..Default::default() };
        let spec = crate::volumes::restores::to_restore(
            &lost.state,
            targets.first(),
            "vault",
            &snapshot(),
            &request,
        );
        assert_eq!(
            spec.is_err_and(|it| it.to_string().contains("also replace /shop/part")),
            is_refused
        );
    }
    let inner = |world: &TestCluster, saved: &Backup, time| {
        let own = BackupSnapshot {
            id: "inner".into(),
            subject: "worker.1".into(),
            time: model::api::Moment(model::Timestamp(time)),
            volumes: [("/shop/part".to_owned(), String::new())].into(),
            ..snapshot()
        };
        let targets = requests::targets(&world.state, "worker").expect("a target");
        recovery::plan(&world.state, saved, &targets[0], &[snapshot(), own])
    };
    let spec_of = |plan: Result<DataPlan, String>| match plan {
        Ok(DataPlan::Restore(spec)) => *spec,
        other => panic!("{other:?}"),
    };
    for host in ["gone", "w1"] {
        let mut saved = Backup { cluster_id: "lost".into(), ..backup::take(&lost.state) };
        saved.volumes.iter_mut().for_each(|it| it.hostname = host.into());
        let mut world = restored(&saved, &[]);
        scan(&mut world, &[]);
        let both = [inner(&world, &saved, 1), plan(&world, &saved)].map(spec_of);
        assert_eq!(recovery::next_restore(&world.state, &both), Some(&both[1]));
        world.client(VolumeChange::Begin(both[1].clone()).into()).expect("begun");
        assert_eq!(recovery::next_restore(&world.state, &both[..1]), None);
        assert_eq!(spec_of(inner(&world, &saved, 1)).node, both[1].node);
        if host == "w1" {
            finish_operation(&mut world);
            scan(&mut world, &found);
            assert_eq!(inner(&world, &saved, 0), Ok(DataPlan::Nothing));
            assert!(
                inner(&world, &saved, 1).is_err_and(|it| it.contains("--snapshot inner --into"))
            );
        }
    }
}

#[test]
fn service_that_was_deployed_first_without_its_directory_is_advised_a_node_that_suits() {
    let mounts = [json!({"Type": "bind", "Source": "/shop", "Target": "/d"})];
    let (saved, mut world) = (lost_cluster(&mounts, &[SHOP]), new_cluster(&[]));
    deploy(&mut world, &mounts, &[]);
    let advises = |world: &TestCluster, host: &str| {
        plan(world, &saved).is_err_and(|it| it.ends_with(&format!("--node {}", world.node(host))))
    };
    assert!(advises(&world, "w1"));
    world.update("db", |spec| {
        let placement = spec.task_template.placement.get_or_insert_default();
        placement.constraints = vec!["node.hostname==w2".into()];
    });
    assert!(advises(&world, "w2"));
}

#[test]
fn volume_without_a_snapshot_is_said_to_have_been_empty() {
    let mut saved = lost_cluster(&[volume(false)], &[DATA]);
    saved.volumes[0].content = Empty;
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[]);
    let targets = requests::targets(&world.state, "db").expect("a target");
    let why = recovery::plan(&world.state, &saved, &targets[0], &[]).expect_err("it waits");
    assert!(why.contains("knows of no file in"), "{why}");
}

#[test]
fn restore_gathers_a_replica_whose_records_are_on_two_nodes() {
    let mut second = volume(false);
    second["Target"] = json!("/second");
    let mut saved = lost_cluster(&[directory(), second], &[SHOP, DATA]);
    saved.volumes.iter_mut().for_each(|it| it.engine_id = "reinstalled".into());
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[DATA]);
    let nodes = |world: &TestCluster| {
        Vec::from_iter(world.state.claims_of("db", 1).into_iter().map(|it| it.0.node))
    };
    assert_ne!(nodes(&world)[0], nodes(&world)[1]);
    let targets = requests::targets(&world.state, "db").expect("a target");
    let request = VolumeRestoreRequest { node: "w2".into(), ..Default::default() };
    let spec = volumes::restores::to_restore(
        &world.state,
        targets.first(),
        "vault",
        &snapshot(),
        &request,
    );
    world.client(VolumeChange::Begin(spec.expect("a restore")).into()).expect("begun");
    finish_operation(&mut world);
    assert_eq!(nodes(&world), [world.node("w2"); 2]);
}

#[test]
fn host_that_joined_again_is_not_drained_for_its_former_node() {
    use model::spec::Availability;
    let mut saved = backup::take(&new_cluster(&[]).state);
    let former =
        model::api::BackupNode { availability: Availability::Drain, ..saved.nodes[0].clone() };
    saved.nodes.push(former);
    let world = restored(&saved, &[]);
    assert!(world.state.nodes().all(|it| it.spec.availability == Availability::Active));
}

#[test]
fn volume_around_a_database_may_be_empty_unless_it_had_files() {
    let mounts = [("home", "/var/lib/postgresql"), ("data", "/var/lib/postgresql/data")]
        .map(|(source, target)| json!({"Type": "volume", "Source": source, "Target": target}));
    let found = [("w1", "home", Empty), DATA];
    for (content, runs) in [(Empty, true), (Data, false)] {
        let saved = lost_cluster(&mounts, &[("w1", "home", content), DATA]);
        let mut world = restored(&saved, &found);
        scan(&mut world, &found);
        assert_eq!(plan(&world, &saved) == Ok(DataPlan::Nothing), runs);
        assert_eq!(world.running("db") == "1 running w1", runs);
    }
    let mut world = cluster();
    deploy(&mut world, &mounts, &[("w1", "home", Data), DATA]);
    scan(&mut world, &[("w1", "home", Data), ("w1", "data", Empty)]);
    assert_eq!(
        volumes::vanished(&world.state, world.state.service_named("db").expect("db")).len(),
        1
    );
}

#[test]
fn files_around_an_empty_data_directory_do_not_pass_for_the_database() {
    let mounts = [("home", "/var/lib/postgresql"), ("data", "/var/lib/postgresql/data")]
        .map(|(source, target)| json!({"Type": "volume", "Source": source, "Target": target}));
    // The cluster's backup is from before the database's first files were seen.
    let found = [("w1", "home", Data), ("w1", "data", Empty)];
    let mut world = restored(&lost_cluster(&mounts, &found), &found);
    scan(&mut world, &found);
    assert_eq!(world.running("db"), "");
}

#[test]
fn volume_for_a_comparison_gets_an_unused_name() {
    let world = new_cluster(&[("w1", "compare-db.1", Data), ("w2", "compare-db.1-2_data", Data)]);
    let replica = model::object::Replica { service: "db".into(), slot: 1 };
    let advice = volumes::backups::compare_first(&world.state, "restore", &replica);
    assert!(advice.contains("--into compare-db.1-3`"), "{advice}");
}

#[test]
fn snapshot_of_the_present_volume_is_advised_before_that_of_an_abandoned_one() {
    let saved = lost_cluster(&[volume(false)], &[DATA]);
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[]);
    let abandoned = BackupSnapshot {
        id: "abandoned".into(),
        time: model::api::Moment(model::Timestamp(1)),
        volumes: [("other".to_owned(), String::new())].into(),
        ..snapshot()
    };
    let targets = requests::targets(&world.state, "db").expect("a target");
    let planned = recovery::plan(&world.state, &saved, &targets[0], &[snapshot(), abandoned]);
    let problem = planned.expect_err("a choice");
    let (own, other) = (problem.find("--snapshot 01234567"), problem.find("--snapshot abandone"));
    assert!(own.is_some() && own < other, "{problem}");
}

#[test]
fn restore_of_a_lost_replica_leaves_the_volume_that_another_service_has_restored() {
    let own = ("w1", "/shop", Data);
    let mut world = cluster();
    deploy(&mut world, &[volume(false)], &[DATA, own]);
    let mut worker =
        serde_json::to_value(&*world.state.service_named("db").expect("db").spec).expect("JSON");
    worker["Name"] = json!("worker");
    let mut mounts = json!([volume(false), directory()]);
    mounts[1]["Target"] = json!("/own");
    worker["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts;
    world.create(&worker.to_string());
    scan(&mut world, &[DATA, own]);
    assert_eq!(world.running("worker"), "1 running w1");
    world.silence("w1");
    world.advance(model::Millis::from_secs(60));
    let mut nodes = Vec::new();
    for (name, expected) in [("db", "data"), ("worker", "/shop")] {
        let targets = requests::targets(&world.state, name).expect("a target");
        let request = VolumeRestoreRequest::default();
        let spec = volumes::restores::to_restore(
            &world.state,
            targets.first(),
            "vault",
            &snapshot(),
            &request,
        );
        let spec = spec.expect("a restore");
        assert_eq!(json!(spec.volumes), json!([expected]));
        let awaited = volumes::operations::describe::stopped_services(&world.state, &spec);
        assert_eq!(Vec::from_iter(awaited.iter().map(|it| &it.spec.name)), [name]);
        nodes.push(spec.node);
        world.client(VolumeChange::Begin(spec).into()).expect("begun");
        finish_operation(&mut world);
    }
    assert_eq!(nodes[0], nodes[1]);
}
