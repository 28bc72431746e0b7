//! Waits for services to converge, shows their progress, and explains failures.
//!
//! A deploy's operation has the verdict. Without one, the client applies the same rule,
//! [`model::wait`], to what `/services/{id}/progress` says.

mod failure;
mod progress;
mod removal;
mod timeout;

use std::time::{Duration, Instant};

use model::api::{OperationStatus, Progress};
use model::object::{Goal, OperationPhase};
use model::wait::{OVERTAKEN, ServiceStatus, Tracker, WaitState};
use model::{Millis, Timestamp};

pub(crate) use self::failure::{NotConverged, last_lines, log_tail};
use crate::client::{CallError, Client, encoded};
use crate::poller::Poller;
use failure::explained;
use progress::ProgressDisplay;
pub use removal::until_stopped;
use timeout::{Timeout, TimeoutParser};

/// How often progress is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How a command waits.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Waiting")]
pub struct WaitArgs {
    /// Exit immediately instead of waiting
    #[arg(short, long, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true,
        default_missing_value = "true", default_value = "false", hide_default_value = true,
        value_name = "BOOL", hide_possible_values = true)]
    detach: bool,
    /// Maximum time to wait, such as 90s or 5m; a bare number means seconds. The default timeout
    /// resets whenever a task is done
    #[arg(long, value_name = "SPAN", value_parser = TimeoutParser, default_value = "5m")]
    timeout: Timeout,
    /// Time that every task must stay up to count as successful [default: the service's
    /// --update-monitor, 5s]
    #[arg(long, value_name = "SPAN", value_parser = span)]
    verify: Option<Duration>,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

impl Default for WaitArgs {
    fn default() -> WaitArgs {
        let flags = <WaitArgs as clap::Args>::augment_args(clap::Command::new("wait"));
        clap::FromArgMatches::from_arg_matches(&flags.get_matches_from(["wait"]))
            .expect("every flag has a default")
    }
}

impl WaitArgs {
    /// Whether to return without waiting.
    #[must_use]
    pub fn is_detached(&self) -> bool {
        self.detach
    }

    /// Whether success waits for the managers' record, which `--verify` replaces.
    pub(crate) fn awaits_record(&self) -> bool {
        self.verify.is_none()
    }

    /// How long to wait at most.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        self.timeout.span
    }
}

/// `90s`, `5m`, or a number of seconds.
///
/// # Errors
/// When the string is not a duration.
pub fn span(text: &str) -> Result<Duration, String> {
    if let Ok(seconds) = text.parse() {
        return Ok(Duration::from_secs(seconds));
    }
    let nanos = compose::quantity::duration::parse(text).map_err(|e| e.to_string())?;
    u64::try_from(nanos).map(Duration::from_nanos).map_err(|_| "must not be negative".to_owned())
}

/// A service to wait for, and its goal.
#[derive(Clone, Debug)]
pub struct WaitTarget {
    id: String,
    goal: Goal,
}

impl WaitTarget {
    /// A job whose run was just started.
    #[must_use]
    pub fn run(id: String) -> WaitTarget {
        WaitTarget { id, goal: Goal::Run }
    }

    /// A service whose spec was just written.
    #[must_use]
    pub fn spec(id: String) -> WaitTarget {
        WaitTarget { id, goal: Goal::Spec }
    }

    /// A service whose rollback was just requested.
    #[must_use]
    pub fn rollback(id: String) -> WaitTarget {
        WaitTarget { id, goal: Goal::Rollback }
    }

    /// A service of a stack that was just rolled back.
    #[must_use]
    pub fn restored(id: String) -> WaitTarget {
        WaitTarget { id, goal: Goal::Restored }
    }

    /// A service that was left as it was.
    #[must_use]
    pub fn unchanged(id: String) -> WaitTarget {
        WaitTarget { id, goal: Goal::Rest }
    }
}

/// Returns when every service has converged.
///
/// # Errors
/// When one will not (its update was paused or rolled back, a task was given up) or the time is up;
/// the message has each task's reason and the last lines of those that failed. Also when the user
/// interrupts the waiting.
pub async fn converged(
    client: &Client,
    services: &[WaitTarget],
    args: &WaitArgs,
) -> anyhow::Result<()> {
    deployed(client, services, None, args).await
}

/// The same for the services of a deploy, which may have an operation.
pub(crate) async fn deployed(
    client: &Client,
    services: &[WaitTarget],
    operation: Option<u64>,
    args: &WaitArgs,
) -> anyhow::Result<()> {
    if args.detach || services.is_empty() {
        return Ok(());
    }
    let mut shown = ProgressDisplay::new(args.quiet);
    let deciding = operation.filter(|_| args.awaits_record());
    tokio::select! {
        outcome = watch(client, services, deciding, args, &mut shown) => outcome,
        _ = tokio::signal::ctrl_c() => {
            shown.end();
            anyhow::bail!(interrupted(operation))
        }
    }
}

/// What is said after Ctrl-C.
pub(crate) fn interrupted(operation: Option<u64>) -> String {
    let command = match operation {
        Some(id) => format!("swarmctl operation wait {id}"),
        None => "swarmctl ps, swarmctl service ps".to_owned(),
    };
    format!("no longer waiting; the change continues (see it with: {command})")
}

