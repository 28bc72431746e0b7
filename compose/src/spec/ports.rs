//! Published ports of a service.

use std::net::IpAddr;

use model::spec::{EndpointSpec, PortConfig, Protocol, PublishMode};

use super::{network, string};
use crate::yaml::Node;

/// How the service is reached from outside.
pub(super) fn endpoint(node: &Node) -> EndpointSpec {
    let mut ports: Vec<PortConfig> = node.mappings("ports").map(port).collect();
    // The ingress could not reach the task, and would take the port from it.
    ports.retain(|it| it.publish_mode.is_host() || network::own_mode(node).is_none());
    ports.sort_by_key(|p| p.published_port);
    EndpointSpec {
        mode: node.get("deploy").map(|d| string(d, "endpoint_mode")).unwrap_or_default(),
        ports: joined(ports),
        ..EndpointSpec::default()
    }
}

/// In its shortest spelling. An invalid one stays, so that the managers refuse it too.
fn address(port: &Node) -> String {
    let text = port.str("host_ip").unwrap_or_default();
    text.parse::<IpAddr>().map_or_else(|_| text.to_owned(), |address| address.to_string())
}

fn port(node: &Node) -> PortConfig {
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
        host_ip: address(node),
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
