//! Checks for overlaps between container networks and the host's routes.

use std::net::Ipv4Addr;

use model::object::Subnet;

use super::host::HostFacts;
use super::{Check, Topic, found_or};

const TOPIC: Topic = Topic("addresses");
/// Interfaces of the engine's and the cluster's own networks.
const CONTAINER_INTERFACES: &[&str] = &["docker", "br-", "ob"];

pub(super) fn check(host: &HostFacts) -> Vec<Check> {
    let networks = host.orders.networks.values().map(|it| (it.name.clone(), it.subnet));
    let routes: Vec<_> = match std::fs::read_to_string("/proc/net/route") {
        Ok(text) => text.lines().skip(1).filter_map(route).collect(),
        Err(why) => return vec![TOPIC.unknown(format!("no routes can be read: {why}"))],
    };
    judge(&routes, &Vec::from_iter(networks))
}

/// A line of `/proc/net/route`: addresses are numbers in the host's byte order.
fn route(line: &str) -> Option<(String, Subnet)> {
    let columns: Vec<&str> = line.split_whitespace().collect();
    let number = |column: usize| u32::from_str_radix(columns.get(column)?, 16).ok();
    let prefix = u32::from_be_bytes(number(7)?.to_ne_bytes()).leading_ones();
    let subnet = Subnet {
        address: Ipv4Addr::from(number(1)?.to_ne_bytes()),
        prefix: u8::try_from(prefix).ok()?,
    };
    (prefix > 0).then(|| ((*columns[0]).to_owned(), subnet))
}

/// Compares the host's routes, by interface, with each other and with the cluster's networks.
fn judge(routes: &[(String, Subnet)], networks: &[(String, Subnet)]) -> Vec<Check> {
    let is_ours = |name: &str| CONTAINER_INTERFACES.iter().any(|prefix| name.starts_with(prefix));
    let (mut ours, hosts): (Vec<_>, Vec<_>) = routes.iter().partition(|(name, _)| is_ours(name));
    // The cluster's own networks are reported under their names.
    ours.retain(|(_, subnet)| networks.iter().all(|(_, known)| known != subnet));
    let mut checks = Vec::new();
    for (link, route) in &hosts {
        for (name, subnet) in networks.iter().filter(|(_, subnet)| subnet.overlaps(*route)) {
            checks.push(TOPIC.problem(
                format!("network {name} ({subnet}) covers addresses that this host reaches by {link} ({route})"),
                "recreate the network with a --subnet that no host uses; for new clusters: swarmctl init --default-addr-pool",
            ));
        }
        for (name, subnet) in ours.iter().filter(|(_, subnet)| subnet.overlaps(*route)) {
            checks.push(TOPIC.problem(
                format!("the engine's {name} ({subnet}) covers addresses that this host reaches by {link} ({route})"),
                "set \"bip\" and \"default-address-pools\" in daemon.json to ranges that are free, and restart the engine",
            ));
        }
    }
    found_or(checks, TOPIC.ok("networks of containers and of the host do not collide"))
}

#[cfg(test)]
mod tests {
    use super::super::CheckState;
    use super::*;

    fn named(all: &[(&str, &str)]) -> Vec<(String, Subnet)> {
        let one =
            |(name, subnet): &(&str, &str)| ((*name).to_owned(), subnet.parse().expect("a subnet"));
        all.iter().map(one).collect()
    }

    #[test]
    fn a_network_over_the_host_s_own_is_a_problem() {
        let with = |routes, networks| {
            judge(&named(routes), &named(networks))
                .into_iter()
                .map(|check| check.state)
                .collect::<Vec<_>>()
        };
        let usual = [("eth0", "192.168.1.0/24"), ("docker0", "172.17.0.0/16")];
        assert_eq!(with(&usual, &[("web", "10.0.1.0/24")]), [CheckState::Ok]);
        assert_eq!(with(&usual, &[("web", "192.168.0.0/20")]), [CheckState::Problem]);
        let office = [("eth0", "172.17.4.0/24"), ("docker0", "172.17.0.0/16")];
        assert_eq!(with(&office, &[]), [CheckState::Problem]);
        let twice = [("eth0", "10.0.0.0/24"), ("ob12345678", "10.0.0.0/20")];
        assert_eq!(with(&twice, &[("web", "10.0.0.0/20")]), [CheckState::Problem]);
    }

    #[cfg(target_endian = "little")]
    #[test]
    fn the_default_route_covers_nothing() {
        assert_eq!(route("eth0\t00000000\t0100000A\t0003\t0\t0\t0\t00000000\t0\t0\t0"), None);
        let found = route("eth0\t0000000A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0");
        assert_eq!(found, named(&[("eth0", "10.0.0.0/24")]).pop());
    }
}
