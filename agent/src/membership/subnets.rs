//! The IPv4 subnets in this host's routing table: attached networks and those behind specific
//! routers.

use std::net::Ipv4Addr;

use agent_core::net::overlay::BRIDGE_PREFIX;
use model::object::Subnet;

/// The main routing table, one route per line, addresses as numbers in the host's byte order.
const ROUTES: &str = "/proc/net/route";

/// Name prefixes of the engine's bridges.
const ENGINE_BRIDGE_PREFIXES: [&str; 2] = ["docker", "br-"];
/// Bounded because every manager stores them for every host; the widest take priority.
const MAX_SUBNETS: usize = 32;

/// Every subnet in the routing table; empty if it cannot be read.
#[must_use]
pub fn in_use() -> Vec<Subnet> {
    read(&std::fs::read_to_string(ROUTES).unwrap_or_default())
}

/// The host's own subnets, excluding its engine's short-lived bridges and nested subnets. At most
/// [`MAX_SUBNETS`].
#[must_use]
pub fn of_this_host() -> Vec<Subnet> {
    own(&std::fs::read_to_string(ROUTES).unwrap_or_default())
}

fn own(table: &str) -> Vec<Subnet> {
    let engines =
        |line: &&str| ENGINE_BRIDGE_PREFIXES.iter().any(|prefix| line.starts_with(prefix));
    let mut all: Vec<Subnet> =
        table.lines().skip(1).filter(|line| !engines(line)).filter_map(route).collect();
    all.sort_by_key(|subnet| (subnet.prefix, subnet.address));
    let mut own: Vec<Subnet> = Vec::new();
    for subnet in all {
        if !own.iter().any(|wider| wider.overlaps(subnet)) {
            own.push(subnet);
        }
    }
    own.truncate(MAX_SUBNETS);
    own.sort();
    own
}

fn read(table: &str) -> Vec<Subnet> {
    table.lines().skip(1).filter_map(route).collect()
}

fn route(line: &str) -> Option<Subnet> {
    let columns: Vec<&str> = line.split_whitespace().collect();
    let number = |column: usize| u32::from_str_radix(columns.get(column)?, 16).ok();
    let mask = number(7)?.to_ne_bytes();
    let prefix = u8::try_from(u32::from_be_bytes(mask).leading_ones()).ok()?;
    // Skip the default route and our own bridges: neither is a conflict.
    if prefix == 0 || columns.first()?.starts_with(BRIDGE_PREFIX) {
        return None;
    }
    let address = Ipv4Addr::from(number(1)?.to_ne_bytes());
    (!model::wire::mesh::SUBNET.contains(address)).then_some(Subnet { address, prefix })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_endian = "little")]
    #[test]
    fn routes_other_than_the_default_are_subnets_in_use() {
        let table = "\
Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
eth0\t00000000\t0100000A\t0003\t0\t0\t0\t00000000\t0\t0\t0
eth0\t0000000A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0
ob12345678\t0000010A\t00000000\t0001\t0\t0\t0\t00F0FFFF\t0\t0\t0
docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0
";
        let found: Vec<String> = read(table).iter().map(ToString::to_string).collect();
        assert_eq!(found, ["10.0.0.0/24", "172.17.0.0/16"]);
        let within = "eth0\t0500000A\t0100000A\t0007\t0\t0\t0\tFFFFFFFF\t0\t0\t0\n";
        let found: Vec<String> =
            own(&format!("{table}{within}")).iter().map(ToString::to_string).collect();
        assert_eq!(found, ["10.0.0.0/24"]);
    }
}
