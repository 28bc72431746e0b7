//! Lists, follows and cancels operations.

use std::time::Duration;

use anyhow::anyhow;
use model::api::OperationStatus;

use crate::ago::ago;
use crate::client::{Client, DockerError};
use crate::commands::common::needs_newer_managers;
use crate::output::{Format, Table, print};
use crate::screen::printable;
use crate::wait::operation::{DATA_KINDS, PATH, exact_phase, finished, phase_text};

/// `swarmctl operation`
#[derive(Debug, clap::Subcommand)]
pub enum OperationCommand {
    /// List running and recent operations
    #[command(visible_alias = "list", after_help = "Example:\n  swarmctl operation ls")]
    Ls(FormatArgs),
    /// Show the progress of an operation until it ends; exit with 1 unless it succeeds
    #[command(after_help = "Example:\n  swarmctl operation wait 7")]
    Wait {
        /// The operation's number
        id: u64,
        /// Maximum time to wait, such as 90s or 5m; the operation goes on [default: no limit]
        #[arg(long, value_name = "SPAN", value_parser = crate::wait::span)]
        timeout: Option<Duration>,
    },
}

/// Runs an `operation` subcommand.
///
/// # Errors
/// When an API call or the awaited operation fails.
pub async fn run(client: &Client, command: &OperationCommand) -> anyhow::Result<()> {
    match command {
        OperationCommand::Ls(args) => list_kinds(client, args, |_| true).await,
        OperationCommand::Wait { id, timeout } => {
            let end = tokio::time::timeout(
                timeout.unwrap_or(Duration::MAX),
                finished(client, *id, *timeout),
            );
            end.await.map_err(|_| {
                anyhow!("operation {id} was not seen to end in time, and may still be running")
            })?
        }
    }
}

/// How a list is printed.
#[derive(Debug, clap::Args)]
pub struct FormatArgs {
    /// Output format: table, json, yaml, or a template
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(crate) format: Format,
}

/// Whether a command waits for its operation.
#[derive(Debug, Default, clap::Args)]
pub struct DetachArgs {
    /// Print the operation's number and do not wait
    #[arg(short, long)]
    pub detach: bool,
}

pub(super) async fn list(client: &Client, args: &FormatArgs) -> anyhow::Result<()> {
    list_kinds(client, args, |kind| DATA_KINDS.contains(&kind)).await
}

async fn list_kinds(
    client: &Client,
    args: &FormatArgs,
    is_listed: fn(&str) -> bool,
) -> anyhow::Result<()> {
    let mut all: Vec<OperationStatus> = match client.get("/operations").await {
        Err(error) if error.is(DockerError::UnknownPath) => client.get(PATH).await,
        all => all,
    }
    .map_err(needs_newer_managers)?;
    all.retain(|it| is_listed(&it.kind));
    let mut table = Table::new(&["ID", "OPERATION", "STARTED", "STATE", "ERROR"]);
    for it in &all {
        let (id, phase) = (it.id.to_string(), phase_text(exact_phase(it)));
        table.row([&id, &it.description, &ago(it.created_at), phase, &it.error].map(printable));
    }
    args.format.print(&all, &table)
}

pub(super) async fn cancel(client: &Client, id: u64) -> anyhow::Result<()> {
    // The older route is for admins only.
    match client.delete(&format!("/operations/{id}")).await {
        Err(error) if error.is(DockerError::UnknownPath) => {
            client.delete(&format!("{PATH}/{id}")).await
        }
        answer => answer,
    }?;
    print(&format!("{id}\n"))
}

/// Waits for all, and fails if any does.
pub(crate) async fn follow(
    client: &Client,
    begun: Vec<OperationStatus>,
    args: &DetachArgs,
) -> anyhow::Result<()> {
    let mut errors = Vec::new();
    for OperationStatus { id, warning, .. } in begun {
        warning.lines().for_each(|it| eprintln!("warning: {it}"));
        if args.detach {
            println!("{id}");
        } else if let Err(error) = finished(client, id, None).await {
            errors.push(format!("{error:#}"));
        }
    }
    anyhow::ensure!(errors.is_empty(), errors.join("\n"));
    Ok(())
}
