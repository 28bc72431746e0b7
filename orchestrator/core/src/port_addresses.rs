//! Published ports that name addresses: those that stay open everywhere, and addresses that no node
//! has.
//!
//! Releases before 0.3.0 left out every address but loopback, and clients may rely on the open port.
//! So an unchanged file does not close it. The stack's revision then has the address, and the
//! service does not.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::IpAddr;

use model::api::StackRequest;
use model::object::{Node, Service};
use model::spec::{PortConfig, ServiceSpec, StackSource};

use crate::State;
use crate::english::few;
use crate::released::level3;

/// A summary and its remedy, both without a full stop.
type Finding = (String, String);

fn ports(spec: &ServiceSpec) -> impl Iterator<Item = &PortConfig> {
    spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports)
}

/// A new `HostIP` that cannot be read. Agents would open its port on every address.
pub(crate) fn invalid<'a>(spec: &'a ServiceSpec, old: Option<&Service>) -> Option<&'a str> {
    let is_stored =
        |port: &PortConfig| old.is_some_and(|old| ports(&old.spec).any(|it| it == port));
    let port = ports(spec)
        .find(|it| !it.host_ip.is_empty() && it.addresses().is_empty() && !is_stored(it))?;
    Some(&port.host_ip)
}

/// Takes out of a deployed spec the addresses that its file had while they had no effect.
pub(crate) fn keep(state: &State, old: &Service, spec: &mut ServiceSpec) -> Option<Finding> {
    let last = last_request(state, &old.spec);
    let mut open = Vec::new();
    for port in spec.endpoint_spec.iter_mut().flat_map(|endpoint| &mut endpoint.ports) {
        if port.is_bound_beyond_loopback()
            && is_open(old, port)
            && !was_bound(old, port)
            && last.is_none_or(|last| may_have_named(last, &old.spec.name, port))
        {
            open.push(port.clone());
            port.host_ip.clear();
        }
    }
    describe_open(&old.spec.name, open)
}

/// The ports that are open on every address, although the service's file names one.
pub(crate) fn left_open(state: &State, service: &Service) -> Option<Finding> {
    if !ports(&service.spec).any(|port| port.host_ip.is_empty()) {
        return None;
    }
    let (name, last) = (&service.spec.name, last_request(state, &service.spec)?);
    let mut named: Vec<PortConfig> = if has_addresses(last) {
        requested(last, name).cloned().collect()
    } else {
        written(last.source.as_deref()?, &service.spec)
    };
    named.retain(|port| is_open(service, port));
    describe_open(name, named)
}

/// The addresses of a spec's ports that no node can open them on.
pub(crate) fn missing(state: &State, spec: &ServiceSpec) -> Option<Finding> {
    let is_old = level3::ignores_port_addresses;
    let mut missing = BTreeSet::new();
    for port in ports(spec) {
        let opens = |node: &Node| port.publish_mode.is_host() || !is_old(node);
        missing.extend(port.host_addresses().into_iter().filter(|address| {
            !state.nodes().any(|node| opens(node) && !node.description.lacks(*address))
        }));
    }
    if missing.is_empty() {
        return None;
    }
    let names: Vec<String> = missing.iter().map(ToString::to_string).collect();
    let summary = format!("its ports on {} are closed: no node reports that address", few(&names));
    let upgrade =
        if state.nodes().any(|node| is_old(node)) { ", upgrade the node that has it" } else { "" };
    Some((summary, format!("Give a node the address{upgrade}, or publish on another one")))
}

/// The last deploy that had the service.
fn last_request<'a>(state: &'a State, spec: &ServiceSpec) -> Option<&'a StackRequest> {
    let revisions = state.stack(spec.stack()?)?.revisions.iter().rev();
    let mut requests = revisions.map(|revision| &revision.request);
    requests.find(|request| request.services.iter().any(|it| it.name == spec.name))
}

