//! `job`: tasks that run to completion.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Args, FromArgMatches as _, Subcommand};
use model::api::{Progress, Verdict};
use model::object::Goal;
use model::spec::AUTO_REMOVE_LABEL;

use super::common::ListOptions;
use super::service::{self, CreateArgs};
use crate::client::Client;
use crate::commands::logs;
use crate::{names, wait};

/// `swarmctl job`
#[derive(Debug, Subcommand)]
pub enum JobCommand {
    /// Run a job to completion and print its output
    Run(Box<RunArgs>),
    /// List jobs
    #[command(visible_alias = "list")]
    Ls(ListOptions),
    /// Remove jobs, their tasks and logs
    #[command(visible_alias = "remove")]
    Rm {
        /// Job names or IDs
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
    For a command with a service's settings, or with input, use `swarmctl run`.\n\
    A task that fails is not tried again unless --restart-condition or --restart-max-attempts says \
    so.\nExit code: 0 when every task completed, 1 when one failed for good.")]
pub struct RunArgs {
    #[command(flatten)]
    create: CreateArgs,
    /// Run an existing job now, whatever its schedule; give its name in place of IMAGE
    #[arg(long, conflicts_with = "rm")]
    now: bool,
    /// Remove the job when it is done, whether it succeeded or not; no effect with --detach
    #[arg(long)]
    rm: bool,
    /// Do not print the tasks' output
    #[arg(long)]
    no_logs: bool,
    /// Do not prefix lines with task names
    #[arg(long, conflicts_with = "no_logs")]
    raw: bool,
    /// If a task fails, print the output and exit with the task's code
    #[arg(long, conflicts_with = "now")]
    exit_code: bool,
}

/// Inserts `--` before a flag that the first release lacked, if it follows the image of a new job.
/// There it is the container's argument; after the name of an existing job it is our flag.
#[must_use]
pub fn escape_now(mut words: Vec<OsString>, parser: fn() -> clap::Command) -> Vec<OsString> {
    let follows_image = |at: &usize| {
        let flag = words[*at].to_str().and_then(|word| word.split('=').next());
        if let Some(flag @ ("--now" | "--raw" | "--exit-code")) = flag
            && let Ok(before) = parser().try_get_matches_from(&words[..*at])
            && let Some(run) =
                before.subcommand_matches("job").and_then(|job| job.subcommand_matches("run"))
            && !run.contains_id("command")
            && let Ok(run) = RunArgs::from_arg_matches(run)
        {
            return !run.now && (flag != "--now" || run.rm || run.create.is_new_job());
        }
        false
    };
    let unescaped = words.iter().take_while(|word| *word != "--").count();
    let found = (0..unescaped).find(follows_image);
    if let Some(at) = found {
        words.insert(at, "--".into());
    }
    words
}

/// Runs a `job` subcommand.
///
/// # Errors
/// When an API call fails, or the job fails.
pub async fn run(client: &Client, command: &JobCommand) -> anyhow::Result<ExitCode> {
    match command {
        JobCommand::Run(args) if args.now => {
            let (name, wait) = (args.create.existing_job()?, args.create.wait());
            let (id, started) = service::run_now(client, name, wait).await?;
            if !args.no_logs && !wait.is_detached() {
                logs::of_job(client, &id, Some(started), args.raw).await?;
            }
        }
        JobCommand::Run(args) => return run_new(client, args).await,
        JobCommand::Ls(list) => {
            let modes = [("mode", "replicated-job"), ("mode", "global-job")];
            service::ls(client, &modes, list).await?;
        }
        JobCommand::Rm { jobs } => service::rm(client, jobs).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn run_new(client: &Client, args: &RunArgs) -> anyhow::Result<ExitCode> {
    let mut spec = args.create.job_spec()?;
    // Whoever detaches may read the result at any later time.
    if args.rm && !args.create.wait().is_detached() {
        spec.labels.insert(AUTO_REMOVE_LABEL.to_owned(), "true".to_owned());
    }
    let id = service::create(client, &args.create, spec).await?;
    if args.create.wait().is_detached() {
        println!("{id}");
        return Ok(ExitCode::SUCCESS);
    }
    let outcome = wait::converged(client, &[(id.clone(), Goal::Spec)], args.create.wait()).await;
    let code =
        if args.exit_code && outcome.is_err() { failure_code(client, &id).await } else { None };
    if (outcome.is_ok() || code.is_some()) && !args.no_logs {
        logs::of_job(client, &id, None, args.raw).await?;
    }
    // This frees the name at once. Behind a slow reader of the logs, the managers have come first.
    if args.rm
        && let Err(error) = client.delete(&format!("/services/{id}")).await
        && !error.is_not_found()
    {
        return Err(error.into());
    }
    match (outcome, code) {
        (_, Some(code)) => Ok(ExitCode::from(code)),
        (Err(error), None) if args.rm => Err(without_advice(error)),
        (outcome, None) => outcome.map(|()| ExitCode::SUCCESS),
    }
}

/// The exit code of the last task that failed, if the job has failed for good.
async fn failure_code(client: &Client, id: &str) -> Option<u8> {
    let progress: Progress = client.get(&format!("/services/{id}/progress")).await.ok()?;
    let failed = progress.failures.first().filter(|_| progress.verdict == Verdict::GaveUp)?;
    u8::try_from(failed.exit_code).ok().filter(|code| *code != 0)
}

/// A removed job cannot be explained, and has no logs.
fn without_advice(mut error: anyhow::Error) -> anyhow::Error {
    if let Some(failure) = error.downcast_mut::<wait::NotConverged>() {
        failure.service = None;
    }
    error
}
