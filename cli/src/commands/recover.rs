//! `recover`: brings a lost cluster back from a repository.
//!
//! The backup says that each service's data is on a host that this cluster lacks. So the services
//! wait by themselves until their data is restored, and the command can be repeated at any point.

use std::time::Duration;

use model::api::{Backup, DataRecovery, Recovery, Service};
use model::spec::ServiceSpec;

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
    let data = async |dry_run: bool| {
        let path = format!("/backup/recovery/data?dryRun={dry_run}");
        client.post::<_, DataRecovery>(&path, &backup).await.map_err(needs_newer_managers)
    };
    if is_restored(client, &backup).await? {
        eprintln!("the cluster has these services already; looking for data that is missing");
    } else {
        // First, because older managers must be found out before anything changes.
        let unrestored = data(true).await?.problems;
        let plan = client.post(&restore(true), &backup).await.map_err(|refusal| {
            anyhow::anyhow!([vec![refusal.to_string()], unrestored].concat().join("\n"))
        })?;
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
    let DataRecovery { operations, mut problems } = data(args.plan).await?;
    for operation in operations {
        if args.plan {
            println!("planned: {}", operation.description);
        } else if let Err(error) = finished(client, operation.id).await {
            problems.push(format!("{error:#}"));
        }
    }
    check_complete(&problems)?;
    if args.plan {
        return Ok(());
    }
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
    let is_present = |saved: &ServiceSpec| present.iter().any(|it| it.spec.name == saved.name);
    let is_job =
        |it: &ServiceSpec| it.mode.replicated_job.is_some() || it.mode.global_job.is_some();
    let saved = || backup.services.iter().map(|it| &it.spec);
    Ok(saved().any(is_present) && saved().all(|it| is_present(it) || is_job(it)))
}

fn check_complete(problems: &[String]) -> anyhow::Result<()> {
    anyhow::ensure!(
        problems.is_empty(),
        "some data is not recovered; this command can be run again\n{}",
        problems.join("\n")
    );
    Ok(())
}
