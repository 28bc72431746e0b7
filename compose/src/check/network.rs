//! Checks networks for addresses that are invalid, overlapping or already taken.

use ipnet::IpNet;
use std::net::IpAddr;

use super::{Check, items};
use crate::path::KeyPath;
use crate::problem::Report;
use crate::source::Span;
use crate::spec::{is_anothers, is_external};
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
            if let Some(("bridge" | "nat", span)) = network.located("driver") {
                let message = "an overlay network is created, so that services on different \
                               nodes can communicate";
                self.note(span, path.key("driver"), message);
            }
            let Some(ipam) = network.get("ipam") else { continue };
            for (index, pool) in items(ipam, "config") {
                self.pool(pool, &path.key("ipam").key("config").index(index), &mut subnets);
            }
        }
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
        if let Some((text, span)) = pool.filled("gateway")
            && !text.parse::<IpAddr>().is_ok_and(|address| subnet.contains(&address))
        {
            let message = format!("`{text}` is not an address of {subnet}");
            self.refusal(span, path.key("gateway"), message);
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
                }
            }
            "" => {}
            "bridge" | "default" => {
                let message =
                    "the service joins an overlay network instead, to be reached on every node";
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
                    .allowed("host, none");
            }
        }
    }
}
