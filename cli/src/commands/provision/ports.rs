//! Finds ports that are in use or closed on new hosts, with real packets from another host.

use anyhow::{Context as _, bail};
use futures_util::{StreamExt as _, stream};
use model::api::{ClusterInfo, Node};
use model::routing::IngressSettings;
use model::wire::mesh::{Generation, MeshPorts};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Child;

use super::facts::{Facts, Firewall, Problems};
use super::plan::HostPlan;
use super::remote::{CONCURRENCY, Remote};
use crate::manager_address::MANAGER_PORT;

const PROGRAM: &str = include_str!("ports.pl");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Port {
    number: u16,
    protocol: &'static str,
    purpose: PortPurpose,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PortPurpose {
    /// TLS or WireGuard between nodes.
    Encrypted,
    /// Whoever reaches VXLAN's port can send packets into the overlay networks.
    PlainDataPath,
    /// The cluster works without these.
    Routes,
}

impl std::fmt::Display for Port {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.number, self.protocol)
    }
}

/// The ports that a host is about to open.
fn needed(plan: &HostPlan, cluster: Option<&ClusterInfo>) -> Vec<Port> {
    let mut ports = Vec::new();
    let mut add = |numbers: &[u16], protocol, purpose| {
        ports.extend(numbers.iter().map(|&number| Port { number, protocol, purpose }));
    };
    if plan.is_promoted || plan.creates_cluster {
        add(&[MANAGER_PORT], "tcp", PortPurpose::Encrypted);
    }
    if plan.new_address.is_some() {
        let data = cluster.and_then(|it| u16::try_from(it.data_path_port).ok()).unwrap_or(0);
        if cluster.is_none_or(|it| it.encryption.is_some()) {
            let wireguard = [0, 1].map(|it| MeshPorts::below(data).direct(Generation(it)));
            add(&wireguard, "udp", PortPurpose::Encrypted);
        }
        if cluster.is_some_and(|it| !it.encryption.as_ref().is_some_and(|it| it.all)) {
            add(&[data], "tcp", PortPurpose::PlainDataPath);
            add(&[data], "udp", PortPurpose::PlainDataPath);
        }
        let ingress =
            IngressSettings::of(&cluster.map(|it| it.spec.labels.clone()).unwrap_or_default());
        add(&[ingress.http_port, ingress.https_port], "tcp", PortPurpose::Routes);
    }
    ports
}

/// Adds a problem for the cluster's own ports, and warns of those of routes.
pub(super) async fn check(
    remotes: &[Remote],
    hosts: &[Facts],
    plans: &[HostPlan],
    (cluster, nodes): (Option<&ClusterInfo>, &[Node]),
    problems: &mut Problems,
) {
    let checks = stream::iter(0..hosts.len()).map(|index| async move {
        let (host, plan) = (&hosts[index], &plans[index]);
        // It is refused anyway, and its cluster has the ports.
        if host.node(nodes).is_none() && (host.is_in_swarm || host.is_node()) {
            return Ok(Vec::new());
        }
        let known = host.agent.as_ref().map(|it| it.node_addr.clone()).unwrap_or_default();
        let address = plan.new_address.map_or(known, |it| it.to_string());
        let peer = remotes.get((index + 1) % remotes.len()).filter(|_| remotes.len() > 1);
        let mut found =
            inbound(&remotes[index], host, &address, peer, needed(plan, cluster)).await?;
        let managers = nodes.iter().flat_map(|it| &it.manager_status);
        let managers =
            managers.filter(|it| plan.new_address.is_some() && it.reachability == "reachable");
        let targets = managers.map(|it| format!("{}/tcp", it.addr)).collect();
        for closed in probe(&remotes[index], targets).await? {
            let remedy = format!("let {address} in there, for example: ufw allow from {address}");
            found.push((true, format!("cannot reach the manager at {closed}\n{remedy}")));
        }
        anyhow::Ok(found)
    });
    let outcomes: Vec<_> = checks.buffered(CONCURRENCY).collect().await;
    for (host, outcome) in hosts.iter().zip(outcomes) {
        let found = outcome.unwrap_or_else(|error| vec![(true, format!("{error:#}"))]);
        for (is_required, text) in found {
            if is_required {
                problems.add(&host.name, text);
            } else {
                let text = text.replace('\n', "\n  ");
                eprintln!("warning: {} cannot serve routes: {text}", host.name);
            }
        }
    }
}

