//! `recover`: brings a lost cluster back from a repository.

use anyhow::ensure;
use model::api::{OperationPlan, RecoveryRequest};
use model::object::OperationPhase;

use super::backup;
use super::common::needs_newer_managers;
use super::operations::Follower;
use super::repository::AccessArgs;
use crate::ago::ago_within;
use crate::client::Client;
use crate::poller::retry;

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
    /// Print the operation's number and do not wait
    #[arg(short, long, conflicts_with = "plan")]
    detach: bool,
}

/// Runs the command.
///
/// # Errors
/// Those of the calls; when data cannot be restored, or a service does not converge.
pub async fn run(client: &Client, args: &RecoverArgs) -> anyhow::Result<()> {
    let request = RecoveryRequest {
        access: args.access.read()?,
        snapshot: args.snapshot.clone().unwrap_or_default(),
        jobs: args.jobs,
        dry_run: args.plan,
    };
    // A repeated request joins the operation that it has begun.
    let begun = retry(async || client.post("/operations/recover", &request).await).await;
    let OperationPlan { summary, operation, planned, snapshot, objects, problems } =
        begun.map_err(needs_newer_managers)?;
    let snapshot = snapshot.unwrap_or_default();
    eprintln!("snapshot {:.8}, made {}: {summary}", snapshot.id, ago_within(snapshot.time));
    if objects.is_none() {
        eprintln!(
            "the cluster has these services already, or is getting them; looking for data that is missing"
        );
    }
    if args.plan {
        objects.iter().for_each(backup::report);
        planned.iter().for_each(|it| println!("planned: {}", it.description));
        ensure!(problems.is_empty(), "some data would not be recovered\n{}", problems.join("\n"));
    } else if args.detach {
        objects.iter().for_each(|it| crate::warnings::print(&it.warnings));
        println!("{}", operation.id);
    } else {
        let mut follower = Follower::new(client, operation.id);
        // Its warnings may explain a failure.
        let created = follower.until(OperationPhase::Restoring).await;
        match objects {
            Some(objects) if created.is_ok() => backup::report(&objects),
            Some(objects) => crate::warnings::print(&objects.warnings),
            None => {}
        }
        created?;
        follower.until(OperationPhase::Done).await?;
    }
    Ok(())
}
