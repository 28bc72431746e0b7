//! Tests of one node's paths, to a worker and a manager whose answers each test decides.

use std::sync::Arc;

use model::Id;
use model::object::Subnet;
use model::wire::mesh::{MeshMember, MeshPhase};
use model::wire::orders::Orders;

use super::data_port::Trials;
use super::*;
use crate::net::names::tests::{HERE, THERE, orders};
use crate::net::overlay::{self, Underlay};
use crate::net::routes::{BackendLocation, IngressRoutes};

const MTU: u32 = 1_420;
const WORKER: Ipv4Addr = Ipv4Addr::new(241, 0, 0, 2);
const OLD: Device = Device { generation: Generation(0), kind: DeviceKind::Direct };
const NEW: Device = Device { generation: Generation(1), ..OLD };
const RELAYED: Device = Device { kind: DeviceKind::Relayed, ..OLD };

fn with_mesh(phase: MeshPhase) -> Orders {
    let (mut orders, mut order) = (orders(), MeshOrder { phase, ..MeshOrder::default() });
    order.encrypted.everything = true;
    for (node, number) in [(HERE, 1), (THERE, 2), (NodeId(Id(999)), 3)] {
        let member = MeshMember {
            hostname: format!("h{number}"),
            address: Ipv4Addr::new(241, 0, 0, number),
            host: [192, 0, 2, number].into(),
            keys: order.generations().map(|generation| (generation, [number; 32])).collect(),
            is_relay: number == 3,
            alive: true,
        };
        orders.mesh.insert(node, Arc::new(member));
    }
    orders.cluster.mesh = Some(order);
    orders
}

struct Node {
    paths: Paths,
    now: Duration,
}

impl Node {
    fn new(phase: MeshPhase) -> Node {
        Node { paths: Paths::new(&with_mesh(phase), MTU, &[]), now: Duration::ZERO }
    }

    /// The manager answers every probe, and the worker those for which `answers` says so.
    fn run(&mut self, seconds: u32, mut answers: impl FnMut(Device, u32) -> bool) {
        for _ in 0..seconds * 4 {
            self.now += Duration::from_millis(250);
            for effect in self.paths.tick(self.now) {
                if let Effect::Send { device, to, probe } = effect
                    && (to != WORKER || answers(device, probe.size))
                {
                    let reply = Probe { is_reply: true, observed: None, ..probe };
                    self.paths.receive(device, to, reply, self.now + Duration::from_millis(80));
                }
            }
        }
    }

    #[track_caller]
    fn expect_route(&self, device: Device, mtu: u32) {
        let to = Subnet { address: WORKER, prefix: 32 };
        assert_eq!(self.paths.routes()[&to], Route::Through { device, mtu });
    }
}

#[test]
fn direct_path_that_fails_is_relayed_and_reported_until_it_is_back() {
    let mut node = Node::new(MeshPhase::Steady);
    node.run(2, |_, _| true);
    node.run(5, |device, _| device == RELAYED);
    node.expect_route(RELAYED, MTU);
    assert_eq!(node.paths.describe()[0].to_string(), "h2 relayed by h3, 80.0 ms, MTU 1370");
    node.run(20, |device, _| device == RELAYED);
    assert_eq!(node.paths.report(node.now).blocked, [THERE].into());
    node.run(5, |_, _| false);
    assert_eq!(node.paths.report(node.now).unreachable, [THERE].into());
    node.run(3, |_, _| true);
    node.expect_route(OLD, MTU);
    assert_eq!(node.paths.report(node.now), Default::default());
}

/// With 47 further workers.
fn large() -> Orders {
    let mut orders = with_mesh(MeshPhase::Steady);
    for number in 4..=50 {
        let mut member = MeshMember::clone(&orders.mesh[&THERE]);
        member.address = Ipv4Addr::new(241, 0, 0, number);
        orders.mesh.insert(NodeId(Id(1_000 + u128::from(number))), Arc::new(member));
    }
    orders
}

