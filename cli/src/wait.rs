//! Waits for services to converge, shows their progress, and explains failures.
//!
//! The managers decide whether a service has converged (`/services/{id}/progress`). This module
//! polls and displays that, then keeps watching for a while: a task that dies right after starting
//! is not "running".

mod failure;
mod progress;
mod removal;
mod timeout;
mod tracker;

use std::time::{Duration, Instant};

use model::api::{CanaryState, Progress, Verdict};

pub(crate) use self::failure::{NotConverged, last_lines, log_tail};
use crate::client::{CallError, Client, encoded};
use crate::poller::Poller;
use failure::explained;
use progress::ProgressDisplay;
pub use removal::until_stopped;
use timeout::{Timeout, TimeoutParser};
use tracker::Tracker;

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    /// The spec that was just written; a rollback is a failure.
    Spec,
    /// The previous spec.
    Rollback,
    /// The spec of a stack's earlier revision, which older managers roll out as an update.
    Restored,
    /// The current spec: nothing was changed.
    Rest,
    /// The end of a run that was just started.
    Run,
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

/// One service's progress towards this command's goal.
#[derive(Clone, Debug, PartialEq)]
struct ServiceStatus {
    progress: Progress,
    state: WaitState,
}

impl ServiceStatus {
    /// Success waits for the managers' record, so that a rollback can return to it. It does not if the
    /// user has chosen how long to verify, or the time is up.
    fn is_done(&self, verify: Option<Duration>, deadline: Instant, now: Instant) -> bool {
        let awaits_record = self.progress.is_unrecorded && verify.is_none() && now < deadline;
        self.state == WaitState::Converged && !awaits_record
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WaitState {
    Waiting,
    /// Converged, but not yet stable for long enough.
    Verifying,
    Converged,
    /// It will not converge by itself, or converges to another spec.
    Failed,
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
    if args.detach || services.is_empty() {
        return Ok(());
    }
    let mut shown = ProgressDisplay::new(args.quiet);
    tokio::select! {
        outcome = watch(client, services, args, &mut shown) => outcome,
        _ = tokio::signal::ctrl_c() => {
            shown.end();
            anyhow::bail!(
                "no longer waiting; the change continues (see it with: swarmctl ps, swarmctl service ps)"
            )
        }
    }
}

async fn watch(
    client: &Client,
    services: &[WaitTarget],
    args: &WaitArgs,
    shown: &mut ProgressDisplay,
) -> anyhow::Result<()> {
    let (mut deadline, mut most_done) = (Instant::now() + args.timeout(), 0);
    let mut trackers = vec![Tracker::default(); services.len()];
    let mut trouble;
    let mut poller = Poller::new(POLL_INTERVAL);
    let mut statuses: Vec<ServiceStatus> = Vec::new();
    loop {
        let retry_timeout = deadline.saturating_duration_since(Instant::now());
        let polled = poller
            .poll(retry_timeout, async || poll(client, services, args, &mut trackers).await)
            .await;
        let now = Instant::now();
        match polled {
            Ok(seen) => {
                (statuses, trouble) = (seen, None);
                shown.show(&statuses);
                if let Some(at) = trackers.iter().position(|tracker| tracker.is_overtaken) {
                    shown.end();
                    let name = &statuses[at].progress.name;
                    anyhow::bail!(
                        "{name}: another update or a rollback has replaced this change\n\
                         more: swarmctl events; swarmctl explain service {name}"
                    );
                }
                let done: u64 = statuses.iter().map(|status| status.progress.done).sum();
                if args.timeout.is_default && done > most_done {
                    (deadline, most_done) = (now + args.timeout(), done);
                }
                let failed: Vec<&ServiceStatus> =
                    statuses.iter().filter(|l| l.state == WaitState::Failed).collect();
                if !failed.is_empty() {
                    shown.end();
                    return Err(explained(client, &failed, "").await.into());
                }
                if statuses.iter().all(|status| status.is_done(args.verify, deadline, now)) {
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
    args: &WaitArgs,
    trackers: &mut [Tracker],
) -> Result<Vec<ServiceStatus>, CallError> {
    let mut statuses = Vec::with_capacity(services.len());
    for (service, tracker) in services.iter().zip(trackers) {
        let query = tracker.revision.map(|it| format!("?revision={it}")).unwrap_or_default();
        let path = format!("/services/{}/progress{query}", encoded(&service.id));
        let progress: Progress = client.get(&path).await?;
        statuses.push(tracker.see(service.goal, progress, args.verify));
    }
    Ok(statuses)
}

fn state(
    goal: Goal,
    progress: &Progress,
    verify: Option<Duration>,
    good_since: Option<Instant>,
) -> WaitState {
    let canary = progress.canary.as_ref().map(|canary| canary.state);
    match progress.verdict {
        // It has come as far as it can without an operator.
        _ if canary == Some(CanaryState::Passed) => WaitState::Converged,
        _ if canary == Some(CanaryState::Paused) => WaitState::Failed,
        // A deploy neither waits for a scheduled run nor fails with it.
        _ if progress.is_scheduled => WaitState::Converged,
        Verdict::Converged if goal == Goal::Run && !has_completed(progress) => WaitState::Waiting,
        Verdict::Paused | Verdict::GaveUp => WaitState::Failed,
        Verdict::Waiting => WaitState::Waiting,
        Verdict::Converged if goal == Goal::Spec && went_back(progress) => WaitState::Failed,
        Verdict::Converged if has_completed(progress) => WaitState::Converged,
        Verdict::Converged => {
            let requested = verify.unwrap_or(Duration::from_millis(progress.monitor_ms));
            // Use both the managers' clock and the local one, which may differ.
            let seen = good_since.map_or(Duration::ZERO, |since| since.elapsed());
            let stable = seen.max(Duration::from_millis(progress.stable_for_ms));
            if stable >= requested { WaitState::Converged } else { WaitState::Verifying }
        }
    }
}

fn went_back(progress: &Progress) -> bool {
    progress.update.as_ref().is_some_and(|update| update.state.starts_with("rollback"))
        || progress.canary.as_ref().is_some_and(|canary| canary.state == CanaryState::Aborted)
}

/// Whether the service ran to successful completion, leaving nothing to watch.
fn has_completed(progress: &Progress) -> bool {
    progress.is_job || (progress.completed > 0 && progress.completed == progress.wanted)
}

/// `90s`, `5m`.
fn humane(span: Duration) -> String {
    let nanos = i64::try_from(span.as_nanos()).unwrap_or(i64::MAX);
    compose::quantity::duration::text(nanos)
}

#[cfg(test)]
mod tests {
    use model::api::UpdateStatus;

    use super::*;

    fn progress(verdict: Verdict, update: &str) -> Progress {
        let update = UpdateStatus { state: update.to_owned(), ..UpdateStatus::default() };
        Progress { verdict, update: Some(update), monitor_ms: 5_000, ..Progress::default() }
    }

    #[test]
    fn going_back_is_what_a_rollback_wants_and_what_an_update_fears() {
        let back = progress(Verdict::Converged, "rollback_completed");
        let now = Some(Duration::ZERO);
        assert_eq!(state(Goal::Spec, &back, now, None), WaitState::Failed);
        assert_eq!(state(Goal::Rollback, &back, now, None), WaitState::Converged);
        assert_eq!(state(Goal::Rest, &back, now, None), WaitState::Converged);
        let paused = progress(Verdict::Paused, "rollback_paused");
        assert_eq!(state(Goal::Rollback, &paused, now, None), WaitState::Failed);
    }

    #[test]
    fn tasks_must_have_run_for_the_monitor_time() {
        let mut done = progress(Verdict::Converged, "completed");
        assert_eq!(state(Goal::Spec, &done, None, None), WaitState::Verifying);
        assert_eq!(state(Goal::Spec, &done, Some(Duration::ZERO), None), WaitState::Converged);
        done.stable_for_ms = 5_000;
        assert_eq!(state(Goal::Spec, &done, None, None), WaitState::Converged);
        done.stable_for_ms = 0;
        let job = Progress { is_job: true, ..done.clone() };
        assert_eq!(state(Goal::Spec, &job, None, None), WaitState::Converged);
        let ended = Progress { done: 1, completed: 1, wanted: 1, ..done };
        assert_eq!(state(Goal::Spec, &ended, None, None), WaitState::Converged);
    }

    #[test]
    fn success_waits_for_its_record_while_there_is_time() {
        let progress = Progress { is_unrecorded: true, ..Progress::default() };
        let status = ServiceStatus { progress, state: WaitState::Converged };
        let (now, second) = (Instant::now(), Duration::from_secs(1));
        assert!(!status.is_done(None, now + second, now));
        assert!(status.is_done(None, now, now) && status.is_done(Some(second), now + second, now));
    }

    #[test]
    fn a_bare_number_means_seconds() {
        assert_eq!(span("90"), Ok(Duration::from_secs(90)));
        assert_eq!(span("1m30s"), Ok(Duration::from_secs(90)));
        assert!(span("soon").is_err() && span("-5s").is_err());
        assert_eq!(humane(Duration::from_secs(90)), "1m30s");
    }
}
