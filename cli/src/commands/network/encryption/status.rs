//! `network encryption status`: what is encrypted, each node's state, and one node's paths.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use model::api::{ClusterInfo, EncryptionState, Network, Node};
use model::wire::mesh::{Implementation, PathState};
use serde_json::json;

use crate::client::Client;
use crate::output::{Format, Table, print};
use crate::screen::printable;

pub(super) async fn show(client: &Client, format: &Format) -> anyhow::Result<()> {
    let (cluster, mut nodes) = super::read(client).await?;
    nodes.sort_by(|a, b| a.description.hostname.cmp(&b.description.hostname));
    let mut table = Table::new(&["HOSTNAME", "WIREGUARD", "NAT", "PUBLIC KEY", "STATE"]);
    nodes.iter().filter_map(row).for_each(|row| table.row(row));
    if *format == Format::Table {
        print(&summary(client, &cluster).await?)?;
        if let Some(status) = &cluster.encryption {
            let stage = stage(status.state).map(|stage| format!("{stage}.\n")).unwrap_or_default();
            print(&format!("{stage}\n{}", table.render()))?;
        }
    } else {
        let mut status = serde_json::to_value(cluster.encryption.unwrap_or_default())?;
        let entry = |it: &Node| json!({"ID": it.id, "Hostname": it.description.hostname, "Encryption": it.encryption});
        status["Nodes"] = nodes.iter().map(entry).collect();
        format.print(&[status], &table)?;
    }
    let problems = problems(nodes.iter());
    ensure!(problems.is_empty(), "not all nodes can encrypt\n{problems}");
    Ok(())
}

pub(super) async fn show_paths(client: &Client, name: &str, format: &Format) -> anyhow::Result<()> {
    let node = crate::commands::node::find(client, name).await?;
    let encryption = node.encryption.context("nothing is encrypted, so there are no paths")?;
    let paths = encryption
        .paths
        .with_context(|| format!("{name} does not answer, or runs no WireGuard"))?;
    let mut table = Table::new(&["TO", "PATH", "VIA", "ROUND TRIP", "MTU"]);
    for path in &paths {
        let round_trip = format!("{:.1} ms", path.round_trip_micros as f64 / 1e3);
        let measured = [printable(&path.via), round_trip, path.mtu.to_string()];
        let (state, measured) = match path.state {
            PathState::Unreachable if path.filtered => ("filtered", Default::default()),
            PathState::Unreachable => ("unreachable", Default::default()),
            PathState::Direct => ("direct", measured),
            PathState::Relayed => ("relayed", measured),
        };
        table.row([printable(&path.hostname), state.to_owned()].into_iter().chain(measured));
    }
    format.print(&paths, &table)?;
    ensure!(
        paths.iter().all(|it| it.state != PathState::Unreachable),
        "{name} does not reach all nodes"
    );
    Ok(())
}

/// What is encrypted, and how old the keys are.
pub(super) async fn summary(client: &Client, cluster: &ClusterInfo) -> anyhow::Result<String> {
    let Some(status) = cluster.encryption.as_ref().filter(|it| it.all || !it.networks.is_empty())
    else {
        return Ok("Networks and ingress traffic between nodes are not encrypted.\n".to_owned());
    };
    let what = if status.all {
        "All traffic between nodes is encrypted".to_owned()
    } else {
        let networks: Vec<Network> = client.get("/networks").await?;
        let encrypted = networks.iter().filter(|it| status.networks.contains(&it.id));
        let mut names = Vec::from_iter(encrypted.map(|it| printable(&it.name)));
        names.sort();
        format!("Only these networks are encrypted: {}", names.join(", "))
    };
    let hours = cluster.spec.network_encryption.unwrap_or_default().rotation_period().0 / 3_600_000;
    let made = status.rotated_at.for_people();
    Ok(format!(
        "{what}.\n\
         Clients that connected to a published port before that stay unencrypted until they reconnect.\n\
         The keys are from {made}, and are replaced every {hours} h.\n"
    ))
}

/// What is under way, if anything.
pub(super) fn stage(state: EncryptionState) -> Option<&'static str> {
    match state {
        EncryptionState::Settled => None,
        EncryptionState::Checking => Some("Checking the paths between all nodes"),
        EncryptionState::Rotating => Some("Moving traffic to new keys"),
        EncryptionState::Switching => Some("Applying the change on all nodes"),
    }
}

/// One indented line for each problem, and each remedy once.
pub(super) fn problems<'a>(nodes: impl Iterator<Item = &'a Node>) -> String {
    let mut by_remedy: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for problem in nodes.flat_map(|node| &node.encryption).flat_map(|it| &it.problems) {
        by_remedy.entry(&problem.remedy).or_default().insert(&problem.summary);
    }
    let lines =
        by_remedy.into_iter().flat_map(|(remedy, summaries)| summaries.into_iter().chain([remedy]));
    Vec::from_iter(lines.map(|line| format!("  {}", printable(line)))).join("\n")
}

fn row(node: &Node) -> Option<Vec<String>> {
    let encryption = node.encryption.as_ref()?;
    let implementation = encryption.implementation.map_or("", |it| match it {
        Implementation::Kernel => "kernel",
        Implementation::Userspace => "userspace",
    });
    let state = if !encryption.problems.is_empty() {
        "problem"
    } else if encryption.pending {
        "pending"
    } else {
        &node.status.state
    };
    let nat = if encryption.behind_nat { "yes" } else { "no" };
    let cells = [&node.description.hostname, implementation, nat, &encryption.public_key, state];
    Some(cells.map(printable).to_vec())
}