/// What is wrong with the host's ports, and whether the cluster needs them.
async fn inbound(
    remote: &Remote,
    host: &Facts,
    address: &str,
    peer: Option<&Remote>,
    ports: Vec<Port>,
) -> anyhow::Result<Vec<(bool, String)>> {
    if ports.is_empty() {
        return Ok(Vec::new());
    }
    let target = |port: &Port| format!("{address}:{port}");
    let targets: Vec<String> = ports.iter().map(target).collect();
    let (mut listener, taken) = listen(remote, &targets).await?;
    let closed = match peer {
        Some(peer) => {
            probe(peer, targets.into_iter().filter(|it| !taken.contains(it)).collect()).await?
        }
        None => Vec::new(),
    };
    // This closes its input, and so frees the ports.
    listener.wait().await?;
    let mut found = Vec::new();
    for is_required in [true, false] {
        let among = |list: &[String]| {
            let ports =
                ports.iter().filter(|it| (it.purpose != PortPurpose::Routes) == is_required);
            let ports = Vec::from_iter(ports.filter(|it| list.contains(&target(it))).copied());
            (!ports.is_empty()).then(|| (joined(&ports, ", ", Port::to_string), ports))
        };
        if let Some((names, _)) = among(&taken) {
            let text = format!("another program uses {names}\n`ss -lntup` there shows which");
            found.push((is_required, text));
        }
        if let Some(((names, ports), peer)) = among(&closed).zip(peer) {
            let command = opening(&host.firewall, &ports);
            let text = format!(
                "{} cannot reach {names} on {address}\nopen with: {command}\nalso check your provider's firewall",
                peer.destination
            );
            found.push((is_required, text));
        }
    }
    Ok(found)
}

fn joined(ports: &[Port], separator: &str, text: impl Fn(&Port) -> String) -> String {
    Vec::from_iter(ports.iter().map(text)).join(separator)
}

fn allow_rule(firewall: &Firewall, port: &Port) -> String {
    let Port { number, protocol, purpose } = port;
    let nodes_only = *purpose == PortPurpose::PlainDataPath;
    match firewall {
        Firewall::Ufw if nodes_only => {
            format!("ufw allow proto {protocol} from SUBNET to any port {number}")
        }
        Firewall::Ufw => format!("ufw allow {port}"),
        Firewall::Firewalld if nodes_only => format!(
            "firewall-cmd --permanent --add-rich-rule='rule family=ipv4 source address=SUBNET \
             port port={number} protocol={protocol} accept'"
        ),
        Firewall::Firewalld => format!("firewall-cmd --permanent --add-port={port}"),
        Firewall::Nftables(chain) if chain != "ip filter INPUT" && !chain.starts_with("ip6") => {
            let source = if nodes_only { " ip saddr SUBNET" } else { "" };
            format!("nft insert rule {chain}{source} {protocol} dport {number} accept")
        }
        _ => {
            let source = if nodes_only { " -s SUBNET" } else { "" };
            format!("iptables -I INPUT{source} -p {protocol} --dport {number} -j ACCEPT")
        }
    }
}

fn opening(firewall: &Firewall, ports: &[Port]) -> String {
    let commands = joined(ports, " && ", |port| allow_rule(firewall, port));
    let advice = match firewall {
        Firewall::Ufw => commands,
        Firewall::Firewalld => commands + " && firewall-cmd --reload",
        Firewall::Nftables(chain) if commands.starts_with("nft") => {
            format!(
                "{commands} && nft insert rule {chain} iifname 'swm-*' accept\nand add these rules to /etc/nftables.conf"
            )
        }
        _ => commands + "\nand save these rules for the next boot",
    };
    if ports.iter().any(|it| it.purpose == PortPurpose::PlainDataPath) {
        return advice
            + "\nSUBNET is the nodes' network; keep others out, because VXLAN has no authentication";
    }
    advice
}

fn perl<'a>(mode: &'a str, targets: &'a [String]) -> Vec<&'a str> {
    ["perl", "-e", PROGRAM, mode].into_iter().chain(targets.iter().map(String::as_str)).collect()
}

/// The running listener, and the targets that are in use.
async fn listen(remote: &Remote, targets: &[String]) -> anyhow::Result<(Child, Vec<String>)> {
    let mut child = remote.spawn(&perl("listen", targets)).await?;
    let mut lines = BufReader::new(child.stdout.take().context("no output")?).lines();
    let mut taken = Vec::new();
    while let Some(line) = lines.next_line().await? {
        if line == "ready" {
            return Ok((child, taken));
        }
        taken.push(line);
    }
    let error = child.wait_with_output().await?.stderr;
    let error = String::from_utf8_lossy(&error);
    bail!("cannot test its ports: {}\n--skip-port-check goes on without", error.trim())
}

/// The targets that do not answer.
async fn probe(remote: &Remote, targets: Vec<String>) -> anyhow::Result<Vec<String>> {
    if targets.is_empty() {
        return Ok(targets);
    }
    Ok(remote.run(&perl("probe", &targets)).await?.lines().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_opens_vxlan_only_to_nodes() {
        let ports = [(4789, PortPurpose::PlainDataPath), (4788, PortPurpose::Encrypted)]
            .map(|(number, purpose)| Port { number, protocol: "udp", purpose });
        let [nftables, iptables] =
            ["inet filter input", "ip filter INPUT"].map(|it| Firewall::Nftables(it.into()));
        for firewall in [Firewall::Ufw, Firewall::Firewalld, nftables, iptables] {
            let [vxlan, wireguard] = ports.map(|it| opening(&firewall, &[it]));
            let (command, explanation) = vxlan.split_once('\n').expect("several lines");
            assert!(command.contains("SUBNET") && explanation.contains("SUBNET is"), "{vxlan}");
            assert!(!wireguard.contains("SUBNET"), "{wireguard}");
        }
    }
}
