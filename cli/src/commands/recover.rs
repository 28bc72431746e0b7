//! `recover`: brings a lost cluster back from a repository.
//!
//! The backup says that each service's data is on a host that this cluster lacks. So the services
//! wait by themselves until their data is restored, and the command can be repeated at any point.

use std::collections::BTreeSet;
use std::time::Duration;

use model::api::{
    Backup, ClusterVolumes, OperationStatus, Recovery, Service, VolumeCopy, VolumeNodeState,
    VolumeRestoreRequest,
};

use super::backup;
use super::common::needs_newer_managers;
use super::repository::AccessArgs;
use super::volume::operations::finished;
use crate::ago::ago_within;
use crate::client::{Client, encoded};
use crate::wait::{self, WaitArgs, WaitTarget};

/// For gigabytes of images.
const IMAGES_TIMEOUT: Duration = Duration::from_secs(6 * 3_600);

/// `swarmctl recover`
#[derive(Debug, clap::Args)]
pub struct RecoverArgs {
    #[command(flatten)]
    access: AccessArgs,
    /// The snapshot of the cluster [default: the newest]
    #[arg(long, value_name = "ID")]
    snapshot: Option<String>,
    /// Also restore jobs without a schedule, which runs them again
    #[arg(long)]
    jobs: bool,
    /// Show the changes without applying them
    #[arg(long, visible_alias = "dry-run")]
    plan: bool,
}

/// Runs the command.
///
/// # Errors
/// Those of the calls; when data cannot be restored, or a service does not converge.
pub async fn run(client: &Client, args: &RecoverArgs) -> anyhow::Result<()> {
    let access = args.access.read()?;
    let path = |id: &str| format!("/backup/recovery?snapshot={}", encoded(id));
    let found = client.post(&path(args.snapshot.as_deref().unwrap_or("")), &access).await;
    let Recovery { snapshot, mut backup } = found.map_err(needs_newer_managers)?;
    eprintln!(
        "snapshot {:.8}, made {}: {}",
        snapshot.id,
        ago_within(snapshot.time),
        backup::content(&backup)
    );
    // It may have been copied to another place, or have new credentials.
    for used in backup.repositories.iter_mut().filter(|it| it.name == snapshot.repository) {
        used.access = access.clone();
    }
    let restore = |dry_run: bool| format!("/backup?jobs={}&dryRun={dry_run}", args.jobs);
    if is_restored(client, &backup).await? {
        eprintln!("the cluster has these services already; looking for data that is missing");
    } else {
        let plan = client.post(&restore(true), &backup).await?;
        if args.plan {
            backup::report(&plan);
            return Ok(());
        }
        eprintln!(
            "loading {} of images, and copying them to the nodes; this can take minutes",
            super::stats::bytes(snapshot.bytes as f64)
        );
        let with_images = format!("{}&images=1", path(&snapshot.id));
        client.post_slow(&with_images, serde_json::to_vec(&access)?, IMAGES_TIMEOUT).await?;
        backup::report(&client.post(&restore(false), &backup).await?);
    }
    if args.plan {
        return Ok(());
    }
    restore_data(client, &snapshot.cluster_id).await?;
    let services: Vec<Service> = client.get("/services").await?;
    wait::converged(
        client,
        &Vec::from_iter(services.into_iter().map(|it| WaitTarget::unchanged(it.id))),
        &WaitArgs::default(),
    )
    .await
}

/// Jobs may have been left out.
async fn is_restored(client: &Client, backup: &Backup) -> anyhow::Result<bool> {
    let present: Vec<Service> = client.get("/services").await?;
    let mut servers = backup
        .services
        .iter()
        .map(|it| &it.spec)
        .filter(|it| it.mode.replicated_job.is_none() && it.mode.global_job.is_none());
    Ok(!present.is_empty()
        && servers.all(|saved| present.iter().any(|it| it.spec.name == saved.name)))
}

async fn restore_data(client: &Client, cluster: &str) -> anyhow::Result<()> {
    let all = client.get::<ClusterVolumes>("/cluster-volumes").await?.volumes.into_iter();
    let lost = all.filter(|it| {
        it.claimed
            && !it.services.is_empty()
            && (it.vanished || it.node_state == VolumeNodeState::Removed)
    });
    let (unsaved, saved): (Vec<VolumeCopy>, Vec<_>) =
        lost.partition(|it| it.backed_up_by.is_empty());
    let (mut begun, mut problems) = (Vec::new(), Vec::new());
    for name in BTreeSet::from_iter(saved.into_iter().map(|it| it.backed_up_by)) {
        let request = VolumeRestoreRequest {
            name,
            cluster_id: cluster.to_owned(),
            ..VolumeRestoreRequest::default()
        };
        match client.post::<_, Vec<OperationStatus>>("/cluster-volumes/restore", &request).await {
            Ok(operations) => begun.extend(operations),
            Err(error) => problems.push(format!("{}: {error}", request.name)),
        }
    }
    for operation in begun {
        problems.extend(finished(client, operation.id).await.err().map(|it| format!("{it:#}")));
    }
    problems.extend(unsaved.iter().map(|VolumeCopy { name, node_id, .. }| format!("{name} has no backup. To start with an empty one: swarmctl volume forget {name} --node {node_id}")));
    anyhow::ensure!(
        problems.is_empty(),
        "some services are waiting for their data; run this command again when that is settled\n{}",
        problems.join("\n")
    );
    Ok(())
}
