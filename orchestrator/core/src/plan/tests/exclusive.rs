//! Tests of services with exclusive mounts.

use model::{Desired, Millis};
use serde_json::{Value, json};

use super::*;
use crate::command::{Command, ServiceChange};
use crate::diagnosis::describe;

const MYSQL: &str = "/var/lib/mysql";

fn service(name: &str, replicas: u64, source: &str, target: &str) -> Value {
    let mounts = json!([{"Type": "volume", "Source": source, "Target": target}]);
    let order = json!({"Parallelism": 1, "Order": "start-first"});
    json!({
        "Name": name,
        "TaskTemplate": {"ContainerSpec": {"Image": "db:1", "Mounts": mounts}},
        "Mode": {"Replicated": {"Replicas": replicas}},
        "UpdateConfig": order,
        "RollbackConfig": order,
    })
}

fn one_node_with(services: &[Value]) -> TestCluster {
    let mut world = TestCluster::with_workers(0);
    for spec in services {
        world.create(&spec.to_string());
        world.settle();
    }
    world
}

#[test]
fn start_first_update_and_rollback_stop_first() {
    let mut world = one_node_with(&[service("db", 1, "data-{{.Task.Slot}}", MYSQL)]);
    for is_rollback in [false, true] {
        let old = world.newest("db", 1).id;
        if is_rollback {
            world.change("db", ServiceChange::Rollback).expect("accepted");
        } else {
            world.update("db", image("db:2"));
        }
        world.round();
        assert_eq!(world.state.task(old).map(|task| task.desired), Some(Desired::Running));
        world.plan_once();
        assert_eq!(world.state.task(old).map(|task| task.desired), Some(Desired::Draining));
        assert_eq!(world.newest("db", 1).desired, Desired::Ready);
        world.advance(Millis::from_secs(30));
        assert_eq!(state_of(&world, "db"), RolloutState::Completed);
    }
}

#[test]
fn replicas_share_a_node_only_with_volumes_of_their_own() {
    for (source, running) in [("data", 1), ("data-{{.Task.Slot}}", 2)] {
        assert_eq!(one_node_with(&[service("db", 2, source, MYSQL)]).spread("db"), [running]);
    }
}

#[test]
fn second_database_waits_with_a_reason_and_sidecar_runs() {
    let services = [("db", MYSQL), ("other", MYSQL), ("backup", "/source")];
    let mut world = one_node_with(&services.map(|(name, target)| service(name, 1, "data", target)));
    world.expect("backup", "1 running m1");
    let task = world.newest("other", 1);
    let why = describe::why(&world.state, &task, task.waiting.as_ref().expect("a reason"));
    assert!(why.contains("exclusive volume data"), "{why}");
    world.remove("db");
    world.settle();
    world.expect("other", "1 running m1");
}

#[test]
fn canary_and_wrong_declarations_are_refused() {
    let canary = json!({"swarmctl.canary.steps": "10", "swarmctl.route.host": "db.test", "swarmctl.route.port": "80"});
    for (of_service, of_container, expected) in [
        (canary, json!({"swarmctl.exclusive./d": "true"}), "which is exclusive"),
        (json!({"swarmctl.exclusive./d": "true"}), json!({}), "it is a container label"),
        (json!({}), json!({"swarmctl.exclusive./d": "yes"}), "expected true or false"),
        (json!({}), json!({"swarmctl.exclusive./e": "true"}), "nothing is mounted there"),
    ] {
        let mut spec = service("db", 1, "data", "/d");
        spec["Labels"] = of_service;
        spec["TaskTemplate"]["ContainerSpec"]["Labels"] = of_container;
        let spec = serde_json::from_value(spec).expect("a spec");
        let answer = one_node_with(&[]).client(Command::CreateService {
            spec,
            registry_auth: None,
            is_held: false,
        });
        let error = answer.expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}
