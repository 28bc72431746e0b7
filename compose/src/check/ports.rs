//! Checks published ports for conflicts and invalid values.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::{Check, mappings};
use crate::path::KeyPath;
use crate::problem::Report;
use crate::spec::network::own_mode;
use crate::spec::{has_closed_ports, is_plain};
use crate::yaml::{Map, Node};

/// A published port of the stack: number and protocol.
type Port = (i64, String);

impl Check<'_> {
    pub(super) fn ports(&mut self, all: &Map, services: &KeyPath<'_>) {
        let mut ingress: BTreeMap<Port, User<'_>> = BTreeMap::new();
        let mut host: BTreeMap<Port, User<'_>> = BTreeMap::new();
        for (name, entry) in all {
            let service_path = services.key(name);
            let path = service_path.key("ports");
            if has_closed_ports(self.file, &entry.node) && is_plain(self.file) {
                let span = entry.node.get("ports").unwrap_or(&entry.node).span;
                self.note(span, path, "as under Compose, internal networks publish no port")
                    .help("to open them, add a network that is not `internal`");
            }
            let endpoint_mode = entry.node.get("deploy").and_then(|d| d.located("endpoint_mode"));
            let ports = mappings(&entry.node, "ports").filter(|_| own_mode(&entry.node).is_none());
            for (index, port) in ports {
                let path = path.index(index);
                if let Some(target) = port.get("target").filter(|t| t.as_int() == Some(0)) {
                    let message = "0 is out of range: a container listens on no such port";
                    self.error(target.span, path.key("target"), message)
                        .allowed("a port from 1 to 65535");
                }
                let on_host = port.str("mode") == Some("host");
                if !on_host && let Some(("dnsrr", place)) = endpoint_mode {
                    let message = "a port in ingress mode needs the endpoint mode vip, not dnsrr";
                    self.error(port.span, path, message)
                        .help("use `mode: host`, or leave `endpoint_mode` out")
                        .related(place, "the endpoint mode");
                }
                self.address(port, &path);
                let Some(key) = key_of(port) else { continue };
                let user = User { service: name, on_host, port };
                let of_host = host.get(&key).filter(|other| !on_host || other.service == name);
                match ingress.get(&key).or(of_host).copied() {
                    Some(other) if other.is_same_elsewhere(&user) => {}
                    Some(User { service: other, port: first, .. }) => {
                        let who = if other == name {
                            "this service already".to_owned()
                        } else {
                            format!("the service `{other}`")
                        };
                        let message = format!("{who} publishes port {}/{}", key.0, key.1);
                        let is_elsewhere = port.str("host_ip") != first.str("host_ip");
                        let problem =
                            self.error(port.span, path, message).related(first.span, "first here");
                        if is_elsewhere {
                            problem.help(
                                "a port number leads to one target on all addresses; publish \
                                 another number",
                            );
                        }
                    }
                    None => {
                        let map = if on_host { &mut host } else { &mut ingress };
                        map.insert(key, user);
                    }
                }
            }
        }
    }

    fn address(&mut self, port: &Node, path: &KeyPath<'_>) {
        let address = port.str("host_ip").unwrap_or_default();
        if !address.is_empty() && address.parse::<IpAddr>().is_err() {
            self.error(port.span, path, format!("`{address}` is not an IP address"))
                .allowed("an address such as 127.0.0.1, 10.0.0.5 or ::1");
        }
    }
}

/// The publisher of a port.
#[derive(Clone, Copy)]
struct User<'a> {
    service: &'a str,
    on_host: bool,
    port: &'a Node,
}

impl User<'_> {
    /// True for one port that is published on two addresses.
    fn is_same_elsewhere(&self, other: &User<'_>) -> bool {
        let target = |user: &User<'_>| user.port.get("target").and_then(Node::as_int);
        let address = |user: &User<'_>| user.port.str("host_ip").unwrap_or_default().to_owned();
        (self.service, self.on_host, target(self)) == (other.service, other.on_host, target(other))
            && address(self) != address(other)
    }
}

fn key_of(port: &Node) -> Option<Port> {
    let published =
        port.get("published")?.as_int().or_else(|| port.str("published")?.parse().ok())?;
    let protocol = port.str("protocol").filter(|p| !p.is_empty()).unwrap_or("tcp");
    (published != 0).then(|| (published, protocol.to_owned()))
}
