//! `network encryption`: turns WireGuard between the nodes on and off, and rotates its keys.

mod status;

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use model::FeatureLevel;
use model::api::{ClusterInfo, EncryptionState, Node, UpgradeStatus};
use model::spec::{ClusterSpec, EncryptionScope, NetworkEncryption};

use crate::client::{CallError, Client};
use crate::commands::cluster::Swarm;
use crate::output::{Format, print};
use crate::screen::printable;
use crate::wait::operation::settled;
use crate::wait::{Waiter, until};

/// How long nodes must report a problem before it counts. A port that was opened just before the
/// command shows at WireGuard's next handshake.
const PROBLEM_TIMEOUT: Duration = Duration::from_secs(10);

/// `swarmctl network encryption`
#[derive(Debug, Subcommand)]
pub enum EncryptionCommand {
    /// Show what is encrypted, and how the nodes reach each other
    #[command(after_help = "Examples:\n  \
        swarmctl network encryption status\n  \
        swarmctl network encryption status w1      the paths of w1, with delay and MTU\n\n\
        Exit code: 1 if a node has a problem.")]
    Status {
        /// Show the paths of this node
        #[arg(add = crate::names::of(crate::names::NameKind::Node))]
        node: Option<String>,
        /// Output format: table, json, yaml, or a template
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Check the ports between all nodes, then encrypt all networks and ingress traffic
    #[command(after_help = "No container is restarted. If the check fails, nothing changes.\n\
        If traffic stops at the switch, the managers go back.\n\n\
        Examples:\n  \
        swarmctl network encryption enable\n  \
        swarmctl network encryption enable --requested")]
    Enable {
        /// Only the networks that had the option `encrypted` before the upgrade
        #[arg(long)]
        requested: bool,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Turn off cluster-wide encryption; networks with the option `encrypted` keep it
    #[command(
        after_help = "The data path port, 4789 by default, must be open between all nodes.\n\n\
        Example:\n  swarmctl network encryption disable"
    )]
    Disable {
        /// Disable even if that disconnects nodes behind NAT
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Replace the keys of all nodes now
    #[command(after_help = "Examples:\n  \
        swarmctl network encryption rotate\n  \
        swarmctl network encryption rotate --every 24h")]
    Rotate {
        /// Also set the rotation interval, in whole hours (initially 168h)
        #[arg(long, value_name = "SPAN", value_parser = hours)]
        every: Option<u32>,
        #[command(flatten)]
        wait: WaitArgs,
    },
}

/// How long a command follows its change.
#[derive(Debug, Args)]
pub struct WaitArgs {
    /// Exit immediately instead of waiting
    #[arg(short, long)]
    detach: bool,
    /// Maximum time to wait, such as 90s or 5m
    #[arg(long, value_name = "SPAN", value_parser = crate::wait::span, default_value = "3m")]
    timeout: Duration,
}

pub(super) async fn run(client: &Client, command: &EncryptionCommand) -> anyhow::Result<()> {
    match command {
        EncryptionCommand::Status { node: None, format } => status::show(client, format).await,
        EncryptionCommand::Status { node: Some(node), format } => {
            status::show_paths(client, node, format).await
        }
        EncryptionCommand::Enable { requested, wait } => enable(client, *requested, wait).await,
        EncryptionCommand::Disable { force, wait } => {
            let (cluster, nodes) = read(client).await?;
            let behind =
                names(&nodes, |node| node.encryption.as_ref().is_some_and(|it| it.behind_nat));
            ensure!(
                *force || behind.is_empty() || !cluster.encryption.is_some_and(|it| it.all),
                "nodes behind NAT are reached only through WireGuard: {behind}; nothing was changed (--force cuts them off)"
            );
            let operation =
                change(client, |settings| settings.scope = EncryptionScope::New).await?;
            follow(client, operation, wait).await
        }
        EncryptionCommand::Rotate { every, wait } => {
            ensure!(
                read(client).await?.0.encryption.is_some(),
                "nothing is encrypted, so there are no keys"
            );
            let rotate = |settings: &mut NetworkEncryption| {
                settings.force_rotate = settings.force_rotate.saturating_add(1);
                settings.rotation_hours = every.unwrap_or(settings.rotation_hours);
            };
            let operation = change(client, rotate).await?;
            follow(client, operation, wait).await
        }
    }
}

async fn enable(client: &Client, requested: bool, wait: &WaitArgs) -> anyhow::Result<()> {
    let mut scope = EncryptionScope::All;
    let widen = |settings: &mut NetworkEncryption| {
        if requested && settings.scope != EncryptionScope::All {
            scope = EncryptionScope::Requested;
        }
        settings.scope = scope;
    };
    let operation = change(client, widen).await?;
    let Err(error) = follow(client, operation, wait).await else {
        if operation.is_none() && !wait.detach {
            // Nothing has changed, or the cluster is below level 4: no manager has judged the traffic.
            let problems = status::problems(read(client).await?.1.iter());
            ensure!(
                problems.is_empty(),
                "encryption is on, but some nodes have problems\n{problems}"
            );
        }
        eprintln!(
            "note: clients' connections to published ports and routes that are already open may stay in the clear between nodes until they end"
        );
        return Ok(());
    };
    let ClusterInfo { spec, encryption, .. } = read(client).await?.0;
    let is_replaced = spec.network_encryption.is_some_and(|it| it.scope != scope);
    // Left as it is, it would switch at some later time that nobody has chosen.
    if !is_replaced && encryption.is_some_and(|it| it.state == EncryptionState::Checking) {
        change(client, |settings| settings.scope = EncryptionScope::New).await?;
        bail!("{error}\nEncryption was not turned on, and traffic flows as before.");
    }
    Err(error)
}

async fn change(
    client: &Client,
    edit: impl FnOnce(&mut NetworkEncryption),
) -> anyhow::Result<Option<u64>> {
    // A leader of an older release would store the setting and ignore it.
    let upgrade: Option<UpgradeStatus> = client.find("/swarm/upgrade").await?;
    let has_mesh = upgrade.is_some_and(|it| it.level >= FeatureLevel::V3);
    ensure!(has_mesh, "encryption needs a finished upgrade: see `swarmctl cluster status`");
    let mut swarm: Swarm<ClusterSpec> = client.get("/swarm").await?;
    edit(swarm.spec.network_encryption.get_or_insert_default());
    swarm.update(client, "").await
}

async fn follow(client: &Client, operation: Option<u64>, wait: &WaitArgs) -> anyhow::Result<()> {
    if wait.detach {
        return print("Started. `swarmctl network encryption status` shows the progress.\n");
    }
    eprintln!("The cluster goes on if you interrupt this command.");
    let both = async || -> Result<(ClusterInfo, Vec<Node>), CallError> {
        Ok((client.get("/swarm").await?, client.get("/nodes").await?))
    };
    let mut fine_at = Instant::now();
    let observe = async |waiter: &mut Waiter| {
        let (cluster, nodes) = both().await?;
        let Some(stage) = cluster.encryption.and_then(|it| status::stage(it.state)) else {
            return Ok(true);
        };
        waiter.show(format!("{stage} ..."));
        let problems = status::problems(nodes.iter().filter(|node| is_pending(node)));
        if problems.is_empty() {
            fine_at = Instant::now();
        }
        if fine_at.elapsed() >= PROBLEM_TIMEOUT || waiter.is_late() {
            // The node that waits need not be the one at fault.
            ensure!(problems.is_empty(), "not all nodes can encrypt\n{problems}");
            bail!("gave up waiting for {}", names(&nodes, is_pending));
        }
        Ok(false)
    };
    settled(client, operation, Some(wait.timeout), observe).await?;
    let (cluster, nodes) = until(Some(wait.timeout), async |_| Ok(Some(both().await?))).await?;
    let away = names(&nodes, |node| node.status.state != "ready");
    if !away.is_empty() {
        eprintln!("warning: nodes that are down follow when they are back, unchecked: {away}");
    }
    print(&status::summary(client, &cluster).await?)
}

/// Without `/swarm`, which has the join tokens and is closed to readers.
async fn read(client: &Client) -> anyhow::Result<(ClusterInfo, Vec<Node>)> {
    let nodes = client.get("/nodes").await?;
    let swarm = client.swarm_info().await?;
    let Some(cluster) = swarm.cluster else { bail!("this host's manager does not answer") };
    Ok((cluster, nodes))
}

fn is_pending(node: &Node) -> bool {
    node.encryption.as_ref().is_some_and(|it| it.pending)
}

fn names(nodes: &[Node], filter: impl Fn(&Node) -> bool) -> String {
    let mut names =
        Vec::from_iter(nodes.iter().filter(|it| filter(it)).map(|it| &*it.description.hostname));
    names.sort_unstable();
    printable(&names.join(", "))
}

fn hours(text: &str) -> Result<u32, String> {
    let seconds = crate::wait::span(text)?.as_secs();
    let hours = u32::try_from(seconds / 3_600).ok().filter(|it| *it > 0 && seconds % 3_600 == 0);
    hours.ok_or_else(|| "give whole hours, such as 24h".to_owned())
}
