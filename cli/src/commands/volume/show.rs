//! `volume ls` and `volume inspect`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use model::api::{VolumeCopy, VolumeNodeState};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::copies;
use crate::ago::ago;
use crate::client::{CallError, Client, encoded};
use crate::commands::common::{InspectArgs, ListOptions, needs_newer_managers};
use crate::names::{self, NameKind};
use crate::output::{Format, Table, bytes};

/// Docker's two columns come first, where scripts look for them.
const COLUMNS: [&str; 8] =
    ["DRIVER", "VOLUME NAME", "NODE", "SIZE", "USED BY", "LAST USED", "LAST BACKUP", "STATUS"];

/// `swarmctl volume ls`
#[derive(Debug, Args)]
pub struct LsArgs {
    #[command(flatten)]
    listing: ListOptions,
    /// List all nodes' volumes even with --quiet, --format or --filter (filters: name, service,
    /// dangling)
    #[arg(long)]
    cluster: bool,
    /// Filter by node; implies --cluster
    #[arg(long, add = names::of(NameKind::Node))]
    node: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct EngineVolumes {
    volumes: Option<Vec<EngineVolume>>,
    warnings: Option<Vec<String>>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct EngineVolume {
    pub(super) name: String,
    driver: String,
    #[serde(flatten)]
    more: serde_json::Map<String, Value>,
}

pub(super) async fn list(client: &Client, args: &LsArgs) -> anyhow::Result<()> {
    let listing = &args.listing;
    if args.cluster || args.node.is_some() {
        return list_cluster(client, listing, args.node.as_deref().unwrap_or("")).await;
    }
    if !listing.quiet && listing.format == Format::Table {
        if listing.filter.is_empty() {
            if let Some(found) = copies::or_warn(copies::fetch(client, "size=1").await) {
                return list_both(client, listing, found).await;
            }
        } else if crate::screen::is_terminal() {
            eprintln!("showing this host only; add --cluster to filter the volumes of all nodes");
        }
    }
    let found = of_engine(client, listing).await?;
    let mut table = Table::new(&COLUMNS[..2]);
    for volume in &found {
        table.row(vec![volume.driver.clone(), volume.name.clone()]);
    }
    listing.print(&found, |volume| &volume.name, &table)
}

async fn of_engine(client: &Client, listing: &ListOptions) -> Result<Vec<EngineVolume>, CallError> {
    let path = format!("/volumes?filters={}", listing.query(&[]));
    let response: EngineVolumes = client.get(&path).await?;
    for warning in response.warnings.unwrap_or_default() {
        eprintln!("warning: {warning}");
    }
    let mut found = response.volumes.unwrap_or_default();
    found.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(found)
}

async fn list_cluster(client: &Client, listing: &ListOptions, node: &str) -> anyhow::Result<()> {
    let query =
        format!("node={}&size={}&filters={}", encoded(node), !listing.quiet, listing.query(&[]));
    let mut found = copies::fetch(client, &query).await.map_err(needs_newer_managers)?;
    if listing.quiet {
        found.dedup_by(|a, b| a.name == b.name);
    }
    let mut table = Table::new(&COLUMNS);
    for copy in &found {
        table.row(cells(copy));
    }
    listing.print(&found, |copy| &copy.name, &table)
}

/// Adds this host's volumes that the cluster does not track, or has not heard of yet.
async fn list_both(
    client: &Client,
    listing: &ListOptions,
    mut found: Vec<VolumeCopy>,
) -> anyhow::Result<()> {
    let (id, host) = copies::this_node(client).await?;
    let mut drivers: BTreeMap<String, String> = BTreeMap::new();
    match of_engine(client, listing).await {
        Err(error) if copies::is_forbidden(&error) => {}
        local => {
            drivers.extend(local?.into_iter().map(|volume| (volume.name, volume.driver)));
            // The record of a removed volume stays until the agent's next report.
            found.retain(|copy| {
                copy.node_id != id
                    || !copy.forgotten
                    || copy.name.starts_with('/')
                    || drivers.contains_key(&copy.name)
            });
        }
    }
    let tracked: BTreeSet<String> =
        found.iter().filter(|copy| copy.node_id == id).map(|copy| copy.name.clone()).collect();
    let here = VolumeCopy { node_id: id, node: host, ..VolumeCopy::default() };
    let untracked = drivers.keys().filter(|name| !tracked.contains(*name));
    found.extend(untracked.map(|name| VolumeCopy { name: name.clone(), ..here.clone() }));
    found.sort_by(|a, b| (&a.name, &a.node).cmp(&(&b.name, &b.node)));
    let mut table = Table::new(&COLUMNS);
    for copy in &found {
        let mut row = cells(copy);
        if let Some(driver) = drivers.get(&copy.name).filter(|_| copy.node_id == here.node_id) {
            row[0].clone_from(driver);
            if !tracked.contains(&copy.name) {
                row.truncate(3);
                row.extend(["unknown", "unknown", "unknown", "-", "untracked"].map(str::to_owned));
            }
        }
        table.row(row);
    }
    listing.print(&found, |copy| &copy.name, &table)
}

fn cells(copy: &VolumeCopy) -> Vec<String> {
    let services: Vec<&str> = copy.services.iter().map(|service| service.name.as_str()).collect();
    let is_used = copy.node_state == VolumeNodeState::Ready && !copy.tasks.is_empty();
    let status = match copy.node_state {
        VolumeNodeState::Down => "node down",
        VolumeNodeState::Removed => "node removed",
        VolumeNodeState::Ready if copy.vanished => "vanished",
        VolumeNodeState::Ready if is_used => "in use",
        VolumeNodeState::Ready => "idle",
    };
    let note = match (copy.superseded, copy.forgotten) {
        (true, _) => ", old copy",
        (false, true) => ", forgotten",
        (false, false) if copy.in_doubt && !copy.vanished => ", in doubt",
        (false, false) => "",
    };
    let unknown = || "unknown".to_owned();
    let driver = match (copy.name.starts_with('/'), copy.shared) {
        (true, _) => "bind",
        (false, true) => "shared",
        (false, false) => "local",
    };
    vec![
        driver.to_owned(),
        copy.name.clone(),
        copy.node.clone(),
        copy.size.map_or_else(unknown, |size| bytes(size as f64)),
        if services.is_empty() { "-".to_owned() } else { services.join(",") },
        if is_used { "now".to_owned() } else { copy.last_used.map_or_else(unknown, ago) },
        match copy.last_backup {
            Some(at) if copy.last_verified == Some(at) => format!("{}, verified", ago(at)),
            Some(at) => format!("{}, uploaded", ago(at)),
            None => if copy.backed_up_by.is_empty() { "-" } else { "never" }.to_owned(),
        },
        format!("{status}{note}"),
    ]
}

/// Prints one object for each name: the fields of this host's engine, and `Copies`.
pub(super) async fn inspect(
    client: &Client,
    args: &InspectArgs,
    cluster: bool,
) -> anyhow::Result<()> {
    let (mut found, mut absent) = (Vec::new(), Vec::new());
    for name in &args.names {
        anyhow::ensure!(!name.is_empty(), "the name of a volume cannot be empty");
        let query = format!("name={}&size=1", encoded(name));
        let is_directory = name.starts_with('/');
        let known = if cluster || is_directory {
            Some(copies::fetch(client, &query).await.map_err(needs_newer_managers)?)
        } else if matches!(args.format, Format::Template(_)) {
            None
        } else {
            match copies::fetch(client, &query).await {
                Err(error) if copies::is_forbidden(&error) => return Err(error.into()),
                fetched => copies::or_warn(fetched),
            }
        };
        let all = known.as_deref().unwrap_or_default();
        let mut volume = json!({ "Name": name });
        if is_directory {
            anyhow::ensure!(!all.is_empty(), "the cluster knows no directory {name}");
        } else {
            match client.get(&format!("/volumes/{}", encoded(name))).await {
                Ok(fields) => volume = Value::Object(fields),
                Err(error) if !all.is_empty() && copies::is_forbidden(&error) => {}
                Err(error) if !all.is_empty() && error.is_not_found() => {
                    absent.push(copies::elsewhere(name, all));
                }
                Err(error) => return Err(error.into()),
            }
        }
        if known.is_some() {
            volume["Copies"] = json!(all);
        }
        found.push(volume);
    }
    args.print(&found)?;
    // `volume inspect NAME || volume create NAME` relies on the exit code.
    anyhow::ensure!(
        cluster || absent.is_empty(),
        "{}\nwith --cluster this is not an error",
        absent.join("\n")
    );
    Ok(())
}
