//! `init`, `join`, `leave`, `token`: a host's cluster membership.

use std::net::IpAddr;

use clap::Args;
use model::api::{Index, InitRequest, JoinBody, JoinTokens, OPERATION_HEADER};
use model::spec::{Availability, ClusterSpec, EncryptionScope, NetworkEncryption, Role};
use serde::{Deserialize, Serialize};

use super::common::{AVAILABILITIES, ROLES, one_of};
use super::impact::{self, ImpactArgs};
use crate::client::{CallError, Client};
use crate::manager_address::with_port;

/// `swarmctl init`
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarmctl init --advertise-addr 192.0.2.10")]
pub struct InitArgs {
    /// Advertised address: ADDRESS, ADDRESS:PORT or INTERFACE (default: the address of the default
    /// route)
    #[arg(long, value_name = "ADDR")]
    advertise_addr: Option<String>,
    /// Address or interface for container traffic (default: the advertised address)
    #[arg(long, value_name = "ADDR")]
    data_path_addr: Option<String>,
    /// Listen address of the manager
    #[arg(long, value_name = "ADDR", default_value = "0.0.0.0:2377")]
    listen_addr: String,
    /// Default address pools for networks, in CIDR format
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    default_addr_pool: Vec<String>,
    /// Prefix length of subnets from the default pools
    #[arg(long, value_name = "BITS", value_parser = clap::value_parser!(u8).range(16..=29))]
    default_addr_pool_mask_length: Option<u8>,
    /// Availability of the node
    #[arg(long, default_value = "active", value_parser = one_of::<Availability>(AVAILABILITIES))]
    availability: Availability,
    /// Encrypt all traffic between nodes with WireGuard; workers may then be behind NAT
    #[arg(long, conflicts_with = "force_new_cluster")]
    encrypt: bool,
    /// Require an unlock key to restart a manager, and print the key
    #[arg(long)]
    autolock: bool,
    /// Recover from a lost quorum: make this the only manager, keeping its state. The other
    /// managers must not return with their old state
    #[arg(long)]
    force_new_cluster: bool,
}

/// `swarmctl join`
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarmctl join --token SWMTKN-1-… 192.0.2.10:2377\n\n\
                  The token decides the role: `swarmctl token worker` or `swarmctl token manager` on a manager prints it.")]
pub struct JoinArgs {
    /// The join token
    #[arg(long, env = "SWARMCTL_JOIN_TOKEN", hide_env_values = true)]
    token: String,
    /// A manager of the cluster, ADDRESS or ADDRESS:PORT
    #[arg(required = true)]
    managers: Vec<String>,
    /// Advertised address: ADDRESS, ADDRESS:PORT or INTERFACE (default: the address used to reach
    /// the manager)
    #[arg(long, value_name = "ADDR")]
    advertise_addr: Option<String>,
    /// Address or interface for container traffic (default: the advertised address)
    #[arg(long, value_name = "ADDR")]
    data_path_addr: Option<String>,
    /// Listen address, used if this node is a manager
    #[arg(long, value_name = "ADDR", default_value = "0.0.0.0:2377")]
    listen_addr: String,
    /// Availability of the node
    #[arg(long, default_value = "active", value_parser = one_of::<Availability>(AVAILABILITIES))]
    availability: Availability,
}

/// `swarmctl leave`
#[derive(Debug, Args)]
pub struct LeaveArgs {
    /// Leave even as a manager. This can break the quorum; on the last manager it deletes the
    /// cluster's state
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    impact: ImpactArgs,
}

/// `swarmctl token`
#[derive(Debug, Args)]
pub struct TokenArgs {
    /// Role to print the join token for
    #[arg(value_parser = one_of::<Role>(ROLES))]
    role: Role,
    /// Replace the join token, invalidating the old one
    #[arg(long)]
    rotate: bool,
    /// Only print the token
    #[arg(short, long)]
    quiet: bool,
}

/// The cluster, with its spec as plain JSON or as a [`ClusterSpec`].
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Swarm<Spec = serde_json::Value> {
    version: Index,
    pub(super) spec: Spec,
    #[serde(default)]
    join_tokens: JoinTokens,
}

