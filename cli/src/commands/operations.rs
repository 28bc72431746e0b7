//! Lists, follows and cancels operations.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::time::Duration;

use anyhow::{Context as _, bail};
use model::api::{OPERATION_HEADER, OperationStatus, TransferProgress};
use model::object::OperationPhase;
use model::spec::ClusterSpec;

use crate::ago::ago;
use crate::client::{Client, DockerError};
use crate::commands::common::needs_newer_managers;
use crate::commands::stats::bytes;
use crate::output::{Format, Table, print, printed};
use crate::poller::{Poller, RETRY_TIMEOUT};
use crate::screen::printable;
use crate::wait::{self, WaitArgs, WaitTarget};

/// The route that every release has. Its list lacks drains and recoveries.
const PATH: &str = "/cluster-volumes/operations";
const POLL_INTERVAL: Duration = Duration::from_millis(300);
const BAR_WIDTH: usize = 20;

/// What `volume operations` lists.
const DATA_KINDS: [&str; 6] = ["move", "backup", "restore", "check", "drain", "recovery"];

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
    },
}

/// Runs an `operation` subcommand.
///
/// # Errors
/// When an API call or the awaited operation fails.
pub async fn run(client: &Client, command: &OperationCommand) -> anyhow::Result<()> {
    match command {
        OperationCommand::Ls(args) => list_kinds(client, args, |_| true).await,
        OperationCommand::Wait { id } => wait(client, *id).await,
    }
}

/// Writes the cluster's settings. Returns the operation that this has begun, from level 4 on.
pub(super) async fn update_cluster(
    client: &Client,
    version: u64,
    spec: &ClusterSpec,
) -> anyhow::Result<Option<u64>> {
    let (path, body) = (format!("/swarm/update?version={version}"), serde_json::to_vec(spec)?);
    let response = client.send(http::Method::POST, &path, &[], body.into()).await?;
    Ok(response.headers().get(OPERATION_HEADER).and_then(|it| it.to_str().ok()?.parse().ok()))
}

/// Runs a command's own display of progress, and then takes the verdict from its operation.
pub(super) async fn conclude(
    client: &Client,
    operation: Option<u64>,
    display: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let Some(id) = operation else { return display.await };
    // It ends the process, so that no caller takes Ctrl-C for a failure and undoes the change.
    tokio::spawn(async move {
        if tokio::signal::ctrl_c().await.is_ok() {
            eprintln!("swarmctl: {}", wait::interrupted(operation));
            std::process::exit(130);
        }
    });
    display.await?;
    let (path, mut poller) = (format!("{PATH}/{id}"), Poller::new(POLL_INTERVAL));
    loop {
        let now: OperationStatus =
            poller.poll(RETRY_TIMEOUT, async || client.get(&path).await).await?;
        if now.phase.is_final() {
            return check(&now);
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

/// The description, and the services that will be stopped.
pub(super) fn with_pauses(operation: &OperationStatus) -> String {
    let names = Vec::from_iter(operation.services.iter().map(|it| it.name.as_str())).join(", ");
    let pauses = if names.is_empty() { "" } else { ", with a pause of " };
    format!("{}{pauses}{names}", operation.description)
}

/// Managers of 0.2.0 give no step.
fn exact_phase(operation: &OperationStatus) -> OperationPhase {
    if operation.step == OperationPhase::default() { operation.phase } else { operation.step }
}

fn phase_text(phase: OperationPhase) -> &'static str {
    match phase {
        OperationPhase::Queued => "queued",
        OperationPhase::Dumping => "running the dump command",
        OperationPhase::Verifying => "verifying: restoring into a scratch volume",
        OperationPhase::Checking => "checking the repository",
        OperationPhase::Copying => "copying",
        OperationPhase::Stopping => "stopping tasks",
        OperationPhase::Syncing => "copying with tasks stopped",
        OperationPhase::Installing => "putting the data in place",
        OperationPhase::Completing => "applying the retention",
        OperationPhase::Moving => "moving the data",
        OperationPhase::Draining => "draining",
        OperationPhase::Loading => "loading the images, and copying them to the nodes",
        OperationPhase::Creating => "creating the services",
        OperationPhase::Restoring => "restoring data that is missing",
        OperationPhase::Starting => "starting the services",
        OperationPhase::Probing => "checking the paths between the nodes",
        OperationPhase::Rotating => "giving the nodes new keys",
        OperationPhase::Switching => "switching the nodes",
        OperationPhase::Done => "done",
        OperationPhase::Failed => "failed",
        OperationPhase::Cancelled => "cancelled",
    }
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
        table.row(
            [
                &it.id.to_string(),
                &it.description,
                &ago(it.created_at),
                phase_text(exact_phase(it)),
                &it.error,
            ]
            .map(printable),
        );
    }
    print(&printed(&args.format, &all, &table)?)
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
        } else if let Err(error) = wait(client, id).await {
            errors.push(format!("{error:#}"));
        }
    }
    anyhow::ensure!(errors.is_empty(), errors.join("\n"));
    Ok(())
}

