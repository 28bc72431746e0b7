//! `deploy` and `stack`: manage groups of services.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use model::api::{Service, StackReply};
use model::spec::{DIALECT_LABEL, STACK_LABEL};

use super::access::grants;
use super::common::ListOptions;
use super::{deploy, revisions, service, task};
use crate::client::{CallError, Client, encoded};
use crate::output::Table;
use crate::wait;

/// `swarmctl stack`
#[derive(Debug, Subcommand)]
pub enum StackCommand {
    /// Deploy a stack from Compose files (same as `swarmctl deploy`)
    #[command(alias = "up")]
    Deploy(Box<deploy::DeployArgs>),
    /// List stacks
    Ls(ListOptions),
    /// List a stack's services
    Services {
        /// Stack name
        stack: String,
        #[command(flatten)]
        list: ListOptions,
    },
    /// List a stack's tasks
    Ps {
        /// Stack name
        stack: String,
        #[command(flatten)]
        list: task::ListArgs,
    },
    /// Compare a stack with Compose files or an earlier revision
    Diff(deploy::DiffArgs),
    /// List a stack's revisions, or print one
    History(revisions::HistoryArgs),
    /// Roll back to an earlier revision, and wait until it runs
    Rollback(revisions::RollbackArgs),
    /// Remove stacks
    #[command(aliases = ["remove", "down"])]
    Rm {
        /// Stack names
        #[arg(required = true)]
        stacks: Vec<String>,
        /// Do not wait until the last containers have stopped; --detach=false waits. Those of a plain
        /// Compose file are always waited for, in the order of their dependencies
        #[arg(short, long, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true,
            default_missing_value = "true", default_value = "true", value_name = "BOOL",
            hide_possible_values = true)]
        detach: bool,
        /// Maximum time to wait, such as 90s or 5m
        #[arg(long, value_name = "SPAN", value_parser = crate::wait::span, default_value = "5m")]
        timeout: Duration,
    },
    #[command(flatten)]
    Grants(grants::GrantsCommand),
}