impl<Spec: Serialize> Swarm<Spec> {
    fn token(&self, role: Role) -> &str {
        match role {
            Role::Worker => &self.join_tokens.worker,
            Role::Manager => &self.join_tokens.manager,
        }
    }

    /// Writes the spec over the version that was read. `query` has further `&name=value`.
    /// Returns the operation that this has begun, from level 4 on.
    pub(super) async fn update(&self, client: &Client, query: &str) -> anyhow::Result<Option<u64>> {
        let path = format!("/swarm/update?version={}{query}", self.version.index);
        let body = serde_json::to_vec(&self.spec)?;
        let response = client.send(http::Method::POST, &path, &[], body.into()).await?;
        Ok(response.headers().get(OPERATION_HEADER).and_then(|it| it.to_str().ok()?.parse().ok()))
    }
}

/// A plain engine accepts the same requests, and would become a node of a stock Swarm.
async fn require_agent(client: &Client) -> anyhow::Result<()> {
    let version: serde_json::Value = client.get("/version").await?;
    let mut components = version["Components"].as_array().into_iter().flatten();
    anyhow::ensure!(
        components.any(|component| component["Name"] == "swarmctl"),
        "{} is a plain Docker Engine, not swarmctl's agent; nothing was changed\n\
         unset DOCKER_HOST, or name the agent: -H unix:///run/swarmctl/docker.sock",
        client.host()
    );
    Ok(())
}

fn explain_busy_port(error: CallError) -> anyhow::Error {
    // The system's words, as glibc and musl have them.
    let text = error.to_string().to_lowercase();
    if !text.contains("address already in use") && !text.contains("address in use") {
        return error.into();
    }
    anyhow::anyhow!(
        "{error}\nDocker's own Swarm mode uses the same ports; `swarmctl doctor` shows whether it is on"
    )
}

/// Makes this host the first manager of a new cluster.
pub async fn init(client: &Client, args: &InitArgs) -> anyhow::Result<()> {
    let encryption = NetworkEncryption { scope: EncryptionScope::All, ..Default::default() };
    let network_encryption = args.encrypt.then_some(encryption);
    let request = InitRequest {
        spec: ClusterSpec { network_encryption, ..ClusterSpec::default() },
        listen_addr: args.listen_addr.clone(),
        advertise_addr: args.advertise_addr.clone().unwrap_or_default(),
        data_path_addr: args.data_path_addr.clone().unwrap_or_default(),
        availability: args.availability,
        default_addr_pool: args.default_addr_pool.clone(),
        subnet_size: args.default_addr_pool_mask_length.map_or(0, u32::from),
        auto_lock_managers: args.autolock,
        force_new_cluster: args.force_new_cluster,
        ..InitRequest::default()
    };
    require_agent(client).await?;
    let node: String = client.post("/swarm/init", &request).await.map_err(explain_busy_port)?;
    if args.force_new_cluster {
        // The manager was restarted for this; with autolock it must be unlocked first.
        if client.swarm_info().await?.local_node_state == "locked" {
            println!(
                "This host, node {node}, is the only manager as soon as you have given it the unlock key: swarmctl unlock"
            );
            return Ok(());
        }
        println!(
            "This host, node {node}, is the only manager now. Next: remove the lost ones\n(swarmctl node demote NAME, then swarmctl node rm NAME) and promote others."
        );
        super::access::token::name_valid(client).await;
        return Ok(());
    }
    println!("Cluster created: this host is node {node}, its first manager.\n");
    crate::doctor::warn_of_host(client);
    advise_on_encryption(client, args).await?;
    println!("To add a worker, run on the other host:\n");
    print_join(client, Role::Worker).await?;
    println!("\nTo add a manager: swarmctl token manager");
    if args.autolock {
        println!();
        super::lock::show(client).await?;
    }
    Ok(())
}

async fn advise_on_encryption(client: &Client, args: &InitArgs) -> anyhow::Result<()> {
    let info: serde_json::Value = client.get("/info").await?;
    let address = args.data_path_addr.as_deref().or(info["Swarm"]["NodeAddr"].as_str());
    if args.encrypt {
        let swarm: model::api::ClusterInfo = client.get("/swarm").await?;
        anyhow::ensure!(
            swarm.encryption.is_some(),
            "this host's agent is too old to encrypt; upgrade it"
        );
        println!(
            "All traffic between nodes is encrypted. Open 2377/tcp and 4787-4788/udp to them.\n"
        );
    } else if let Some(address) = address.filter(|it| it.parse().is_ok_and(is_public)) {
        eprintln!(
            "warning: {address} is a public address, and containers' traffic between nodes is not encrypted\n  \
             Encrypt it: swarmctl network encryption enable\n"
        );
    }
    Ok(())
}

