//! Follows an operation to its verdict. After Ctrl-C, `swarmctl operation wait` joins it again.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::time::Duration;

use anyhow::bail;
use model::api::{ClusterVolumes, OperationStatus, TransferProgress};
use model::object::{Goal, OperationPhase};

use super::{WaitArgs, Waiter, converged, interrupted, until};
use crate::client::{Client, encoded, is_transient};
use crate::output::bytes;
use crate::screen::printable;

/// The route that every release has. Its list lacks drains and recoveries.
pub(crate) const PATH: &str = "/cluster-volumes/operations";

/// What `volume operations` lists.
pub(crate) const DATA_KINDS: [&str; 6] =
    ["move", "backup", "restore", "check", "drain", "recovery"];

const BAR_WIDTH: usize = 20;

/// Passes each status of the operation to `judge`, until that has a result.
async fn poll<T>(
    client: &Client,
    id: u64,
    timeout: Option<Duration>,
    mut judge: impl AsyncFnMut(&mut Waiter, OperationStatus) -> anyhow::Result<Option<T>>,
) -> anyhow::Result<T> {
    let path = format!("{PATH}/{id}");
    let end = until(timeout, async |waiter| {
        let now: OperationStatus = client.get(&path).await?;
        judge(waiter, OperationStatus { phase: exact_phase(&now), ..now }).await
    })
    .await;
    match end {
        Err(error) if is_transient(&error) => {
            let hint = format!("the operation may still be running (swarmctl operation wait {id})");
            Err(error.context(hint))
        }
        outcome => outcome,
    }
}

/// Ctrl-C ends the process, so that no caller takes it for a failure and undoes the change.
fn exit_on_interrupt(id: u64) {
    tokio::spawn(async move {
        if tokio::signal::ctrl_c().await.is_ok() {
            eprintln!("swarmctl: {}", interrupted(Some(id)));
            std::process::exit(130);
        }
    });
}

/// Waits for a change of the cluster's settings. `observe` shows what the nodes lack, and returns
/// whether they are done, which decides only where there is no operation, as below level 4.
pub(crate) async fn settled(
    client: &Client,
    operation: Option<u64>,
    timeout: Option<Duration>,
    mut observe: impl AsyncFnMut(&mut Waiter) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let Some(id) = operation else {
        return until(timeout, async |waiter| Ok(observe(waiter).await?.then_some(()))).await;
    };
    exit_on_interrupt(id);
    poll(client, id, timeout, async |waiter, now| {
        if now.phase.is_final() {
            return check(&now).map(Some);
        }
        observe(waiter).await.map(|_| None)
    })
    .await
}

/// Waits for the operation alone, without any output.
pub(crate) async fn verdict(client: &Client, id: u64) -> anyhow::Result<()> {
    poll(client, id, None, async |_, now| check(&now).map(|()| now.phase.is_final().then_some(())))
        .await
}

/// Waits for the operation, and for the services that it has stopped.
/// A lost connection is retried until `timeout`.
pub(crate) async fn finished(
    client: &Client,
    id: u64,
    timeout: Option<Duration>,
) -> anyhow::Result<()> {
    let mut follower = Follower { timeout, ..Follower::new(client, id) };
    let end = follower.until(OperationPhase::Done).await?;
    if end.leaves_service_waiting {
        print_kept(client, &end).await;
        bail!(
            "the snapshot is restored, but the service cannot start yet\n{}",
            lines(&end.warning)
        );
    }
    // The other kinds wait for their services themselves.
    if matches!(end.kind.as_str(), "move" | "backup" | "restore") {
        let services = Vec::from_iter(end.services.iter().map(|it| (it.id.clone(), Goal::Rest)));
        converged(client, &services, &WaitArgs::default()).await?;
    }
    // Only now, when the services run with the new data.
    print_kept(client, &end).await;
    Ok(())
}

/// Shows an operation and its children as they go on.
pub(crate) struct Follower<'a> {
    client: &'a Client,
    id: u64,
    timeout: Option<Duration>,
    /// The phase and the error that were last shown, by operation.
    shown: BTreeMap<u64, (OperationPhase, String)>,
}

