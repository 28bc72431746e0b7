//! Networks that the services use, and how a service joins them.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use model::object::Subnet;
use model::spec::{
    ADDRESS_LABEL_PREFIX, Ipam, IpamConfig, Labels, NetworkAttachmentConfig, NetworkSpec,
};

use super::names::ServiceAliases;
use super::{SpecSource, Specs, full_name, is_external, string, text_map};
use crate::yaml::{Map, Node, Text};

/// The network of services that name none.
pub(super) const DEFAULT: &str = "default";

/// Requests for every network in use that is the stack's own.
pub(super) fn networks(source: &SpecSource<'_>, out: &mut Specs) {
    for key in used(source.file) {
        let definition = source.definition("networks", key);
        let name = name_of(source.stack, key, definition);
        if !definition.is_some_and(is_external) {
            out.networks.push(network(source, name, definition));
        }
    }
    out.networks.sort_by(|a, b| a.name.cmp(&b.name));
    out.networks.dedup_by(|a, b| a.name == b.name);
}

/// The keys of the networks that any service joins.
pub(crate) fn used(file: &Node) -> BTreeSet<&str> {
    file.entries("services").flat_map(|(_, entry)| keys_of(&entry.node)).collect()
}

/// The cluster's name for a network. It is one label of DNS names.
pub(crate) fn name_of(stack: &str, key: &str, definition: Option<&Node>) -> String {
    full_name(stack, key, definition).replace('.', "-")
}

/// The keys of the networks that a service joins.
pub(super) fn keys_of(service: &Node) -> impl Iterator<Item = &str> {
    let joins = service.as_map().is_some() && own_mode(service).is_none();
    let named = service.get("networks").and_then(Node::as_map).filter(|_| joins);
    let none_named = joins && named.is_none_or(Map::is_empty);
    let keys = named.into_iter().flat_map(|map| map.keys().map(Text::as_str));
    keys.chain(none_named.then_some(DEFAULT))
}

/// The `network_mode`, if it takes the place of networks.
pub(crate) fn own_mode(service: &Node) -> Option<&str> {
    service.str("network_mode").filter(|mode| matches!(*mode, "host" | "none"))
}

fn network(source: &SpecSource<'_>, name: String, definition: Option<&Node>) -> NetworkSpec {
    let empty = Node::new(crate::yaml::Value::Map(Map::new()), crate::source::Span::default());
    let node = definition.unwrap_or(&empty);
    // A bridge would end at its node, where the services of a stack could not meet.
    let driver = match node.str("driver").unwrap_or("") {
        "" | "bridge" | "nat" => "overlay",
        other => other,
    };
    NetworkSpec {
        name,
        driver: driver.to_owned(),
        enable_ipv4: node.get("enable_ipv4").and_then(Node::as_bool),
        enable_ipv6: node.get("enable_ipv6").and_then(Node::as_bool),
        ipam: node.get("ipam").and_then(ipam),
        internal: node.flag("internal"),
        attachable: node.flag("attachable"),
        options: text_map(node, "driver_opts"),
        labels: source.labels(definition),
        ..NetworkSpec::default()
    }
}

fn ipam(node: &Node) -> Option<Ipam> {
    let driver = string(node, "driver");
    let config: Vec<IpamConfig> =
        node.list("config").iter().filter(|it| !is_ipv6(it)).map(pool).collect();
    let options = text_map(node, "options");
    Some(Ipam { driver, options, config, ..Ipam::default() }).filter(|it| *it != Ipam::default())
}

/// Whether an entry of `ipam.config` is for IPv6, which networks do not have.
pub(crate) fn is_ipv6(pool: &Node) -> bool {
    pool.str("subnet").is_some_and(|subnet| subnet.contains(':'))
}