fn is_public(address: IpAddr) -> bool {
    !address.is_loopback()
        && match address {
            // The second range is that of carriers' NAT (RFC 6598), which VPNs use too.
            IpAddr::V4(it) => {
                !(it.is_private()
                    || matches!(it.octets(), [100, 64..128, ..])
                    || it.is_link_local())
            }
            IpAddr::V6(it) => !(it.is_unique_local() || it.is_unicast_link_local()),
        }
}

/// Makes this host a node of an existing cluster.
pub async fn join(client: &Client, args: &JoinArgs) -> anyhow::Result<()> {
    let request = JoinBody {
        listen_addr: args.listen_addr.clone(),
        advertise_addr: args.advertise_addr.clone().unwrap_or_default(),
        data_path_addr: args.data_path_addr.clone().unwrap_or_default(),
        availability: args.availability,
        remote_addrs: args.managers.iter().map(|address| with_port(address)).collect(),
        join_token: args.token.clone(),
    };
    require_agent(client).await?;
    let _: serde_json::Value =
        client.post("/swarm/join", &request).await.map_err(explain_busy_port)?;
    println!("This host has joined the cluster.");
    crate::doctor::warn_of_host(client);
    Ok(())
}

/// Removes this host from its cluster.
pub async fn leave(client: &Client, args: &LeaveArgs) -> anyhow::Result<()> {
    if !impact::leave::approve(client, &args.impact, args.force).await? {
        return Ok(());
    }
    let path = if args.force { "/swarm/leave?force=1" } else { "/swarm/leave" };
    let _: serde_json::Value = client.post(path, &()).await?;
    println!("This host has left the cluster.");
    Ok(())
}

/// Prints or rotates a join token.
pub async fn token(client: &Client, args: &TokenArgs) -> anyhow::Result<()> {
    if args.rotate {
        let swarm: Swarm = client.get("/swarm").await?;
        let which = match args.role {
            Role::Worker => "rotateWorkerToken",
            Role::Manager => "rotateManagerToken",
        };
        swarm.update(client, &format!("&{which}=true")).await?;
    }
    let swarm: Swarm = client.get("/swarm").await?;
    if args.quiet {
        println!("{}", swarm.token(args.role));
    } else {
        println!("To add a {}, run on the other host:\n", args.role.name());
        print_join(client, args.role).await?;
    }
    Ok(())
}

async fn print_join(client: &Client, role: Role) -> anyhow::Result<()> {
    let swarm: Swarm = client.get("/swarm").await?;
    let info = client.swarm_info().await?;
    let token = swarm.token(role);
    // Only the list of managers has the port, but it lags behind a change of address.
    let own = info.remote_managers.iter().flatten().find(|it| it.node_id == info.node_id);
    let (mut address, mut listen) = (with_port(&info.node_addr), String::new());
    if let Some((_, port)) = own.and_then(|it| it.addr.rsplit_once(':'))
        && let Some((host, _)) = address.rsplit_once(':')
    {
        // Its firewalls were opened for that port, and a worker may be promoted.
        if swarm.spec["Labels"].get(model::takeover::SWARM_ID_LABEL).is_some() {
            let any = if host.contains(':') { "[::]" } else { "0.0.0.0" };
            listen = format!(" --listen-addr {any}:{port}");
        }
        address = format!("{host}:{port}");
    }
    println!("    swarmctl join --token {token}{listen} {address}");
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn address_outside_the_private_ranges_is_public() {
        let is_public = |text: &str| super::is_public(text.parse().expect("an address"));
        assert!(["203.0.113.7", "100.128.0.1", "2001:db8::1"].into_iter().all(is_public));
        assert!(!["10.0.0.1", "100.64.0.1", "127.0.0.1", "fd00::1"].into_iter().any(is_public));
    }
}
