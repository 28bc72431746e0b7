//! Names and published ports lead to exactly the tasks that run.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use agent_core::net::local::{LocalContainer, NetnsClient};
use agent_core::net::names::{NameLookup, NameTable, VipSupport};
use agent_core::net::routes::{BackendLocation, IngressRoutes};
use agent_core::net::vip::VipIndex;
use model::lifecycle::Desired;
use model::object::Service;
use model::wire::orders::Orders;
use model::{NetworkId, NodeId, TaskId, TaskState};

use super::super::host::SimHost;
use super::super::world::SimCluster;
use super::orders;

pub(super) const DESCRIPTION: (&str, &str) = (
    "dns-correct",
    "in peace, DNS, virtual addresses and published ports of every node lead to exactly the tasks that \
     run, and it knows where every address is",
);

pub(super) fn check(world: &SimCluster) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let mut all: BTreeMap<NodeId, IngressRoutes> = BTreeMap::new();
    for host in &world.hosts {
        let Some(orders) = &host.orders else { return Err(format!("{} has no orders", host.name)) };
        all.insert(host.node, IngressRoutes::new(orders, &containers(host)));
    }
    for host in &world.hosts {
        let Some(orders) = &host.orders else { continue };
        let names = NameTable::new(orders);
        orders::check(state, host.node, orders)?;
        for service in state.services() {
            let running: Vec<_> = state
                .tasks_of(service.id)
                .filter(|t| t.status.state == TaskState::Running && t.desired <= Desired::Running)
                .collect();
            let template = service.templates.get(&service.template);
            let attached = template.iter().flat_map(|t| &t.task.networks);
            let on: Vec<(NetworkId, &Vec<String>)> =
                attached.filter_map(|n| Some((n.network()?, &n.aliases))).collect();
            for id in orders.networks.keys().filter(|id| on.iter().all(|(own, _)| own != *id)) {
                apart(host, orders, &names, service, *id)?;
            }
            for (network, aliases) in &on {
                if !orders.networks.contains_key(network) {
                    continue;
                }
                let attached = running.iter().flat_map(|t| &t.attachments);
                let expected: BTreeSet<Ipv4Addr> =
                    attached.filter(|a| a.network == *network).map(|a| a.address).collect();
                let netns_client =
                    NetnsClient { networks: vec![*network], ..NetnsClient::default() };
                let requested = format!("tasks.{}", service.spec.name);
                let found = match names.find(&netns_client, VipSupport::Work, &requested) {
                    NameLookup::Addresses(addresses) => addresses.into_iter().collect(),
                    NameLookup::Pointer(_) | NameLookup::Nobody | NameLookup::Elsewhere => {
                        BTreeSet::new()
                    }
                };
                reached!();
                if found != expected {
                    return Err(format!(
                        "{}: {requested} is {found:?}, not {expected:?}",
                        host.name
                    ));
                }
                virtual_address(host, orders, &names, service, *network, &expected)?;
                for alias in aliases.iter() {
                    let own = names.find(&netns_client, VipSupport::Work, &service.spec.name);
                    if names.find(&netns_client, VipSupport::Work, alias) != own {
                        return Err(format!("{}: {alias} is not {own:?}", host.name));
                    }
                }
            }
            let running: BTreeSet<TaskId> = running.iter().map(|t| t.id).collect();
            ports(host, &all, service, &running)?;
        }
    }
    Ok(())
}

/// A service's name is its virtual address, which leads to its tasks.
fn virtual_address(
    host: &SimHost,
    orders: &Orders,
    names: &NameTable,
    service: &Service,
    network: NetworkId,
    expected: &BTreeSet<Ipv4Addr>,
) -> Result<(), String> {
    let netns_client = NetnsClient { networks: vec![network], ..NetnsClient::default() };
    let (name, vip) = (&service.spec.name, service.endpoint.vips.get(&network).copied());
    let found = names.find(&netns_client, VipSupport::Work, name);
    if vip.is_none() {
        // Its name resolves to all its tasks.
        let NameLookup::Addresses(found) = found else {
            return Err(format!("{}: {name} is {found:?}, not {expected:?}", host.name));
        };
        let found: BTreeSet<Ipv4Addr> = found.into_iter().collect();
        return if found == *expected {
            Ok(())
        } else {
            Err(format!("{}: {name} is {found:?}, not {expected:?}", host.name))
        };
    }
    if found != NameLookup::Addresses(vip.into_iter().collect()) {
        return Err(format!("{}: {name} is {found:?}, not {vip:?}", host.name));
    }
    let behind =
        vip.and_then(|vip| VipIndex::of(orders).table(&netns_client).services.remove(&vip));
    if behind.as_deref() != Some(expected) {
        return Err(format!("{}: {name} leads to {behind:?}, not {expected:?}", host.name));
    }
    Ok(())
}

/// No form of its name resolves on another network.
fn apart(
    host: &SimHost,
    orders: &Orders,
    names: &NameTable,
    service: &Service,
    other: NetworkId,
) -> Result<(), String> {
    let netns_client = NetnsClient { networks: vec![other], ..NetnsClient::default() };
    let name = &service.spec.name;
    let long = orders.networks.values().map(|network| format!("{name}.{}", network.name));
    for requested in long.chain([name.clone()]) {
        if let NameLookup::Addresses(found) =
            names.find(&netns_client, VipSupport::Work, &requested)
        {
            return Err(format!(
                "{}: {requested} is {found:?} on a network it is not on",
                host.name
            ));
        }
    }
    Ok(())
}

fn containers(host: &SimHost) -> Vec<LocalContainer> {
    let running = host.worker.running();
    running.map(|(task, _, _)| LocalContainer { task, ..LocalContainer::default() }).collect()
}

fn ports(
    host: &SimHost,
    all: &BTreeMap<NodeId, IngressRoutes>,
    service: &Service,
    running: &BTreeSet<TaskId>,
) -> Result<(), String> {
    let Some(routes) = all.get(&host.node) else { return Ok(()) };
    for port in service.endpoint.ports.iter().filter(|p| !p.publish_mode.is_host()) {
        let at = routes.ports.iter().find(|(published, _)| published.port == port.published_port);
        let targets: BTreeSet<TaskId> =
            at.into_iter().flat_map(|(_, port)| port.targets.iter().map(|t| t.task)).collect();
        let inside = at.into_iter().flat_map(|(_, port)| port.targets.iter().map(|t| t.port));
        if let Some(other) = inside.into_iter().find(|inside| *inside != port.target_port) {
            return Err(format!("{}: a port leads to {other}, not {port:?}", host.name));
        }
        for target in at.into_iter().flat_map(|(_, port)| &port.targets) {
            let BackendLocation::Node { node, .. } = target.place else { continue };
            let relay = all.get(&node).zip(at).and_then(|(there, (published, _))| {
                there.relay_to(target.task, (published.transport, target.port))
            });
            if relay.is_none() {
                let (name, task) = (&host.name, target.task);
                return Err(format!("{name}: node {node} takes no connections to task {task}"));
            }
        }
        if targets != *running {
            return Err(format!(
                "{}: port {} leads to {targets:?}, not {running:?}",
                host.name, port.published_port
            ));
        }
    }
    Ok(())
}
