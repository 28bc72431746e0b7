//! `volume`: the volumes of the cluster, and of the host whose address was given.
//!
//! Released scripts work on one host, so the forms that they use reach other nodes only with
//! `--cluster` or `--node`.

pub(crate) mod backups;
mod choose;
mod copies;
pub(crate) mod moves;
mod remove;
mod show;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::common::{InspectArgs, label};
use super::operations;
use crate::client::Client;
use crate::names::{self, NameKind};
use crate::wait::operation;

/// `swarmctl volume`
#[derive(Debug, Subcommand)]
pub enum VolumeCommand {
    /// Create a volume on this host
    Create(CreateArgs),
    /// List volumes with their nodes, sizes and users
    #[command(visible_alias = "list")]
    Ls(show::LsArgs),
    /// Show details of volumes and their copies on all nodes
    #[command(mut_arg("names", |names| names.add(names::of(NameKind::Volume))))]
    Inspect(VolumeInspectArgs),
    /// Delete volumes and their data from one node
    #[command(visible_alias = "remove")]
    Rm(remove::RmArgs),
    /// Stop tracking a node's copy without deleting it; tasks may then start empty
    Forget(remove::ForgetArgs),
    /// Choose the copy that services go on with; the others become old copies
    Use(choose::UseArgs),
    /// Move a volume and its services to another node
    #[command(visible_alias = "mv")]
    Move(moves::MoveArgs),
    /// Back up a service's volumes now, using its x-backup settings
    Backup(backups::BackupArgs),
    /// List the backups of a service or a volume
    Snapshots(backups::SnapshotsArgs),
    /// Restore a backup in place, on another node, or into a new volume or another service
    Restore(backups::RestoreArgs),
    /// List running and recent moves, backups, restores, drains and recoveries
    Operations(operations::FormatArgs),
    /// Show the progress of an operation until it ends
    Wait {
        /// The operation's number
        id: u64,
    },
    /// Cancel an operation, and start the services that it has stopped
    Cancel {
        /// The operation's number
        id: u64,
    },
}

/// `swarmctl volume inspect`
#[derive(Debug, Args)]
pub struct VolumeInspectArgs {
    #[command(flatten)]
    inspect: InspectArgs,
    /// Look on all nodes, and add .Copies to templates
    #[arg(long)]
    cluster: bool,
}

/// `swarmctl volume create`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarmctl volume create data\n  \
    swarmctl volume create -o type=nfs -o o=addr=192.0.2.5,rw -o device=:/export data")]
pub struct CreateArgs {
    /// Volume name [default: generated]
    #[arg(default_value = "", hide_default_value = true)]
    name: String,
    /// Volume driver
    #[arg(short, long, default_value = "local")]
    driver: String,
    /// Set a driver option
    #[arg(short, long = "opt", value_name = "KEY=VALUE", value_parser = label)]
    options: Vec<(String, String)>,
    /// Set a label
    #[arg(long, value_name = "KEY=VALUE", value_parser = label)]
    label: Vec<(String, String)>,
}

/// Runs a `volume` subcommand.
///
/// # Errors
/// When an API call fails.
pub async fn run(client: &Client, command: &VolumeCommand) -> anyhow::Result<()> {
    match command {
        VolumeCommand::Create(args) => {
            let pairs = |list: &[(String, String)]| {
                Value::Object(list.iter().map(|(k, v)| (k.clone(), v.clone().into())).collect())
            };
            let body = json!({
                "Name": args.name, "Driver": args.driver,
                "DriverOpts": pairs(&args.options), "Labels": pairs(&args.label),
            });
            let created: show::EngineVolume =
                client.first_host().post("/volumes/create", &body).await?;
            println!("{}", created.name);
        }
        VolumeCommand::Ls(args) => show::list(client, args).await?,
        VolumeCommand::Inspect(args) => show::inspect(client, &args.inspect, args.cluster).await?,
        VolumeCommand::Rm(args) => remove::remove(client, args).await?,
        VolumeCommand::Forget(args) => remove::forget(client, args).await?,
        VolumeCommand::Use(args) => choose::run(client, args).await?,
        VolumeCommand::Move(args) => moves::run(client, args).await?,
        VolumeCommand::Backup(args) => backups::back_up(client, args).await?,
        VolumeCommand::Snapshots(args) => backups::snapshots(client, args).await?,
        VolumeCommand::Restore(args) => backups::restore(client, args).await?,
        VolumeCommand::Operations(args) => operations::list(client, args).await?,
        VolumeCommand::Wait { id } => operation::finished(client, *id, None).await?,
        VolumeCommand::Cancel { id } => operations::cancel(client, *id).await?,
    }
    Ok(())
}
