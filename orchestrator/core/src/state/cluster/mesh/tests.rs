//! Tests of the mesh's steps, and of what follows from them for orders, tasks and status.

use model::FeatureLevel;
use model::object::NodeDescription;
use model::reason::{Objection, Reason};
use model::spec::NetworkSpec;
use model::wire::session::Capabilities;

use super::*;
use crate::command::{CommandError, Force};
use crate::diagnosis::status;
use crate::leader::LeaderState;
use crate::plan::PlanLimits;
use crate::test_kit::TestCluster;

const ON_W1: &str = r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web:1"},
    "Networks":[{"Target":"secret"}],"Placement":{"Constraints":["node.hostname==w1"]}}}"#;

fn mesh(world: &TestCluster) -> Mesh {
    world.state.mesh().expect("a mesh").clone()
}

fn set_scope(world: &mut TestCluster, scope: Option<EncryptionScope>) -> Result<(), CommandError> {
    let Cluster { meta, mut spec, .. } = Cluster::clone(world.state.cluster().expect("a cluster"));
    spec.network_encryption = scope.map(|scope| NetworkEncryption { scope, ..Default::default() });
    world.client(Command::update_cluster(meta.version, spec)).map(drop)
}

fn create_network(world: &mut TestCluster) -> NetworkId {
    let options = [("encrypted".to_owned(), String::new())].into();
    let spec = Box::new(NetworkSpec { name: "secret".into(), options, ..NetworkSpec::default() });
    world.client(Command::CreateNetwork { spec }).expect("created");
    world.state.network_named("secret").expect("there").id
}

/// The host's agent connects with a changed description.
fn describe(world: &mut TestCluster, host: &str, change: impl FnOnce(&mut NodeDescription)) {
    let node = world.node(host);
    let mut description = world.state.node(node).expect("joined").description.clone();
    change(&mut description);
    let mut leader = LeaderState::new(1, &world.state, world.now);
    let _ = leader.began(&world.state, (node, 1), description, Capabilities::CURRENT, world.now);
    for batch in leader.reports(&world.state, &PlanLimits::default()).batches {
        assert!(world.entry(batch).responses.iter().all(Result::is_ok));
    }
}

fn acknowledge(world: &mut TestCluster, host: &str, key: u8) {
    let order = mesh(world).order;
    let keys = order.generations().map(|generation| (generation, [key; 32])).collect();
    let report = MeshReport { step: order.step, keys, ..MeshReport::default() };
    describe(world, host, |description| description.mesh = Some(Box::new(report)));
}

/// Returns each step's phase, and whether anything is encrypted and enforced in it.
fn finish(world: &mut TestCluster) -> Vec<(MeshPhase, bool, bool)> {
    let mut steps = Vec::new();
    while let before @ Mesh { is_settled: false, .. } = mesh(world) {
        let MeshOrder { phase, encrypted, enforced, .. } = &before.order;
        steps.push((*phase, !encrypted.is_empty(), !enforced.is_empty()));
        acknowledge(world, "m1", 1);
        assert_eq!(mesh(world), before, "it waits for w1");
        acknowledge(world, "w1", 2);
        assert_ne!(mesh(world), before);
    }
    steps
}

fn encrypted_cluster() -> TestCluster {
    let mut world = TestCluster::with_workers(1);
    create_network(&mut world);
    finish(&mut world);
    world
}

fn problems(world: &TestCluster) -> String {
    let status = status::assess(&world.state, &Default::default(), &[], None, world.now);
    status.problems.into_iter().map(|problem| problem.summary).collect()
}

#[test]
fn encryption_goes_on_and_off_in_steps_that_accept_what_others_still_send() {
    use MeshPhase::{Checking, Steady};
    let mut world = TestCluster::with_workers(1);
    set_scope(&mut world, Some(EncryptionScope::All)).expect("set");
    let on = [
        (Steady, false, false),
        (Checking, false, false),
        (Steady, true, false),
        (Steady, true, true),
    ];
    assert_eq!(finish(&mut world), on);
    set_scope(&mut world, None).expect("an update by Docker's client");
    assert_eq!(finish(&mut world), []);
    set_scope(&mut world, Some(EncryptionScope::New)).expect("set");
    assert_eq!(finish(&mut world), [(Steady, true, false), (Steady, false, false)]);

    assert_eq!(world.state.mesh_maintenance(world.now), None);
    world.now = world.now + LINGER;
    world.propose(world.state.mesh_maintenance(world.now).expect("due")).expect("applied");
    assert!(world.state.mesh().is_none() && world.told("w1").mesh.is_empty());
}

