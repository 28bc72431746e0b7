//! Checks networks for addresses that are invalid, overlapping or already taken.

use ipnet::IpNet;
use std::net::IpAddr;

use super::{Check, items};
use crate::path::KeyPath;
use crate::source::Span;
use crate::spec::is_external;
use crate::yaml::Node;

impl Check<'_> {
    pub(super) fn networks(&mut self, path: &KeyPath<'_>) {
        let mut subnets: Vec<(IpNet, Span)> = Vec::new();
        for (name, entry) in self.file.entries("networks") {
            let path = path.key(name);
            let network = &entry.node;
            if is_external(network) {
                let others = ["driver", "driver_opts", "ipam", "internal", "attachable", "labels"];
                self.external(network, &others, &path);
                continue;
            }
            if matches!(network.str("driver"), Some("bridge" | "nat"))
                && let Some(driver) = network.get("driver")
            {
                self.note(
                    driver.span,
                    &path.key("driver"),
                    "an overlay network is created, so that services on different nodes can communicate"
                        .to_owned(),
                );
            }
            let Some(ipam) = network.get("ipam") else { continue };
            let key = path.key("ipam");
            let key = key.key("config");
            for (index, pool) in items(ipam, "config") {
                self.pool(pool, &key.index(index), &mut subnets);
            }
        }
    }

    fn pool(&mut self, pool: &Node, path: &KeyPath<'_>, subnets: &mut Vec<(IpNet, Span)>) {
        let Some(node) = pool.get("subnet").filter(|n| !n.is_empty()) else { return };
        let text = node.as_str().unwrap_or("");
        let path_of_subnet = path.key("subnet");
        let Ok(subnet) = text.parse::<IpNet>() else {
            self.refusal(node.span, &path_of_subnet, format!("`{text}` is not a subnet")).allowed =
                Some("an address and a prefix length, such as 10.1.0.0/16".to_owned());
            return;
        };
        if subnet.trunc() != subnet {
            self.warn(node.span, &path_of_subnet, format!("`{text}` has bits behind its prefix"))
                .help = Some(format!("write `{}`", subnet.trunc()));
        }
        let overlapping = subnets
            .iter()
            .find(|(other, _)| other.contains(&subnet.trunc()) || subnet.contains(&other.trunc()));
        if let Some(&(other, span)) = overlapping {
            let message = format!("`{text}` overlaps {other}");
            self.refusal(node.span, &path_of_subnet, message).related =
                Some((span, "of this network".to_owned()));
        }
        subnets.push((subnet, node.span));
        if let Some(gateway) = pool.get("gateway").filter(|n| !n.is_empty()) {
            let text = gateway.as_str().unwrap_or("");
            let inside = text.parse::<IpAddr>().is_ok_and(|a| subnet.contains(&a));
            if !inside {
                let message = format!("`{text}` is not an address of {subnet}");
                self.refusal(gateway.span, &path.key("gateway"), message);
            }
        }
        if let Some(range) = pool.get("ip_range").filter(|n| !n.is_empty()) {
            let text = range.as_str().unwrap_or("");
            let inside = text.parse::<IpNet>().is_ok_and(|r| subnet.contains(&r));
            if !inside {
                let message = format!("`{text}` is not a part of {subnet}");
                self.refusal(range.span, &path.key("ip_range"), message);
            }
        }
    }

    /// An external definition needs only a name. Many real files add creation options, which is harmless.
    pub(super) fn external(&mut self, thing: &Node, others: &[&str], path: &KeyPath<'_>) {
        for key in others {
            if let Some(entry) = thing.as_map().and_then(|m| m.get(*key))
                && !entry.node.is_empty()
            {
                self.warn(
                    entry.key,
                    &path.key(key),
                    format!("`{key}` has no effect with `external: true`"),
                )
                .help = Some(format!("it exists already: remove `{key}`, or `external`"));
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
                    self.error(mode.span, &path, message);
                }
            }
            "" => {}
            "bridge" | "default" => {
                self.note(
                    mode.span,
                    &path,
                    "the service joins an overlay network instead, to be reached on every node"
                        .to_owned(),
                );
            }
            _ if text.starts_with("service:") || text.starts_with("container:") => {
                let (_, other) = text.split_once(':').unwrap_or_default();
                let message = format!(
                    "no task can share the network of `{other}`, which may be on another node; \
                     with a network of its own, its traffic would bypass `{other}`"
                );
                self.error(mode.span, &path, message).help = Some(format!(
                    "if the two only talk to each other, remove this line; if `{other}` is a VPN or a proxy, \
                     put both on a network with `internal: true` and set `HTTPS_PROXY` to the proxy of `{other}`"
                ));
            }
            _ => {
                self.warn(mode.span, &path, format!("unknown value `{text}` is ignored")).allowed =
                    Some("host, none".to_owned());
            }
        }
    }
}
