//! What changes are said to cost, and whether that comes true.

use model::api::Impact;
use model::api::ImpactKind::{
    self, DataLeftBehind, Degraded, Down, HeldByBudget, MajorityLost, RunningJob,
};
use model::spec::{Availability, LOCAL_VOLUMES_LABEL, NodeSpec, Role, ServiceMode, ServiceSpec};
use model::{FeatureLevel, Millis};
use serde_json::{Value, json};

use super::*;
use crate::diagnosis::impact::{of_drain, of_loss};
use crate::diagnosis::managers::Members;
use crate::test_kit::{SECOND, TestCluster, web};
use crate::volumes::shared_writers;

fn db(replicas: u64, volume: &str) -> Value {
    let mounts = json!([{"Type": "volume", "Source": volume, "Target": "/d"}]);
    json!({"Name": "db", "Mode": {"Replicated": {"Replicas": replicas}}, "TaskTemplate": {
        "ContainerSpec": {"Image": "db:1", "Mounts": mounts},
        "Placement": {"Constraints": ["node.role==worker"]}}})
}

fn cluster(workers: usize, spec: &Value) -> TestCluster {
    let mut world = TestCluster::with_workers(workers);
    world.create(&spec.to_string());
    world.settle();
    world
}

fn parsed(spec: Value) -> ServiceSpec {
    serde_json::from_value(spec).expect("a spec")
}

fn drain(node: &str) -> ProposedChange {
    let spec =
        NodeSpec { role: Role::Worker, availability: Availability::Drain, ..NodeSpec::default() };
    ProposedChange::UpdateNode { node: node.to_owned(), spec: Box::new(spec) }
}

fn update(spec: Value) -> ProposedChange {
    ProposedChange::UpdateService {
        service: "db".to_owned(),
        spec: Box::new(parsed(spec)),
        accept_data_loss: true,
    }
}

fn kinds(impacts: &[Impact]) -> Vec<ImpactKind> {
    impacts.iter().map(|impact| impact.kind).collect()
}

#[track_caller]
fn expect(world: &TestCluster, changes: Vec<ProposedChange>, expected: &[ImpactKind], text: &str) {
    let reply = preview(&world.state, changes, Context::simulated(world.now));
    assert_eq!(reply.refusal, None);
    assert_eq!(kinds(&reply.impacts), expected, "{reply:?}");
    assert!(format!("{reply:?}").contains(text), "{reply:?}");
}

#[test]
fn drain_names_only_the_service_that_stays_down() {
    let mut world = cluster(1, &db(1, "data"));
    world.create(&web(4));
    world.settle();
    expect(&world, vec![drain("w1")], &[Down], "volume data");
    world.drain("w1");
    world.advance(SECOND);
    let node = world.state.node(world.node("w1")).expect("there");
    assert_eq!(kinds(&of_drain(&world.state, node)), [Down]);
}

#[test]
fn drains_together_cost_the_majority_unless_a_budget_holds() {
    let mut spec = db(3, "data-{{.Task.Slot}}");
    let world = cluster(3, &spec);
    expect(&world, vec![drain("w1")], &[Degraded], "2 of 3");
    expect(&world, vec![drain("w1"), drain("w2")], &[MajorityLost], "1 of 3");
    spec["Labels"] = json!({"swarmctl.disruption-budget.max_unavailable": "1"});
    let world = cluster(3, &spec);
    expect(&world, vec![drain("w1"), drain("w2")], &[HeldByBudget, Degraded], "max_unavailable=2");
}

#[test]
fn drain_names_running_job() {
    let mut spec = db(1, "data");
    spec["Mode"] = json!({"ReplicatedJob": {}});
    expect(&cluster(1, &spec), vec![drain("w1")], &[RunningJob], "until it ends");
}

#[test]
fn promotion_against_constraint_and_leave_take_service_down() {
    let world = cluster(1, &db(1, "data"));
    let spec = Box::new(NodeSpec { role: Role::Manager, ..NodeSpec::default() });
    expect(&world, vec![ProposedChange::UpdateNode { node: "w1".into(), spec }], &[Down], "db");
    expect(
        &world,
        vec![ProposedChange::Leave { node: "w1".into() }],
        &[DataLeftBehind, Down],
        "w1",
    );
}

#[test]
fn update_names_data_left_behind() {
    let world = cluster(1, &db(1, "data"));
    expect(&world, vec![update(db(1, "other"))], &[DataLeftBehind], "mount volume data on w1");
    let mut moved = db(1, "data");
    moved["TaskTemplate"]["Placement"]["Constraints"] = json!(["node.role==manager"]);
    expect(&world, vec![update(moved.clone())], &[Down], "volume data");
    moved["Labels"] = json!({LOCAL_VOLUMES_LABEL: "move"});
    expect(&world, vec![update(moved)], &[DataLeftBehind], "leave behind volume data on w1");
}

