//! Tests of the decisions about standalone containers.

use std::sync::Arc;

use model::object::{Reservation, Reservations, Revision};
use proptest::prelude::*;

use super::*;
use crate::net::names::tests::{NET_A, netns_client, orders};
use crate::net::names::{NameLookup, NameTable, VipSupport};

fn stored(orders: &mut Orders) -> &mut Reservations {
    &mut Arc::make_mut(&mut orders.networks.get_mut(&NET_A).expect("ordered").members).containers
}

fn address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 1, 0, 200 + number)
}

fn endpoint(address: Ipv4Addr) -> Endpoint {
    let container = AttachedContainer { dns_names: vec!["Cache".into()], ..Default::default() };
    Endpoint {
        network: NET_A,
        address,
        container,
        is_running: true,
        is_task: false,
        is_dangling: false,
    }
}

/// A leader, an agent and an engine whose steps interleave.
#[derive(Default)]
struct World {
    leader: Orders,
    received: Orders,
    /// Requests with their addresses, and whether the leader's answer has arrived.
    requests: Vec<(Ipv4Addr, bool)>,
    engine: Vec<Endpoint>,
    /// What a pass has read before it lists the engine.
    pass: Option<(Orders, InFlight)>,
    sent: Vec<AttachmentReport>,
}

impl World {
    fn reserve(&mut self, address: Ipv4Addr) {
        self.leader.fence.revision.0 += 1;
        let (node, revision) = (self.leader.node.id, self.leader.fence.revision);
        let all = stored(&mut self.leader);
        let container = all.remove(&address).and_then(|it| it.container);
        all.insert(address, Reservation { node, revision, mac: None, container });
    }

    fn deliver(&mut self, AttachmentReport { reserved, container }: AttachmentReport) {
        let all = stored(&mut self.leader);
        match all.get_mut(&reserved.address).filter(|it| it.revision == reserved.revision) {
            Some(known) if container.is_some() => known.container = container,
            Some(_) => drop(all.remove(&reserved.address)),
            None => {}
        }
    }

    fn step(&mut self, kind: u8, number: u8) {
        let index = usize::from(number);
        match kind {
            0 => {
                self.reserve(address(number));
                self.requests.push((address(number), false));
            }
            1..=3 if index < self.requests.len() => match self.requests.remove(index) {
                (address, false) => self.requests.push((address, true)),
                (address, true) => self.engine.push(endpoint(address)),
            },
            4 if index < self.engine.len() => drop(self.engine.remove(index)),
            5 => self.received = self.leader.clone(),
            6 | 7 => self.continue_pass(),
            // Reports arrive late, out of order and twice.
            8 | 9 => {
                if let Some(report) = self.sent.iter().rev().nth(index) {
                    self.deliver(report.clone());
                }
            }
            // The agent crashes.
            10 if number == 0 => (self.requests, self.pass) = (Vec::new(), None),
            _ => {}
        }
    }

    fn continue_pass(&mut self) {
        if let Some((orders, in_flight)) = self.pass.take() {
            return self.sent.extend(plan(&orders, &in_flight, &self.engine).reports);
        }
        let in_flight = InFlight {
            is_reserving: self.requests.iter().any(|it| !it.1),
            addresses: self.requests.iter().filter(|it| it.1).map(|it| (NET_A, it.0)).collect(),
            has_abandoned: false,
        };
        self.pass = Some((self.received.clone(), in_flight));
    }
}

proptest! {
    #[test]
    fn used_addresses_stay_reserved_and_others_are_released(steps in prop::collection::vec((0..11u8, 0..3u8), 0..200)) {
        let mut world = World { leader: orders(), ..World::default() };
        for (kind, number) in steps {
            world.step(kind, number);
            let all = stored(&mut world.leader);
            prop_assert!(world.engine.iter().all(|it| all.contains_key(&it.address)));
        }
        let idle = InFlight::default();
        for report in plan(&world.leader, &idle, &world.engine.clone()).reports {
            world.deliver(report);
        }
        prop_assert_eq!(plan(&world.leader, &idle, &world.engine), Plan::default());
        let used: BTreeSet<_> = world.engine.iter().map(|it| &it.address).collect();
        prop_assert!(stored(&mut world.leader).keys().eq(used));
    }
}

#[test]
fn abandoned_request_keeps_its_address_and_tasks_are_not_adopted() {
    let mut world = World { leader: orders(), ..World::default() };
    world.reserve(address(0));
    let engine = [endpoint(address(1)), Endpoint { is_task: true, ..endpoint(address(2)) }];
    let in_flight = InFlight { has_abandoned: true, ..InFlight::default() };
    let expected = Plan { adopt: vec![&engine[0]], ..Plan::default() };
    assert_eq!(plan(&world.leader, &in_flight, &engine), expected);
}

#[test]
fn shared_alias_avoids_nodes_that_are_down() {
    let mut new = orders();
    let (mut old, mut table) = (new.clone(), NameTable::new(&new));
    let mut expect = |new: &Orders, numbers: &[u8]| {
        table = table.after(&std::mem::replace(&mut old, new.clone()), new);
        let found = table.find(&netns_client(&[NET_A]), VipSupport::Work, "cache");
        assert_eq!(found, NameLookup::Addresses(numbers.iter().copied().map(address).collect()));
    };
    let peer = *new.peers.keys().find(|id| **id != new.node.id).expect("a peer");
    for (number, node) in [(0, new.node.id), (1, peer)] {
        let container = Some(endpoint(address(number)).container);
        let reservation = Reservation { node, revision: Revision(1), mac: None, container };
        stored(&mut new).insert(address(number), reservation);
    }
    expect(&new, &[0, 1]);
    new.peers.get_mut(&peer).expect("a peer").alive = false;
    expect(&new, &[0]);
    stored(&mut new).remove(&address(0));
    expect(&new, &[1]);
}
