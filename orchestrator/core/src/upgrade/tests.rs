//! Tests of feature levels: each level's rules, the gates, and finalizing.

use model::object::{NodeState, Revision, Slot};
use model::spec::Role;
use model::{Desired, Millis};
use serde_json::{Value, json};

use super::*;
use crate::command::{Batch, CreateTask, Entry, Force};
use crate::state::Digester;
use crate::test_kit::{TestCluster, web};

const LEVELS: [FeatureLevel; 4] =
    [FeatureLevel::V1, FeatureLevel::V2, FeatureLevel::V3, FeatureLevel::V4];

fn create(labels: Value, mut container: Value) -> Command {
    container["Image"] = "web:1".into();
    let spec =
        json!({"Name": "web", "Labels": labels, "TaskTemplate": {"ContainerSpec": container}});
    Command::CreateService {
        spec: serde_json::from_value(spec).expect("a spec"),
        registry_auth: None,
        is_held: false,
    }
}

fn install(world: &mut TestCluster, host: &str, level: FeatureLevel) {
    let node = world.node(host);
    let known = world.state.node(node).expect("joined").description.clone();
    let description = Box::new(NodeDescription { level: Some(level), ..known });
    world.propose(Command::DescribeNode { node, description }).expect("described");
}

fn set_status(world: &mut TestCluster, host: &str, state: NodeState, back_within: Option<Millis>) {
    let (node, message) = (world.node(host), String::new());
    world.propose(Command::NodeStatus { node, state, message, back_within }).expect("set");
}

#[test]
fn apply_validates_by_the_rules_of_each_level() {
    for (command, accepted) in [
        (
            create(json!({}), json!({"Hostname": "{{.Node.ID}}".repeat(6)})),
            [false, true, true, true],
        ),
        (create(json!({"swarmctl.local-volumes": "x"}), json!({})), [true, false, true, true]),
        (create(json!({}), json!({"StopGracePeriod": -1})), [false, false, true, true]),
        (create(json!({}), json!({"Secrets": [{"SecretName": "gone"}]})), [false; 4]),
    ] {
        let apply = |level| TestCluster::at_level(level, 0).propose(command.clone()).is_ok();
        assert_eq!(LEVELS.map(apply), accepted, "{command:?}");
    }
}

#[test]
fn unknown_manager_is_removable_from_level_2() {
    let remove = |level| {
        let mut world = TestCluster::at_level(level, 1);
        world.edit_node("w1", |spec| spec.role = Role::Manager);
        set_status(&mut world, "w1", NodeState::Unknown, None);
        let commands = vec![Command::RemoveNode { id: world.node("w1"), force: Force::Yes }];
        let entry = world.state.entry(world.now, Batch { commands, base: None });
        world.state.apply(Revision(1_000), &entry).responses[0].is_ok()
    };
    assert_eq!(LEVELS.map(remove), [false, true, true, true]);
}

#[test]
fn absent_node_takes_a_task_only_at_level_1() {
    let assign = |level| {
        let mut world = TestCluster::at_level(level, 1);
        let service = world.create(&web(1));
        set_status(&mut world, "w1", NodeState::Ready, Some(Millis(60_000)));
        let task = CreateTask {
            service,
            slot: Slot::Replica(1),
            template: world.state.service(service).expect("created").template,
            job_iteration: 0,
            node: Some(world.node("w1")),
            desired: Desired::Running,
            not_before: None,
            restarts: Default::default(),
            waiting: None,
            beside: None,
            is_standby: false,
            is_staged: false,
        };
        world.propose(Command::CreateTask(Box::new(task))).is_ok()
    };
    assert_eq!(LEVELS.map(assign), [true, false, false, false]);
}

#[test]
fn new_feature_is_refused_with_the_old_host_until_finalized() {
    let mut world = TestCluster::at_level(FeatureLevel::V1, 0);
    let probed = create(json!({}), json!({"Labels": {"swarmctl.probe.readiness.tcp": "80"}}));
    install(&mut world, "m1", FeatureLevel::V1);
    let refusal = world.client(probed.clone()).expect_err("too early").to_string();
    assert!(refusal.starts_with("probes: ") && refusal.contains("upgrade m1, then"), "{refusal}");
    install(&mut world, "m1", FeatureLevel::LATEST);
    world.client(probed.clone()).expect_err("not finalized");
    world.propose(Command::RaiseLevel { to: FeatureLevel::LATEST }).expect("raised");
    world.client(probed).expect("available");
}

#[test]
fn finalize_needs_every_manager_upgraded_and_equal() {
    let mut world = TestCluster::at_level(FeatureLevel::V2, 2);
    world.edit_node("w1", |spec| spec.role = Role::Manager);
    install(&mut world, "w2", FeatureLevel::V1);
    let (m1, w1) = (world.node("m1"), world.node("w1"));
    let states = |of_w1: Option<StateComparison>| -> ManagerStates {
        let all = of_w1.map(|it| (w1, it)).into_iter().chain([(m1, StateComparison::Equal)]);
        all.map(|(id, comparison)| (id, ManagerState { comparison, ..Default::default() }))
            .collect()
    };
    for (comparison, expected) in [
        (None, "w1 does not answer"),
        (Some(StateComparison::TooOld), "w1 runs an older version"),
        (Some(StateComparison::Different), "state of w1 differs"),
    ] {
        let refusal = finalize(&world.state, &states(comparison)).expect_err(expected).to_string();
        assert!(refusal.contains(expected), "{refusal}");
    }
    let command = finalize(&world.state, &states(Some(StateComparison::Equal)));
    world.propose(command.expect("an old worker is no obstacle").expect("due")).expect("raised");
    assert_eq!(world.state.level(), FeatureLevel::LATEST);
    assert_eq!(finalize(&world.state, &states(None)), Ok(None));
}

