//! Tasks with local volumes: they return to the node that has them, and report the reason while they wait.

use std::collections::BTreeSet;

use model::object::Task;
use model::reason::{Objection, Reason};
use model::spec::{Availability, LOCAL_VOLUMES_LABEL, ServiceMode};
use model::{Millis, TaskState};

use super::with_update;
use crate::command::{Command, CommandError, Force};
use crate::plan::rebalance;
use crate::test_kit::{SECOND, TestCluster, web};
use crate::volumes;

fn database(policy: &str) -> String {
    format!(
        r#"{{"Name":"db","Labels":{{{policy}}},"Mode":{{"Replicated":{{"Replicas":1}}}},"TaskTemplate":{{
            "ContainerSpec":{{"Image":"db:1","Mounts":[{{"Type":"volume","Source":"data","Target":"/d"}}]}}}}}}"#
    )
}

/// A database on `w1`, which also has more other tasks than any other node.
fn on_w1(policy: &str) -> TestCluster {
    let mut world = TestCluster::with_workers(3);
    for node in ["m1", "w2", "w3"] {
        world.edit_node(node, |spec| spec.availability = Availability::Pause);
    }
    world.create(&database(policy));
    world.create(&web(4));
    world.settle();
    for node in ["m1", "w2", "w3"] {
        world.edit_node(node, |spec| spec.availability = Availability::Active);
    }
    world.settle();
    assert_eq!(node_of(&world), "w1");
    world
}

/// Where the database runs; empty if it does not.
fn node_of(world: &TestCluster) -> String {
    let running = world.running("db");
    ["m1", "w1", "w2", "w3"].into_iter().filter(|node| running.contains(node)).collect()
}

fn scale(world: &mut TestCluster, replicas: u64) {
    world.update("db", |spec| spec.mode = ServiceMode::replicated(replicas));
    world.advance(SECOND);
}

fn newest(world: &TestCluster) -> Task {
    world.newest("db", 1)
}

fn waits_for(world: &TestCluster, node: &str, objection: &Objection) {
    let waiting = newest(world).waiting;
    let Some(Reason::NoSuitableNode { objections, volumes_on }) = &waiting else {
        panic!("{waiting:?}")
    };
    assert_eq!(*volumes_on, Some(world.node(node)));
    assert!(objections.keys().eq([objection]), "{objections:?}");
}

#[test]
fn a_task_waits_for_the_lost_node_that_has_its_volume() {
    let mut world = on_w1("");
    world.silence("w1");
    world.advance(Millis::from_secs(600));
    assert_eq!(node_of(&world), "");
    waits_for(&world, "w1", &Objection::NotReady);
    let task = newest(&world);
    let told = volumes::waits_for(&world.state, &task, world.node("w1"));
    assert_eq!(told.as_deref(), Some("waiting for node w1, which has its volume data"));
    world.hear("w1");
    world.advance(SECOND);
    assert_eq!(node_of(&world), "w1");
    assert_eq!(volumes::moved(&world.state, &newest(&world)), None);
}