fn requested<'a>(request: &'a StackRequest, name: &str) -> impl Iterator<Item = &'a PortConfig> {
    request.services.iter().find(|it| it.name == name).into_iter().flat_map(ports)
}

/// If so, its client has left out no address.
fn has_addresses(request: &StackRequest) -> bool {
    request.source.as_ref().is_some_and(|it| it.has_port_addresses)
        || request.services.iter().flat_map(ports).any(PortConfig::is_bound_beyond_loopback)
}

fn is_open(service: &Service, port: &PortConfig) -> bool {
    ports(&service.spec).any(|it| it.is_same_port(port) && it.host_ip.is_empty())
}

/// A port that a rollback or an update has opened is closed again by the next deploy.
fn was_bound(service: &Service, port: &PortConfig) -> bool {
    let previous = service.previous_spec.as_deref();
    previous.into_iter().flat_map(ports).any(|it| it.is_same_port(port) && !it.host_ip.is_empty())
}

/// False only if the port's address is certainly new since that deploy.
fn may_have_named(last: &StackRequest, name: &str, port: &PortConfig) -> bool {
    if has_addresses(last) {
        return requested(last, name).any(|it| it.is_same_port(port) && it.host_ip == port.host_ip);
    }
    let Some(source) = last.source.as_deref() else { return true };
    let mentions = |address: &IpAddr| {
        let address = address.to_string();
        let mut texts = source.files.iter().map(|file| &file.text).chain(source.variables.values());
        texts.any(|text| text.contains(&address))
    };
    // A variable that had only the address is withheld, because no spec revealed it.
    !source.withheld.is_empty() || port.addresses().iter().all(mentions)
}

/// The spec's ingress ports with the addresses that the files spell out in the short syntax.
fn written(source: &StackSource, spec: &ServiceSpec) -> Vec<PortConfig> {
    let lines = source.files.iter().flat_map(|file| file.text.lines());
    let lines = lines.filter_map(|line| line.split('#').next());
    let words = lines.flat_map(|line| line.split([' ', '\t', '"', '\'', ',']));
    // The brackets of a list, but not those of an IPv6 address.
    let words = words.map(|it| if it.contains("]:") { it } else { it.trim_matches(['[', ']']) });
    let words = Vec::from_iter(words);
    let open = ports(spec).filter(|it| it.host_ip.is_empty() && !it.publish_mode.is_host());
    let named = open.map(|port| {
        let end = format!(":{}:{}/{}", port.published_port, port.target_port, port.protocol.name());
        let addresses = words.iter().filter_map(|word| {
            let address =
                word.strip_suffix(&end).or(word.strip_suffix(end.trim_end_matches("/tcp")))?;
            Some(address.trim_matches(['[', ']'])).filter(|it| it.parse::<IpAddr>().is_ok())
        });
        PortConfig { host_ip: Vec::from_iter(addresses).join(","), ..port.clone() }
    });
    named.collect()
}

/// A wildcard is not worth a warning: its port is meant to be public.
fn describe_open(name: &str, mut named: Vec<PortConfig>) -> Option<Finding> {
    named.retain(|port| !port.host_addresses().is_empty());
    let first = named.first()?;
    let mode = if first.publish_mode.is_host() { "host" } else { "ingress" };
    let (published, target) = (first.published_port, first.target_port);
    let (protocol, addresses) = (first.protocol.name(), first.host_ip.replace(',', ",host_ip="));
    let shown: Vec<String> = named.iter().map(ToString::to_string).collect();
    let summary = format!("{} stays open on every address, as it was first deployed", few(&shown));
    let others = if named.len() > 1 { ", and likewise for the other ports" } else { "" };
    let remedy = format!(
        "To close it on the other addresses: `swarmctl service update --publish-add \
         published={published},target={target},protocol={protocol},mode={mode},host_ip={addresses} \
         {name}`{others}"
    );
    Some((summary, remedy))
}
