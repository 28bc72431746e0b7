//! Chooses default address pools and subnets for a cluster's networks.
//!
//! Containers on a range that hosts use themselves do not reach those hosts. So the default pools keep clear of
//! what the first host uses, and new networks of what any host uses.

use std::net::Ipv4Addr;

use model::object::Subnet;
use model::spec::{Ipam, IpamConfig, NetworkSpec};

use super::cluster::DEFAULT_POOLS;
use crate::State;

/// Private ranges besides [`DEFAULT_POOLS`], for hosts that use all of that.
const OTHER_RANGES: &[&str] = &["172.16.0.0/12", "192.168.0.0/16"];
/// A host's neighbours are expected in the range of this size around its own subnet.
const NEIGHBOURHOOD: u8 = 16;

/// The default address pools of a cluster whose first host uses these subnets; empty when it uses every
/// private range.
#[must_use]
pub fn clear_pools(used: &[Subnet]) -> Vec<Subnet> {
    let used: Vec<Subnet> = used.iter().map(|subnet| around(*subnet)).collect();
    let ranges = DEFAULT_POOLS.iter().chain(OTHER_RANGES).filter_map(|range| range.parse().ok());
    let mut clear = ranges.map(|range| without(range, &used));
    clear.find(|pools| !pools.is_empty()).unwrap_or_default()
}

/// Picks a subnet for a new network if the next one in the pools would overlap a host range.
///
/// The choice is part of the command: replicas that know nothing of hosts' subnets get the same result.
#[must_use]
pub fn keep_clear(state: &State, mut spec: NetworkSpec) -> NetworkSpec {
    let config = spec.ipam.as_ref().and_then(|ipam| ipam.config.first());
    if spec.ingress || config.is_some_and(|config| !config.subnet.is_empty()) {
        return spec;
    }
    let Some(size) = state.cluster().map(|cluster| cluster.subnet_size) else { return spec };
    let known = state.nodes().flat_map(|node| &node.description.subnets);
    let known: Vec<Subnet> = known.copied().collect();
    let used: Vec<Subnet> = known.iter().map(|subnet| around(*subnet)).collect();
    let next = state.next_subnet(size, &[]);
    if next.is_none_or(|(next, _)| !used.iter().any(|subnet| subnet.overlaps(next))) {
        return spec;
    }
    // A small pool may be entirely inside the hosts' neighbourhood.
    let clear = state.next_subnet(size, &used).or_else(|| state.next_subnet(size, &known));
    if let Some((clear, _)) = clear {
        let ipam = spec.ipam.get_or_insert_with(Ipam::default);
        ipam.config = vec![IpamConfig { subnet: clear.to_string(), ..IpamConfig::default() }];
    }
    spec
}

fn around(subnet: Subnet) -> Subnet {
    let prefix = subnet.prefix.min(NEIGHBOURHOOD);
    let mask = u32::MAX.checked_shl(32 - u32::from(prefix)).unwrap_or(0);
    Subnet { address: Ipv4Addr::from(u32::from(subnet.address) & mask), prefix }
}

/// The fewest subnets that make up `range` without `used`, in the order of their addresses.
fn without(range: Subnet, used: &[Subnet]) -> Vec<Subnet> {
    let inside: Vec<Subnet> = used.iter().copied().filter(|u| u.overlaps(range)).collect();
    if inside.is_empty() {
        return vec![range];
    }
    if range.prefix >= NEIGHBOURHOOD || inside.iter().any(|u| u.prefix <= range.prefix) {
        return Vec::new();
    }
    let prefix = range.prefix + 1;
    let upper = u32::from(range.address) | 1 << (32 - u32::from(prefix));
    let halves = [range.address, Ipv4Addr::from(upper)];
    halves.into_iter().flat_map(|address| without(Subnet { address, prefix }, &inside)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::test_kit::TestCluster;

    fn clear(used: &[&str]) -> Vec<String> {
        let used: Vec<Subnet> = used.iter().map(|text| text.parse().expect("a subnet")).collect();
        clear_pools(&used).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn the_default_keeps_clear_of_the_hosts_own_networks() {
        assert_eq!(clear(&[]), ["10.0.0.0/8"]);
        assert_eq!(clear(&["192.168.1.0/24", "172.17.0.0/16"]), ["10.0.0.0/8"]);
        assert_eq!(
            clear(&["10.0.0.0/24"]),
            [
                "10.1.0.0/16",
                "10.2.0.0/15",
                "10.4.0.0/14",
                "10.8.0.0/13",
                "10.16.0.0/12",
                "10.32.0.0/11",
                "10.64.0.0/10",
                "10.128.0.0/9"
            ]
        );
        assert_eq!(
            clear(&["10.0.0.0/9", "10.129.3.0/24"])[..2],
            ["10.128.0.0/16", "10.130.0.0/15"]
        );
    }

    #[test]
    fn new_networks_keep_clear_of_every_hosts_ranges() {
        let mut world = TestCluster::with_workers(1);
        let asked = NetworkSpec { name: "back".into(), ..NetworkSpec::default() };
        assert_eq!(keep_clear(&world.state, asked.clone()), asked, "nothing is in the way");
        let node = world.node("w1");
        let mut description = world.state.node(node).expect("a node").description.clone();
        description.subnets = vec!["10.1.7.0/24".parse().expect("a subnet")];
        let description = Box::new(description);
        world.client(Command::DescribeNode { node, description }).expect("described");
        let subnet = |spec: &NetworkSpec| spec.ipam.as_ref().map(|i| i.config[0].subnet.clone());
        let clear = keep_clear(&world.state, asked.clone());
        assert_eq!(subnet(&clear).as_deref(), Some("10.2.0.0/20"));
        assert_eq!(keep_clear(&world.state, clear.clone()), clear, "what is named stays");
        world.client(Command::CreateNetwork { spec: Box::new(clear) }).expect("created");
        assert_eq!(subnet(&keep_clear(&world.state, asked)).as_deref(), Some("10.2.16.0/20"));
    }

    #[test]
    fn a_host_that_uses_all_of_it_gets_another_private_range() {
        let docker = "172.17.0.0/16";
        assert_eq!(clear(&["10.0.0.0/8", docker])[..2], ["172.16.0.0/16", "172.18.0.0/15"]);
        assert_eq!(clear(&["10.0.0.0/8", "172.16.0.0/12"]), ["192.168.0.0/16"]);
        assert_eq!(clear(&["10.0.0.0/8", "172.16.0.0/12", "192.168.1.0/24"]), [""; 0]);
    }
}
