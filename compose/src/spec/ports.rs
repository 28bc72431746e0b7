//! Published ports of a service.

use std::net::IpAddr;

use model::spec::{EndpointSpec, PortConfig, Protocol, PublishMode};

use super::{SpecSource, network, string};
use crate::yaml::Node;

/// The option of a bridge network that binds the ports without an address of their own.
const HOST_BINDING: &str = "com.docker.network.bridge.host_binding_ipv4";

/// How the service is reached from outside.
pub(super) fn endpoint(source: &SpecSource<'_>, node: &Node) -> EndpointSpec {
    let binding = default_address(source, node).unwrap_or_default();
    let mut ports = Vec::from_iter(node.mappings("ports").map(|it| port(it, binding)));
    // The ingress could not reach the task, and would take the port from it.
    ports.retain(|it| it.publish_mode.is_host() || network::own_mode(node).is_none());
    ports.sort_by_key(|p| p.published_port);
    EndpointSpec {
        mode: node.get("deploy").map(|d| string(d, "endpoint_mode")).unwrap_or_default(),
        ports: joined(ports),
        ..EndpointSpec::default()
    }
}

/// An engine publishes through one of a container's networks, which depends on its version. So the
/// binding of any counts: the other choice could open a port to the internet.
fn default_address<'a>(source: &'a SpecSource<'_>, service: &Node) -> Option<&'a str> {
    let networks = network::keys_of(service).filter_map(|it| source.definition("networks", it));
    let mut bindings = networks.filter_map(|it| it.get("driver_opts")?.str(HOST_BINDING));
    bindings.find(|it| *it != "0.0.0.0")
}

/// In its shortest spelling. An invalid one stays, so that the managers refuse it too.
fn address(port: &Node, default: &str) -> String {
    let text = port.filled("host_ip").map_or(default, |it| it.0);
    text.parse::<IpAddr>().map_or_else(|_| text.to_owned(), |address| address.to_string())
}

fn port(node: &Node, default_address: &str) -> PortConfig {
    let number = |key: &str| {
        node.get(key).and_then(Node::as_int).and_then(|n| u16::try_from(n).ok()).unwrap_or(0)
    };
    PortConfig {
        name: string(node, "name"),
        protocol: match node.str("protocol") {
            Some("tcp") => Protocol::Tcp,
            Some("udp") => Protocol::Udp,
            Some("sctp") => Protocol::Sctp,
            _ => Protocol::Unset,
        },
        target_port: number("target"),
        published_port: number("published"),
        publish_mode: match node.str("mode") {
            Some("ingress") => PublishMode::Ingress,
            Some("host") => PublishMode::Host,
            _ => PublishMode::Unset,
        },
        host_ip: address(node, default_address),
        ..PortConfig::default()
    }
}

/// A port that is published once for each of several addresses is one port with all of them.
fn joined(ports: Vec<PortConfig>) -> Vec<PortConfig> {
    let mut out: Vec<PortConfig> = Vec::with_capacity(ports.len());
    for port in ports {
        let number = port.published_port;
        let mut near =
            out.iter_mut().rev().take_while(|p| number != 0 && p.published_port == number);
        match near.find(|known| known.is_same_port(&port)) {
            // One of the two is open on every address.
            Some(known) if known.host_ip.is_empty() || port.host_ip.is_empty() => {
                known.host_ip.clear();
            }
            Some(known) if known.host_ip.split(',').any(|known| known == port.host_ip) => {}
            Some(known) => known.host_ip = format!("{},{}", known.host_ip, port.host_ip),
            None => out.push(port),
        }
    }
    for port in &mut out {
        // `0.0.0.0` and `::` together.
        if port.addresses().into_iter().filter(IpAddr::is_unspecified).count() == 2 {
            port.host_ip.clear();
        }
    }
    out
}
