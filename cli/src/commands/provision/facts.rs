//! What a host has installed, and which cluster it belongs to.

use std::net::{IpAddr, Ipv4Addr};

use futures_util::{StreamExt as _, stream};
use model::api::{Node, SwarmInfo};
use serde_json::Value;

use super::remote::{CONCURRENCY, Destination, Remote, connect_all};

/// The output of the step `facts`.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts {
    /// As the user has named the host.
    pub name: String,
    pub hostname: String,
    /// Debian's name for it. `None` without apt.
    pub architecture: Option<String>,
    pub has_systemd: bool,
    pub lacks_wireguard: bool,
    pub free_kib: u64,
    /// With their interfaces; that of the ssh connection first.
    pub addresses: Vec<(String, Ipv4Addr)>,
    pub firewall: Firewall,
    pub docker: Docker,
    pub is_in_swarm: bool,
    /// The version of our package.
    pub package: Option<String>,
    /// Of the last package that we have installed.
    pub checksum: Option<String>,
    /// The version of the installed programs, with their commit.
    pub program: String,
    /// An upgrade has begun, and was neither confirmed nor undone.
    pub is_upgrading: bool,
    pub has_ledger: bool,
    /// `None` if the agent does not answer.
    pub agent: Option<SwarmInfo>,
    pub agent_pid: u32,
    /// The user that logs in may use the agent's socket.
    pub has_socket_access: bool,
    pub api: TcpApi,
    /// The names in the certificate that we have issued for it.
    pub api_names: Vec<String>,
}

/// Whether a host serves the API over TCP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum TcpApi {
    #[default]
    Closed,
    /// As `cluster up --api` has set it up.
    Managed,
    /// By the user's own settings, or another program has the port.
    Other,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Firewall {
    #[default]
    Unknown,
    Ufw,
    Firewalld,
    /// Family, table and chain.
    Nftables(String),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Docker {
    #[default]
    Missing,
    Packaged,
    /// A snap or static programs, beside which our package would install a second engine.
    Other,
}

impl Facts {
    pub async fn of(remote: &Remote) -> anyhow::Result<Facts> {
        let mut facts = Facts::parse(&remote.run(&["facts"]).await?, &remote.user);
        facts.addresses.sort_by_key(|(_, it)| Some(IpAddr::V4(*it)) != remote.ssh_address);
        Ok(Facts { name: remote.destination.to_string(), ..facts })
    }

    pub fn parse(text: &str, user: &str) -> Facts {
        let mut facts = Facts::default();
        let swarm = |info| serde_json::from_str::<Value>(info).unwrap_or_default()["Swarm"].clone();
        for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
            let owned = value.to_owned();
            match (key, value) {
                ("hostname", _) => facts.hostname = owned,
                ("architecture", _) => facts.architecture = Some(owned),
                ("systemd", _) => facts.has_systemd = true,
                ("no_wireguard", _) => facts.lacks_wireguard = true,
                ("free_kib", _) => facts.free_kib = value.parse().unwrap_or(0),
                ("address", _) if let Some((link, address)) = value.split_once(' ') => {
                    facts.addresses.extend(address.parse().map(|it| (link.to_owned(), it)));
                }
                ("firewall", "ufw") => facts.firewall = Firewall::Ufw,
                ("firewall", "firewalld") => facts.firewall = Firewall::Firewalld,
                ("firewall", _) => {
                    facts.firewall = Firewall::Nftables(value.replacen("nft ", "", 1))
                }
                ("docker", "package") => facts.docker = Docker::Packaged,
                ("docker", _) => facts.docker = Docker::Other,
                ("api", "managed") => facts.api = TcpApi::Managed,
                ("api", _) => facts.api = TcpApi::Other,
                ("api_names", _) => {
                    facts.api_names = value.split_terminator(',').map(str::to_owned).collect()
                }
                ("swarm_files", _) => facts.is_in_swarm = true,
                ("engine", _) => {
                    let state = &swarm(value)["LocalNodeState"];
                    facts.is_in_swarm |= !matches!(state.as_str(), None | Some("" | "inactive"));
                }
                ("package", _) => facts.package = Some(owned),
                ("checksum", _) => facts.checksum = Some(owned),
                ("program", _) => facts.program = owned,
                ("upgrading", _) => facts.is_upgrading = true,
                ("ledger", _) => facts.has_ledger = true,
                ("agent", _) => facts.agent = serde_json::from_value(swarm(value)).ok(),
                ("agent_pid", _) => facts.agent_pid = value.parse().unwrap_or(0),
                ("group", _) => {
                    facts.has_socket_access =
                        user == "root" || value.split(',').any(|it| it == user)
                }
                _ => {}
            }
        }
        facts
    }

    /// Whether it belongs to any cluster of ours.
    pub fn is_node(&self) -> bool {
        self.has_ledger || self.agent.as_ref().is_some_and(|it| it.local_node_state != "inactive")
    }

    pub fn is_manager(&self) -> bool {
        self.agent.as_ref().is_some_and(|it| it.control_available)
    }

    /// Known only on a running manager.
    pub fn cluster_id(&self) -> Option<&str> {
        Some(&self.agent.as_ref()?.cluster.as_ref()?.id)
    }

    /// Its record among the nodes of a cluster.
    pub fn node<'a>(&self, nodes: &'a [Node]) -> Option<&'a Node> {
        nodes.iter().find(|node| self.agent.as_ref().is_some_and(|it| it.node_id == node.id))
    }
}

/// The headline of problems that were found before any change.
pub(super) const REFUSED: &str = "nothing was changed, because of these problems:";

/// Problems with hosts, which are reported together.
#[derive(Debug, Default)]
pub(super) struct Problems(Vec<String>);

impl Problems {
    pub fn add(&mut self, host: impl std::fmt::Display, problem: impl std::fmt::Display) {
        self.0.push(format!("  {host}: {problem:#}").replace('\n', "\n    "));
    }

    pub fn check(&self, headline: &str) -> anyhow::Result<()> {
        anyhow::ensure!(self.0.is_empty(), "{headline}\n{}", self.0.join("\n"));
        Ok(())
    }
}

/// Logs in and reads the facts. Hosts where that fails are left out, and become problems.
pub(super) async fn survey(
    hosts: &[Destination],
    problems: &mut Problems,
) -> (Vec<Remote>, Vec<Facts>) {
    eprintln!("Checking the hosts");
    let reads = stream::iter(connect_all(hosts).await).map(|remote| async {
        let remote = remote?;
        Facts::of(&remote).await.map(|facts| (remote, facts))
    });
    let found: Vec<_> = reads.buffered(CONCURRENCY).collect().await;
    let found = found.into_iter().zip(hosts);
    found.filter_map(|(it, host)| it.map_err(|error| problems.add(host, error)).ok()).unzip()
}
