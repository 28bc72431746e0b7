//! Tests of the overlay: applying the changes to a model of the kernel yields the desired state.

use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::net::names::tests::{NET_A, orders};

fn underlay() -> Underlay {
    Underlay { local: "192.0.2.1".parse().expect("an address"), mtu: 1500, port: 4789 }
}

/// Does steps to a kernel as Linux would.
fn perform(kernel: &mut ObservedNetworks, steps: &[KernelChange]) {
    let id = |name: &str| name[2..].to_owned();
    for (next, step) in (100..).zip(steps) {
        match step.clone() {
            KernelChange::AddBridge { bridge, mac, mtu } => {
                let found = kernel.entry(id(&bridge)).or_default();
                assert!(found.bridge.is_none(), "added twice");
                found.bridge =
                    Some(ObservedLink { index: next, up: true, mtu, mac, ..Default::default() });
            }
            KernelChange::SetBridge { bridge, mac, mtu } => {
                let found = kernel.entry(id(&bridge)).or_default();
                let link = found.bridge.as_mut().expect("a bridge");
                (link.up, link.mac, link.mtu) = (true, mac, mtu);
            }
            KernelChange::AddAddress { bridge, address, .. } => {
                let found = kernel.entry(id(&bridge)).or_default();
                assert!(found.bridge.is_some());
                found.addresses.insert(address);
            }
            KernelChange::AddRoute { bridge, route, source } => {
                let found = kernel.entry(id(&bridge)).or_default();
                assert!(found.addresses.contains(&source));
                assert!(found.routes.insert(route), "added twice");
            }
            KernelChange::DeleteRoute { bridge, route } => {
                assert!(kernel.entry(id(&bridge)).or_default().routes.remove(&route));
            }
            KernelChange::AddVxlan { vxlan, vni, local, port, mtu, learning } => {
                let found = kernel.entry(id(&vxlan)).or_default();
                assert!(found.vxlan.is_none(), "added twice");
                let kind = LinkKind::Vxlan { vni, local: Some(local), port, learning };
                found.vxlan = Some(ObservedLink { index: next, mtu, kind, ..Default::default() });
            }
            KernelChange::SetSource { vxlan, local: new } => {
                let link = kernel.entry(id(&vxlan)).or_default().vxlan.as_mut().expect("a tunnel");
                let LinkKind::Vxlan { local, .. } = &mut link.kind else { panic!("no tunnel") };
                *local = Some(new.into());
            }
            KernelChange::Enslave { vxlan, mtu, .. } => {
                let found = kernel.entry(id(&vxlan)).or_default();
                let bridge = found.bridge.as_ref().expect("a bridge").index;
                let link = found.vxlan.as_mut().expect("a tunnel");
                (link.master, link.up, link.mtu) = (Some(bridge), true, mtu);
            }
            KernelChange::DeleteLink { name } => {
                let found = kernel.entry(id(&name)).or_default();
                if name.starts_with(BRIDGE_PREFIX) {
                    found.bridge = None;
                    found.addresses.clear();
                    found.routes.clear();
                    found.neighbours.clear();
                } else {
                    found.vxlan = None;
                    found.tunnel.clear();
                    found.flood.clear();
                }
                found.forward.clear();
            }
            KernelChange::SetRemote { bridge, address, node, .. } => {
                let found = kernel.entry(id(&bridge)).or_default();
                assert!(found.vxlan.as_ref().is_some_and(|link| link.master.is_some()));
                found.tunnel.insert(mac_of(address), node);
                found.forward.insert(mac_of(address));
                found.neighbours.insert(address, mac_of(address));
            }
            KernelChange::DeleteTunnel { vxlan, mac, .. } => {
                assert!(kernel.entry(id(&vxlan)).or_default().tunnel.remove(&mac).is_some());
            }
            KernelChange::DeleteForward { vxlan, mac } => {
                assert!(kernel.entry(id(&vxlan)).or_default().forward.remove(&mac));
            }
            KernelChange::DeleteNeighbour { bridge, address } => {
                let found = kernel.entry(id(&bridge)).or_default();
                assert!(found.neighbours.remove(&address).is_some());
            }
            KernelChange::AddFlood { vxlan, node } => {
                assert!(kernel.entry(id(&vxlan)).or_default().flood.insert(node));
            }
            KernelChange::DeleteFlood { vxlan, node } => {
                assert!(kernel.entry(id(&vxlan)).or_default().flood.remove(&node));
            }
        }
    }
    kernel.retain(|_, found| found.bridge.is_some() || found.vxlan.is_some());
}

