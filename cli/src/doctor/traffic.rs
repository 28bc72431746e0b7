//! Opens real connections: from a container of each network, and to other nodes' published ports.
//!
//! Nothing is sent on them.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use model::spec::Protocol;
use model::wire::orders::Orders;
use model::{NetworkId, TaskId};
use nix::sched::{CloneFlags, setns};
use serde_json::Value;

use super::host::{HostFacts, read};
use super::{Check, Topic, found_or};

const TOPIC: Topic = Topic("traffic");
const TIMEOUT: Duration = Duration::from_secs(4);
/// Of each kind.
const MAX_PROBES: usize = 16;
/// Nothing listens there, and a task's refusal shows that packets pass both ways.
const CLOSED_PORT: u16 = 1;

/// One connection to try.
struct Probe {
    /// The process whose network it starts in; `None` for the host.
    pid: Option<u64>,
    to: SocketAddr,
    what: String,
    cure: String,
}

pub(super) fn check(host: &HostFacts) -> Vec<Check> {
    if !host.is_member {
        return Vec::new();
    }
    let (inner, outer) = (from_containers(host), to_published_ports(host));
    let otherwise = match (inner.len(), outer.len()) {
        (0, 0) => TOPIC.unknown("there is no task or port on another node to try"),
        (inner, outer) => TOPIC
            .ok(format!("connections work: {inner} from containers, {outer} to published ports")),
    };
    std::thread::scope(|scope| {
        let probes = inner.iter().chain(&outer);
        let threads = Vec::from_iter(probes.map(|probe| scope.spawn(|| probe.failure())));
        let failed =
            threads.into_iter().filter_map(|it| it.join().expect("a probe does not panic"));
        found_or(failed, otherwise)
    })
}

impl Probe {
    /// Moves the calling thread into the container's network.
    fn failure(&self) -> Option<Check> {
        let enter = |pid| -> io::Result<()> {
            Ok(setns(File::open(format!("/proc/{pid}/ns/net"))?, CloneFlags::CLONE_NEWNET)?)
        };
        if let Some(Err(error)) = self.pid.map(enter) {
            return Some(TOPIC.unknown(format!("cannot try the way {}: {error}", self.what)));
        }
        let error = TcpStream::connect_timeout(&self.to, TIMEOUT).err()?;
        let text = format!("no connection {} ({}): {error}", self.what, self.to);
        match self.pid {
            Some(_) => (error.kind() != ErrorKind::ConnectionRefused)
                .then(|| TOPIC.problem(text, &self.cure)),
            None => Some(TOPIC.warning(text, &self.cure)),
        }
    }
}

/// A running container's process on each network.
fn processes(host: &HostFacts) -> BTreeMap<NetworkId, u64> {
    let records: BTreeMap<TaskId, Value> =
        read(&host.data_dir.join("ledger/tasks.json")).unwrap_or_default();
    let running = records.iter().filter_map(|(task, record)| {
        let (id, pid) = (record["container"]["id"].as_str()?, record["container"]["pid"].as_u64()?);
        std::fs::read_to_string(format!("/proc/{pid}/cgroup"))
            .ok()
            .filter(|groups| groups.contains(id))?;
        Some(host.orders.tasks.get(task)?.attachments.iter().map(move |it| (it.network, pid)))
    });
    running.flatten().collect()
}

fn from_containers(host: &HostFacts) -> Vec<Probe> {
    let (orders, mut probes) = (&host.orders, Vec::new());
    let forwarding =
        "let this host forward for the interfaces ob+ (`nft list ruleset`, `iptables -S FORWARD`)";
    for (id, pid) in processes(host) {
        let Some(network) = orders.networks.get(&id) else { continue };
        let mut add = |to, target: &str, cure| {
            let what = format!("from a container on {} to {target}", network.name);
            probes.push(Probe { pid: Some(pid), to, what, cure });
        };
        if let Some((name, address)) =
            host.peers.iter().find(|(_, it)| it.is_ipv4() && !network.internal)
        {
            add((*address, host.port).into(), &format!("the host {name}"), forwarding.to_owned());
        }
        for (name, address) in remote_tasks(orders, id) {
            let cure = format!("open {}/udp between the two hosts, and {forwarding}", host.port);
            add((address, CLOSED_PORT).into(), &format!("a task on {name}"), cure);
        }
    }
    probes.truncate(MAX_PROBES);
    probes
}

/// One task of the network on each other node.
fn remote_tasks(orders: &Orders, network: NetworkId) -> BTreeMap<&str, IpAddr> {
    let backends = orders.services.values().flat_map(|service| service.backends.values());
    let remote = backends.filter_map(|backend| {
        let peer = orders.peers.get(&backend.node).filter(|peer| peer.alive)?;
        Some((&*peer.hostname, IpAddr::V4(*backend.addresses.get(&network)?)))
    });
    remote.collect()
}

fn to_published_ports(host: &HostFacts) -> Vec<Probe> {
    let serving = host.orders.services.values().filter(|service| !service.backends.is_empty());
    let ports =
        serving.flat_map(|service| service.ports.iter().map(move |port| (&service.name, port)));
    let ports = ports
        .filter(|(_, port)| port.protocol.effective() == Protocol::Tcp && port.is_on_all_ipv4());
    let probes = ports.flat_map(|(service, port)| {
        host.peers.iter().map(move |(name, address)| Probe {
            pid: None,
            to: (*address, port.published_port).into(),
            what: format!("to the port of {service} on {name}"),
            cure: format!(
                "open {}/tcp in the firewall of {name}, unless it is closed on purpose",
                port.published_port
            ),
        })
    });
    probes.take(MAX_PROBES).collect()
}
