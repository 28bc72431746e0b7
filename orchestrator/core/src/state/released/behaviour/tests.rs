//! Services of earlier releases behave as they did, or as the plan of finalizing has said.

use model::api::BackupRecord;
use model::spec::{ServiceMode, ServiceSpec};
use model::{FeatureLevel, takeover};
use serde_json::{Value, json};

use super::behaviour_changes;
use crate::admission::Context;
use crate::admission::stack::{Jobs, RestoreMode, restore};
use crate::command::{Command, ServiceChange};
use crate::test_kit::{SECOND, TestCluster, web};

fn on_volume(name: &str, target: &str, mut container: Value) -> Value {
    container["Mounts"] = json!([{"Type": "volume", "Source": "data", "Target": target}]);
    json!({"Name": name, "TaskTemplate": {"ContainerSpec": container}})
}

/// A database and a sidecar. Only a planner of release 0.1.0 starts a second server beside it.
fn with_sidecar(command: &str) -> TestCluster {
    let mut world = TestCluster::at_level(FeatureLevel::V2, 0);
    let path = "/var/lib/postgresql/data";
    world.create(&on_volume("db", path, json!({"Image": "postgres:17"})).to_string());
    let archiver = json!({"Image": "postgres:17", "Args": [command]});
    world.settle();
    world.create(&on_volume("archiver", path, archiver).to_string());
    world.settle();
    if command == "postgres" {
        let (task, node) = (world.newest("archiver", 1).id, world.node("m1"));
        world.propose(Command::Assign { task, node }).expect("assigned");
        world.settle();
    }
    assert!(["db", "archiver"].iter().all(|it| world.running(it).contains("m1")));
    world
}

fn named(world: &TestCluster, words: &str) -> String {
    let changes = behaviour_changes(&world.state);
    let found = changes.into_iter().filter(|it| it.summary.contains(words));
    Vec::from_iter(found.flat_map(|it| it.services)).join(" ")
}

fn finalize(world: &mut TestCluster) {
    world.propose(Command::RaiseLevel { to: FeatureLevel::LATEST }).expect("raised");
    world.settle();
}

#[test]
fn sidecar_keeps_running_beside_its_database_through_crashes_and_updates() {
    let mut world = with_sidecar("/archive.sh");
    assert_eq!(named(&world, "will wait for the other"), "");
    assert_eq!(named(&world, "beside its database"), "archiver");
    let before = world.newest("archiver", 1).id;
    finalize(&mut world);
    world.update("archiver", |_| {});
    world.advance(SECOND);
    assert_eq!(world.newest("archiver", 1).id, before);
    for name in ["db", "archiver"] {
        world.kill(name, 1, 137);
        world.advance(model::Millis::from_secs(30));
        world.update(name, |spec| spec.task_template.force_update += 1);
        world.advance(model::Millis::from_secs(30));
        assert!(world.running(name).contains("m1"), "{}", world.show(name));
    }
    let become_server = |spec: &mut ServiceSpec| {
        spec.task_template.container_spec.get_or_insert_default().args.clear();
    };
    world.update("archiver", become_server);
    world.advance(model::Millis::from_secs(30));
    assert_eq!(world.running("archiver"), "");
}

#[test]
fn sidecar_that_is_idle_at_the_upgrade_runs_beside_its_database_later() {
    let mut world = with_sidecar("/archive.sh");
    world.update("archiver", |spec| spec.mode = ServiceMode::replicated(0));
    world.advance(model::Millis::from_secs(30));
    assert_eq!(named(&world, "beside its database"), "archiver");
    finalize(&mut world);
    world.update("archiver", |spec| spec.mode = ServiceMode::replicated(1));
    world.advance(model::Millis::from_secs(30));
    assert!(world.running("archiver").contains("m1"), "{}", world.show("archiver"));
}

#[test]
fn backup_keeps_sidecars_and_owners() {
    let mut world = with_sidecar("/archive.sh");
    finalize(&mut world);
    let mut saved = crate::backup::take(&world.state);
    let name = "shop_test_key".to_owned();
    saved
        .secrets
        .push(serde_json::from_value(json!({"Name": name, "Data": "eA=="})).expect("valid"));
    saved.records.push(BackupRecord::SecretOwner { name, stack: "shop_test".into() });
    saved.volumes.clear();
    let mut world = TestCluster::with_workers(0);
    let context = Context::simulated(world.now);
    let plan = restore(&world.state, &saved, RestoreMode::Refuse, Jobs::Leave, context);
    for batch in plan.expect("a plan").batches {
        assert!(world.entry(batch.into_batch()).responses.iter().all(Result::is_ok));
    }
    world.advance(model::Millis::from_secs(30));
    assert!(["db", "archiver"].iter().all(|it| world.running(it).contains("m1")));
    saved.records.reverse();
    assert_eq!(crate::backup::take(&world.state).records, saved.records);
}

#[test]
fn plan_names_each_service_whose_behaviour_changes_and_no_other() {
    let mut world = with_sidecar("postgres");
    world.create(&web(1));
    let logs = json!([{"Type": "bind", "Source": "/var/applogs", "Target": "/logs"}]);
    let container = json!({"Image": "app:1", "Mounts": logs});
    world.create(&json!({"Name": "app", "TaskTemplate": {"ContainerSpec": container}}).to_string());
    world.create(r#"{"Name": "cache", "TaskTemplate": {"ContainerSpec": {"Image": "redis:7"}}}"#);
    let logs =
        json!([{"Type": "bind", "Source": "/var/applogs", "Target": "/logs", "ReadOnly": true}]);
    let container = json!({"Image": "app:1", "Mounts": logs});
    world
        .create(&json!({"Name": "tail", "TaskTemplate": {"ContainerSpec": container}}).to_string());
    assert_eq!(named(&world, "only reads data"), "tail");
    assert_eq!(named(&world, "will wait for the other"), "archiver db");
    assert_eq!(named(&world, "keep its failover"), "app");
    assert_eq!(named(&world, "anonymous volume is kept"), "cache");
    assert!(!named(&world, "").contains("web"), "{:?}", behaviour_changes(&world.state));
    finalize(&mut world);
    assert_eq!(named(&world, ""), "");
}

#[test]
fn host_port_spreads_added_replicas_unless_they_are_databases() {
    for (image, expected) in [("app:1", 2), ("redis:7", 1)] {
        let mut world = TestCluster::with_workers(2);
        let mut spec = on_volume("app", "/data", json!({"Image": image}));
        let port = json!({"TargetPort": 80, "PublishedPort": 8080, "PublishMode": "host"});
        spec["EndpointSpec"] = json!({"Ports": [port]});
        world.create(&spec.to_string());
        world.advance(model::Millis::from_secs(30));
        world.update("app", |spec| spec.mode = ServiceMode::replicated(2));
        world.advance(model::Millis::from_secs(30));
        assert_eq!(world.running("app").matches(" running ").count(), expected, "{image}");
    }
}

#[test]
fn rollback_never_goes_to_what_a_takeover_has_written_for_a_while() {
    let mut world = TestCluster::with_workers(0);
    let mut spec: ServiceSpec = serde_json::from_str(&web(1)).expect("a spec");
    takeover::constraints(&mut spec).push(takeover::NOWHERE.to_owned());
    world.create(&json!(spec).to_string());
    for constraints in [vec![format!("{}other", takeover::PIN)], Vec::new()] {
        world.update("web", |spec| *takeover::constraints(spec) = constraints);
        world.advance(model::Millis::from_secs(30));
        world.change("web", ServiceChange::Rollback).expect_err("there is no previous spec");
    }
}