#[test]
fn keys_older_than_the_period_are_rotated() {
    let mut world = encrypted_cluster();
    let generation = mesh(&world).order.generation;
    world.now = world.now + NetworkEncryption::default().rotation_period();
    world.propose(world.state.mesh_maintenance(world.now).expect("due")).expect("applied");
    assert_eq!(
        finish(&mut world),
        [(MeshPhase::Rotating, true, true), (MeshPhase::Steady, true, true)]
    );
    assert!(world.told("w1").mesh[&world.node("m1")].keys.keys().eq([&generation.next()]));
    assert_eq!(world.state.mesh_maintenance(world.now), None);
}

#[test]
fn task_of_an_encrypted_network_runs_only_on_a_node_with_a_key() {
    let mut world = TestCluster::with_workers(1);
    let network = create_network(&mut world);
    assert!(world.told("w1").enforces([network]), "from its first packet on");
    world.create(ON_W1);
    acknowledge(&mut world, "m1", 1);
    let waits = |world: &mut TestCluster| {
        world.settle();
        matches!(world.newest("web", 1).waiting, Some(Reason::NoSuitableNode { objections, .. })
            if objections.contains_key(&Objection::NoEncryption))
    };
    assert!(waits(&mut world));
    acknowledge(&mut world, "w1", 2);
    assert!(!waits(&mut world));
    describe(&mut world, "w1", |description| description.level = Some(FeatureLevel::V2));
    assert!(waits(&mut world));
    assert!(!world.told("m1").mesh.contains_key(&world.node("w1")));
    assert!(problems(&world).contains("w1 is too old to encrypt"));
}

#[test]
fn tasks_of_the_first_encrypted_network_spread_though_keys_come_one_by_one() {
    for mode in [r#"{"Replicated":{"Replicas":2}}"#, r#"{"Global":{}}"#] {
        let mut world = TestCluster::with_workers(1);
        create_network(&mut world);
        world.create(
            &ON_W1.replace(r#""node.hostname==w1"]}}"#, &format!(r#"]}}}},"Mode":{mode}"#)),
        );
        for (host, key) in [("m1", 1), ("w1", 2)] {
            acknowledge(&mut world, host, key);
            world.settle();
        }
        assert_eq!(world.spread("web"), [1, 1], "{mode}");
    }
}

#[test]
fn check_with_an_old_node_switches_nothing_and_can_be_withdrawn() {
    let mut world = TestCluster::with_workers(1);
    describe(&mut world, "w1", |description| description.level = Some(FeatureLevel::V2));
    set_scope(&mut world, Some(EncryptionScope::All)).expect("set");
    (0..3).for_each(|_| acknowledge(&mut world, "m1", 1));
    assert!(problems(&world).contains("before encryption is turned on waits for w1"));
    set_scope(&mut world, Some(EncryptionScope::New)).expect("set");
    acknowledge(&mut world, "m1", 1);
    assert!(mesh(&world).is_settled && mesh(&world).order.encrypted.is_empty());
}

#[test]
fn network_from_before_the_upgrade_is_named_until_it_is_encrypted() {
    let mut world = TestCluster::at_level(FeatureLevel::V2, 1);
    let network = create_network(&mut world);
    set_scope(&mut world, Some(EncryptionScope::Requested)).expect_err("not at this level");
    world.propose(Command::RaiseLevel { to: FeatureLevel::V3 }).expect("finalized");
    assert_eq!(world.state.mesh(), None);
    assert!(problems(&world).contains("secret asks for encryption"));
    for scope in [EncryptionScope::Requested, EncryptionScope::New] {
        set_scope(&mut world, Some(scope)).expect("set");
        finish(&mut world);
        assert!(world.told("w1").enforces([network]) && !world.told("w1").encrypts([]));
        assert!(!problems(&world).contains("encryption"));
    }
}

#[test]
fn key_of_a_node_outlasts_its_agents_restart_but_not_its_removal() {
    let mut world = encrypted_cluster();
    let id = world.node("w1");
    describe(&mut world, "w1", |description| description.mesh = None);
    assert_eq!(world.told("m1").mesh[&id].keys.len(), 1);
    world.client(Command::RemoveNode { id, force: Force::Yes }).expect("removed");
    assert!(!world.told("m1").mesh.contains_key(&id));
}

#[test]
fn key_that_another_node_has_is_not_passed_on() {
    let mut world = encrypted_cluster();
    acknowledge(&mut world, "w1", 1);
    assert!(world.told("m1").mesh[&world.node("w1")].keys.is_empty());
}