#[test]
fn only_a_new_image_leaves_anonymous_volumes_behind() {
    for (volume, expected) in [("data", vec![]), ("", vec![DataLeftBehind])] {
        let mut spec = db(1, volume);
        let world = cluster(2, &spec);
        spec["TaskTemplate"]["ForceUpdate"] = json!(1);
        expect(&world, vec![update(spec.clone())], &[], "");
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!("db:2");
        expect(&world, vec![update(spec)], &expected, "");
    }
}

#[test]
fn scaling_down_names_only_data_that_no_replica_keeps() {
    for (volume, expected) in [("data", vec![]), ("d{{.Task.Slot}}", vec![DataLeftBehind])] {
        expect(&cluster(1, &db(2, volume)), vec![update(db(1, volume))], &expected, "");
    }
}

#[test]
fn node_with_only_copy_is_removed_only_by_force() {
    for (level, replicas) in
        [(FeatureLevel::V2, 1), (FeatureLevel::V2, 0), (FeatureLevel::V3, 1), (FeatureLevel::V3, 0)]
    {
        let mut world = TestCluster::at_level(level, 1);
        world.create(&db(1, "data").to_string());
        world.settle();
        world.update("db", |spec| spec.mode = ServiceMode::replicated(replicas));
        world.advance(SECOND);
        world.silence("w1");
        world.advance(Millis::from_secs(15));
        let remove = Command::RemoveNode { id: world.node("w1"), force: Force::No };
        let refusal = world.client(remove.clone()).expect_err("it has the data").to_string();
        assert!(refusal.contains("db (volume data)"), "{refusal}");
        let forced = vec![ProposedChange::RemoveNode { node: "w1".into(), force: true }];
        let reply = preview(&world.state, forced, Context::simulated(world.now));
        assert!(reply.refusal.is_none() && kinds(&reply.impacts).contains(&DataLeftBehind));
        world.remove("db");
        world.client(remove).expect("no service needs it");
    }
}

#[test]
fn several_writers_get_a_warning_unless_intended() {
    let state = TestCluster::with_workers(0).state;
    for (replicas, volume, order, exclusive, expected) in [
        (1, "data", "stop-first", "", None),
        (1, "data", "start-first", "", Some("at the same time")),
        (1, "data", "start-first", "true", Some("updates are stop-first")),
        (2, "data", "stop-first", "", Some("at the same time")),
        (2, "data", "stop-first", "true", Some("waits")),
        (2, "data", "start-first", "false", None),
        (2, "", "start-first", "", None),
        (2, "d{{.Task.Slot}}", "stop-first", "true", None),
        (2, "d{{.Task.Slot}}", "start-first", "", Some("start-first")),
    ] {
        let mut spec = db(replicas, volume);
        spec["UpdateConfig"] = json!({"Order": order});
        spec["TaskTemplate"]["ContainerSpec"]["Labels"] =
            json!({"swarmctl.exclusive./d": exclusive});
        let warnings = shared_writers::warnings(&state, &parsed(spec));
        assert_eq!(warnings.len(), usize::from(expected.is_some()), "{warnings:?}");
        assert!(expected.is_none_or(|text| warnings[0].contains(text)), "{warnings:?}");
    }
}

fn loss(world: &TestCluster, node: &str) -> model::api::NodeLoss {
    of_loss(&world.state, &Members::default(), world.node(node), world.now)
}

#[test]
fn loss_of_worker_stops_only_what_cannot_move() {
    let mut world = cluster(1, &db(1, "data"));
    world.create(&web(4));
    world.settle();
    let found = loss(&world, "w1");
    assert_eq!((found.loses_quorum, kinds(&found.impacts)), (false, vec![Down]), "{found:?}");
    assert_eq!((found.data[0].volume.as_str(), found.data[0].last_backup), ("data", None));
    let found = loss(&world, "m1");
    assert_eq!((found.loses_quorum, kinds(&found.impacts)), (true, vec![Degraded]), "{found:?}");
}

#[test]
fn second_loss_costs_the_majority() {
    let mut spec = db(3, "data-{{.Task.Slot}}");
    spec["TaskTemplate"]["Placement"] = json!({"MaxReplicas": 1});
    let mut world = cluster(2, &spec);
    for node in ["w1", "w2"] {
        world.edit_node(node, |it| it.role = Role::Manager);
    }
    let found = loss(&world, "w1");
    assert_eq!((found.loses_quorum, kinds(&found.impacts)), (false, vec![Degraded]));
    world.silence("w2");
    world.advance(Millis::from_secs(60));
    let found = loss(&world, "w1");
    assert_eq!((found.loses_quorum, kinds(&found.impacts)), (true, vec![MajorityLost]));
    assert!(loss(&world, "w2").is_down);
    let id = world.state.service_named("db").expect("there").id;
    let remedy = world.state.unplaced(id).find_map(|it| crate::volumes::remedy(&world.state, it));
    let remedy = remedy.expect("a remedy");
    assert!(remedy.contains("quorum") && !remedy.contains("=move"), "{remedy}");
}
