//! `job`: tasks that run to completion.

use std::ffi::OsString;

use clap::{Args, FromArgMatches as _, Subcommand};

use super::common::remove;
use super::service::{self, CreateArgs};
use crate::client::Client;
use crate::commands::logs::{self, LogsArgs};
use crate::names;

/// `swarmctl job`
#[derive(Debug, Subcommand)]
pub enum JobCommand {
    /// Run a job, wait until it is done, print its output
    Run(Box<RunArgs>),
    /// List jobs
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        list: service::ListArgs,
    },
    /// Remove jobs, their tasks and logs
    #[command(visible_alias = "remove")]
    Rm {
        #[arg(required = true, add = names::of(names::NameKind::Service))]
        jobs: Vec<String>,
    },
}

/// `swarmctl job run`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarmctl job run --rm shop/tools:1 migrate\n  \
    swarmctl job run --name resize --replicas 100 --max-concurrent 8 shop/resize:1\n  \
    swarmctl job run --now shop_backup                 a job that exists\n  \
    swarmctl job run --mode global busybox df -h       once on every node\n\n\
    A task that fails is not tried again unless --restart-condition or --restart-max-attempts says \
    so.\nExit code: 0 when every task completed, 1 when one failed for good.")]
pub struct RunArgs {
    #[command(flatten)]
    create: CreateArgs,
    /// Run an existing job now, whatever its schedule; give its name in place of IMAGE
    #[arg(long, conflicts_with = "rm")]
    now: bool,
    /// Remove the job when it is done, whether it succeeded or not
    #[arg(long)]
    rm: bool,
    /// Do not print the tasks' output
    #[arg(long)]
    no_logs: bool,
}

/// Inserts `--` before a `--now` that follows the image of a new job. There it is the container's
/// argument, as in the first release; after the name of an existing job it is our flag.
#[must_use]
pub fn escape_now(mut words: Vec<OsString>, parser: fn() -> clap::Command) -> Vec<OsString> {
    if let Some(at) = words.iter().take_while(|word| *word != "--").position(|word| word == "--now")
        && let Ok(before) = parser().try_get_matches_from(&words[..at])
        && let Some(run) =
            before.subcommand_matches("job").and_then(|job| job.subcommand_matches("run"))
        && !run.contains_id("command")
        && RunArgs::from_arg_matches(run).is_ok_and(|run| run.rm || run.create.is_new_job())
    {
        words.insert(at, "--".into());
    }
    words
}

/// Runs a `job` subcommand.
///
/// # Errors
/// When an API call fails, or the job fails.
pub async fn run(client: &Client, command: &JobCommand) -> anyhow::Result<()> {
    match command {
        JobCommand::Run(args) if args.now => {
            let (name, wait) = args.create.existing_job()?;
            let output = service::run_now(client, name, wait).await?;
            if args.no_logs || wait.is_detached() {
                Ok(())
            } else {
                logs::run(client, &output).await
            }
        }
        JobCommand::Run(args) => {
            let spec = args.create.job_spec()?;
            let id = service::create(client, &args.create, &spec).await?;
            if args.create.is_detached() {
                println!("{id}");
                return Ok(());
            }
            let outcome = args.create.wait_for(client, &id).await;
            if outcome.is_ok() && !args.no_logs {
                logs::run(client, &LogsArgs::of(&id)).await?;
            }
            if args.rm {
                client.delete(&format!("/services/{id}")).await?;
            }
            outcome
        }
        JobCommand::Ls { list } => {
            let modes = [("mode", "replicated-job"), ("mode", "global-job")];
            service::ls(client, &modes, list).await
        }
        JobCommand::Rm { jobs } => remove(client, jobs, |name| format!("/services/{name}")).await,
    }
}