#[test]
fn a_service_may_ask_for_new_volumes_elsewhere_and_its_task_says_that_they_are_others() {
    let mut world = on_w1(&format!(r#""{LOCAL_VOLUMES_LABEL}":"move""#));
    world.silence("w1");
    world.advance(Millis::from_secs(10));
    let now = node_of(&world);
    assert!(!["", "w1"].contains(&now.as_str()), "{}", world.show("db"));
    let told = volumes::moved(&world.state, &newest(&world));
    assert_eq!(told.as_deref(), Some("started with new volume data; the previous data is on w1"));
    world.hear("w1");
    world.advance(Millis::from_secs(600));
    assert_eq!(node_of(&world), now, "its volume is here now");
}

#[test]
fn a_waiting_task_starts_elsewhere_as_soon_as_its_service_allows_it() {
    let mut world = on_w1("");
    world.silence("w1");
    world.advance(Millis::from_secs(10));
    world.update("db", |spec| {
        spec.labels.insert(LOCAL_VOLUMES_LABEL.to_owned(), "move".to_owned());
    });
    world.advance(SECOND);
    assert!(!node_of(&world).is_empty(), "{}", world.show("db"));
}

#[test]
fn a_service_that_is_scaled_to_nothing_and_back_finds_its_data_again() {
    let mut world = on_w1("");
    scale(&mut world, 0);
    assert_eq!(world.state.tasks_of(newest_service(&world)).count(), 0);
    scale(&mut world, 1);
    assert_eq!(node_of(&world), "w1", "{}", world.show("db"));
    scale(&mut world, 0);
    world.silence("w1");
    world.advance(Millis::from_secs(10));
    scale(&mut world, 1);
    waits_for(&world, "w1", &Objection::NotReady);
}

#[test]
fn a_service_that_is_removed_and_deployed_again_at_once_finds_its_data_again() {
    let mut world = on_w1("");
    for wait in [Millis(0), Millis::from_secs(30)] {
        world.remove("db");
        world.advance(wait);
        world.create(&database(""));
        world.advance(Millis::from_secs(30));
        assert_eq!(node_of(&world), "w1", "{}", world.show("db"));
    }
    world.remove("db");
    world.create(&database("").replace("data", "other"));
    world.advance(Millis::from_secs(30));
    assert_ne!(node_of(&world), "w1", "its volume is a new one, and w1 has the most tasks");
}

fn newest_service(world: &TestCluster) -> model::ServiceId {
    world.state.service_named("db").expect("there").id
}

#[test]
fn updates_and_restarts_stay_on_the_node_in_either_order() {
    for order in ["stop-first", "start-first"] {
        let mut world = on_w1("");
        for _ in 0..8 {
            world.update("db", |spec| {
                with_update(spec, |config| config.order = order.to_owned());
                spec.task_template.force_update += 1;
            });
            world.advance(Millis::from_secs(30));
            assert_eq!(node_of(&world), "w1", "{order}: {}", world.show("db"));
        }
        world.kill("db", 1, 1);
        world.advance(Millis::from_secs(30));
        assert_eq!(node_of(&world), "w1");
    }
}

#[test]
fn a_drained_node_gives_the_task_up_and_gets_it_back() {
    let mut world = on_w1("");
    world.drain("w1");
    world.advance(Millis::from_secs(30));
    assert_eq!(node_of(&world), "");
    waits_for(&world, "w1", &Objection::NotActive);
    world.edit_node("w1", |spec| spec.availability = Availability::Active);
    world.advance(SECOND);
    assert_eq!(node_of(&world), "w1");
}

#[test]
fn constraint_for_node_without_data_waits() {
    let mut world = on_w1("");
    world.update("db", |spec| {
        let placement = spec.task_template.placement.get_or_insert_default();
        placement.constraints = vec!["node.hostname==w3".to_owned()];
    });
    world.advance(Millis::from_secs(30));
    waits_for(&world, "w1", &Objection::Constraint);
}

#[test]
fn the_volumes_of_a_removed_node_are_waited_for_no_more() {
    let mut world = on_w1("");
    world.silence("w1");
    world.advance(Millis::from_secs(10));
    let id = world.node("w1");
    world.client(Command::RemoveNode { id, force: Force::Yes }).expect("it may go");
    world.advance(SECOND);
    assert!(!node_of(&world).is_empty(), "{}", world.show("db"));
}

#[test]
fn a_task_moves_when_the_service_is_rebalanced_by_name() {
    let mut world = on_w1("");
    scale(&mut world, 2);
    let db = newest_service(&world);
    let found = rebalance(&world.state, &BTreeSet::from([db]), &BTreeSet::new());
    let tasks: Vec<_> = found.moves.iter().map(|step| step.task).collect();
    assert_eq!(tasks.len(), 2, "both replicas were with the data: {found:?}");
    world.client(Command::MoveTasks { tasks }).expect("taken");
    world.advance(Millis::from_secs(30));
    assert!(!node_of(&world).contains("w1"), "{}", world.show("db"));
}

#[test]
fn the_data_is_where_the_newest_task_had_it_whichever_is_forgotten_first() {
    let mut world = on_w1("");
    let tasks = vec![newest(&world).id];
    world.client(Command::MoveTasks { tasks }).expect("taken");
    world.advance(Millis::from_secs(30));
    let moved = node_of(&world);
    assert_ne!(moved, "w1", "{}", world.show("db"));
    // The task before it stays on record until its node has answered.
    world.silence("w1");
    scale(&mut world, 0);
    world.advance(Millis::from_secs(10));
    world.hear("w1");
    world.advance(Millis::from_secs(10));
    scale(&mut world, 1);
    assert_eq!(node_of(&world), moved, "{}", world.show("db"));
}

#[test]
fn volumes_on_file_servers_and_in_memory_bind_no_task() {
    let mount = |options: &str| {
        let text = format!(
            r#"{{"ContainerSpec":{{"Mounts":[{{"Type":"volume","Source":"a","VolumeOptions":{{
                "DriverConfig":{{{options}}}}}}}]}}}}"#
        );
        let task = serde_json::from_str(&text).expect("a task spec");
        let template = model::object::Template {
            task,
            host_ports: Vec::new(),
            stack: None,
            declared_mounts: None,
            sidecar_mounts: Vec::new(),
        };
        volumes::local_volumes(&template).count()
    };
    assert_eq!(mount(r#""Name":"rexray""#), 0);
    assert_eq!(mount(r#""Name":"local","Options":{"type":"nfs","o":"addr=192.0.2.1"}"#), 0);
    assert_eq!(mount(r#""Options":{"type":"tmpfs","device":"tmpfs"}"#), 0);
    assert_eq!(mount(r#""Options":{"type":"none","o":"bind","device":"/srv/a"}"#), 1);
    assert_eq!(mount(r#""Name":"local""#), 1);
}

#[test]
fn a_policy_that_means_nothing_is_refused() {
    let mut world = TestCluster::with_workers(1);
    let spec = database(&format!(r#""{LOCAL_VOLUMES_LABEL}":"maybe""#));
    let spec = serde_json::from_str(&spec).expect("a spec");
    let refused = crate::check::service(&world.state, &spec, None).expect_err("no such policy");
    let label = format!(
        "label {LOCAL_VOLUMES_LABEL}: expected \"stay\", \"move\", \"per-node\" or \"shared\""
    );
    assert_eq!(refused, CommandError::Invalid { problems: vec![label] });
    world.settle();
}

#[test]
fn a_service_may_wait_for_a_host_that_reboots() {
    let on_w1 = || {
        let mut world = TestCluster::with_workers(2);
        world.create(&web(3).replacen('{', r#"{"Labels":{"swarmctl.node-timeout":"1m"},"#, 1));
        world.settle();
        assert_eq!(world.spread("web"), [1, 1, 1]);
        let node = Some(world.node("w1"));
        let slots = 1..=3;
        let task = slots.map(|n| world.newest("web", n)).find(|t| t.node == node).expect("one");
        world.silence("w1");
        // Its engine stops the containers, and its agent reports it.
        world.say(&task, TaskState::Shutdown, Some(143));
        world.advance(Millis::from_secs(50));
        assert_eq!(world.spread("web"), [1, 1], "{}", world.show("web"));
        world
    };
    let mut world = on_w1();
    world.hear("w1");
    world.advance(SECOND);
    assert_eq!(world.spread("web"), [1, 1, 1], "it is back in time");
    let mut world = on_w1();
    world.advance(Millis::from_secs(15));
    assert_eq!(world.spread("web"), [2, 1], "{}", world.show("web"));
}

/// A database whose directory was created on `w1`.
fn made_on_w1() -> TestCluster {
    let mut world = TestCluster::with_workers(3);
    for node in ["m1", "w2", "w3"] {
        world.edit_node(node, |spec| spec.availability = Availability::Pause);
    }
    world.create(
        r#"{"Name":"db","Mode":{"Replicated":{"Replicas":1}},"TaskTemplate":{"ContainerSpec":{"Image":"db:1",
            "Mounts":[{"Type":"bind","Source":"/shop/data","Target":"/d","BindOptions":{"CreateMountpoint":true}},
                      {"Type":"bind","Source":"/shop/conf","Target":"/c","BindOptions":{"CreateMountpoint":true}}]}}}"#,
    );
    world.settle();
    for node in ["m1", "w2", "w3"] {
        world.edit_node(node, |spec| spec.availability = Availability::Active);
    }
    world
}

#[test]
fn a_directory_that_was_made_for_a_task_is_its_data_however_often_it_was_replaced() {
    let mut world = made_on_w1();
    let first = newest(&world);
    world.describe(&first, |container| container.created_directories.push("/shop/data".into()));
    for _ in 0..8 {
        world.kill("db", 1, 1);
        world.advance(Millis::from_secs(600));
        assert_eq!(node_of(&world), "w1", "{}", world.show("db"));
    }
    assert!(world.state.task(first.id).is_some(), "it says where the data is");
    world.silence("w1");
    world.advance(Millis::from_secs(10));
    waits_for(&world, "w1", &Objection::NotReady);
    let told = volumes::waits_for(&world.state, &newest(&world), world.node("w1"));
    let words = "waiting for node w1, which has its directories /shop/conf, /shop/data";
    assert_eq!(told.as_deref(), Some(words));
}

#[test]
fn directory_that_another_node_would_create_binds_its_task() {
    let mut world = made_on_w1();
    world.silence("w1");
    world.advance(Millis::from_secs(10));
    waits_for(&world, "w1", &Objection::NotReady);
}
