//! Checks published ports for conflicts and invalid values.

use std::collections::BTreeMap;

use super::{Check, items};
use crate::path::KeyPath;
use crate::source::Span;
use crate::spec::loopback;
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
            let dnsrr =
                entry.node.get("deploy").and_then(|d| d.str("endpoint_mode")) == Some("dnsrr");
            for (index, port) in items(&entry.node, "ports") {
                if port.as_map().is_none() {
                    continue;
                }
                let path = path.index(index);
                if let Some(target) = port.get("target").filter(|t| t.as_int() == Some(0)) {
                    let message = "0 is out of range: a container listens on no such port";
                    self.error(target.span, &path.key("target"), message.to_owned()).allowed =
                        Some("a port from 1 to 65535".to_owned());
                }
                let on_host = port.str("mode") == Some("host");
                if dnsrr && !on_host {
                    let place = entry.node.get("deploy").and_then(|d| d.get("endpoint_mode"));
                    let message = "a port in ingress mode needs the endpoint mode vip, not dnsrr";
                    let problem = self.error(port.span, &path, message.to_owned());
                    problem.help =
                        Some("use `mode: host`, or leave `endpoint_mode` out".to_owned());
                    problem.related = place.map(|p| (p.span, "the endpoint mode".to_owned()));
                }
                self.address(port, &path);
                let Some(key) = key_of(port) else { continue };
                let user = User { service: name, span: port.span, on_host, port };
                let taken = match (ingress.get(&key), host.get(&key)) {
                    (Some(other), _) => Some(*other),
                    (None, Some(other)) if !on_host || other.service == name => Some(*other),
                    (None, _) => None,
                };
                match taken {
                    Some(other) if other.is_same_elsewhere(&user) => {}
                    Some(User { service: other, span, .. }) => {
                        let who = if other == name {
                            "this service already".to_owned()
                        } else {
                            format!("the service `{other}`")
                        };
                        let message = format!("{who} publishes port {}/{}", key.0, key.1);
                        let problem = self.error(port.span, &path, message);
                        problem.related = Some((span, "first here".to_owned()));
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
        if matches!(address, "" | "0.0.0.0" | "::") || loopback(port).is_some() {
            return;
        }
        let message =
            format!("the port is open on every address of the node, not only on {address}");
        self.warn(port.span, path, message).help = Some(
            "one address is one node's; write `127.0.0.1` for a port that only programs of the nodes use"
                .to_owned(),
        );
    }
}

/// The publisher of a port.
#[derive(Clone, Copy)]
struct User<'a> {
    service: &'a str,
    span: Span,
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
    let published = match port.get("published") {
        Some(node) => node.as_int().or_else(|| node.as_str()?.parse().ok())?,
        None => return None,
    };
    let protocol = port.str("protocol").filter(|p| !p.is_empty()).unwrap_or("tcp");
    (published != 0).then(|| (published, protocol.to_owned()))
}