#[test]
fn leader_in_the_minority_overwrites_no_object() {
    use StateComparison::{Different, Equal, TooOld};
    for (level, comparisons, expected) in [
        (FeatureLevel::V1, [Equal, Equal, Different], Some(ResyncScope::Everything)),
        (FeatureLevel::V2, [Equal, Different, Different], Some(ResyncScope::Reports)),
        (FeatureLevel::V2, [Equal, Different, TooOld], Some(ResyncScope::Reports)),
        (FeatureLevel::V3, [Equal, Equal, Different], None),
    ] {
        let states =
            comparisons.map(|comparison| ManagerState { comparison, ..Default::default() });
        let managers = (0..).map(|number| NodeId(model::Id(number))).zip(states).collect();
        assert_eq!(automatic_resync(&State::empty(level), &managers), expected, "{comparisons:?}");
    }
}

#[test]
fn manager_below_the_level_blocks_its_features_and_is_a_problem() {
    let mut world = TestCluster::at_level(FeatureLevel::V2, 0);
    install(&mut world, "m1", FeatureLevel::V1);
    world
        .client(create(json!({}), json!({"Hostname": "{{.Node.ID}}".repeat(6)})))
        .expect_err("m1 would refuse it");
    let status =
        crate::diagnosis::status::assess(&world.state, &Default::default(), &[], None, world.now);
    assert!(status.problems[0].summary.contains("m1 is too old"), "{status:?}");
}

#[test]
fn label_stored_at_level_1_blocks_no_update_after_finalize() {
    let mut world = TestCluster::at_level(FeatureLevel::V1, 0);
    world.client(create(json!({"swarmctl.node-timeout": "x"}), json!({}))).expect("ignored");
    world.propose(Command::RaiseLevel { to: FeatureLevel::V3 }).expect("raised");
    world.update("web", |spec| spec.task_template.force_update += 1);
    world.update("web", |spec| spec.labels.clear());
    world.change("web", crate::command::ServiceChange::Rollback).expect("it was stored");
}

#[test]
fn old_worker_is_not_promoted() {
    let mut world = TestCluster::with_workers(1);
    install(&mut world, "w1", FeatureLevel::V2);
    let node = world.state.node(world.node("w1")).expect("joined").clone();
    let mut spec = Box::new(node.spec.clone());
    spec.role = Role::Manager;
    let refusal =
        world.client(Command::UpdateNode { id: node.id, version: node.meta.version, spec });
    assert!(refusal.expect_err("too old").to_string().contains("upgrade w1"));
}

#[test]
fn probed_task_waits_for_an_upgraded_agent() {
    let mut world = TestCluster::with_workers(1);
    ["m1", "w1"].into_iter().for_each(|host| install(&mut world, host, FeatureLevel::V1));
    let probed = create(json!({}), json!({"Labels": {"swarmctl.probe.readiness.tcp": "80"}}));
    world.client(probed).expect("created");
    world.settle();
    assert_eq!(world.newest("web", 1).node, None);
    install(&mut world, "w1", FeatureLevel::V2);
    world.settle();
    assert_eq!(world.newest("web", 1).node, Some(world.node("w1")));
}

#[test]
fn node_of_level_3_keeps_the_features_of_level_3() {
    for level in [FeatureLevel::V3, FeatureLevel::LATEST] {
        let mut world = TestCluster::at_level(level, 1);
        let proxied = create(json!({model::routing::INTERNAL_PORT_LABEL: "80"}), json!({}));
        install(&mut world, "w1", FeatureLevel::V2);
        let refusal = world.client(proxied.clone()).expect_err("w1 is too old").to_string();
        assert!(refusal.contains("upgrade w1"), "{refusal}");
        install(&mut world, "w1", FeatureLevel::V3);
        world.client(proxied).expect("0.2.0 has it");
        assert_eq!(world.state.old_nodes().count(), 0);
    }
}

#[test]
fn entry_overtaken_by_finalize_does_nothing() {
    for level in [FeatureLevel::V2, FeatureLevel::V3] {
        let mut world = TestCluster::at_level(level, 0);
        let batch = Batch { commands: vec![create(json!({}), json!({}))], base: None };
        let late = world.state.entry(world.now, batch);
        world.propose(Command::RaiseLevel { to: FeatureLevel::LATEST }).expect("raised");
        let applied = world.state.apply(Revision(1_000), &late);
        assert!(world.state.has_overtaken(level, &applied));
        assert_eq!(world.state.services().count(), 0);
    }
}

#[test]
fn data_of_a_future_level_is_unreadable() {
    let next = FeatureLevel::LATEST.0 + 1;
    for entry in [
        json!({"at": 1, "level": next, "batch": {"commands": []}}),
        json!({"at": 1, "batch": {"commands": [{"raise_level": {"to": next}}]}}),
    ] {
        let error = serde_json::from_value::<Entry>(entry).expect_err("too new");
        assert!(error.to_string().contains("upgrade this host"), "{error}");
    }
    State::from_bytes(&State::empty(FeatureLevel(next)).to_bytes()).expect_err("too new");
}

#[test]
fn differing_spec_changes_the_digest_and_is_named() {
    let [one, other] = [1, 2].map(|replicas| {
        let mut world = TestCluster::with_workers(1);
        world.create(&web(replicas));
        world.state
    });
    let mut digester = Digester::default();
    let first = digester.digest(&one);
    assert_ne!(digester.digest(&other), first);
    assert_eq!(digester.digest(&one), first);
    assert_eq!(one.differences(&other), ["service web".to_owned()].into());
}
