//! Checks for overlaps between container networks and the host's routes.

use std::net::Ipv4Addr;

use model::object::Subnet;

use super::Check;
use super::host::HostFacts;

const NAME: &str = "addresses";
/// Interfaces of the engine's and the cluster's own networks.
const CONTAINER_INTERFACES: &[&str] = &["docker", "br-", "ob"];

/// The inputs of the address checks.
#[derive(Debug)]
pub(super) struct AddressFacts {
    /// The interface and subnet of each non-default route, or the read error.
    pub routes: Result<Vec<(String, Subnet)>, String>,
    /// Networks of the cluster.
    pub networks: Vec<(String, Subnet)>,
}

impl AddressFacts {
    pub(super) fn gather(host: &HostFacts) -> AddressFacts {
        let routes = std::fs::read_to_string("/proc/net/route").map_err(|error| error.to_string());
        let routes = routes.map(|text| text.lines().skip(1).filter_map(route).collect());
        AddressFacts { routes, networks: host.networks.clone() }
    }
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

pub(super) fn judge(facts: &AddressFacts) -> Vec<Check> {
    let routes = match &facts.routes {
        Ok(routes) => routes,
        Err(why) => return vec![Check::unknown(NAME, format!("no routes can be read: {why}"))],
    };
    let is_ours = |name: &str| CONTAINER_INTERFACES.iter().any(|prefix| name.starts_with(prefix));
    let (ours, hosts): (Vec<_>, Vec<_>) = routes.iter().partition(|(name, _)| is_ours(name));
    let mut checks = Vec::new();
    for (link, route) in &hosts {
        for (name, subnet) in facts.networks.iter().filter(|(_, subnet)| subnet.overlaps(*route)) {
            checks.push(Check::problem(
                NAME,
                format!("network {name} ({subnet}) covers addresses that this host reaches by {link} ({route})"),
                "recreate the network with a --subnet that no host uses; for new clusters: swarmctl init --default-addr-pool",
            ));
        }
        for (name, subnet) in ours.iter().filter(|(_, subnet)| subnet.overlaps(*route)) {
            // The cluster's own networks are reported above.
            if facts.networks.iter().any(|(_, known)| known == subnet) {
                continue;
            }
            checks.push(Check::problem(
                NAME,
                format!("the engine's {name} ({subnet}) covers addresses that this host reaches by {link} ({route})"),
                "set \"bip\" and \"default-address-pools\" in daemon.json to ranges that are free, and restart the engine",
            ));
        }
    }
    if checks.is_empty() {
        checks.push(Check::ok(NAME, "networks of containers and of the host do not collide"));
    }
    checks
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
            let facts = AddressFacts { routes: Ok(named(routes)), networks: named(networks) };
            judge(&facts).into_iter().map(|check| check.state).collect::<Vec<_>>()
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
