//! `node`: the hosts of the cluster.

mod drain;
mod loss;

use std::time::Duration;

use clap::{Args, Subcommand};
use model::api::{Node, ProposedChange};
use model::spec::{Availability, NodeSpec, Role};

use super::common::{AVAILABILITIES, InspectArgs, ListOptions, ROLES, find_all, one_of};
use super::impact::{ImpactArgs, proposals};
use super::task;
use crate::client::Client;
use crate::names::{self, NameKind};
use crate::output::{Format, Table, capital};

/// `swarmctl node`
#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// List nodes
    #[command(visible_alias = "list")]
    Ls(ListOptions),
    /// Show details of nodes; `self` is the node you are connected to
    #[command(mut_arg("names", |names| names.add(names::of(NameKind::Node))))]
    Inspect(InspectArgs),
    /// List the tasks on nodes
    Ps {
        /// Names, IDs or ID prefixes
        #[arg(default_value = "self", add = names::of(NameKind::Node))]
        nodes: Vec<String>,
        #[command(flatten)]
        list: task::ListArgs,
    },
    /// Show what the loss of each node would stop, and the age of its data's backups
    Loss(loss::LossArgs),
    /// Update a node's labels, role or availability
    Update(UpdateArgs),
    /// Promote nodes to managers
    Promote {
        /// Node names or IDs
        #[arg(required = true, add = names::of(NameKind::Node))]
        nodes: Vec<String>,
        #[command(flatten)]
        impact: ImpactArgs,
    },
    /// Demote managers to workers
    Demote {
        /// Node names or IDs
        #[arg(required = true, add = names::of(NameKind::Node))]
        nodes: Vec<String>,
        #[command(flatten)]
        impact: ImpactArgs,
    },
    /// Move all tasks off nodes; tasks with local data stop and wait
    #[command(after_help = "Examples:\n  \
        swarmctl node drain w2                              wait until w2 is empty\n  \
        swarmctl node drain --plan w1 w2                    which services would be down\n  \
        swarmctl node update --availability active w2       take tasks again\n\n\
        Exit code: 0 when the hosts are empty, 1 when they are not in time.")]
    Drain {
        /// Node names or IDs
        #[arg(required = true, add = names::of(NameKind::Node))]
        nodes: Vec<String>,
        /// Move the services' local volumes to other nodes first
        #[arg(long)]
        with_data: bool,
        /// Exit immediately instead of waiting
        #[arg(short, long)]
        detach: bool,
        /// Maximum time to wait after the data has moved, such as 90s or 5m
        #[arg(long, value_name = "SPAN", value_parser = crate::wait::span, default_value = "5m")]
        timeout: Duration,
        #[command(flatten)]
        impact: ImpactArgs,
    },
    /// Remove nodes from the cluster
    #[command(visible_alias = "remove")]
    Rm {
        /// Node names or IDs
        #[arg(required = true, add = names::of(NameKind::Node))]
        nodes: Vec<String>,
        /// Remove a node even if it is up or has the only copy of a service's data
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        impact: ImpactArgs,
    },
}

/// `swarmctl node update`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarmctl node update --label-add disk=ssd w1\n  \
    swarmctl node update --availability pause w1")]
pub struct UpdateArgs {
    /// Node name or ID
    #[arg(add = names::of(NameKind::Node))]
    node: String,
    /// Add or change a label
    #[arg(long, value_name = "KEY=VALUE")]
    label_add: Vec<String>,
    /// Remove a label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// Role of the node
    #[arg(long, value_parser = one_of::<Role>(ROLES))]
    role: Option<Role>,
    /// Availability of the node
    #[arg(long, value_parser = one_of::<Availability>(AVAILABILITIES))]
    availability: Option<Availability>,
    #[command(flatten)]
    impact: ImpactArgs,
}

/// Runs a `node` subcommand.
///
/// # Errors
/// When an API call fails.
pub async fn run(client: &Client, command: &NodeCommand) -> anyhow::Result<()> {
    match command {
        NodeCommand::Ls(listing) => ls(client, listing).await,
        NodeCommand::Inspect(inspect) => {
            inspect.print(&find_all(&inspect.names, async |it| find(client, it).await).await?)
        }
        NodeCommand::Ps { nodes, list } => {
            let nodes = find_all(nodes, async |it| find(client, it).await).await?;
            let matching = Vec::from_iter(nodes.iter().map(|it| ("node", it.id.as_str())));
            task::list(client, &matching, list).await
        }
        NodeCommand::Loss(args) => loss::run(client, args).await,
        NodeCommand::Update(args) => update(client, args).await,
        NodeCommand::Promote { nodes, impact } => {
            let promote = |spec: &mut NodeSpec| spec.role = Role::Manager;
            change(client, nodes, impact, promote, "promoted to manager").await
        }
        NodeCommand::Demote { nodes, impact } => {
            let demote = |spec: &mut NodeSpec| spec.role = Role::Worker;
            change(client, nodes, impact, demote, "demoted to worker").await
        }
        NodeCommand::Drain { nodes, with_data, detach, timeout, impact } => {
            if *with_data {
                let (nodes, timeout) =
                    (with_ids(client, nodes).await?, (!detach).then_some(*timeout));
                if drain::with_data(client, &nodes, impact.plan, timeout).await? {
                    return Ok(());
                }
            }
            let drain = |spec: &mut NodeSpec| spec.availability = Availability::Drain;
            change(client, nodes, impact, drain, "draining").await?;
            if *detach || impact.plan {
                return Ok(());
            }
            for (name, id) in with_ids(client, nodes).await? {
                drain::wait(client, name, &id, *timeout).await?;
            }
            Ok(())
        }
        NodeCommand::Rm { nodes, force, impact } => {
            let remove = |node: Node| ProposedChange::RemoveNode { node: node.id, force: *force };
            if !approve(client, nodes, impact, remove).await? {
                return Ok(());
            }
            for node in nodes {
                let found = find(client, node).await?;
                let force = if *force { "?force=1" } else { "" };
                client.delete(&format!("/nodes/{}{force}", found.id)).await?;
                println!("{node}");
            }
            Ok(())
        }
    }
}

