//! `volume backup`, `volume snapshots` and `volume restore`.

use anyhow::Context as _;
use model::api::{BackupSnapshot, OperationStatus, VolumeRestoreRequest};
use model::object::SnapshotState;

use crate::ago::ago;
use crate::client::{Client, encoded};
use crate::commands::common::needs_newer_managers;
use crate::commands::operations::{DetachArgs, FormatArgs, follow};
use crate::names::{self, NameKind};
use crate::output::{Table, bytes};
use crate::screen::printable;
use crate::wait::operation::with_unit;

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
    /// Restore the backup into a scratch volume and check it, even if that is not due
    #[arg(long)]
    verify: bool,
    /// Count it as good even if it is much smaller than the last good one, or of other data
    #[arg(long)]
    accept_data_loss: bool,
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
    /// The snapshot to restore; this cluster's own go before another's [default: the newest]
    #[arg(long, value_name = "ID", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    snapshot: Option<String>,
    /// Take a snapshot of this service or SERVICE.SLOT, which may have been removed
    #[arg(long, value_name = "SERVICE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    from: Option<String>,
    /// The node to restore on [default: the service's, or another if that is down]
    #[arg(long, add = names::of(NameKind::Node))]
    node: Option<String>,
    /// Restore into a new volume, and leave the service alone
    #[arg(long, value_name = "VOLUME")]
    into: Option<String>,
    /// Restore although the service now has another `restore` command or reads other files, or another stack writes to its data
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    detach: DetachArgs,
}

pub(super) async fn back_up(client: &Client, args: &BackupArgs) -> anyhow::Result<()> {
    let BackupArgs { subject, verify, accept_data_loss, .. } = args;
    if *verify {
        require_new_managers(client, "--verify").await?;
    }
    let path = format!(
        "/cluster-volumes/backup?name={}&verify={verify}&accept_data_loss={accept_data_loss}",
        encoded(&subject.name)
    );
    let begun: Vec<OperationStatus> =
        client.post(&path, &()).await.map_err(needs_newer_managers)?;
    follow(client, begun.clone(), &args.detach).await?;
    for OperationStatus { id, .. } in begun.iter().filter(|_| *verify && !args.detach.detach) {
        let OperationStatus { outcome, .. } = client.get(&format!("/operations/{id}")).await?;
        let why = printable(&outcome.reason);
        anyhow::ensure!(outcome.state == SnapshotState::Verified, "the backup is saved, but {why}");
    }
    Ok(())
}

pub(super) async fn snapshots(client: &Client, args: &SnapshotsArgs) -> anyhow::Result<()> {
    let path = format!("/cluster-volumes/snapshots?all=1&name={}", encoded(&args.subject.name));
    list(client, &path, &args.format).await
}

pub(crate) async fn list(client: &Client, path: &str, args: &FormatArgs) -> anyhow::Result<()> {
    let all: Vec<BackupSnapshot> = client.get(path).await.map_err(needs_newer_managers)?;
    let mut table =
        Table::new(&["SNAPSHOT", "TIME", "AGE", "OF", "CLUSTER", "SIZE", "CONTENT", "STATE"]);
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
            it.state.name().to_owned(),
        ];
        table.row(cells.iter().map(|it| printable(it)));
    }
    args.format.print(&all, &table)
}

pub(super) async fn restore(client: &Client, args: &RestoreArgs) -> anyhow::Result<()> {
    let request = VolumeRestoreRequest {
        name: args.subject.name.clone(),
        snapshot: args.snapshot.clone().unwrap_or_default(),
        cluster_id: String::new(),
        node: args.node.clone().unwrap_or_default(),
        rehearsal: args.into.clone(),
        from: args.from.clone().unwrap_or_default(),
        force: args.force,
    };
    if args.from.is_some() {
        require_new_managers(client, "--from").await?;
    }
    let begun: Vec<OperationStatus> =
        client.post("/cluster-volumes/restore", &request).await.map_err(needs_newer_managers)?;
    for it in begun.iter().filter_map(|it| it.snapshot.as_ref()) {
        let BackupSnapshot { id, subject, cluster_id, .. } = it;
        let (age, size, state) = (ago(it.time), with_unit(it.bytes), it.state.name());
        let line = format!("Snapshot {id:.8} of {subject}, made {age} by cluster {cluster_id:.8}");
        eprintln!("{}: {size}, {state}.", printable(&line));
    }
    follow(client, begun, &args.detach).await
}

/// Managers of 0.2.0 would ignore the option. They lack this route.
async fn require_new_managers(client: &Client, option: &str) -> anyhow::Result<()> {
    let answer = client.get::<serde::de::IgnoredAny>("/operations").await;
    answer.map(drop).map_err(needs_newer_managers).with_context(|| option.to_owned())
}
