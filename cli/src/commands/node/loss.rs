//! `node loss`: what the sudden loss of each host would cost.

use model::api::{Node, NodeLoss};
use model::storage::VolumeName;

use crate::ago::ago_within;
use crate::client::Client;
use crate::commands::common::{find_all, needs_newer_managers};
use crate::names::{self, NameKind};
use crate::output::{Format, Table, print};

/// `swarmctl node loss`
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    swarmctl node loss\n  \
    swarmctl node loss --format json w1\n\n\
    Each node is judged alone, and nothing is changed.")]
pub struct LossArgs {
    /// Node names or IDs [default: all nodes]
    #[arg(add = names::of(NameKind::Node))]
    nodes: Vec<String>,
    /// Output format: table, json, yaml, or a template such as '{{.Hostname}} {{.LosesQuorum}}'
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: Format,
}

pub(super) async fn run(client: &Client, args: &LossArgs) -> anyhow::Result<()> {
    let mut nodes: Vec<Node> = if args.nodes.is_empty() {
        client.get("/nodes").await?
    } else {
        find_all(&args.nodes, async |it| super::find(client, it).await).await?
    };
    nodes.sort_by(|a, b| a.description.hostname.cmp(&b.description.hostname));
    let mut losses: Vec<NodeLoss> = Vec::new();
    for node in nodes {
        let path = format!("/nodes/{}/loss", node.id);
        losses.push(client.get(&path).await.map_err(needs_newer_managers)?);
    }
    if matches!(args.format, Format::Table) {
        return print(&Vec::from_iter(losses.iter().map(paragraph)).join("\n"));
    }
    args.format.print(&losses, &Table::default())
}

fn paragraph(loss: &NodeLoss) -> String {
    let host = &loss.hostname;
    let mut lines = vec![if loss.is_down {
        format!("{host} is down already; `swarmctl status` says what has stopped.")
    } else {
        format!("If {host} is lost:")
    }];
    if loss.loses_quorum {
        lines.push(
            "The managers will have no quorum: no task is replaced, and nothing can be deployed."
                .to_owned(),
        );
    } else if loss.impacts.is_empty() && !loss.is_down {
        lines.push("No service will be left down.".to_owned());
    }
    lines.extend(loss.impacts.iter().map(|it| it.summary.clone()));
    lines.extend(loss.data.iter().map(|it| {
        let backup = match it.last_backup {
            Some(at) => format!("was last backed up {}", ago_within(at)),
            None => "has no backup".to_owned(),
        };
        format!("The {} of {} {backup}.", VolumeName(it.volume.clone()), it.service)
    }));
    lines.join("\n  ") + "\n"
}