async fn ls(client: &Client, listing: &ListOptions) -> anyhow::Result<()> {
    let path = format!("/nodes?filters={}", listing.query(&[]));
    let mut nodes: Vec<Node> = client.get(&path).await?;
    nodes.sort_by(|a, b| a.description.hostname.cmp(&b.description.hostname));
    let own = client.swarm_info().await?.node_id;
    let headings = [
        "ID",
        "HOSTNAME",
        "STATUS",
        "AVAILABILITY",
        "MANAGER STATUS",
        "ENGINE VERSION",
        "SWARMCTL VERSION",
    ];
    let mut table = Table::new(&headings);
    for node in &nodes {
        let star = match listing.format {
            Format::Table if node.id == own => " *",
            Format::Table => "  ",
            _ => "",
        };
        let manager = node.manager_status.as_ref().map_or(String::new(), |m| {
            if m.leader { "Leader".to_owned() } else { capital(&m.reachability) }
        });
        let version = node.description.agent_version.as_str();
        table.row([
            format!("{}{star}", node.id).as_str(),
            &node.description.hostname,
            &capital(&node.status.state),
            &capital(node.spec.availability.name()),
            &manager,
            &node.description.engine.engine_version,
            if version.is_empty() { "unknown" } else { version },
        ]);
    }
    listing.print(&nodes, |node| &node.id, &table)?;
    if matches!(listing.format, Format::Table) && !listing.quiet {
        // Printed outside the table, so that scripts that parse its columns keep working.
        for Node { description, status, .. } in &nodes {
            let message =
                (status.state == "ready" && !status.message.is_empty()).then_some(&status.message);
            for warning in description.warnings.iter().chain(message) {
                eprintln!("warning: {}: {warning}", description.hostname);
            }
        }
    }
    Ok(())
}

/// Resolves a user's reference to a node.
pub(super) async fn find(client: &Client, text: &str) -> anyhow::Result<Node> {
    let text = if text == "self" {
        client.first_host().swarm_info().await?.node_id
    } else {
        text.to_owned()
    };
    Ok(client.get(&format!("/nodes/{}", crate::client::encoded(&text))).await?)
}

async fn with_ids<'a>(
    client: &Client,
    names: &'a [String],
) -> anyhow::Result<Vec<(&'a String, String)>> {
    let nodes = find_all(names, async |it| find(client, it).await).await?;
    Ok(names.iter().zip(nodes.into_iter().map(|it| it.id)).collect())
}

/// Shows what it costs to change all these nodes. Returns whether to do it.
async fn approve(
    client: &Client,
    nodes: &[String],
    impact: &ImpactArgs,
    propose: impl Fn(Node) -> ProposedChange,
) -> anyhow::Result<bool> {
    let propose = async |name: &String| Ok(propose(find(client, name).await?));
    impact.approve(client, proposals(impact.plan, nodes, propose).await?).await
}

fn proposal(node: Node) -> ProposedChange {
    ProposedChange::UpdateNode { node: node.id, spec: Box::new(node.spec) }
}

async fn change(
    client: &Client,
    nodes: &[String],
    impact: &ImpactArgs,
    edit: impl Fn(&mut NodeSpec),
    what: &str,
) -> anyhow::Result<()> {
    let propose = |mut node: Node| {
        edit(&mut node.spec);
        proposal(node)
    };
    if !approve(client, nodes, impact, propose).await? {
        return Ok(());
    }
    for name in nodes {
        let mut node = find(client, name).await?;
        edit(&mut node.spec);
        write(client, &node).await?;
        println!("{name}: {what}");
    }
    Ok(())
}

async fn update(client: &Client, args: &UpdateArgs) -> anyhow::Result<()> {
    let mut node = find(client, &args.node).await?;
    for label in &args.label_add {
        let (key, value) = label.split_once('=').unwrap_or((label, ""));
        node.spec.labels.insert(key.to_owned(), value.to_owned());
    }
    for key in &args.label_rm {
        anyhow::ensure!(
            node.spec.labels.remove(key).is_some(),
            "{} has no label {key:?}",
            args.node
        );
    }
    node.spec.role = args.role.unwrap_or(node.spec.role);
    node.spec.availability = args.availability.unwrap_or(node.spec.availability);
    if !args.impact.approve(client, vec![proposal(node.clone())]).await? {
        return Ok(());
    }
    write(client, &node).await?;
    println!("{}", args.node);
    Ok(())
}

async fn write(client: &Client, node: &Node) -> anyhow::Result<()> {
    let path = format!("/nodes/{}/update?version={}", node.id, node.version.index);
    let _: serde_json::Value = client.post(&path, &node.spec).await?;
    Ok(())
}