/// Brings a model kernel to the desired state.
fn settle(kernel: &mut ObservedNetworks, segments: &[Segment]) {
    let steps = diff(segments, kernel, &underlay());
    perform(kernel, &steps);
}

#[test]
fn a_segment_follows_from_the_orders() {
    let orders = orders();
    let segments = desired(&orders, &underlay());
    let a = segments.iter().find(|s| s.network == NET_A).expect("the network");
    assert_eq!((a.bridge.as_str(), a.vxlan.as_str()), ("ob0000000a", "ov0000000a"));
    assert_eq!((a.mtu, a.prefix, a.learning), (1450, 24, false));
    let there: IpAddr = "192.0.2.2".parse().expect("an address");
    let expected =
        BTreeMap::from([(Ipv4Addr::new(10, 1, 0, 2), there), (Ipv4Addr::new(10, 1, 0, 11), there)]);
    assert_eq!(a.remote, expected);
    assert!(a.flood.is_empty());
}

#[test]
fn an_attachable_network_floods_and_learns_and_options_choose_the_mtu() {
    let mut orders = orders();
    let network = orders.networks.get_mut(&NET_A).expect("the network");
    network.attachable = true;
    network.options.insert(MTU_OPTION.into(), "1300".into());
    let segment = segment(&orders.networks[&NET_A], &orders, &underlay());
    assert!(segment.learning);
    assert_eq!(segment.mtu, 1300);
    assert_eq!(segment.flood.len(), 1);
}

#[test]
fn steps_lead_to_what_is_wanted_and_then_nothing_is_left_to_do() {
    let orders = orders();
    let segments = desired(&orders, &underlay());
    let mut kernel = ObservedNetworks::new();
    settle(&mut kernel, &segments);
    assert_eq!(diff(&segments, &kernel, &underlay()), []);
    assert_eq!(kernel.len(), 2);
    let steps = delete_all(&kernel);
    perform(&mut kernel, &steps);
    assert!(kernel.is_empty());
}

#[test]
fn a_bridge_made_again_by_others_gets_its_tunnel_back() {
    let segments = desired(&orders(), &underlay());
    let mut kernel = ObservedNetworks::new();
    settle(&mut kernel, &segments);
    let found = kernel.values_mut().next().expect("a network");
    found.bridge.as_mut().expect("a bridge").index = 7;
    found.vxlan.as_mut().expect("a tunnel").master = None;
    found.forward.clear();
    found.neighbours.clear();
    let steps = diff(&segments, &kernel, &underlay());
    assert!(matches!(steps[0], KernelChange::Enslave { .. }), "{steps:?}");
    perform(&mut kernel, &steps);
    assert_eq!(diff(&segments, &kernel, &underlay()), []);
}

#[test]
fn the_hosts_own_routes_name_only_containers_whose_ports_the_engine_publishes() {
    let mut orders = orders();
    let mut kernel = ObservedNetworks::new();
    settle(&mut kernel, &desired(&orders, &underlay()));
    let own = |kernel: &ObservedNetworks| -> Vec<String> {
        let routes = kernel.values().flat_map(|found| &found.routes);
        routes.filter(|route| route.table != Table::Overlay).map(|r| r.to.to_string()).collect()
    };
    assert_eq!(own(&kernel), [""; 0]);
    // An earlier build left the whole subnet there.
    let found = kernel.get_mut("0000000a").expect("the network");
    let to = "10.1.0.0/24".parse().expect("a subnet");
    found.routes.insert(OverlayRoute { table: Table::Main, to });
    // The kernel adds this one with the bridge's address.
    let to = Subnet { address: Ipv4Addr::new(10, 1, 0, 1), prefix: 32 };
    found.routes.insert(OverlayRoute { table: Table::Local, to });
    let task = orders.tasks.get_mut(&model::TaskId(model::Id(100))).expect("a task here");
    task.host_ports.push(model::spec::PortConfig::default());
    task.attachments.retain(|attachment| attachment.network == NET_A);
    settle(&mut kernel, &desired(&orders, &underlay()));
    assert_eq!(own(&kernel), ["10.1.0.10/32"]);
}