/// Waits for the operation, and for the services that it has stopped.
pub(super) async fn wait(client: &Client, id: u64) -> anyhow::Result<()> {
    let end = Follower::new(client, id).until(OperationPhase::Done).await?;
    if end.leaves_service_waiting {
        print_kept(&end);
        bail!(
            "the snapshot is restored, but the service cannot start yet\n{}",
            lines(&end.warning)
        );
    }
    let services =
        Vec::from_iter(end.services.iter().map(|it| WaitTarget::unchanged(it.id.clone())));
    if !services.is_empty() {
        wait::converged(client, &services, &WaitArgs::default()).await?;
    }
    // Only now, when the services run with the new data.
    print_kept(&end);
    Ok(())
}

/// Shows an operation and its children as they go on.
pub(crate) struct Follower<'a> {
    client: &'a Client,
    id: u64,
    poller: Poller,
    /// The phase and the error that were last shown, by operation.
    shown: BTreeMap<u64, (OperationPhase, String)>,
}

impl Follower<'_> {
    pub(crate) fn new(client: &Client, id: u64) -> Follower<'_> {
        Follower { client, id, poller: Poller::new(POLL_INTERVAL), shown: BTreeMap::new() }
    }

    /// Returns once the operation has reached `goal`. Fails if it has failed or was cancelled.
    pub(crate) async fn until(&mut self, goal: OperationPhase) -> anyhow::Result<OperationStatus> {
        let (client, id, is_terminal) = (self.client, self.id, std::io::stderr().is_terminal());
        loop {
            let path = format!("{PATH}/{id}");
            let polled = self
                .poller
                .poll(RETRY_TIMEOUT, async || client.get::<OperationStatus>(&path).await)
                .await;
            if is_terminal {
                std::eprint!("\r\x1b[K");
            }
            let now = match polled {
                Err(error) if !error.is_transient() => return Err(error.into()),
                polled => polled.with_context(|| {
                    format!("the operation may still be running (swarmctl volume wait {id})")
                })?,
            };
            if self.shown.is_empty() && !now.phase.is_final() && DATA_KINDS.contains(&&*now.kind) {
                eprintln!(
                    "Operation {id}: {}. It goes on after Ctrl+C; `swarmctl volume wait {id}` follows it, and `swarmctl volume cancel {id}` ends it.",
                    with_pauses(&now)
                );
            }
            let all = || now.children.iter().chain([&now]);
            // Its end is the last line, so it waits for the call that asks for the end.
            let is_early =
                |it: &OperationStatus| it.id == id && it.phase.is_final() && !goal.is_final();
            all().filter(|it| !is_early(it)).for_each(|it| self.show(it));
            if now.phase >= goal {
                check(&now)?;
                // Only now, when the services run with the new data.
                let is_done =
                    |it: &&OperationStatus| it.phase == OperationPhase::Done && goal.is_final();
                now.children.iter().filter(is_done).for_each(print_kept);
                return Ok(now);
            }
            let progress = all().find_map(|it| it.progress.as_ref().filter(|it| it.done > 0));
            if let Some(progress) = progress.filter(|_| is_terminal) {
                std::eprint!("  {}", bar(progress));
            }
        }
    }

    fn show(&mut self, operation: &OperationStatus) {
        let OperationStatus { id, description, error, outcome, .. } = operation;
        let phase = &exact_phase(operation);
        let step = (*phase, error.clone());
        if self.shown.insert(*id, step.clone()) == Some(step) {
            return;
        }
        let is_child = *id != self.id;
        let subject = if is_child { format!("{description}: ") } else { String::new() };
        match phase {
            OperationPhase::Done if outcome.snapshot.is_empty() => println!("{description}: done"),
            OperationPhase::Done => {
                let (size, state) = (with_unit(outcome.bytes), outcome.state.name());
                println!("{description}: snapshot {:.8}, {size}, {state}", outcome.snapshot);
                if !outcome.reason.is_empty() {
                    eprintln!("warning: {}", printable(&outcome.reason));
                }
            }
            _ if phase.is_final() && !is_child => {}
            _ if error.is_empty() => eprintln!("  {subject}{}", phase_text(*phase)),
            _ if phase.is_final() => eprintln!("  {subject}failed: {}", lines(error)),
            _ => eprintln!("  {subject}{}, waiting: {}", phase_text(*phase), lines(error)),
        }
    }
}

/// In a sentence, a bare number would not read as a size.
pub(super) fn with_unit(size: u64) -> String {
    if size < 1_000 { format!("{size} bytes") } else { bytes(size as f64) }
}

fn lines(text: &str) -> String {
    Vec::from_iter(text.lines().map(printable)).join("\n")
}

fn check(
    OperationStatus { phase, description, source, error, .. }: &OperationStatus,
) -> anyhow::Result<()> {
    match phase {
        OperationPhase::Cancelled => bail!("the {description} was cancelled"),
        OperationPhase::Failed if !source.is_empty() => {
            bail!(
                "the {description} failed: {}\nthe copy on {source} is still the valid one",
                lines(error)
            )
        }
        OperationPhase::Failed => bail!("the {description} failed: {}", lines(error)),
        _ => Ok(()),
    }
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

fn bar(&TransferProgress { done, total }: &TransferProgress) -> String {
    if total < done {
        return bytes(done as f64);
    }
    let filled = "=".repeat((done as f64 / total as f64 * BAR_WIDTH as f64) as usize);
    format!("[{filled:<BAR_WIDTH$}] {} of {}", bytes(done as f64), bytes(total as f64))
}
