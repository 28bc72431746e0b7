//! Checks networks for addresses that are invalid, overlapping or already taken.

use ipnet::IpNet;
use model::object::Subnet;
use std::collections::BTreeMap;
use std::net::IpAddr;

use super::{Check, items};
use crate::path::KeyPath;
use crate::problem::Report;
use crate::source::Span;
use crate::spec::network::{address_obstacle, is_ipv6, used};
use crate::spec::{is_anothers, is_external};
use crate::yaml::Node;

impl Check<'_> {
    pub(super) fn networks(&mut self, path: &KeyPath<'_>) {
        let mut subnets: Vec<(IpNet, Span)> = Vec::new();
        let used = used(self.file);
        for (name, entry) in self.file.entries("networks") {
            let path = path.key(name);
            let network = &entry.node;
            if is_external(network) {
                let others = ["driver", "driver_opts", "ipam", "internal", "attachable", "labels"];
                self.external(network, &others, &path);
                continue;
            }
            if let Some(("bridge" | "nat", span)) = network.located("driver") {
                let message = "an overlay network is created, so that services on different \
                               nodes can communicate";
                self.note(span, path.key("driver"), message);
            }
            // Only these are created.
            if used.contains(name.as_str()) {
                self.creatable(network, &path);
            }
            let Some(ipam) = network.get("ipam") else { continue };
            for (index, pool) in items(ipam, "config") {
                self.pool(pool, &path.key("ipam").key("config").index(index), &mut subnets);
            }
        }
    }

    /// Reports what Docker can create and the cluster cannot.
    fn creatable(&mut self, network: &Node, path: &KeyPath<'_>) {
        if let Some((driver, span)) = network.filled("driver")
            && !matches!(driver, "overlay" | "bridge" | "nat")
        {
            let message = format!("the network driver `{driver}` is not supported");
            self.error(span, path.key("driver"), message).help(
                "remove `driver` and publish ports, or give the service `network_mode: host`",
            );
        }
        let options = path.key("driver_opts");
        for (key, entry) in network.entries("driver_opts") {
            let value = entry.node.to_json().to_string();
            let is_off = matches!(value.trim_matches('"'), "false" | "0");
            if is_off && [".enable_icc", ".enable_ip_masquerade"].iter().any(|it| key.ends_with(it))
            {
                self.warn(entry.key, options.key(key), "this option of a bridge has no effect").help(
                    "keep services apart with separate networks, and inside with `internal: true`",
                );
            }
        }
        let Some(ipam) = network.get("ipam") else { return };
        let ipam_path = path.key("ipam");
        let config = ipam_path.key("config");
        let mut first: Option<Span> = None;
        for (index, pool) in items(ipam, "config") {
            let path = config.index(index);
            if is_ipv6(pool) {
                self.warn(pool.span, path, "the IPv6 subnet is left out: networks have only IPv4");
                continue;
            }
            if let Some(first) = first {
                self.error(pool.span, path, "a network has at most one IPv4 subnet")
                    .related(first, "this is the first")
                    .help("keep one, or make two networks");
            }
            first = first.or(Some(pool.span));
            for key in ["subnet", "ip_range"] {
                if let Some((text, span)) = pool.filled(key)
                    && text.parse::<IpNet>().is_ok()
                    && text.parse::<Subnet>().is_err()
                {
                    self.error(span, path.key(key), format!("`{text}` is out of range"))
                        .allowed("a prefix length of 8 to 30");
                }
            }
            if pool.filled("subnet").is_none()
                && let Some((_, span)) = pool.filled("gateway").or_else(|| pool.filled("ip_range"))
            {
                self.error(span, path, "a gateway or an address range needs a subnet")
                    .help("add `subnet`");
            }
        }
    }

    /// An address that cannot be had is an error only if the file depends on it: stack files name
    /// addresses that Swarm ignores.
    pub(super) fn static_addresses(&mut self, path: &KeyPath<'_>) {
        let file = self.file;
        let mut taken: BTreeMap<(&str, &str), Span> = BTreeMap::new();
        for (name, entry) in file.entries("services") {
            let service = &entry.node;
            for (key, joined) in service.entries("networks") {
                let Some((address, span)) = joined.node.filled("ipv4_address") else { continue };
                let path = format!("{}.networks.{key}.ipv4_address", path.key(name));
                let network = file.get("networks").and_then(|all| all.get(key));
                if let Some((why, help)) = address_obstacle(service, network, address) {
                    if mentions(file.get("services"), address) > 1 {
                        let message = format!("the file depends on `{address}`, but {why}");
                        self.error(span, path, message).help(help);
                    } else {
                        self.warn(span, path, format!("`ipv4_address` is left out: {why}"))
                            .help(help);
                    }
                } else if let Some(other) = taken.insert((key.as_str(), address), span) {
                    self.error(span, path, format!("`{address}` is taken"))
                        .related(other, "by this service")
                        .help("choose another");
                } else {
                    self.own_address(service, address, span, &path);
                }
            }
        }
    }

    /// A virtual address is on no interface, and leads to healthy tasks only.
    fn own_address(&mut self, service: &Node, address: &str, span: Span, path: &str) {
        let keys = ["command", "entrypoint", "healthcheck", "environment"];
        let found = keys.into_iter().find(|key| mentions(service.get(key), address) > 0);
        let Some(key) = found else { return };
        let message = format!(
            "`{key}` has `{address}`, a virtual address: the service cannot listen on it, nor \
             reach it before it is healthy"
        );
        // A variable often only tells the program how others reach it.
        let problem = if key == "environment" {
            self.warn(span, path, message)
        } else {
            self.error(span, path, message)
        };
        problem.help("write the service's name there, or listen on 0.0.0.0");
    }

    fn pool(&mut self, pool: &Node, path: &KeyPath<'_>, subnets: &mut Vec<(IpNet, Span)>) {
        let Some((text, span)) = pool.filled("subnet") else { return };
        let key = path.key("subnet");
        let Ok(subnet) = text.parse::<IpNet>() else {
            self.refusal(span, key, format!("`{text}` is not a subnet"))
                .allowed("an address and a prefix length, such as 10.1.0.0/16");
            return;
        };
        if subnet.trunc() != subnet {
            self.warn(span, key, format!("`{text}` has bits behind its prefix"))
                .help(format!("write `{}`", subnet.trunc()));
        }
        let overlaps = |it: &IpNet| it.contains(&subnet.trunc()) || subnet.contains(&it.trunc());
        if let Some(&(other, there)) = subnets.iter().find(|(other, _)| overlaps(other)) {
            self.refusal(span, key, format!("`{text}` overlaps {other}"))
                .related(there, "of this network");
        }
        subnets.push((subnet, span));
        let kept = pool.entries("aux_addresses").map(|(_, it)| ("aux_addresses", &it.node));
        for (key, node) in kept.chain(pool.get("gateway").map(|it| ("gateway", it))) {
            if let Some(text) = node.as_str().filter(|text| !text.is_empty())
                && !text.parse::<IpAddr>().is_ok_and(|address| subnet.contains(&address))
            {
                let message = format!("`{text}` is not an address of {subnet}");
                self.refusal(node.span, path.key(key), message);
            }
        }
        if let Some((text, span)) = pool.filled("ip_range")
            && !text.parse::<IpNet>().is_ok_and(|range| subnet.contains(&range))
        {
            self.refusal(span, path.key("ip_range"), format!("`{text}` is not a part of {subnet}"));
        }
    }

    /// An external definition needs only a name. Many real files add creation options, which is harmless.
    pub(super) fn external(&mut self, thing: &Node, others: &[&str], path: &KeyPath<'_>) {
        for key in others {
            if let Some(entry) = thing.as_map().and_then(|m| m.get(*key))
                && !entry.node.is_empty()
            {
                let message = format!("`{key}` has no effect with `external: true`");
                self.warn(entry.key, path.key(key), message)
                    .help(format!("it exists already: remove `{key}`, or `external`"));
            }
        }
    }

    pub(super) fn volumes(&mut self, path: &KeyPath<'_>) {
        for (name, entry) in self.file.entries("volumes") {
            if is_external(&entry.node) {
                self.external(&entry.node, &["driver", "driver_opts", "labels"], &path.key(name));
            }
        }
    }

    pub(super) fn service_networks(&mut self, service: &Node, path: &KeyPath<'_>) {
        let Some(mode) = service.get("network_mode") else { return };
        let text = mode.as_str().unwrap_or("");
        let path = path.key("network_mode");
        match text {
            "host" | "none" => {
                if service.get("networks").is_some_and(|n| !n.is_empty()) {
                    let message = format!("`network_mode: {text}` cannot be used with `networks`");
                    self.error(mode.span, path, message);
                } else if !service.list("ports").is_empty() {
                    let message = format!("with `network_mode: {text}`, `ports` publishes nothing");
                    self.note(mode.span, path, message);
                }
            }
            "" => {}
            "bridge" | "default" => {
                let message = "the service joins its stack's default network instead, which other stacks do not reach";
                self.note(mode.span, path, message);
            }
            _ if is_anothers(text) => {
                let (_, other) = text.split_once(':').unwrap_or_default();
                let message = format!(
                    "no task can share the network of `{other}`, which may be on another node; \
                     with a network of its own, its traffic would bypass `{other}`"
                );
                self.error(mode.span, path, message).help(format!(
                    "if the two only talk to each other, remove this line; if `{other}` is a VPN or a proxy, \
                     put both on a network with `internal: true` and set `HTTPS_PROXY` to the proxy of `{other}`"
                ));
            }
            _ => {
                self.warn(mode.span, path, format!("unknown value `{text}` is ignored"))
                    .allowed("host, none")
                    .help(format!(
                        "to join that network, write `networks: [{text}]`, and declare it with `external: true`"
                    ));
            }
        }
    }
}

/// How often the IPv4 address occurs in the node.
fn mentions(node: Option<&Node>, address: &str) -> usize {
    let text = node.map(|it| it.to_json().to_string()).unwrap_or_default();
    text.split(|c: char| !c.is_ascii_digit() && c != '.').filter(|word| *word == address).count()
}