#[test]
fn host_reaches_tasks_while_a_plain_one_on_its_network_has_the_docker_socket() {
    let reached = |is_plain: bool, source: &str| {
        let mut orders = orders();
        let app = orders.tasks.get_mut(&model::TaskId(model::Id(100))).expect("a task here");
        app.labels.extend(is_plain.then(|| (DIALECT_LABEL.to_owned(), "compose".to_owned())));
        let mut proxy = app.clone();
        let container = Arc::make_mut(&mut proxy.spec).container_spec.get_or_insert_default();
        "host".clone_into(&mut container.engine.get_or_insert_default().network_mode);
        container.mounts.push(Mount { source: source.to_owned(), ..Mount::default() });
        (proxy.id, proxy.attachments) = (model::TaskId(model::Id(900)), Vec::new());
        orders.tasks.insert(proxy.id, proxy);
        segment(&orders.networks[&NET_A], &orders, &underlay()).published
    };
    assert_eq!(reached(true, "/var/run/docker.sock"), [Ipv4Addr::new(10, 1, 0, 10)].into());
    assert!(reached(true, "/config").is_empty());
    assert!(reached(false, "/var/run/docker.sock").is_empty());
}

#[test]
fn a_network_in_use_stays_until_its_last_container_has_gone() {
    let mut kernel = ObservedNetworks::new();
    settle(&mut kernel, &desired(&orders(), &underlay()));
    for found in kernel.values_mut() {
        found.other_ports = 1;
    }
    assert_eq!(diff(&[], &kernel, &underlay()), []);
    for found in kernel.values_mut() {
        found.other_ports = 0;
    }
    settle(&mut kernel, &[]);
    assert!(kernel.is_empty());
}

prop_compose! {
    fn any_segment()(
        id in 1u32..5,
        vni in 1u32..3,
        mtu in prop_oneof![Just(1450u32), Just(1300)],
        learning: bool,
        remote in proptest::collection::btree_map(2u8..12, 2u8..5, 0..8),
    ) -> Segment {
        let node = |last: u8| IpAddr::from([192, 0, 2, last]);
        let remote: BTreeMap<Ipv4Addr, IpAddr> = remote
            .into_iter()
            .map(|(last, n)| (Ipv4Addr::new(10, id as u8, 0, last), node(n)))
            .collect();
        Segment {
mesh_source: None,
            network: NetworkId(model::Id(u128::from(id))),
            bridge: format!("ob{id}"),
            vxlan: format!("ov{id}"),
            vni,
            mtu,
            gateway: Ipv4Addr::new(10, id as u8, 0, 1),
            prefix: 24,
            internal: false,
            learning,
            flood: if learning { remote.values().copied().collect() } else { BTreeSet::new() },
            published: remote.keys().copied().filter(|address| address.octets()[3] > 9).collect(),
            remote,
        }
    }
}

fn any_segments() -> impl Strategy<Value = Vec<Segment>> {
    proptest::collection::vec(any_segment(), 0..5).prop_map(|mut list| {
        list.sort_by(|a, b| a.bridge.cmp(&b.bridge));
        list.dedup_by(|a, b| a.bridge == b.bridge);
        list
    })
}

proptest! {
    #[test]
    fn changes_of_remote_addresses_need_no_look_at_the_kernel(old in any_segment(), other in any_segment()) {
        let new = [Segment { remote: other.remote, ..old.clone() }];
        let resized = [Segment { mtu: old.mtu + 1, ..old.clone() }];
        let (old, mut kernel) = ([old], ObservedNetworks::new());
        settle(&mut kernel, &old);
        perform(&mut kernel, &diff_remotes(&old, &new).expect("only remotes differ"));
        prop_assert_eq!(diff(&new, &kernel, &underlay()), vec![]);
        prop_assert_eq!((diff_remotes(&old, &resized), diff_remotes(&old, &[])), (None, None));
    }

    #[test]
    fn from_any_state_the_steps_lead_to_any_other(old in any_segments(), new in any_segments()) {
        let mut kernel = ObservedNetworks::new();
        settle(&mut kernel, &old);
        settle(&mut kernel, &new);
        let mut fresh = ObservedNetworks::new();
        settle(&mut fresh, &new);
        prop_assert_eq!(diff(&new, &kernel, &underlay()), vec![]);
        for (id, found) in &kernel {
            let other = &fresh[id];
            prop_assert_eq!(&found.tunnel, &other.tunnel);
            prop_assert_eq!(&found.forward, &other.forward);
            prop_assert_eq!(&found.neighbours, &other.neighbours);
            prop_assert_eq!(&found.flood, &other.flood);
            prop_assert_eq!(&found.routes, &other.routes);
        }
        prop_assert_eq!(kernel.len(), fresh.len());
    }
}