fn pool(node: &Node) -> IpamConfig {
    IpamConfig {
        subnet: string(node, "subnet"),
        ip_range: string(node, "ip_range"),
        gateway: string(node, "gateway"),
        auxiliary_addresses: text_map(node, "aux_addresses"),
        ..IpamConfig::default()
    }
}

/// The labels that make the service's `ipv4_address`es its virtual addresses.
pub(super) fn address_labels(source: &SpecSource<'_>, service: &Node) -> Labels {
    let mut labels = Labels::new();
    for (key, entry) in service.entries("networks") {
        let definition = source.definition("networks", key);
        if let Some((address, _)) = entry.node.filled("ipv4_address")
            && address_obstacle(service, definition, address).is_none()
        {
            let network = name_of(source.stack, key, definition);
            labels.insert(format!("{ADDRESS_LABEL_PREFIX}{network}"), address.to_owned());
        }
    }
    labels
}

/// Why the service cannot have this address on the network, and the way out. Only the managers
/// know the subnet of an external network.
pub(crate) fn address_obstacle(
    service: &Node,
    network: Option<&Node>,
    address: &str,
) -> Option<(&'static str, &'static str)> {
    let Ok(address) = address.parse::<Ipv4Addr>() else {
        return Some(("it is not an IPv4 address", "write one such as 10.1.0.5"));
    };
    if service.get("deploy").and_then(|it| it.str("endpoint_mode")) == Some("dnsrr") {
        return Some(("with dnsrr a service has no address of its own", "remove `endpoint_mode`"));
    }
    if network.is_some_and(is_external) {
        return None;
    }
    let pools = network.and_then(|it| ipam(it.get("ipam")?)).unwrap_or_default().config;
    let found = pools.iter().find_map(|pool| Some((pool, pool.subnet.parse::<Subnet>().ok()?)));
    let Some((pool, subnet)) = found.filter(|(_, subnet)| subnet.has_host(address)) else {
        let help = "give the network a `subnet` under `ipam.config` that contains it";
        return Some(("it is not a host address of the network's subnet", help));
    };
    let first = pool.ip_range.parse::<Subnet>().ok().map(|range| range.address).max(subnet.nth(1));
    let gateway = pool.gateway.parse::<Ipv4Addr>().ok().or(first);
    let is_kept = pool.auxiliary_addresses.values().any(|it| *it == address.to_string());
    (is_kept || gateway == Some(address))
        .then_some(("it is the network's gateway or one of its `aux_addresses`", "choose another"))
}

/// How the service `name` joins its networks, by name of the network.
pub(super) fn attachments(
    source: &SpecSource<'_>,
    names: &ServiceAliases<'_>,
    name: &str,
    service: &Node,
) -> Vec<NetworkAttachmentConfig> {
    let named = service.get("networks").and_then(Node::as_map);
    // With thousands of services, every spare byte counts.
    let mut out = Vec::with_capacity(named.map_or(1, |map| map.len().max(1)));
    out.extend(keys_of(service).map(|key| {
        let options = named.and_then(|map| map.get(key)).map(|e| &e.node);
        let target = name_of(source.stack, key, source.definition("networks", key));
        let given = options.and_then(|n| n.get("aliases")).map(Node::items).unwrap_or_default();
        let mut aliases = Vec::with_capacity(given.len() + 1);
        aliases.extend(given.iter().filter_map(Node::as_str).map(str::to_owned));
        // The engine's own networks have no aliases.
        if !matches!(target.as_str(), "host" | "none" | "bridge" | "default") {
            aliases.push(name.to_owned());
            for further in names.on(key, name) {
                if aliases.iter().all(|known| known != further) {
                    aliases.push(further.to_owned());
                }
            }
        }
        NetworkAttachmentConfig {
            target,
            aliases,
            driver_opts: options.map(|n| text_map(n, "driver_opts")).unwrap_or_default(),
            ..NetworkAttachmentConfig::default()
        }
    }));
    out.sort_by(|a, b| a.target.cmp(&b.target));
    out
}
