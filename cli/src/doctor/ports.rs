//! Checks that the managers' ports and the peers' data path ports are reachable.
//!
//! On a host that is not yet a node, checks that those ports are free.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::StreamExt as _;

use super::host::HostFacts;
use super::{Check, Topic, found_or};
use crate::manager_address::MANAGER_PORT;

const TOPIC: Topic = Topic("ports");
/// The connect timeout. TCP retransmits a lost SYN after one second.
const TIMEOUT: Duration = Duration::from_millis(2_500);
/// How long to wait after sending a datagram; the only possible response is a rejection.
const ICMP_TIMEOUT: Duration = Duration::from_millis(500);
/// Hosts probed concurrently.
const CONCURRENCY: usize = 32;

/// The result of probing a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Open,
    /// UDP only: no rejection arrived, but a firewall may have dropped the packet.
    NotRefused,
    Refused,
    Silent,
    /// A router or the host's own firewall rejects it, or there is no route.
    Unreachable,
}

/// The inputs of the port checks.
#[derive(Debug, Default)]
pub(super) struct PortFacts {
    /// Host, port with protocol, outcome.
    pub tried: Vec<(String, String, Outcome)>,
    /// Ports of the cluster that are in use on a host that is not a node.
    pub taken: Vec<String>,
    pub is_member: bool,
}

impl PortFacts {
    pub(super) async fn gather(host: &HostFacts) -> PortFacts {
        let port = host.port;
        let managers = host.managers.iter().map(|manager| async move {
            let number = manager.rsplit(':').next().unwrap_or_default();
            (format!("the manager at {manager}"), format!("{number}/tcp"), tcp(manager).await)
        });
        let managers = futures_util::stream::iter(managers).buffer_unordered(CONCURRENCY);
        let peers = host.peers.iter().map(|(name, address)| async move {
            let to = SocketAddr::new(*address, port);
            let text = to.to_string();
            let (tcp, udp) = tokio::join!(tcp(&text), udp(to));
            let name = format!("{name} ({address})");
            [(name.clone(), format!("{port}/tcp"), tcp), (name, format!("{port}/udp"), udp)]
        });
        let peers = futures_util::stream::iter(peers).buffer_unordered(CONCURRENCY);
        let (mut tried, peers): (Vec<_>, Vec<_>) =
            tokio::join!(managers.collect(), peers.collect());
        tried.extend(peers.into_iter().flatten());
        tried.sort_by(|a, b| (&a.0, &a.1).cmp(&(&b.0, &b.1)));
        let taken = if host.is_member { Vec::new() } else { taken(port) };
        PortFacts { tried, taken, is_member: host.is_member }
    }
}

async fn tcp(address: &str) -> Outcome {
    match tokio::time::timeout(TIMEOUT, transport::resolve::connect(address)).await {
        Ok(Ok(_)) => Outcome::Open,
        Ok(Err(error)) => refusal(error.kind()),
        Err(_) => Outcome::Silent,
    }
}

/// Sends a datagram that is not an overlay packet, so the peer's kernel drops it.
async fn udp(to: SocketAddr) -> Outcome {
    let any: IpAddr = match to {
        SocketAddr::V4(_) => std::net::Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => std::net::Ipv6Addr::UNSPECIFIED.into(),
    };
    let probe = async {
        let socket = tokio::net::UdpSocket::bind((any, 0)).await?;
        socket.connect(to).await?;
        socket.send(&[0; 8]).await?;
        socket.recv(&mut [0; 8]).await
    };
    match tokio::time::timeout(ICMP_TIMEOUT, probe).await {
        Ok(Err(error)) => refusal(error.kind()),
        Ok(Ok(_)) | Err(_) => Outcome::NotRefused,
    }
}

fn refusal(kind: ErrorKind) -> Outcome {
    match kind {
        ErrorKind::ConnectionRefused => Outcome::Refused,
        ErrorKind::TimedOut => Outcome::Silent,
        _ => Outcome::Unreachable,
    }
}

/// The cluster ports that are already in use on this host.
fn taken(data: u16) -> Vec<String> {
    let tables = [("tcp", "0A"), ("tcp6", "0A"), ("udp", "07"), ("udp6", "07")];
    let mut found: Vec<String> = Vec::new();
    for (table, state) in tables {
        let text = std::fs::read_to_string(format!("/proc/net/{table}")).unwrap_or_default();
        let protocol = table.trim_end_matches('6');
        let wanted: &[u16] = if protocol == "tcp" { &[MANAGER_PORT, data] } else { &[data] };
        let ports = listening(&text, state).into_iter().filter(|port| wanted.contains(port));
        found.extend(ports.map(|port| format!("{port}/{protocol}")));
    }
    found.sort();
    found.dedup();
    found
}

