//! `network`: manages the networks that connect tasks.

mod encryption;

use clap::{Args, Subcommand};
use model::api::{Network, NetworkCreated};
use model::spec::{Ipam, IpamConfig, NetworkSpec};

use super::common::{InspectArgs, ListOptions, label, remove};
use crate::client::{Client, encoded};
use crate::names;
use crate::output::{Table, short};

/// `swarmctl network`
#[derive(Debug, Subcommand)]
pub enum NetworkCommand {
    /// Create a network
    Create(CreateArgs),
    /// List cluster networks and this host's local networks
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        listing: ListOptions,
        /// Do not truncate output
        #[arg(long)]
        no_trunc: bool,
    },
    /// Show details of networks
    #[command(mut_arg("names", |names| names.add(names::of(names::NameKind::Network))))]
    Inspect {
        #[command(flatten)]
        inspect: InspectArgs,
        /// Include attached services and tasks
        #[arg(short, long)]
        verbose: bool,
    },
    /// Manage WireGuard encryption between nodes
    #[command(subcommand)]
    Encryption(encryption::EncryptionCommand),
    /// Remove networks
    #[command(visible_alias = "remove")]
    Rm {
        /// Network names or IDs
        #[arg(required = true, add = names::of(names::NameKind::Network))]
        networks: Vec<String>,
    },
}

/// `swarmctl network create`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarmctl network create back\n  \
    swarmctl network create --subnet 10.9.0.0/24 --internal back\n  \
    swarmctl network create -d bridge local       one on this host only")]
pub struct CreateArgs {
    /// Network name
    name: String,
    /// Network driver; `overlay` spans the cluster, others are local to this host
    #[arg(short, long, default_value = "overlay")]
    driver: String,
    /// Subnet in CIDR format [default: the next free one in the cluster's pools]
    #[arg(long, value_name = "CIDR")]
    subnet: Option<String>,
    /// Gateway address
    #[arg(long, value_name = "ADDRESS", requires = "subnet")]
    gateway: Option<String>,
    /// Allocate task addresses from this range
    #[arg(long, value_name = "CIDR", requires = "subnet")]
    ip_range: Option<String>,
    /// Reserve an address so that no task gets it
    #[arg(long, value_name = "NAME=ADDRESS", value_parser = label, requires = "subnet")]
    aux_address: Vec<(String, String)>,
    /// Allow standalone containers to attach
    #[arg(long)]
    attachable: bool,
    /// Restrict external access to the network
    #[arg(long)]
    internal: bool,
    /// Enable IPv6 (no effect on overlay networks)
    #[arg(long)]
    ipv6: bool,
    /// Set a driver option, such as encrypted or com.docker.network.driver.mtu=1400
    #[arg(short, long = "opt", value_name = "KEY=VALUE", value_parser = label)]
    options: Vec<(String, String)>,
    /// Set a label
    #[arg(long, value_name = "KEY=VALUE", value_parser = label)]
    label: Vec<(String, String)>,
}

/// Runs a `network` subcommand.
///
/// # Errors
/// When an API call fails.
pub async fn run(client: &Client, command: &NetworkCommand) -> anyhow::Result<()> {
    match command {
        NetworkCommand::Create(args) => {
            let created: NetworkCreated = client.post("/networks/create", &args.spec()).await?;
            if !created.warning.is_empty() {
                eprintln!("warning: {}", created.warning);
            }
            println!("{}", created.id);
        }
        NetworkCommand::Ls { listing, no_trunc } => {
            let path = format!("/networks?filters={}", listing.query(&[]));
            let mut found: Vec<Network> = client.get(&path).await?;
            found.sort_by(|a, b| a.name.cmp(&b.name));
            let mut table = Table::new(&["NETWORK ID", "NAME", "DRIVER", "SCOPE"]);
            for network in &found {
                let id = if *no_trunc { &network.id } else { short(&network.id) };
                table.row([id, &network.name, &network.driver, &network.scope]);
            }
            listing.print(&found, |network| &network.id, &table)?;
        }
        NetworkCommand::Inspect { inspect, verbose } => {
            // Kept as raw JSON: an engine's local networks have additional fields.
            let mut found: Vec<serde_json::Value> = Vec::new();
            for name in &inspect.names {
                let path = format!("/networks/{}?verbose={}", encoded(name), u8::from(*verbose));
                found.push(client.get(&path).await?);
            }
            inspect.print(&found)?;
        }
        NetworkCommand::Encryption(command) => encryption::run(client, command).await?,
        NetworkCommand::Rm { networks } => {
            remove(client, networks, |name| format!("/networks/{name}")).await?;
        }
    }
    Ok(())
}

impl CreateArgs {
    fn spec(&self) -> NetworkSpec {
        let ipam = self.subnet.as_ref().map(|subnet| Ipam {
            driver: "default".to_owned(),
            config: vec![IpamConfig {
                subnet: subnet.clone(),
                gateway: self.gateway.clone().unwrap_or_default(),
                ip_range: self.ip_range.clone().unwrap_or_default(),
                auxiliary_addresses: self.aux_address.iter().cloned().collect(),
                ..IpamConfig::default()
            }],
            ..Ipam::default()
        });
        NetworkSpec {
            name: self.name.clone(),
            driver: self.driver.clone(),
            ipam,
            attachable: self.attachable,
            internal: self.internal,
            enable_ipv6: self.ipv6.then_some(true),
            options: self.options.iter().cloned().collect(),
            labels: self.label.iter().cloned().collect(),
            ..NetworkSpec::default()
        }
    }
}
