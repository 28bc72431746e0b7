//! Services that a takeover of a Swarm creates on hold.

use crate::command::{Command, ServiceChange};
use crate::test_kit::{TestCluster, web};

fn held() -> TestCluster {
    let mut world = TestCluster::with_workers(2);
    let spec = serde_json::from_str(&web(2)).expect("a spec");
    world
        .client(Command::CreateService { spec, registry_auth: None, is_held: true })
        .expect("made");
    world.advance(model::Millis::from_secs(30));
    world
}

fn release(world: &mut TestCluster, hosts: &[&str]) {
    let id = world.state.service_named("web").expect("there").id;
    let nodes = hosts.iter().map(|it| world.node(it)).collect();
    world.client(Command::ReleaseService { id, nodes }).expect("released");
    world.settle();
}

#[test]
fn held_service_starts_on_the_chosen_nodes_and_leaves_no_spec_to_roll_back_to() {
    let mut world = held();
    assert_eq!(world.show("web"), "");
    release(&mut world, &["w2"]);
    assert_eq!(world.running("web").matches("w2").count(), 2, "{}", world.show("web"));
    release(&mut world, &[]);
    world.change("web", ServiceChange::Rollback).expect_err("there is no previous spec");
    // A repeated step of the takeover holds nothing anew.
    release(&mut world, &["w2"]);
    world.drain("w2");
    world.advance(model::Millis::from_secs(60));
    assert_eq!(world.running("web").matches(" running ").count(), 2, "{}", world.show("web"));
    assert!(!world.running("web").contains("w2"));
}

#[test]
fn update_ends_the_hold() {
    let mut world = held();
    super::scale(&mut world, 1);
    world.settle();
    assert_eq!(world.running("web").matches(" running ").count(), 1);
}
