//! Deltas add up, alone and merged.

use super::*;
use crate::object::{Revision, Subnet};
use crate::spec::Labels;

fn orders(revision: u64, peers: &[(u128, &str)]) -> Orders {
    let peer = |(id, hostname): &(u128, &str)| {
        let hostname = (*hostname).to_owned();
        let order = PeerOrder { hostname, address: String::new(), alive: true };
        (NodeId(crate::Id(*id)), order)
    };
    Orders {
        fence: Fence { term: 1, revision: Revision(revision) },
        peers: peers.iter().map(peer).collect(),
        ..Orders::default()
    }
}

fn network(addresses: &[(u8, u128)]) -> NetworkOrder {
    let at = |last: &u8| Ipv4Addr::new(10, 0, 0, *last);
    let tasks = addresses.iter().map(|(last, node)| (at(last), NodeId(crate::Id(*node))));
    NetworkOrder {
        id: NetworkId(crate::Id(9)),
        name: "net".to_owned(),
        vni: 7,
        subnet: Subnet { address: at(&0), prefix: 24 },
        gateway: at(&1),
        internal: false,
        attachable: false,
        encrypted: false,
        options: Labels::new(),
        labels: Labels::new(),
        members: Arc::new(NetworkMembers {
            tasks: tasks.collect(),
            gateways: OrdMap::new(),
            containers: OrdMap::new(),
        }),
    }
}

#[test]
fn of_a_network_only_the_members_that_changed_are_told_and_deltas_of_them_add_up() {
    let with = |revision: u64, network: Option<NetworkOrder>| Orders {
        networks: network.into_iter().map(|n| (n.id, n)).collect(),
        ..orders(revision, &[])
    };
    let renamed = NetworkOrder { name: "other".to_owned(), ..network(&[(4, 1)]) };
    let all = [
        with(1, Some(network(&[(2, 1), (3, 2)]))),
        with(2, Some(network(&[(3, 1), (4, 2)]))),
        with(3, Some(network(&[(2, 2), (4, 2)]))),
        with(4, Some(renamed)),
        with(5, None),
        with(6, Some(network(&[(5, 1)]))),
        with(7, Some(network(&[(5, 1), (6, 1)]))),
    ];
    let small = all[0].delta_to(&all[1]);
    assert!(small.networks.is_empty() && small.members.len() == 1, "{small:?}");
    let steps: Vec<OrdersDelta> = all.windows(2).map(|two| two[0].delta_to(&two[1])).collect();
    assert_add_up(&all, &steps);
}

/// Every run of steps, merged into one, leads from its first orders to its last.
fn assert_add_up(all: &[Orders], steps: &[OrdersDelta]) {
    for from in 0..all.len() {
        for to in from + 1..all.len() {
            let mut whole = steps[from].clone();
            for step in &steps[from + 1..to] {
                whole = whole.then(step.clone()).expect("they follow on each other");
            }
            let mut taken = all[from].clone();
            taken.take(whole).expect("it starts there");
            assert_eq!(taken, all[to], "{from} to {to}");
        }
    }
}

#[test]
fn changes_of_backends_add_up_also_across_a_replaced_service() {
    let id = ServiceId(crate::Id(9));
    let service = |name: &str, tasks: &[u128]| {
        let backend =
            serde_json::json!({"node": NodeId::default(), "slot": {"replica": 1}, "addresses": {}});
        let backends: BTreeMap<_, _> = tasks.iter().map(|n| (crate::Id(*n), &backend)).collect();
        let order = serde_json::json!({
            "id": id, "name": name, "dnsrr": false, "networks": {}, "ports": [], "backends": backends,
        });
        Arc::new(serde_json::from_value::<ServiceOrder>(order).expect("an order"))
    };
    let all = [("a", &[1, 2][..]), ("a", &[2, 3]), ("a", &[1]), ("b", &[1, 4]), ("b", &[5])];
    let all: Vec<Orders> = (0..)
        .zip(all)
        .map(|(revision, (name, tasks))| Orders {
            services: BTreeMap::from([(id, service(name, tasks))]),
            ..orders(revision, &[])
        })
        .collect();
    let step = |two: &[Orders]| {
        let mut delta = two[0].delta_to(&two[1]);
        if let Some(change) = BackendsDelta::between(&two[0].services[&id], &two[1].services[&id]) {
            delta.services = MapDelta::default();
            delta.backends.insert(id, Arc::new(change));
        }
        delta
    };
    let steps: Vec<OrdersDelta> = all.windows(2).map(step).collect();
    assert_eq!(steps.iter().map(|step| step.backends.len()).collect::<Vec<_>>(), [1, 1, 0, 1]);
    assert_add_up(&all, &steps);
}

/// Comparing persistent maps skips the nodes that they share.
#[test]
fn one_changed_entry_is_found_anywhere_in_a_large_copy() {
    let old: OrdMap<u32, u32> = (0..1_000_u32).map(|n| (n * 2, n)).collect();
    for key in old.keys() {
        for new in [old.update(*key, u32::MAX), old.without(key).update(key + 1, 0)] {
            assert!(old != new, "{key}");
            let (delta, mut patched) = (MapDelta::between(&old, &new), old.clone());
            assert_eq!((delta.set.len(), delta.overwritten(&old).count()), (1, 1));
            delta.apply_to(&mut patched);
            assert!(patched.iter().eq(&new), "{key}");
        }
    }
}

#[test]
fn two_deltas_in_one_do_what_both_do() {
    let first = orders(1, &[(1, "a"), (2, "b")]);
    let second = orders(2, &[(2, "c"), (3, "d")]);
    let third = orders(3, &[(1, "e"), (3, "d")]);
    let both = first
        .delta_to(&second)
        .then(second.delta_to(&third))
        .expect("the second starts where the first ends");
    let mut taken = first.clone();
    taken.take(both).expect("it starts at the first");
    assert_eq!(taken, third);
    assert!(first.delta_to(&second).then(first.delta_to(&third)).is_err());
}
