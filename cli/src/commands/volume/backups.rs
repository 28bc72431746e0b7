//! `volume backup`, `volume snapshots` and `volume restore`.

use model::api::{BackupSnapshot, VolumeRestoreRequest};

use crate::ago::ago;
use crate::client::{Client, encoded};
use crate::commands::common::needs_newer_managers;
use crate::commands::operations::{DetachArgs, FormatArgs, follow};
use crate::commands::stats::bytes;
use crate::names::{self, NameKind};
use crate::output::{Table, print, printed};
use crate::screen::printable;

#[derive(Debug, clap::Args)]
struct Subject {
    /// A service, one of its replicas (SERVICE.SLOT), or one of its volumes
    #[arg(add = names::of(NameKind::Service))]
    name: String,
}

/// `swarmctl volume backup`
#[derive(Debug, clap::Args)]
pub struct BackupArgs {
    #[command(flatten)]
    subject: Subject,
    #[command(flatten)]
    detach: DetachArgs,
}

/// `swarmctl volume snapshots`
#[derive(Debug, clap::Args)]
pub struct SnapshotsArgs {
    #[command(flatten)]
    subject: Subject,
    #[command(flatten)]
    format: FormatArgs,
}

/// `swarmctl volume restore`
#[derive(Debug, clap::Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    subject: Subject,
    /// The snapshot to restore [default: the newest]
    #[arg(long, value_name = "ID", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    snapshot: Option<String>,
    /// The node to restore on [default: the service's, or another if that is down]
    #[arg(long, add = names::of(NameKind::Node))]
    node: Option<String>,
    /// Restore into a new volume, and leave the service alone
    #[arg(long, value_name = "VOLUME")]
    into: Option<String>,
    #[command(flatten)]
    detach: DetachArgs,
}

pub(super) async fn back_up(client: &Client, args: &BackupArgs) -> anyhow::Result<()> {
    let path = format!("/cluster-volumes/backup?name={}", encoded(&args.subject.name));
    follow(client, client.post(&path, &()).await.map_err(needs_newer_managers)?, &args.detach).await
}

pub(super) async fn snapshots(client: &Client, args: &SnapshotsArgs) -> anyhow::Result<()> {
    list(
        client,
        &format!("/cluster-volumes/snapshots?name={}", encoded(&args.subject.name)),
        &args.format,
    )
    .await
}

pub(crate) async fn list(client: &Client, path: &str, args: &FormatArgs) -> anyhow::Result<()> {
    let all: Vec<BackupSnapshot> = client.get(path).await.map_err(needs_newer_managers)?;
    let mut table = Table::new(&["SNAPSHOT", "TIME", "AGE", "OF", "CLUSTER", "SIZE", "CONTENT"]);
    for it in &all {
        let kind = if it.dump_owner.is_some() { "dump of " } else { "" };
        let content = format!("{kind}{}", Vec::from_iter(it.volumes.keys().cloned()).join(", "));
        let cells = [
            format!("{:.8}", it.id),
            it.time.for_people(),
            ago(it.time),
            it.subject.clone(),
            format!("{:.8}", it.cluster_id),
            bytes(it.bytes as f64),
            content,
        ];
        table.row(cells.iter().map(|it| printable(it)).collect());
    }
    print(&printed(&args.format, &all, &table)?)
}

pub(super) async fn restore(client: &Client, args: &RestoreArgs) -> anyhow::Result<()> {
    let request = VolumeRestoreRequest {
        name: args.subject.name.clone(),
        snapshot: args.snapshot.clone().unwrap_or_default(),
        cluster_id: String::new(),
        node: args.node.clone().unwrap_or_default(),
        rehearsal: args.into.clone(),
    };
    let begun = client.post("/cluster-volumes/restore", &request).await;
    follow(client, begun.map_err(needs_newer_managers)?, &args.detach).await
}
