//! Additional service aliases, from `links` and `container_name`.
//!
//! Input: the merged document in canonical form. In Compose a link's name is visible to one
//! container. Here it is visible to the entire network, so an ambiguous name is given to neither
//! service.

use std::collections::{BTreeMap, BTreeSet};

use super::network::keys_of;
use crate::source::Span;
use crate::yaml::Node;

/// The additional names of services.
#[derive(Debug, Default)]
pub(crate) struct ServiceAliases<'a> {
    /// By network and service, in the order of the alphabet.
    given: BTreeMap<(&'a str, &'a str), BTreeSet<&'a str>>,
    /// Links that do not lead where they should.
    pub(crate) broken: Vec<(ServiceLink<'a>, LinkFault<'a>)>,
}

/// Why a link's name leads nowhere.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LinkFault<'a> {
    /// The two services have no network in common.
    Apart,
    /// On that network the name means another service, too.
    Taken { network: &'a str, by: &'a str },
}

/// `service` or `service:alias`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServiceLink<'a> {
    /// The service that has it, and its place in the list.
    pub(crate) service: &'a str,
    pub(crate) index: usize,
    pub(crate) span: Span,
    pub(crate) target: &'a str,
    pub(crate) alias: &'a str,
}

impl<'a> ServiceAliases<'a> {
    pub(crate) fn of(file: &'a Node) -> ServiceAliases<'a> {
        let services: BTreeMap<&str, &Node> =
            file.entries("services").map(|(name, e)| (name.as_str(), &e.node)).collect();
        let links: Vec<ServiceLink<'_>> =
            services.iter().flat_map(|(service, node)| links_of(service, node)).collect();
        let containers: Vec<(&str, &str)> = services
            .iter()
            .filter_map(|(service, node)| Some((*service, node.str("container_name")?)))
            .filter(|(service, name)| !name.is_empty() && service != name)
            .collect();
        let mut names = ServiceAliases::default();
        if links.is_empty() && containers.is_empty() {
            return names;
        }

        // The owner of a name on a network.
        let mut meant: BTreeMap<(&str, &str), BTreeSet<&str>> = BTreeMap::new();
        let networks: BTreeMap<&str, BTreeSet<&str>> =
            services.iter().map(|(service, node)| (*service, keys_of(node).collect())).collect();
        for (service, node) in &services {
            for network in &networks[service] {
                meant.entry((network, service)).or_default().insert(service);
                let aliases = node.get("networks").and_then(|n| n.get(network)?.get("aliases"));
                for alias in aliases.map(Node::items).unwrap_or_default() {
                    let alias = alias.as_str().unwrap_or_default();
                    meant.entry((network, alias)).or_default().insert(service);
                }
            }
        }
        let common = |link: &ServiceLink<'a>| -> Vec<&'a str> {
            let Some(target) = networks.get(link.target) else { return Vec::new() };
            networks[link.service].intersection(target).copied().collect()
        };
        for link in &links {
            for network in common(link) {
                meant.entry((network, link.alias)).or_default().insert(link.target);
            }
        }
        let other = |network: &'a str, name: &'a str, service: &str| {
            meant.get(&(network, name)).and_then(|all| all.iter().copied().find(|s| *s != service))
        };

        for link in links.iter().filter(|link| services.contains_key(link.target)) {
            let shared = common(link);
            if shared.is_empty() {
                names.broken.push((*link, LinkFault::Apart));
            }
            for network in shared.into_iter().filter(|_| link.alias != link.target) {
                match other(network, link.alias, link.target) {
                    Some(by) => names.broken.push((*link, LinkFault::Taken { network, by })),
                    None => names.give(network, link.target, link.alias),
                }
            }
        }
        for (service, name) in containers {
            for network in &networks[service] {
                if other(network, name, service).is_none() {
                    names.give(network, service, name);
                }
            }
        }
        names
    }

    fn give(&mut self, network: &'a str, service: &'a str, name: &'a str) {
        self.given.entry((network, service)).or_default().insert(name);
    }

    /// The further names of a service on a network, both by their keys.
    pub(crate) fn on<'b>(
        &'b self,
        network: &'b str,
        service: &'b str,
    ) -> impl Iterator<Item = &'b str> {
        self.given.get(&(network, service)).into_iter().flatten().copied()
    }
}

fn links_of<'a>(service: &'a str, node: &'a Node) -> impl Iterator<Item = ServiceLink<'a>> {
    let items = node.list("links");
    items.iter().enumerate().filter_map(move |(index, item)| {
        let text = item.as_str()?;
        let (target, alias) = text.split_once(':').unwrap_or((text, text));
        let alias = if alias.is_empty() { target } else { alias };
        Some(ServiceLink { service, index, span: item.span, target, alias })
    })
}