/// Runs a `stack` subcommand.
///
/// # Errors
/// When an API call fails, or there is no such stack.
pub async fn run(client: &Client, command: &StackCommand) -> anyhow::Result<ExitCode> {
    match command {
        StackCommand::Deploy(args) => return deploy::run(client, args).await,
        StackCommand::Diff(args) => return deploy::diff(client, args).await,
        StackCommand::Rollback(args) => revisions::rollback(client, args).await?,
        StackCommand::History(args) => revisions::history(client, args).await?,
        StackCommand::Grants(command) => grants::run(client, command).await?,
        StackCommand::Ls(listing) => ls(client, listing).await?,
        StackCommand::Services { stack, list } => {
            exists(client, stack).await?;
            service::ls(client, &[("label", &of_stack(stack))], list).await?;
        }
        StackCommand::Ps { stack, list } => {
            exists(client, stack).await?;
            task::list(client, &[("label", &of_stack(stack))], list).await?;
        }
        StackCommand::Rm { stacks, detach, timeout } => {
            for stack in stacks {
                // Their names are unavailable after the removal.
                let services = services_of(client, stack).await?;
                let mut warnings = rm_dependents(client, stack, &services, *timeout).await?;
                warnings.extend(rm(client, stack).await?);
                warnings.iter().for_each(|it| eprintln!("warning: {it}"));
                if !*detach {
                    wait::until_stopped(client, &of_stack(stack), &services, *timeout).await?;
                } else if services.iter().any(is_plain) {
                    // People copy the data right after `docker compose down`.
                    await_stop(client, stack, &services, *timeout).await;
                }
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn of_stack(stack: &str) -> String {
    format!("{STACK_LABEL}={stack}")
}

pub(super) async fn services_of(client: &Client, stack: &str) -> Result<Vec<Service>, CallError> {
    client.list("/services", &[("label", &of_stack(stack))]).await
}

async fn exists(client: &Client, stack: &str) -> anyhow::Result<()> {
    anyhow::ensure!(
        !services_of(client, stack).await?.is_empty(),
        "nothing found in stack: {stack} (stacks: swarmctl stack ls; one service: swarmctl service ps NAME)"
    );
    Ok(())
}

#[derive(serde::Serialize)]
struct Summary<'a> {
    name: &'a str,
    services: u64,
}

async fn ls(client: &Client, listing: &ListOptions) -> anyhow::Result<()> {
    let path = format!("/services?filters={}", listing.query(&[("label", STACK_LABEL)]));
    let services: Vec<Service> = client.get(&path).await?;
    let mut stacks = BTreeMap::<&str, u64>::new();
    for service in &services {
        *stacks.entry(service.spec.stack().unwrap_or_default()).or_default() += 1;
    }
    let stacks: Vec<Summary<'_>> =
        stacks.into_iter().map(|(name, services)| Summary { name, services }).collect();
    let mut table = Table::new(&["NAME", "SERVICES"]);
    for stack in &stacks {
        table.row([stack.name, &stack.services.to_string()]);
    }
    listing.print(&stacks, |stack| stack.name, &table)
}

/// Stops the services of a plain file before those that they depend on, as `docker compose down` does.
/// A worker puts its jobs back into the queue when it is told to stop. Returns the managers' warnings.
async fn rm_dependents(
    client: &Client,
    stack: &str,
    services: &[Service],
    timeout: Duration,
) -> anyhow::Result<BTreeSet<String>> {
    let (mut left, mut warnings) = (services.to_vec(), BTreeSet::new());
    loop {
        let needs = |one: &Service, other: &Service| {
            is_plain(one) && one.spec.depends_on.iter().any(|it| it.service == other.spec.name)
        };
        let (next, rest): (Vec<_>, Vec<_>) = left.iter().cloned().partition(|one| {
            left.iter().any(|it| needs(one, it)) && !left.iter().any(|it| needs(it, one))
        });
        if next.is_empty() {
            return Ok(warnings);
        }
        if left.len() == services.len() {
            // A removal that is refused must change nothing.
            let path = format!("/stacks/{}?dryRun=1", encoded(stack));
            warnings.extend(client.delete_for::<StackReply>(&path).await?.warnings);
        }
        for service in &next {
            client.delete(&format!("/services/{}", service.id)).await?;
            println!("Removing service {}", service.spec.name);
        }
        await_stop(client, stack, &next, timeout).await;
        left = rest;
    }
}

fn is_plain(service: &Service) -> bool {
    service.spec.labels.contains_key(DIALECT_LABEL)
}

/// Waits a little longer than their grace period. A task on a node that is down never stops.
async fn await_stop(client: &Client, stack: &str, services: &[Service], timeout: Duration) {
    const MARGIN: Duration = Duration::from_secs(25);
    let containers = services.iter().flat_map(|it| &it.spec.task_template.container_spec);
    let grace = containers.filter_map(|it| it.stop_grace_period).max().unwrap_or(0);
    let limit = timeout.min(Duration::from_nanos(grace.unsigned_abs()) + MARGIN);
    if let Err(error) = wait::until_stopped(client, &of_stack(stack), services, limit).await {
        eprintln!("warning: {error}");
    }
}

/// Removes a stack atomically: an object in use elsewhere blocks the removal. Returns the warnings.
async fn rm(client: &Client, stack: &str) -> anyhow::Result<Vec<String>> {
    let reply: StackReply = match client.delete_for(&format!("/stacks/{}", encoded(stack))).await {
        Err(error) if error.is_not_found() => {
            anyhow::bail!("nothing found in stack: {stack} (stacks: swarmctl stack ls)")
        }
        outcome => outcome?,
    };
    for change in &reply.changes {
        println!("Removing {} {}", change.kind, change.name);
    }
    Ok(reply.warnings)
}
