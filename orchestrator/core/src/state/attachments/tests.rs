//! After every entry the test cluster checks that no address has two holders, and that the deltas
//! of each node add up to its orders.

use std::collections::BTreeMap;

use model::FeatureLevel;
use model::Millis;
use model::object::AttachedContainer;
use proptest::prelude::*;

use super::*;
use crate::command::{Command, Force};
use crate::test_kit::TestCluster;

const WEB: &str = r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web:1"},
    "Networks":[{"Target":"net"}]},"Mode":{"Replicated":{"Replicas":2}}}"#;

fn network(world: &mut TestCluster, attachable: bool) -> NetworkId {
    let spec = serde_json::json!({"Name": "net", "Attachable": attachable,
        "IPAM": {"Config": [{"Subnet": "10.9.0.0/27", "IPRange": "10.9.0.0/28"}]}});
    let spec = serde_json::from_value(spec).expect("a spec");
    world.client(Command::CreateNetwork { spec }).expect("created");
    world.state.network_named("net").expect("created").id
}

fn reserve(
    world: &mut TestCluster,
    node: NodeId,
    network: NetworkId,
    host: Option<u8>,
) -> Result<Reserved, CommandError> {
    let address = host.map(|host| Ipv4Addr::new(10, 9, 0, host));
    match world.propose(Command::ReserveAddress { node, network, address, mac: None })? {
        Response::Reserved(reserved) => Ok(reserved),
        other => panic!("{other:?}"),
    }
}

fn report(world: &mut TestCluster, node: NodeId, reserved: Reserved, name: Option<&str>) {
    let container = name.map(|name| AttachedContainer { name: name.into(), ..Default::default() });
    let reports = vec![AttachmentReport { reserved, container }];
    world.propose(Command::ReportAttachments { node, reports }).expect("accepted");
}

#[test]
fn reservation_needs_attachable_network_and_level_3() {
    for (level, attachable) in [(FeatureLevel::V3, false), (FeatureLevel::V2, true)] {
        let world = &mut TestCluster::at_level(level, 1);
        let (id, node) = (network(world, attachable), world.node("w1"));
        assert!(reserve(world, node, id, None).is_err());
    }
}

#[test]
fn attached_container_keeps_network_and_outlasts_silence() {
    let world = &mut TestCluster::with_workers(2);
    let (id, node, other) = (network(world, true), world.node("w1"), world.node("w2"));
    for host in [0, 1, 31, 32] {
        assert!(reserve(world, node, id, Some(host)).is_err(), "{host}");
    }
    let reserved = reserve(world, node, id, None).expect("free");
    report(world, node, reserved, Some("proxy"));
    let peer = reserve(world, other, id, None).expect("free");
    world.silence("w1");
    world.advance(Millis::from_secs(120));
    assert!(!world.told("w2").peers[&node].alive);
    report(world, other, peer, None);
    assert!(world.told("w2").networks.is_empty());
    let refusal = world.client(Command::RemoveNetwork { id }).expect_err("in use").to_string();
    assert!(refusal.contains("container proxy on w1"), "{refusal}");
    world.client(Command::RemoveNode { id: node, force: Force::No }).expect("down");
    world.client(Command::RemoveNetwork { id }).expect("unused");
    assert!(world.state.network(id).is_none());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn addresses_are_neither_shared_nor_leaked(steps in prop::collection::vec((0..20u8, 0..3usize, 0..33u8), 0..60)) {
        let world = &mut TestCluster::with_workers(2);
        let id = network(world, true);
        let free = world.state.free_addresses(id);
        let nodes = ["m1", "w1", "w2"].map(|name| world.node(name));
        world.create(WEB);
        let (mut held, mut history) = (BTreeMap::new(), Vec::new());
        for (kind, node, number) in steps {
            let node = nodes[node];
            let earlier: Option<Reserved> = history.iter().cycle().nth(number.into()).copied();
            match (kind, earlier) {
                (0..=8, _) => {
                    let host = (kind > 4).then_some(number);
                    let Ok(reserved) = reserve(world, node, id, host) else { continue };
                    prop_assert!(host.is_some() || reserved.address.octets()[3] < 16);
                    let old = held.insert(reserved.address, (node, reserved));
                    prop_assert!(old.is_none_or(|(owner, _)| owner == node && host.is_some()));
                    history.push(reserved);
                }
                // Often late, repeated, or from another node.
                (9..=15, Some(reserved)) => {
                    report(world, node, reserved, None);
                    held.retain(|_, it| *it != (node, reserved));
                }
                (16, Some(reserved)) => report(world, node, reserved, Some("named")),
                (17, _) if node == nodes[2] => {
                    let _ = world.client(Command::RemoveNode { id: node, force: Force::Yes });
                    held.retain(|_, it| it.0 != node);
                }
                _ => world.settle(),
            }
            let stored = &world.state.network(id).expect("exists").containers;
            prop_assert!(stored.keys().eq(held.keys()));
        }
        for (node, reserved) in held.into_values() {
            report(world, node, reserved, None);
        }
        world.remove("web");
        world.advance(Millis::from_secs(60));
        prop_assert_eq!(world.state.free_addresses(id), free);
    }
}
