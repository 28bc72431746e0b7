//! Lists, follows and cancels moves, backups and restores.

use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use model::api::{OperationStatus, TransferProgress};
use model::object::OperationPhase;

use crate::ago::ago;
use crate::client::Client;
use crate::commands::common::needs_newer_managers;
use crate::commands::stats::bytes;
use crate::output::{Format, Table, print, printed};
use crate::poller::Poller;
use crate::screen::printable;
use crate::wait::{self, WaitArgs, WaitTarget};

const PATH: &str = "/cluster-volumes/operations";
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// How long the managers may be away.
const PATIENCE: Duration = Duration::from_secs(120);
const BAR_WIDTH: usize = 20;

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
    detach: bool,
}

/// The description, and the services that will be stopped.
pub(super) fn with_pauses(operation: &OperationStatus) -> String {
    let names = Vec::from_iter(operation.services.iter().map(|it| it.name.as_str())).join(", ");
    let pauses = if names.is_empty() { "" } else { ", with a pause of " };
    format!("{}{pauses}{names}", operation.description)
}

fn phase_text(phase: OperationPhase) -> &'static str {
    match phase {
        OperationPhase::Queued => "queued",
        OperationPhase::Checking => "checking the repository",
        OperationPhase::Copying => "copying",
        OperationPhase::Stopping => "stopping tasks",
        OperationPhase::Syncing => "copying with tasks stopped",
        OperationPhase::Installing => "putting the data in place",
        OperationPhase::Completing => "applying the retention",
        OperationPhase::Done => "done",
        OperationPhase::Failed => "failed",
        OperationPhase::Cancelled => "cancelled",
    }
}

pub(super) async fn list(client: &Client, args: &FormatArgs) -> anyhow::Result<()> {
    let all: Vec<OperationStatus> = client.get(PATH).await.map_err(needs_newer_managers)?;
    let mut table = Table::new(&["ID", "OPERATION", "STARTED", "STATE", "ERROR"]);
    for it in &all {
        table.row(
            [
                &it.id.to_string(),
                &it.description,
                &ago(it.created_at),
                phase_text(it.phase),
                &it.error,
            ]
            .map(printable)
            .to_vec(),
        );
    }
    print(&printed(&args.format, &all, &table)?)
}

pub(super) async fn cancel(client: &Client, id: u64) -> anyhow::Result<()> {
    client.delete(&format!("{PATH}/{id}")).await?;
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
        if !warning.is_empty() {
            eprintln!("warning: {warning}");
        }
        if args.detach {
            println!("{id}");
        } else if let Err(error) = wait(client, id).await {
            errors.push(format!("{error:#}"));
        }
    }
    anyhow::ensure!(errors.is_empty(), errors.join("\n"));
    Ok(())
}

/// Waits for the operation, and for the services that it has stopped.
pub(super) async fn wait(client: &Client, id: u64) -> anyhow::Result<()> {
    let end = finished(client, id).await?;
    let services =
        Vec::from_iter(end.services.iter().map(|it| WaitTarget::unchanged(it.id.clone())));
    if !services.is_empty() {
        wait::converged(client, &services, &WaitArgs::default()).await?;
    }
    // Only now, when the services run with the new data.
    print_kept(&end);
    Ok(())
}

/// Waits for the operation alone.
pub(crate) async fn finished(client: &Client, id: u64) -> anyhow::Result<OperationStatus> {
    let end = watch(client, id).await?;
    let OperationStatus { description, source, outcome, .. } = &end;
    match end.phase {
        OperationPhase::Cancelled => bail!("the {description} was cancelled"),
        OperationPhase::Failed if !source.is_empty() => bail!(
            "the {description} failed: {}\nthe copy on {source} is still the valid one",
            printable(&end.error)
        ),
        OperationPhase::Failed => bail!("the {description} failed: {}", printable(&end.error)),
        _ if outcome.snapshot.is_empty() => println!("{description}: done"),
        _ => println!(
            "{description}: snapshot {:.8}, {}",
            outcome.snapshot,
            bytes(outcome.bytes as f64)
        ),
    }
    Ok(end)
}

fn print_kept(end: &OperationStatus) {
    let OperationStatus { node, source, outcome, .. } = end;
    let old = end
        .volumes
        .iter()
        .filter(|_| !source.is_empty())
        .map(|name| ("The copy that was in use", name, source));
    for (what, name, host) in
        old.chain(outcome.kept.iter().map(|name| ("The replaced data", name, node)))
    {
        if name.starts_with('/') {
            println!("{what} is kept in {name} on {host}.");
        } else {
            println!("{what} is kept. To delete it: swarmctl volume rm --node {host} {name}");
        }
    }
}

async fn watch(client: &Client, id: u64) -> anyhow::Result<OperationStatus> {
    let (mut poller, mut heard, mut shown) = (Poller::new(POLL_INTERVAL), Instant::now(), None);
    let is_terminal = std::io::stderr().is_terminal();
    loop {
        let response = client.get::<OperationStatus>(&format!("{PATH}/{id}")).await;
        if is_terminal {
            std::eprint!("\r\x1b[K");
        }
        let now = match response {
            Err(error) if error.is_not_found() => return Err(error.into()),
            Err(_) if shown.is_some() && heard.elapsed() < PATIENCE => {
                poller.pause(false).await;
                continue;
            }
            response => response.with_context(|| {
                format!("the operation may still be running (swarmctl volume wait {id})")
            })?,
        };
        if now.phase.is_final() {
            return Ok(now);
        }
        if shown.is_none() {
            eprintln!(
                "Operation {id}: {}. It goes on after Ctrl+C; `swarmctl volume cancel {id}` ends it.",
                with_pauses(&now)
            );
        }
        let step = Some((now.phase, now.error.clone()));
        if shown != step {
            let waits = if now.error.is_empty() { "" } else { ", waiting: " };
            eprintln!("  {}{waits}{}", phase_text(now.phase), printable(&now.error));
        }
        if let Some(progress) = now.progress.filter(|it| is_terminal && it.done > 0) {
            std::eprint!("  {}", bar(&progress));
        }
        (shown, heard) = (step, Instant::now());
        poller.pause(true).await;
    }
}

fn bar(&TransferProgress { done, total }: &TransferProgress) -> String {
    if total < done {
        return bytes(done as f64);
    }
    let filled = "=".repeat((done as f64 / total as f64 * BAR_WIDTH as f64) as usize);
    format!("[{filled:<BAR_WIDTH$}] {} of {}", bytes(done as f64), bytes(total as f64))
}