/// Local ports of the sockets in this state (`/proc/net/tcp` and similar tables).
fn listening(table: &str, state: &str) -> Vec<u16> {
    let port = |line: &str| {
        let mut columns = line.split_whitespace().skip(1);
        let (local, is) = (columns.next()?, columns.nth(1)?);
        let port = local.rsplit_once(':')?.1;
        (is == state).then(|| u16::from_str_radix(port, 16).ok()).flatten()
    };
    table.lines().skip(1).filter_map(port).collect()
}

pub(super) fn judge(facts: &PortFacts) -> Vec<Check> {
    let mut checks = Vec::new();
    for port in &facts.taken {
        checks.push(TOPIC.problem(
            format!("{port} is in use on this host, and the cluster needs it"),
            "ss -lntup says by whom (Docker's own swarm uses the same ports); end it, or give another: --listen-addr",
        ));
    }
    for (host, port, outcome) in &facts.tried {
        let open = format!(
            "open {port} between the hosts, in their firewalls and in the provider's security groups"
        );
        checks.push(match outcome {
            Outcome::Open | Outcome::NotRefused => continue,
            // No network has a task there yet, so nobody listens.
            Outcome::Refused if port.ends_with("/udp") => continue,
            Outcome::Refused => TOPIC.problem(
                format!("{host} refuses {port}"),
                format!(
                    "is the agent running there (systemctl status swarmctl-agent)? Else {open}"
                ),
            ),
            Outcome::Silent => TOPIC.problem(format!("{host} does not answer at {port}"), open),
            Outcome::Unreachable => TOPIC.problem(format!("no route to {host} at {port}"), open),
        });
    }
    let fine = match (facts.tried.len(), facts.is_member) {
        (0, true) => "this host sends nothing to others yet",
        (0, false) => "free on this host; name a manager to check the way to it",
        _ => "every host that this one talks to answers",
    };
    let mut checks = found_or(checks, TOPIC.ok(fine));
    if facts.tried.iter().any(|(_, _, outcome)| *outcome == Outcome::NotRefused) {
        let text = "whether packets of networks (UDP) arrive is not to be seen from here; nothing refuses them";
        checks.push(TOPIC.unknown(text));
    }
    checks
}

#[cfg(test)]
mod tests {
    use super::super::CheckState;
    use super::*;

    #[test]
    fn a_closed_port_is_named_with_its_host() {
        let tried = |port: &str, outcome| {
            let tried = vec![("w1 (10.0.0.2)".to_owned(), port.to_owned(), outcome)];
            let checks = judge(&PortFacts { tried, taken: Vec::new(), is_member: true });
            checks.into_iter().map(|check| (check.state, check.text)).collect::<Vec<_>>()
        };
        assert_eq!(tried("4789/tcp", Outcome::Open)[0].0, CheckState::Ok);
        let silent = (CheckState::Problem, "w1 (10.0.0.2) does not answer at 4789/tcp".to_owned());
        assert_eq!(tried("4789/tcp", Outcome::Silent), [silent]);
        assert_eq!(tried("4789/tcp", Outcome::Refused)[0].0, CheckState::Problem);
        assert_eq!(tried("4789/udp", Outcome::Refused)[0].0, CheckState::Ok);
        let udp = tried("4789/udp", Outcome::NotRefused);
        assert_eq!([udp[0].0, udp[1].0], [CheckState::Ok, CheckState::Unknown]);
    }

    #[test]
    fn ports_that_others_use_are_a_problem_before_the_host_is_a_node() {
        let facts = PortFacts { taken: vec!["2377/tcp".into()], ..PortFacts::default() };
        assert_eq!(judge(&facts)[0].state, CheckState::Problem);
        let table = "  sl  local_address rem_address   st\n   \
                     0: 00000000:0949 00000000:0000 0A 00000000:00000000\n   \
                     1: 0100007F:12B5 0100007F:0949 01 00000000:00000000\n";
        assert_eq!(listening(table, "0A"), [2377]);
    }
}