async fn watch(
    client: &Client,
    services: &[WaitTarget],
    operation: Option<u64>,
    args: &WaitArgs,
    shown: &mut ProgressDisplay,
) -> anyhow::Result<()> {
    let began = Instant::now();
    let (mut deadline, mut most_done) = (began + args.timeout(), 0);
    let mut trackers = vec![Tracker::default(); services.len()];
    let mut trouble;
    let mut poller = Poller::new(POLL_INTERVAL);
    let mut statuses: Vec<ServiceStatus> = Vec::new();
    loop {
        let retry_timeout = deadline.saturating_duration_since(Instant::now());
        let polled = poller
            .poll(retry_timeout, async || {
                poll(client, services, operation, args, &mut trackers, began).await
            })
            .await;
        let now = Instant::now();
        match polled {
            Ok((verdict, seen)) => {
                (statuses, trouble) = (seen, None);
                let phase = verdict.as_ref().map(|it| it.phase);
                if phase == Some(OperationPhase::Done) {
                    statuses.iter_mut().for_each(|it| it.state = WaitState::Converged);
                }
                let may_fail = phase.is_none_or(|it| it > OperationPhase::Done);
                shown.show(&statuses);
                if let Some(at) = trackers.iter().position(|it| may_fail && it.is_overtaken) {
                    shown.end();
                    let name = &statuses[at].progress.name;
                    anyhow::bail!(
                        "{name}: {OVERTAKEN}\n\
                         more: swarmctl events; swarmctl explain service {name}"
                    );
                }
                let done: u64 = statuses.iter().map(|status| status.progress.done).sum();
                if args.timeout.is_default && done > most_done {
                    (deadline, most_done) = (now + args.timeout(), done);
                }
                let failed: Vec<&ServiceStatus> =
                    statuses.iter().filter(|l| l.state == WaitState::Failed).collect();
                if may_fail && !failed.is_empty() {
                    shown.end();
                    return Err(explained(client, &failed, "").await.into());
                }
                if let Some(OperationStatus { error, stack, .. }) = verdict.filter(|_| may_fail) {
                    shown.end();
                    anyhow::bail!("{error}\nmore: swarmctl stack history {stack}");
                }
                // When the time is up, only the managers' record may be missing.
                let awaits_record = args.awaits_record() && now < deadline;
                let is_done = match phase.filter(|_| awaits_record) {
                    Some(phase) => phase == OperationPhase::Done,
                    None => statuses.iter().all(|it| it.is_done(awaits_record)),
                };
                if is_done {
                    shown.end();
                    for Progress { name, warnings, .. } in
                        statuses.iter().map(|status| &status.progress)
                    {
                        warnings.iter().for_each(|warning| eprintln!("warning: {name}: {warning}"));
                    }
                    return Ok(());
                }
            }
            Err(error) if error.is_transient() => trouble = Some(error),
            Err(error) => return Err(error.into()),
        }
        if now >= deadline {
            shown.end();
            let after = format!(" after {}", humane(args.timeout()));
            let late: Vec<&ServiceStatus> =
                statuses.iter().filter(|l| l.state != WaitState::Converged).collect();
            let mut error = explained(client, &late, &after).await;
            if let Some(trouble) = trouble {
                error.text += &format!("the cluster does not answer now: {trouble}");
            }
            return Err(error.into());
        }
    }
}

async fn poll(
    client: &Client,
    services: &[WaitTarget],
    operation: Option<u64>,
    args: &WaitArgs,
    trackers: &mut [Tracker],
    began: Instant,
) -> Result<(Option<OperationStatus>, Vec<ServiceStatus>), CallError> {
    // First, so that the services show what has led to it.
    let verdict = match operation {
        Some(id) => match client.get(&format!("/operations/{id}")).await {
            // Only so many are kept after their end.
            Err(error) if error.is_not_found() => None,
            found => Some(found?),
        },
        None => None,
    };
    let mut statuses = Vec::with_capacity(services.len());
    for (service, tracker) in services.iter().zip(trackers) {
        let query = tracker.revision.map(|it| format!("?revision={it}")).unwrap_or_default();
        let path = format!("/services/{}/progress{query}", encoded(&service.id));
        let progress: Progress = client.get(&path).await?;
        let now = Timestamp(Millis::from(began.elapsed()).0);
        statuses.push(tracker.see(service.goal, progress, args.verify, now));
    }
    Ok((verdict, statuses))
}

/// `90s`, `5m`.
fn humane(span: Duration) -> String {
    let nanos = i64::try_from(span.as_nanos()).unwrap_or(i64::MAX);
    compose::quantity::duration::text(nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_number_means_seconds() {
        assert_eq!(span("90"), Ok(Duration::from_secs(90)));
        assert_eq!(span("1m30s"), Ok(Duration::from_secs(90)));
        assert!(span("soon").is_err() && span("-5s").is_err());
        assert_eq!(humane(Duration::from_secs(90)), "1m30s");
    }
}
