//! Limits and reservations.

use model::spec::{DiscreteResource, GenericResource, Limits, ResourceRequirements, Resources};

use super::{bytes, int, string};
use crate::quantity::cpus;
use crate::yaml::Node;

/// `deploy.resources`; the service's own `cpus`, `mem_limit`, `mem_reservation` and `pids_limit`
/// fill in what it leaves open.
pub(super) fn resources(service: &Node) -> ResourceRequirements {
    let node = service.get("deploy").and_then(|d| d.get("resources"));
    ResourceRequirements {
        limits: limits(service, node.and_then(|n| n.get("limits"))),
        reservations: reservations(service, node.and_then(|n| n.get("reservations"))),
        ..ResourceRequirements::default()
    }
}

fn limits(service: &Node, node: Option<&Node>) -> Option<Limits> {
    let limits = Limits {
        nano_cpus: or(node.and_then(nano_cpus), nano_cpus(service)),
        memory_bytes: or(node.and_then(|n| bytes(n, "memory")), bytes(service, "mem_limit")),
        pids: or(node.and_then(|n| int(n, "pids")), int(service, "pids_limit")),
        ..Limits::default()
    };
    (node.is_some() || limits != Limits::default()).then_some(limits)
}

fn reservations(service: &Node, node: Option<&Node>) -> Option<Resources> {
    let generic = node.iter().flat_map(|n| n.list("generic_resources")).map(generic).collect();
    let reserved = Resources {
        nano_cpus: node.and_then(nano_cpus).unwrap_or(0),
        memory_bytes: or(node.and_then(|n| bytes(n, "memory")), bytes(service, "mem_reservation")),
        generic_resources: generic,
        ..Resources::default()
    };
    (node.is_some() || reserved != Resources::default()).then_some(reserved)
}

fn generic(node: &Node) -> GenericResource {
    GenericResource {
        discrete_resource_spec: node.get("discrete_resource_spec").map(|d| DiscreteResource {
            kind: string(d, "kind"),
            value: int(d, "value").unwrap_or(0),
        }),
        named_resource_spec: None,
    }
}

fn nano_cpus(node: &Node) -> Option<i64> {
    cpus::parse(node.str("cpus")?).ok()
}

fn or(first: Option<i64>, second: Option<i64>) -> i64 {
    first.filter(|it| *it != 0).or(second).unwrap_or(0)
}
