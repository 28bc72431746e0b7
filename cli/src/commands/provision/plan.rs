//! Decides what `cluster up` does on each host, or why it must not.

use std::net::Ipv4Addr;

use model::api::Node;
use model::spec::Role;

use super::facts::{Docker, Facts, Problems};

/// Docker, our package, and room for a first image.
const MIN_FREE_KIB: u64 = 1 << 20;

/// What the user has asked for.
#[derive(Default)]
pub(super) struct Wishes<'a> {
    pub managers: Option<usize>,
    pub interface: Option<&'a str>,
}

/// What is left to do on one host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct HostPlan {
    /// The address to advertise, if it is not a node yet.
    pub new_address: Option<Ipv4Addr>,
    pub creates_cluster: bool,
    pub is_promoted: bool,
    /// In the end.
    pub is_manager: bool,
}

/// Three managers survive the loss of one. Five also do while another is being maintained.
pub(super) fn default_managers(nodes: usize) -> usize {
    match nodes {
        ..3 => 1,
        3..10 => 3,
        _ => 5,
    }
}

/// A plan for each host. `nodes` are those of the cluster to extend; none for a new one.
pub(super) fn decide(
    hosts: &[Facts],
    nodes: &[Node],
    wishes: &Wishes<'_>,
    problems: &mut Problems,
) -> Vec<HostPlan> {
    let mut plans = Vec::new();
    for (index, host) in hosts.iter().enumerate() {
        let mut plan = HostPlan::default();
        let is_same = |it: &&Facts| {
            it.hostname == host.hostname
                && host.addresses.iter().all(|own| it.addresses.contains(own))
        };
        if let Some(twin) = hosts[..index].iter().find(is_same) {
            problems.add(&host.name, format!("is the same host as {}; name it once", twin.name));
        } else if let Some(node) = host.node(nodes) {
            plan.is_manager = node.spec.role == Role::Manager;
        } else if host.is_node() {
            problems.add(&host.name, foreign(host, nodes.is_empty()));
        } else {
            obstacles(host).for_each(|it| problems.add(&host.name, it));
            let others: Vec<&Facts> = hosts.iter().filter(|it| !is_same(it)).collect();
            if let Some(problem) = namesake(host, &others, nodes) {
                problems.add(&host.name, problem);
            }
            plan.new_address = address(host, &others, wishes.interface)
                .map_err(|it| problems.add(&host.name, it))
                .ok();
            plan.creates_cluster = nodes.is_empty() && index == 0;
            plan.is_manager = plan.creates_cluster;
        }
        plans.push(plan);
    }
    promote(&mut plans, nodes, wishes.managers, problems);
    plans
}

/// Nobody is demoted, and only named hosts are promoted.
fn promote(plans: &mut [HostPlan], nodes: &[Node], wanted: Option<usize>, problems: &mut Problems) {
    let present = nodes.iter().filter(|it| it.spec.role == Role::Manager).count().max(1);
    let possible = present + plans.iter().filter(|it| !it.is_manager).count();
    if wanted.is_some_and(|wanted| wanted > possible) {
        problems.add("--managers", format!("these hosts allow at most {possible}"));
    }
    let size = nodes.len() + plans.iter().filter(|it| it.new_address.is_some()).count();
    let count = wanted.unwrap_or(default_managers(size)).min(possible);
    // An even number is no safer than one less.
    let missing = (count - usize::from(count.is_multiple_of(2))).saturating_sub(present);
    for plan in plans.iter_mut().filter(|it| !it.is_manager).take(missing) {
        (plan.is_promoted, plan.is_manager) = (true, true);
    }
}

/// Commands and the records of volumes tell hosts by their names. A node that is down may be this
/// host before it was reinstalled.
fn namesake(host: &Facts, others: &[&Facts], nodes: &[Node]) -> Option<String> {
    let name = &host.hostname;
    let is_node =
        nodes.iter().any(|it| it.description.hostname == *name && it.status.state == "ready");
    let listed = others.iter().find(|it| it.hostname == *name).map(|it| it.name.as_str());
    let other = listed.or(is_node.then_some("a node of the cluster"))?;
    Some(format!(
        "has the host name {name}, and so has {other}\ngive it one of its own: `hostnamectl set-hostname NAME`"
    ))
}

fn foreign(host: &Facts, is_new_cluster: bool) -> &'static str {
    match host.agent.as_ref().map(|it| it.local_node_state.as_str()) {
        None => {
            "is a node whose agent does not answer\nrun `systemctl start docker swarmctl-agent` there"
        }
        Some("locked") => "is a locked manager\nrun `swarmctl unlock` there",
        _ if is_new_cluster => {
            "belongs to a cluster already\nto add hosts to that cluster, name one of its managers first; \
             to take this host out of it, run `swarmctl leave` there"
        }
        _ => {
            "belongs to another cluster, or was removed from this one\nleave it out, or run `swarmctl leave` there"
        }
    }
}

fn obstacles(host: &Facts) -> impl Iterator<Item = &'static str> {
    let all = [
        (
            host.architecture.is_none() || !host.has_systemd,
            "is not a Debian or Ubuntu with systemd\ninstall the static programs by hand (docs/guides/installing.md)",
        ),
        (
            host.is_in_swarm,
            "is a node of a Docker Swarm\nto keep its services, use `swarmctl takeover` (docs/guides/migrating-from-swarm.md); \
             otherwise run `docker swarm leave` there",
        ),
        (
            host.docker == Docker::Other,
            "has a Docker Engine that apt did not install\nreplace it with the package docker.io or docker-ce",
        ),
        (
            host.lacks_wireguard,
            "has neither WireGuard nor /dev/net/tun\nask your provider to enable TUN",
        ),
        (host.free_kib < MIN_FREE_KIB, "has less than 1 GiB free in /var/lib\nfree some space"),
    ];
    all.into_iter().filter_map(|(applies, text)| applies.then_some(text))
}

/// Virtual machines behind NAT, and Docker's bridges, have the same address on every host.
fn address(host: &Facts, others: &[&Facts], interface: Option<&str>) -> Result<Ipv4Addr, String> {
    let is_shared = |address| others.iter().flat_map(|it| &it.addresses).any(|it| it.1 == address);
    let suits = |link: &str| match interface {
        Some(interface) => link == interface,
        None => !["docker", "br-", "virbr"].iter().any(|it| link.starts_with(it)),
    };
    let found = host.addresses.iter().find(|(link, address)| suits(link) && !is_shared(*address));
    found.map(|it| it.1).ok_or_else(|| {
        let all = Vec::from_iter(host.addresses.iter().map(|(link, it)| format!("{it} on {link}")));
        let place = interface.map(|it| format!(" on {it}")).unwrap_or_default();
        format!(
            "has no IPv4 address of its own{place} (it has: {})\nchoose another with --interface",
            all.join(", ")
        )
    })
}