#[test]
fn large_cluster_probes_a_path_often_only_while_it_carries_traffic() {
    let mut node = Node { paths: Paths::new(&large(), MTU, &[]), now: Duration::ZERO };
    let (endpoint, mut sent) = (SocketAddr::from(([192, 0, 2, 2], 1)), 0);
    let mut probes = |node: &mut Node, seconds, traffic, works| {
        let mut count = 0;
        for _ in 0..seconds {
            sent += traffic;
            node.paths.observe(OLD, &[([2; 32], (Some(endpoint), sent))].into());
            node.run(1, |device, size| {
                (count, sent) = (count + 1, sent + u64::from(size) + 32);
                works || device == RELAYED
            });
        }
        count
    };
    probes(&mut node, 10, 0, true);
    assert_eq!(probes(&mut node, 60, 0, true), 3);
    assert_eq!(probes(&mut node, 60, 100, true), 30);
    probes(&mut node, 5, 100, false);
    node.expect_route(RELAYED, MTU);
}

#[test]
fn large_cluster_tries_its_data_ports_in_turns() {
    let (mut trials, orders) = (Trials::default(), large());
    run_trials(&mut trials, &orders, 0..30, true);
    let mut tried = Vec::new();
    for now in (30..230).map(Duration::from_secs) {
        let due = trials.due(&orders, Some(0), now);
        assert!(due.len() <= 6, "at {now:?}");
        due.iter().for_each(|it| trials.judge(it.node, true, now));
        tried.extend(due.iter().map(|it| it.node));
    }
    assert!(tried.len() < 60 && std::collections::BTreeSet::from_iter(tried).len() == 49);
}

#[test]
fn path_that_loses_some_probes_keeps_its_route_and_mtu() {
    let (mut node, mut count) = (Node::new(MeshPhase::Steady), 0..);
    for _ in 0..300 {
        node.run(1, |_, _| count.next().is_some_and(|count| count % 20 < 17));
        node.expect_route(OLD, MTU);
    }
}

#[test]
fn path_that_drops_large_packets_gets_a_lower_mtu_for_as_long() {
    let mut node = Node::new(MeshPhase::Steady);
    node.run(10, |_, size| size <= 1_300);
    node.expect_route(OLD, 1_280);
    node.run(3, |_, _| true);
    node.expect_route(OLD, MTU);
}

#[test]
fn check_and_rotation_with_one_port_closed_wait_and_keep_the_old_key() {
    for phase in [MeshPhase::Checking, MeshPhase::Rotating] {
        let mut node = Node::new(phase);
        node.run(20, |device, _| device != NEW);
        node.expect_route(OLD, MTU);
        assert!(!node.paths.is_ready());
        assert_eq!(node.paths.report(node.now).blocked, [THERE].into());
        node.run(3, |_, _| true);
        node.expect_route(NEW, MTU);
        assert!(node.paths.is_ready());
    }
}

#[test]
fn new_process_with_a_saved_path_uses_it_at_once() {
    let endpoint = SocketAddr::from(([198, 51, 100, 7], 40_000));
    let known = KnownPath { node: THERE, device: NEW, endpoint, is_selected: true };
    let mut node = Node {
        paths: Paths::new(&with_mesh(MeshPhase::Rotating), MTU, &[known]),
        now: Duration::ZERO,
    };
    let effects = node.paths.tick(node.now);
    assert!(effects.contains(&Effect::SetEndpoint { device: NEW, key: [2; 32], endpoint }));
    assert!(!effects.iter().any(|effect| matches!(effect, Effect::Reset { .. })));
    node.expect_route(NEW, MTU);
}

#[test]
fn node_without_a_key_gets_no_encrypted_traffic_at_any_address() {
    let destinations = |orders: &Orders| {
        let underlay = Underlay { local: [192, 0, 2, 1].into(), mtu: 1_500, port: 4_789 };
        let tunnels =
            overlay::desired(orders, &underlay).into_iter().flat_map(|it| it.remote.into_values());
        let targets = IngressRoutes::new(orders, &[]).ports.into_values().flat_map(|it| it.targets);
        let relays = targets.filter_map(|target| match target.place {
            BackendLocation::Node { address, .. } => Some(address),
            BackendLocation::Here(_) => None,
        });
        std::collections::BTreeSet::from_iter(tunnels.chain(relays))
    };
    let mut orders = with_mesh(MeshPhase::Steady);
    assert_eq!(destinations(&orders), [WORKER.into()].into());
    orders.mesh.remove(&THERE);
    assert!(destinations(&orders).is_empty());
}