impl Follower<'_> {
    pub(crate) fn new(client: &Client, id: u64) -> Follower<'_> {
        Follower { client, id, timeout: None, shown: BTreeMap::new() }
    }

    /// Returns once the operation has reached `goal`. Fails if it has failed or was cancelled.
    pub(crate) async fn until(&mut self, goal: OperationPhase) -> anyhow::Result<OperationStatus> {
        let (client, id, is_terminal) = (self.client, self.id, std::io::stderr().is_terminal());
        let clear_bar = || {
            if is_terminal {
                std::eprint!("\r\x1b[K");
            }
        };
        let reached = poll(client, id, self.timeout, async |_, now| {
            clear_bar();
            if self.shown.is_empty() && !now.phase.is_final() && DATA_KINDS.contains(&&*now.kind) {
                eprintln!(
                    "Operation {id}: {}. It goes on after Ctrl+C; \
                     `swarmctl volume wait {id}` follows it, \
                     and `swarmctl volume cancel {id}` ends it.",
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
                return Ok(Some(now));
            }
            let progress = all().find_map(|it| it.progress.as_ref().filter(|it| it.done > 0));
            if let Some(progress) = progress.filter(|_| is_terminal) {
                std::eprint!("  {}", bar(progress));
            }
            Ok(None)
        });
        let end = reached.await.inspect_err(|_| clear_bar())?;
        for child in &end.children {
            // Only now, when the services run with the new data.
            if child.phase == OperationPhase::Done && goal.is_final() {
                print_kept(client, child).await;
            }
        }
        Ok(end)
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

/// The description, and the services that will be stopped.
pub(crate) fn with_pauses(operation: &OperationStatus) -> String {
    let names = Vec::from_iter(operation.services.iter().map(|it| it.name.as_str())).join(", ");
    let pauses = if names.is_empty() { "" } else { ", with a pause of " };
    format!("{}{pauses}{names}", operation.description)
}

/// Managers of 0.2.0 give no step.
pub(crate) fn exact_phase(operation: &OperationStatus) -> OperationPhase {
    if operation.step == OperationPhase::default() { operation.phase } else { operation.step }
}

pub(crate) fn phase_text(phase: OperationPhase) -> &'static str {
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

/// In a sentence, a bare number would not read as a size.
pub(crate) fn with_unit(size: u64) -> String {
    if size < 1_000 { format!("{size} bytes") } else { bytes(size as f64) }
}

fn lines(text: &str) -> String {
    Vec::from_iter(text.lines().map(printable)).join("\n")
}

fn check(operation: &OperationStatus) -> anyhow::Result<()> {
    let OperationStatus { phase, description, source, .. } = operation;
    let failure = format!("the {description} failed: {}", lines(&operation.error));
    match phase {
        OperationPhase::Cancelled => bail!("the {description} was cancelled"),
        OperationPhase::Failed if source.is_empty() => bail!(failure),
        OperationPhase::Failed => bail!("{failure}\nthe copy on {source} is still the valid one"),
        _ => Ok(()),
    }
}

/// A later move may have made it the valid one again.
async fn is_old_copy(client: &Client, name: &str, host: &str) -> bool {
    let path = format!("/cluster-volumes?name={}&node={}", encoded(name), encoded(host));
    let listed = client.get::<ClusterVolumes>(&path).await;
    listed.is_ok_and(|it| !it.volumes.is_empty() && it.volumes.iter().all(|it| it.superseded))
}

async fn print_kept(client: &Client, end: &OperationStatus) {
    let OperationStatus { node, source, outcome, .. } = end;
    let mut old = Vec::new();
    for name in &end.volumes {
        if !source.is_empty() && is_old_copy(client, name, source).await {
            old.push(("The copy that was in use", name, source));
        }
    }
    let replaced = outcome.kept.iter().map(|name| ("The replaced data", name, node));
    for (what, name, host) in old.into_iter().chain(replaced) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lost_connection_is_retried_for_the_given_time() {
        let folder = tempfile::tempdir().expect("a folder");
        let client =
            Client::new(&format!("unix://{}/none", folder.path().display())).expect("valid");
        let end = finished(&client, 1, Some(Duration::ZERO));
        assert!(tokio::time::timeout(Duration::from_secs(60), end).await.expect("ended").is_err());
    }
}
