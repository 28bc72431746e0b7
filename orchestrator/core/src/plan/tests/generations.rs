//! Placement by the generations that nodes find on their copies.

mod given_up;
mod recovering;
mod replaced_directories;
mod written_by_hand;

use model::api::{Backup, BackupSnapshot};
use model::object::Replica;
use model::object::VolumeContent::{self, Data, Empty};
use model::object::generation::{DataWriter, Generation, Timeline};
use model::spec::ServiceMode;
use model::storage::VolumeName;
use model::wire::inventory::{CopyOrder, Inventory};
use model::{ClusterId, Id, Millis};
use serde_json::json;

use super::inventory::{cluster, directory, scan, volume, why};
use super::recovery::{deploy, finish_operation, new_cluster, restored, snapshot};
use crate::admission::Context;
use crate::command::{Command, Force};
use crate::test_kit::TestCluster;
use crate::volumes::recovery::{self, DataPlan};
use crate::volumes::{generations, requests};
use crate::{backup, volumes};

/// A host, and the generation of its volume `data`.
pub(super) type Held = (&'static str, Option<Generation>);

pub(super) fn name() -> VolumeName {
    VolumeName("data".to_owned())
}

/// Of data that `db.1` has begun in another cluster.
pub(super) fn begun(id: u128, runs: u64) -> Generation {
    let owner = Replica { service: "db".to_owned(), slot: 1 };
    let writer = DataWriter { owner, cluster: ClusterId(Id(77)), ..DataWriter::default() };
    let timeline = Timeline { id: Id(id), runs, marks: 0 };
    Generation { data: Id(id), timeline, writer, ..Generation::default() }
}

pub(super) fn moved(from: Generation) -> Generation {
    let mut generation = from.branched(Id(9));
    generation.timeline.runs = 1;
    generation
}

pub(super) fn retired(generation: Generation) -> Generation {
    Generation { is_retired: true, ..generation }
}

fn written_on(world: &TestCluster, host: &str, mut generation: Generation) -> Generation {
    generation.writer.cluster = world.state.cluster().expect("a cluster").id;
    generation.writer.node = world.node(host);
    generation
}

/// Every node lists its volumes, until no further scan is asked for.
pub(super) fn list(world: &mut TestCluster, copies: &[Held]) {
    list_all(world, &Vec::from_iter(copies.iter().map(|it| (it.0, "data", Data, it.1.clone()))));
}

/// A host, and the name, content and generation of a volume on it.
type Listed = (&'static str, &'static str, VolumeContent, Option<Generation>);

fn list_all(world: &mut TestCluster, copies: &[Listed]) {
    let nodes = world.state.nodes().map(|it| (it.id, it.description.hostname.clone()));
    let nodes = Vec::from_iter(nodes);
    for (node, host) in nodes.iter().chain(&nodes) {
        let own = || copies.iter().filter(|it| it.0 == host);
        let inventory = Inventory {
            missing_paths: Default::default(),
            files: Default::default(),
            scan: world.state.volume_scan().number,
            engine_id: Some(host.clone()),
            volumes: own().map(|it| (VolumeName(it.1.into()), it.2.into())).collect(),
            generations: own().map(|it| (VolumeName(it.1.into()), it.3.clone())).collect(),
        };
        if let Some(command) = world.state.inventory_changes(*node, &inventory) {
            world.propose(command).expect("written");
        }
    }
    world.advance(Millis::from_secs(15));
}

/// `db` has backups, and runs on `w1`.
pub(super) fn database(generation: impl FnOnce(&TestCluster) -> Generation) -> TestCluster {
    let mut world = cluster();
    deploy(&mut world, &[volume(false)], &[("w1", "data", Data)]);
    let generation = generation(&world);
    list(&mut world, &[("w1", Some(generation))]);
    assert_eq!(world.running("db"), "1 running w1");
    world
}

fn lost_cluster() -> Backup {
    Backup { cluster_id: "lost".into(), ..backup::take(&database(|_| begun(1, 2)).state) }
}

fn recovered(saved: &Backup, copies: &[Held]) -> TestCluster {
    let found = Vec::from_iter(copies.iter().map(|it| (it.0, "data", Data)));
    let mut world = restored(saved, &found);
    list(&mut world, copies);
    world
}

fn plan(world: &TestCluster, saved: &Backup, newest: Generation) -> Result<DataPlan, String> {
    let generations = [("data".to_owned(), newest.of_snapshot())].into();
    let targets = requests::targets(&world.state, "db").expect("a target");
    recovery::plan(
        &world.state,
        saved,
        &targets[0],
        &[BackupSnapshot { generations, time: saved.created_at, ..snapshot() }],
    )
}

#[test]
fn copy_that_is_made_by_hand_needs_a_choice_only_if_no_writer_has_run_since() {
    for is_stopped in [true, false] {
        let mut world = database(|it| written_on(it, "w1", begun(1, 2)));
        let copies = [("w1", Some(written_on(&world, "w1", begun(1, 2)))), ("w2", None)];
        scale(&mut world, u64::from(!is_stopped));
        list(&mut world, &copies);
        scale(&mut world, 0);
        scale(&mut world, 1);
        list(&mut world, &copies);
        assert_eq!(world.running("db").is_empty(), is_stopped, "{}", world.show("db"));
        if is_stopped {
            choose(&mut world, "w2");
            list(&mut world, &copies);
            assert_eq!(world.running("db"), "1 running w2");
        }
    }
}

fn crash(world: &mut TestCluster) {
    world.kill("db", 1, 1);
    world.advance(Millis::from_secs(15));
}

fn scale(world: &mut TestCluster, replicas: u64) {
    world.update("db", |spec| spec.mode = ServiceMode::replicated(replicas));
    world.advance(Millis::from_secs(15));
}

fn choose(world: &mut TestCluster, host: &str) {
    let node = world.node(host);
    generations::check_choice(&world.state, &name(), node).expect("admitted");
    world.client(Command::UseVolume { name: name(), node }).expect("chosen");
    world.advance(Millis::from_secs(15));
}

fn order(world: &TestCluster, host: &str) -> Option<CopyOrder> {
    world.told(host).node.copies.get(&name()).cloned()
}

#[test]
fn older_state_follows_a_move_that_it_does_not_know_of() {
    let mut world = database(|_| begun(1, 2));
    let old = ("w1", Some(retired(begun(1, 2))));
    list(&mut world, std::slice::from_ref(&old));
    assert_eq!(order(&world, "w1"), Some(CopyOrder::Refuse));
    crash(&mut world);
    assert!(why(&world).contains("data on w1 is an old copy"), "{}", why(&world));
    list(&mut world, &[old, ("w2", Some(moved(begun(1, 2))))]);
    assert_eq!(world.running("db"), "1 running w2");
    assert_eq!(order(&world, "w1"), Some(CopyOrder::Retire { timeline: Some(Id(1)) }));
}

#[test]
fn older_state_follows_a_move_back_to_what_it_takes_for_an_old_copy() {
    let (first, second) = (begun(1, 2), moved(begun(1, 2)));
    let mut world = database(|_| second.clone());
    list(&mut world, &[("w1", Some(second.clone())), ("w2", Some(retired(first)))]);
    assert!(matches!(order(&world, "w2"), Some(CopyOrder::Retire { .. })));
    let third = second.clone().branched(Id(10));
    list(&mut world, &[("w1", Some(retired(second))), ("w2", Some(third))]);
    crash(&mut world);
    assert_eq!(world.running("db"), "1 running w2");
}

#[test]
fn older_state_follows_a_restore_that_it_does_not_know_of() {
    for host in ["w1", "w2"] {
        let [mut world, mut older] =
            [(); 2].map(|()| database(|it| written_on(it, "w1", begun(1, 2))));
        let live = written_on(&world, "w1", begun(1, 4));
        list(&mut world, &[("w1", Some(live.clone()))]);
        let targets = requests::targets(&world.state, "db").expect("a target");
        let request = model::api::VolumeRestoreRequest { node: host.into(), ..Default::default() };
        let spec = volumes::restores::to_restore(
            &world.state,
            targets.first(),
            "vault",
            &snapshot(),
            &request,
        );
        world
            .client(crate::command::VolumeChange::Begin(spec.expect("a restore")).into())
            .expect("begun");
        finish_operation(&mut world);
        let Some(CopyOrder::Keep { replaces, .. }) = order(&world, host) else {
            panic!("no order")
        };

        let restored = moved(written_on(&world, host, begun(1, 1)).of_snapshot());
        let mut copies = vec![(host, Some(restored.replacing(&replaces)))];
        copies.extend((host != "w1").then(|| ("w1", Some(retired(live)))));
        list(&mut older, &copies);
        crash(&mut older);
        assert_eq!(older.running("db"), format!("1 running {host}"), "{}", why(&older));
    }
}

#[test]
fn chosen_copy_replaces_its_rival_unless_another_cluster_wrote_that() {
    for is_ours in [true, false] {
        let mut world = database(|it| written_on(it, "w1", begun(1, 3)));
        let own = written_on(&world, "w1", begun(1, 3));
        let rival = if is_ours { written_on(&world, "w2", begun(2, 1)) } else { begun(2, 1) };
        list(&mut world, &[("w1", Some(own.clone())), ("w2", Some(rival.clone()))]);
        choose(&mut world, "w1");
        let Some(CopyOrder::Keep { replaces, .. }) = order(&world, "w1") else {
            panic!("no order")
        };
        assert_eq!(own.replacing(&replaces).includes(&rival), is_ours);
    }
}

#[test]
fn old_copy_is_offered_after_the_one_that_was_restored_from_an_earlier_snapshot() {
    let restored = moved(begun(1, 1).of_snapshot());
    let copies = [("w1", Some(retired(begun(1, 2)))), ("w2", Some(restored))];
    let saved = lost_cluster();
    let refusal = plan(&recovered(&saved, &copies), &saved, begun(1, 2)).expect_err("a choice");
    let offers = ["w2", "w1"].map(|it| refusal.find(&format!("volume use data --node {it}")));
    assert!(offers[0].is_some() && offers[0] < offers[1], "{refusal}");
}

#[test]
fn bare_mount_point_is_no_copy_to_choose() {
    let mut generation = begun(1, 2);
    generation.writer.disk = "/d".into();
    let mut world = database(|_| generation.clone());
    list(&mut world, &[("w1", None)]);
    crash(&mut world);
    assert!(why(&world).contains("its disk is not mounted at /d"), "{}", why(&world));
    list(&mut world, &[("w1", Some(generation))]);
    assert_eq!(world.running("db"), "1 running w1");
}

#[test]
fn copy_that_is_gone_is_not_offered() {
    let world = recovered(&lost_cluster(), &[("w2", Some(begun(2, 1)))]);
    let gone = world.state.volume(&name(), world.node("w1")).expect("a record");
    let (_, remedy) = generations::doubt(&world.state, gone).expect("a choice");
    assert!(remedy.contains("--node w2") && !remedy.contains("use data --node w1"), "{remedy}");
}

#[test]
fn restore_into_a_new_cluster_is_refused_without_a_volume_that_came_after_the_backup() {
    use crate::admission::stack::{Jobs, RestoreMode, restore};
    let saved = lost_cluster();
    for is_later in [false, true] {
        let (mut world, mut uploads) = (cluster(), begun(2, 1));
        uploads.writer.since = saved.created_at.0 + Millis(is_later.into());
        list_all(&mut world, &[("w1", "uploads", Data, Some(uploads))]);
        let context = Context::simulated(world.now);
        let plan = restore(&world.state, &saved, RestoreMode::Refuse, Jobs::Leave, context);
        assert_eq!(plan.expect("a plan").keeping_data().is_err(), is_later);
    }
}

#[test]
fn snapshot_from_before_a_move_is_not_preferred_to_the_copy_that_the_move_has_left() {
    let current = moved(begun(1, 2));
    let mut world = database(|_| current.clone());
    let copies = [("w1", Some(current.clone())), ("w2", Some(retired(begun(1, 2))))];
    list(&mut world, &copies);
    let saved = Backup { cluster_id: "lost".into(), ..backup::take(&world.state) };
    let new = recovered(&saved, &copies[1..]);
    world.silence("w1");
    world.advance(Millis::from_secs(60));
    for (last_saved, is_offered) in [(begun(1, 2), true), (current, false)] {
        let generations = [("data".to_owned(), last_saved.clone().of_snapshot())].into();
        let targets = requests::targets(&world.state, "db").expect("a target");
        let restore = volumes::restores::to_restore(
            &world.state,
            targets.first(),
            "vault",
            &BackupSnapshot { generations, ..snapshot() },
            &Default::default(),
        );
        for found in [format!("{restore:?}"), format!("{:?}", plan(&new, &saved, last_saved))] {
            assert_eq!(found.contains("To go back to that copy"), is_offered, "{found}");
        }
    }
}

#[test]
fn last_old_copy_is_neither_deleted_nor_in_the_way_of_a_restore() {
    let current = moved(begun(1, 2));
    let mut world = database(|_| current.clone());
    list(&mut world, &[("w1", Some(current.clone())), ("w2", Some(retired(begun(1, 2))))]);
    world.update("db", |it| {
        it.task_template.placement.get_or_insert_default().constraints =
            vec!["node.role==worker".into()];
    });
    let (lost, kept) = (world.node("w1"), world.node("w2"));
    assert!(volumes::catalog::removal::node_to_remove_from(&world.state, &name(), "w2").is_ok());
    world.silence("w1");
    world.advance(Millis::from_secs(60));
    world.client(Command::RemoveNode { id: lost, force: Force::Yes }).expect("removed");
    world.advance(Millis::from_secs(15));
    let state = &world.state;
    assert!(volumes::catalog::removal::node_to_remove_from(state, &name(), "w2").is_err());
    let remedy = volumes::old_copy_remedy(state, &world.newest("db", 1), &name());
    assert!(remedy.contains("volume use data --node w2"), "{remedy}");
    let targets = requests::targets(state, "db").expect("a target");
    let [older, later] = [begun(1, 2), current].map(|it| {
        let generations = [("data".to_owned(), it.of_snapshot())].into();
        let snapshot = BackupSnapshot { generations, ..snapshot() };
        volumes::restores::to_restore(
            state,
            targets.first(),
            "vault",
            &snapshot,
            &Default::default(),
        )
    });
    assert!(older.is_err_and(|it| it.to_string().contains("volume use data --node w2")));
    assert_eq!(later.expect("a restore").node, kept);
}

#[test]
fn status_names_data_that_managers_from_an_older_disk_know_nothing_of() {
    let mut world = cluster();
    let uploads = written_on(&world, "w1", begun(2, 1));
    list_all(&mut world, &[("w1", "uploads", Data, Some(uploads))]);
    let found = Vec::from_iter(recovery::unrecorded(&world.state));
    assert!(
        found.len() == 1 && found[0].0.contains("db has written to volume uploads"),
        "{found:?}"
    );

    let world = database(|world| written_on(world, "w1", begun(1, 2)));
    assert_eq!(recovery::unrecorded(&world.state).count(), 0);
}

#[test]
fn false_start_on_another_host_is_passed_over_by_the_advised_restore() {
    let saved = lost_cluster();
    let mut world = recovered(&saved, &[("w2", Some(begun(2, 1)))]);
    let refusal = plan(&world, &saved, begun(1, 2)).expect_err("it may have taken writes");
    assert!(refusal.contains("unrelated content, so nothing was restored. To use the backup"));
    let targets = requests::targets(&world.state, "db").expect("a target");
    let request = model::api::VolumeRestoreRequest { node: "w1".into(), ..Default::default() };
    let spec = crate::volumes::restores::to_restore(
        &world.state,
        targets.first(),
        "vault",
        &snapshot(),
        &request,
    );
    let begin = crate::command::VolumeChange::Begin(spec.expect("a restore"));
    world.client(begin.into()).expect("begun");
    finish_operation(&mut world);
    list(&mut world, &[("w1", Some(moved(begun(1, 1)))), ("w2", Some(begun(2, 1)))]);
    assert_eq!(world.running("db"), "1 running w1");
}

#[test]
fn diverged_copy_leaves_the_running_task_and_holds_the_next() {
    let mut world = database(|_| begun(1, 3));
    let copies = [("w1", Some(begun(1, 3))), ("w2", Some(moved(begun(1, 2))))];
    list(&mut world, &copies);
    let db = world.state.service_named("db").expect("db").clone();
    assert!(volumes::conflicts(&world.state, &db)[0].1.contains("volume use data --node w2"));
    assert!(generations::check_choice(&world.state, &name(), world.node("w2")).is_err());
    let members = Default::default();
    let loss =
        crate::diagnosis::impact::of_loss(&world.state, &members, world.node("w2"), world.now);
    assert_eq!(
        Vec::from_iter(loss.data.iter().map(|it| (&*it.volume, it.last_backup))),
        [("data", None)]
    );
    let backup = requests::targets(&world.state, "db").expect("a target")[0].backup(
        &world.state,
        Default::default(),
        world.now,
    );
    let begin = crate::command::VolumeChange::Begin(backup.expect("a backup"));
    assert!(requests::check(&world.state, &begin).is_err(), "it would not start again");
    assert_eq!(world.running("db"), "1 running w1");

    crash(&mut world);
    assert!(why(&world).contains("has different copies on w1"), "{}", why(&world));
    choose(&mut world, "w2");
    assert_eq!(world.running("db"), "1 running w2");
    assert!(matches!(order(&world, "w1"), Some(CopyOrder::Retire { .. })));
}

#[test]
fn update_does_not_stop_a_task_whose_successor_would_wait_for_a_choice() {
    let mut world = database(|_| begun(1, 3));
    list(&mut world, &[("w1", Some(begun(1, 3))), ("w2", Some(begun(2, 1)))]);
    let task = world.newest("db", 1).id;
    world.update("db", |spec| spec.task_template.force_update += 1);
    world.advance(Millis::from_secs(60));
    assert!(world.state.task(task).is_some_and(|it| it.status.serves()), "{}", world.show("db"));
    choose(&mut world, "w1");
    assert_eq!(world.running("db"), "1 running w1");
    assert_ne!(world.newest("db", 1).id, task);
}

#[test]
fn older_copy_and_copy_that_was_given_up_hold_nothing() {
    let mut world = database(|it| written_on(it, "w1", begun(1, 3)));
    let given_up = written_on(&world, "w2", begun(2, 1));
    let own = written_on(&world, "w1", begun(1, 3));
    list(&mut world, &[("w1", Some(own.clone())), ("w2", Some(given_up.clone()))]);
    world
        .propose(Command::RemoveNode { id: world.node("w2"), force: Force::Yes })
        .expect("removed");
    world.join("w3", 4);
    list(&mut world, &[("w1", Some(own)), ("m1", Some(begun(1, 2))), ("w3", Some(given_up))]);
    crash(&mut world);
    assert_eq!(world.running("db"), "1 running w1");
}

#[test]
fn replaced_files_pass_for_a_stopped_service_and_for_one_without_database_or_backup() {
    let ours = |world: &TestCluster| written_on(world, "w1", begun(1, 1));
    let mut world = database(ours);
    list(&mut world, &[("w1", None)]);
    assert_eq!(order(&world, "w1"), Some(CopyOrder::Refuse));
    let db = world.state.service_named("db").expect("db").clone();
    assert!(volumes::vanished(&world.state, &db)[0].0.contains("has other files"));

    for is_seen_while_stopped in [true, false] {
        let mut world = database(ours);
        scale(&mut world, 0);
        if is_seen_while_stopped {
            list(&mut world, &[("w1", None)]);
        }
        scale(&mut world, 1);
        list(&mut world, &[("w1", None)]);
        assert!(matches!(order(&world, "w1"), Some(CopyOrder::Keep { known: None, .. })));
    }

    let mut world = database(ours);
    world.update("db", |spec| spec.labels.clear());
    list(&mut world, &[("w1", None)]);
    assert!(matches!(order(&world, "w1"), Some(CopyOrder::Keep { known: None, .. })));
}

#[test]
fn copy_of_a_node_that_older_state_does_not_know_is_a_rival() {
    let mut world = database(|it| written_on(it, "w1", begun(1, 3)));
    let mut restored = written_on(&world, "w2", moved(begun(1, 2)));
    restored.writer.node = model::NodeId(Id(5));
    let own = written_on(&world, "w1", begun(1, 3));
    list(&mut world, &[("w1", Some(own)), ("w2", Some(restored))]);
    crash(&mut world);
    assert!(why(&world).contains("has different copies"));
}

#[test]
fn data_that_went_back_in_time_passes_neither_after_a_stop_nor_after_a_removal() {
    for is_backed_up in [true, false] {
        let mut world = database(|it| written_on(it, "w1", begun(1, 4)));
        let older = [("w1", Some(written_on(&world, "w1", begun(1, 2))))];
        world.update("db", |spec| spec.labels.retain(|_, _| is_backed_up));
        scale(&mut world, 0);
        list(&mut world, &older);
        assert_eq!(order(&world, "w1"), Some(CopyOrder::Refuse));
        world.remove("db");
        world.advance(Millis::from_secs(60));
        deploy(&mut world, &[volume(false)], &[("w1", "data", Data)]);
        list(&mut world, &older);
        assert!(why(&world).contains("is older than the data"));
    }
}

#[test]
fn disk_from_earlier_in_the_current_run_is_older() {
    let at = |world: &TestCluster, marks| {
        let mut generation = written_on(world, "w1", begun(1, 4));
        generation.timeline.marks = marks;
        [("w1", Some(generation))]
    };
    let mut world = database(|it| written_on(it, "w1", begun(1, 4)));
    let (current, saved) = (at(&world, 7), at(&world, 6));
    list(&mut world, &current);
    list(&mut world, &saved);
    crash(&mut world);
    assert!(why(&world).contains("is older than the data"), "{}", why(&world));
    list(&mut world, &current);
    assert_eq!(world.running("db"), "1 running w1");
}

#[test]
fn only_copies_in_doubt_are_measured() {
    use model::wire::agent_call::{DiskUsage, InspectedCopy};
    let mut world = database(|_| begun(1, 3));
    list(
        &mut world,
        &[("w1", Some(begun(1, 3))), ("w2", Some(begun(2, 1))), ("m1", Some(begun(1, 2)))],
    );
    let db = world.state.service_named("db").expect("db").clone();
    let remedy = volumes::conflicts(&world.state, &db).remove(0).1;
    let mut problems = [model::api::ClusterProblem { remedy, ..Default::default() }];
    let wanted = volumes::to_measure(&world.state, &problems);
    assert_eq!(wanted, ["w1", "w2"].map(|it| (world.node(it), [name()].into())).into());
    let usage = Some(DiskUsage { bytes: 39 << 20, last_write: Some(model::Timestamp(0)) });
    let found = [(name(), InspectedCopy { content: Data, generation: None, created: None, usage })];
    volumes::add_measurements(
        &world.state,
        &mut problems,
        &[(world.node("w2"), found.into())].into(),
    );
    for text in ["on w1 is not measured yet", "on w2 has 39 MiB, last written 1970-01-01"] {
        assert!(problems[0].remedy.contains(text), "{}", problems[0].remedy);
    }
}

#[test]
fn copy_to_a_new_disk_stands_in_for_its_source() {
    let mut world = database(|_| begun(1, 4));
    let copied = Generation { is_copied: true, ..begun(1, 4).of_snapshot() };
    list(&mut world, &[("w1", Some(copied.clone()))]);
    list(&mut world, &[("w1", Some(moved(copied)))]);
    assert!(matches!(order(&world, "w1"), Some(CopyOrder::Keep { .. })));
}

#[test]
fn first_deploy_takes_the_newest_copy_or_waits() {
    let (old, new) = (begun(1, 2), moved(begun(1, 2)));
    for (on_w1, on_w2, runs) in [
        (Some(old.clone()), Some(new.clone()), "1 running w2"),
        (Some(new.clone()), Some(retired(old.clone())), "1 running w1"),
        (Some(begun(1, 3)), Some(new), ""),
        (Some(old.clone()), Some(begun(2, 1)), ""),
        (None, Some(retired(old)), "1 running w1"),
        (None, None, ""),
    ] {
        let (mut world, copies) = (new_cluster(&[]), [("w1", on_w1), ("w2", on_w2)]);
        let mount = json!({"Type": "volume", "Source": "data", "Target": "/notes"});
        let task = json!({"ContainerSpec": {"Image": "app", "Mounts": [mount]}});
        list(&mut world, &copies);
        world.create(&json!({"Name": "db", "TaskTemplate": task}).to_string());
        list(&mut world, &copies);
        assert_eq!(world.running("db"), runs, "{copies:?}");
        if runs.is_empty() {
            choose(&mut world, "w2");
            list(&mut world, &copies);
            assert_eq!(world.running("db"), "1 running w2");
        }
    }
}

#[test]
fn level_3_stores_and_orders_no_generation() {
    let mut world = TestCluster::at_level(model::FeatureLevel::V3, 2);
    let plan = crate::admission::stack::restore(
        &world.state,
        &lost_cluster(),
        crate::admission::stack::RestoreMode::Refuse,
        crate::admission::stack::Jobs::Leave,
        Context::simulated(world.now),
    );
    for batch in plan.expect("a plan").batches {
        assert!(world.entry(batch.into_batch()).responses.iter().all(Result::is_ok));
    }
    list(&mut world, &[("w1", Some(retired(begun(1, 2))))]);
    assert_eq!(world.running("db"), "1 running w1");
    assert!(world.state.volumes().all(|it| it.expected().is_none()));
    assert_eq!(order(&world, "w1"), None);
}

#[test]
fn different_copies_still_need_a_choice_after_a_removal() {
    let mut world = database(|_| begun(1, 3));
    let copies = [("w1", Some(begun(1, 3))), ("w2", Some(begun(2, 1)))];
    list(&mut world, &copies);
    world.remove("db");
    world.advance(Millis::from_secs(60));
    deploy(&mut world, &[volume(false)], &[("w1", "data", Data), ("w2", "data", Data)]);
    list(&mut world, &copies);
    assert!(why(&world).contains("has different copies"), "{}", why(&world));
}

#[test]
fn other_directory_does_not_pass_for_moved_data_after_a_removal() {
    let (mut world, found) = (cluster(), [("w1", "/shop", Data), ("w2", "/shop", Data)]);
    deploy(&mut world, &[directory()], &found[..1]);
    scan(&mut world, &found);
    world.remove("db");
    world.advance(Millis::from_secs(60));
    // Nodes look only for directories that a service mounts.
    scan(&mut world, &[]);
    let task = json!({
        "ContainerSpec": {"Image": "app:1", "Mounts": [directory()]},
        "Placement": {"Constraints": ["node.hostname==w2"]},
    });
    world.create(&json!({"Name": "db", "TaskTemplate": task}).to_string());
    scan(&mut world, &found);
    assert_eq!(world.running("db"), "");
}

#[test]
fn copy_that_was_resumed_after_the_backup_is_not_dropped_again() {
    let mut saved = lost_cluster();
    saved.volumes[0].dropped_at = Some(saved.created_at.0);
    let container = saved.services[0].spec.task_template.container_spec.as_mut();
    container.expect("a container").mounts[0].source = "other".into();
    let world = recovered(&saved, &[("w1", Some(begun(1, 3)))]);
    assert!(matches!(order(&world, "w1"), Some(CopyOrder::Keep { dropped_at: None, .. })));
}

/// `db` also has the empty volume `conf`.
fn with_empty_volume() -> TestCluster {
    let (mut world, conf) =
        (cluster(), json!({"Type": "volume", "Source": "conf", "Target": "/c"}));
    deploy(&mut world, &[volume(false), conf], &[("w1", "data", Data), ("w1", "conf", Empty)]);
    list_all(
        &mut world,
        &[("w1", "data", Data, Some(begun(1, 2))), ("w1", "conf", Empty, Some(begun(2, 2)))],
    );
    world
}

#[test]
fn older_state_follows_the_move_of_an_empty_volume() {
    let mut world = database(|it| written_on(it, "w1", begun(1, 2)));
    let old = written_on(&world, "w1", begun(1, 2));
    let (new, old) = (Some(moved(old.clone())), Some(retired(old)));
    list_all(&mut world, &[("w1", "data", Empty, old), ("w2", "data", Empty, new)]);
    crash(&mut world);
    assert_eq!(world.running("db"), "1 running w2");
}

#[test]
fn empty_volume_without_a_generation_follows_the_moved_data() {
    let saved = Backup { cluster_id: "lost".into(), ..backup::take(&with_empty_volume().state) };
    let copies = [
        ("w1", "data", Data, Some(retired(begun(1, 2)))),
        ("w2", "data", Data, Some(moved(begun(1, 2)))),
        ("w1", "conf", Empty, None),
        ("w2", "conf", Empty, None),
    ];
    let mut world = restored(&saved, &copies.each_ref().map(|it| (it.0, it.1, it.2)));
    list_all(&mut world, &copies);
    assert_eq!(world.running("db"), "1 running w2");
}

#[test]
fn volume_that_got_its_files_after_the_backup_is_not_taken_empty() {
    let mut saved =
        Backup { cluster_id: "lost".into(), ..backup::take(&with_empty_volume().state) };
    let mut filled = begun(2, 2).of_snapshot();
    filled.timeline.marks = 1;
    let (generations, sizes) = ([("conf".into(), filled)].into(), [("conf".into(), 9)].into());
    let later = BackupSnapshot { generations, sizes, time: saved.created_at, ..snapshot() };
    recovery::expect_snapshots(&mut saved, &[later]);
    let mut world = restored(&saved, &[("w1", "data", Data), ("w1", "conf", Empty)]);
    list_all(&mut world, &[("w1", "data", Data, Some(begun(1, 2))), ("w1", "conf", Empty, None)]);
    assert_eq!(world.running("db"), "");
}

#[test]
fn restore_is_advised_only_over_older_data_or_a_false_start() {
    let saved = lost_cluster();
    for (found, newest, is_advised) in [
        (Some(begun(1, 2)), begun(1, 4), true),
        (Some(begun(2, 1)), begun(1, 2), true),
        (Some(begun(1, 3)), moved(begun(1, 2)), false),
        (Some(retired(begun(1, 2))), begun(1, 2), false),
        (None, begun(1, 2), false),
    ] {
        let why = plan(&recovered(&saved, &[("w1", found)]), &saved, newest).expect_err("named");
        assert!(why.contains("volume restore") && why.contains("--into") != is_advised, "{why}");
    }
}

#[test]
fn data_that_was_emptied_or_replaced_is_named_if_its_service_does_not_wait() {
    for (is_stamped, content, found, later, named) in [
        (true, Data, Some(begun(1, 3)), 1, 0),
        (true, Empty, None, 0, 1),
        (true, Data, None, 0, 1),
        (false, Data, None, 0, 0),
        (false, Data, None, 1, 1),
    ] {
        let mut saved = lost_cluster();
        saved.services[0].spec.labels.clear();
        saved.volumes[0].generation.take_if(|_| !is_stamped);
        let mut world = restored(&saved, &[("w1", "data", content)]);
        list_all(&mut world, &[("w1", "data", content, found)]);
        let created = Ok::<_, ()>(Some(saved.created_at.0 + Millis(later)));
        let problems = recovery::replaced(&world.state, &saved, |_| created);
        assert_eq!(problems.map(|it| it.len()), Ok(named), "{is_stamped} {content:?} {later}");
    }
}

#[test]
fn writers_that_have_lost_their_common_directory_are_shown_a_way_out() {
    let mut world = cluster();
    let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": [directory()]}});
    for name in ["web", "worker"] {
        world.create(&json!({"Name": name, "TaskTemplate": task}).to_string());
        scan(&mut world, &[("w1", "/shop", Data), ("w2", "/shop", Empty)]);
        assert_eq!(world.running(name), "1 running w1");
    }
    world.silence("w1");
    world.advance(Millis::from_secs(300));
    let remedy = volumes::remedy(&world.state, &world.newest("web", 1)).expect("it waits");
    assert!(remedy.contains("that use it: `swarmctl volume forget /shop --node w1`"), "{remedy}");
    assert!(!remedy.contains("=shared"), "{remedy}");
}

#[test]
fn vanished_copy_is_made_anew_only_for_a_service_that_leaves_its_data() {
    for (policy, is_known) in [("stay", true), ("per-node", false)] {
        let mut world = database(|_| begun(1, 2));
        world.update("db", |spec| {
            spec.labels = [("swarmctl.local-volumes".to_owned(), policy.to_owned())].into();
            let placement = spec.task_template.placement.get_or_insert_default();
            placement.constraints = vec!["node.hostname==w1".to_owned()];
        });
        list(&mut world, &[]);
        crash(&mut world);
        let found = order(&world, "w1");
        assert!(
            matches!(found, Some(CopyOrder::Keep { known, .. }) if known.is_some() == is_known)
        );
    }
}

#[test]
fn empty_directory_does_not_replace_one_that_was_written_to() {
    for (marks, content, waits) in [(1, Empty, true), (0, Empty, false), (1, Data, false)] {
        let mut generation = begun(1, 1);
        generation.timeline.marks = marks;
        let mut world = database(|it| written_on(it, "w1", generation));
        world.update("db", |spec| spec.labels.clear());
        list_all(&mut world, &[("w1", "data", content, None)]);
        assert_eq!(order(&world, "w1") == Some(CopyOrder::Refuse), waits);
    }
}