#[test]
fn relay_forwards_between_nodes_and_never_between_aliases() {
    let address = |block, node| Ipv4Addr::new(241, block, 0, node);
    assert_eq!(relay::forward(address(0, 1), address(3, 2)), Some((address(3, 1), address(0, 2))));
    assert_eq!(relay::forward(address(4, 1), address(3, 2)), None);
    assert_eq!(relay::forward(address(0, 1), address(0, 3)), None);
}

/// Only the worker may fail.
fn run_trials(trials: &mut Trials, orders: &Orders, seconds: std::ops::Range<u64>, passes: bool) {
    let step = orders.cluster.mesh.as_ref().map(|it| it.step);
    for now in seconds.map(Duration::from_secs) {
        for trial in trials.due(orders, step, now) {
            trials.judge(trial.node, passes || trial.node != THERE, now);
        }
    }
}

#[test]
fn check_needs_an_open_data_port_and_the_switch_a_new_verdict() {
    let (mut trials, mut orders) = (Trials::default(), with_mesh(MeshPhase::Checking));
    run_trials(&mut trials, &orders, 0..20, false);
    assert!(!trials.findings().allow(&orders));
    run_trials(&mut trials, &orders, 20..25, true);
    assert!(trials.findings().allow(&orders));

    let order = orders.cluster.mesh.as_mut().expect("a mesh");
    (order.step, order.phase) = (1, MeshPhase::Steady);
    assert!(!trials.findings().allow(&orders));
    run_trials(&mut trials, &orders, 25..35, false);
    assert!(!trials.findings().allow(&orders) && trials.findings().silent.is_empty());
    run_trials(&mut trials, &orders, 35..40, false);
    assert!(trials.findings().allow(&orders));
    assert_eq!(trials.findings().silent, [THERE].into());
}

#[test]
fn tunnel_is_tried_inside_wireguard_and_outside_only_before_the_switch() {
    let destinations = |phase, everything| {
        let mut orders = with_mesh(phase);
        orders.cluster.mesh.as_mut().expect("a mesh").encrypted.everything = everything;
        let due = Trials::default().due(&orders, Some(0), Duration::ZERO);
        let probes = due.into_iter().flat_map(|it| [it.tunnel, it.control]).flatten();
        Vec::from_iter(probes.map(|it| it.underlay.to_string()))
    };
    assert_eq!(destinations(MeshPhase::Checking, false), ["241.0.0.2", "192.0.2.2"]);
    assert_eq!(destinations(MeshPhase::Steady, true), ["241.0.0.2"]);
    assert!(destinations(MeshPhase::Steady, false).is_empty());
}

#[test]
fn probe_that_cannot_be_sent_blames_no_node_and_passes_no_check() {
    for (phase, is_encrypted) in [(MeshPhase::Checking, false), (MeshPhase::Steady, true)] {
        let (mut trials, mut orders) = (Trials::default(), with_mesh(phase));
        orders.cluster.mesh.as_mut().expect("a mesh").encrypted.everything = is_encrypted;
        for now in (0..200).map(Duration::from_secs) {
            for trial in trials.due(&orders, Some(0), now) {
                trials.judge_by_relay(&trial, true, now);
            }
        }
        assert!(trials.findings().silent.is_empty());
        assert_eq!(trials.findings().allow(&orders), is_encrypted);
    }
}

#[test]
fn silent_data_port_is_blamed_on_a_filter_only_while_wireguard_works() {
    let mut node = Node::new(MeshPhase::Steady);
    node.paths.set_silent(&[THERE].into());
    for works in [true, false] {
        node.run(10, |_, _| works);
        let report = node.paths.report(node.now);
        assert_eq!(report.unreachable, [THERE].into());
        assert_eq!(report.filtered.contains(&THERE), works);
        assert_eq!(node.paths.describe()[0].filtered, works);
    }
    // After a cut, the port has yet to be tried again.
    for is_filtered in [false, true] {
        node.run(10, |_, _| true);
        assert_eq!(node.paths.report(node.now).filtered.contains(&THERE), is_filtered);
    }
}
