//! Progress on standard error: redrawn lines on a terminal, a line for each change elsewhere.

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, Write as _};

use anstyle::{AnsiColor, Style};
use model::api::{CanaryState, WaitingTask};
use model::reason::Reason;
use model::wait::{ServiceStatus, WaitState, has_completed};

use super::failure::waiting;
use crate::screen::printable;

/// Reasons under each service on a terminal.
const MAX_REASONS: usize = 3;

/// The width of the bar in cells.
const BAR_WIDTH: u64 = 20;

pub(super) struct ProgressDisplay {
    quiet: bool,
    /// The last printed status of each service.
    last: BTreeMap<String, ServiceStatus>,
    /// The lines currently on the terminal.
    lines: Vec<String>,
}

impl ProgressDisplay {
    pub(super) fn new(quiet: bool) -> ProgressDisplay {
        ProgressDisplay { quiet, last: BTreeMap::new(), lines: Vec::new() }
    }

    pub(super) fn show(&mut self, statuses: &[ServiceStatus]) {
        if self.quiet {
            return;
        }
        if std::io::stderr().is_terminal() {
            return self.redraw(statuses);
        }
        for status in statuses {
            if !self.last.get(&status.progress.id).is_some_and(|old| is_known(old, status)) {
                // Keep waiting even if the pipe is closed.
                let _ = writeln!(std::io::stderr(), "{}", output::strip_escapes(&plain(status)));
                self.last.insert(status.progress.id.clone(), status.clone());
            }
        }
    }

    fn redraw(&mut self, statuses: &[ServiceStatus]) {
        let (height, width) = crate::terminal::size().unwrap_or((24, 80));
        let name = statuses.iter().map(|l| l.progress.name.chars().count()).max().unwrap_or(0);
        // Converged services are collapsed when not all fit.
        let room = usize::from(height).saturating_sub(2).max(1);
        let folded = statuses.len() > room;
        let listed = statuses.iter().filter(|l| !folded || l.state != WaitState::Converged);
        let mut lines: Vec<String> = listed.take(room).map(|status| line(status, name)).collect();
        for status in statuses.iter().filter(|l| l.state == WaitState::Waiting) {
            for task in status.progress.waiting.iter().take(MAX_REASONS) {
                if lines.len() < room {
                    lines.push(cut(&format!("    {}", printable(&waiting(task))), width.into()));
                }
            }
        }
        if folded {
            let done = statuses.iter().filter(|l| l.state == WaitState::Converged).count();
            lines.push(format!("{done} of {} services have converged", statuses.len()));
        }
        if lines == self.lines {
            return;
        }
        let mut err = anstream::stderr().lock();
        if !self.lines.is_empty() {
            let _ = write!(err, "\x1b[{}A", self.lines.len());
        }
        // Clear to the end of the screen, then draw the new lines.
        let _ = write!(err, "\r\x1b[J");
        for line in &lines {
            let _ = writeln!(err, "{line}");
        }
        self.lines = lines;
    }
}

/// `✓ web  ██████████  3/3  running`
fn line(status: &ServiceStatus, name: usize) -> String {
    let progress = &status.progress;
    let (mark, colour) = match status.state {
        WaitState::Converged => ("✓", AnsiColor::Green),
        WaitState::Verifying => ("◷", AnsiColor::Green),
        WaitState::Waiting => ("…", AnsiColor::Yellow),
        WaitState::Failed => ("✗", AnsiColor::Red),
    };
    let style = Style::new().fg_color(Some(colour.into()));
    let full = (progress.done * BAR_WIDTH)
        .checked_div(progress.wanted)
        .unwrap_or(BAR_WIDTH)
        .min(BAR_WIDTH);
    let cells = |n: u64, cell: &str| cell.repeat(usize::try_from(n).unwrap_or(0));
    let bar = cells(full, "█") + &cells(BAR_WIDTH - full, "░");
    format!(
        "{style}{mark}{style:#} {:<name$}  {style}{bar}{style:#}  {}/{}  {}",
        progress.name,
        progress.done,
        progress.wanted,
        printable(&words(status))
    )
}

/// Whether `status` adds nothing to the line printed for `old`. Repeated failures with the same
/// reason are printed once.
fn is_known(old: &ServiceStatus, status: &ServiceStatus) -> bool {
    let far = |l: &ServiceStatus| (l.progress.done, l.progress.wanted, words(l));
    let cause = |l: &ServiceStatus| l.progress.waiting.first().and_then(retried);
    let first = status.progress.waiting.first();
    match cause(old) {
        // The next attempt is under way.
        Some(_) if first.is_some_and(|task| task.reason.is_none()) => far(old) == far(status),
        Some(known) if cause(status).as_ref() == Some(&known) => far(old) == far(status),
        _ => plain(old) == plain(status),
    }
}

/// The error of a task that will be retried, without the retry time.
fn retried(task: &WaitingTask) -> Option<String> {
    let reason = task.reason.as_ref().filter(|r| matches!(r, Reason::BackOff { .. }))?;
    Some(task.text.strip_suffix(&reason.to_string()).unwrap_or(&task.text).to_owned())
}

fn plain(status: &ServiceStatus) -> String {
    let ServiceStatus { progress, .. } = status;
    if progress.is_scheduled {
        return format!("{}: {}", progress.name, words(status));
    }
    let reason = match status.state {
        WaitState::Waiting => progress.waiting.first().map(waiting),
        WaitState::Verifying | WaitState::Converged | WaitState::Failed => None,
    };
    let reason = reason.map_or(String::new(), |reason| format!(" ({reason})"));
    format!("{}: {}/{} {}{reason}", progress.name, progress.done, progress.wanted, words(status))
}

fn words(status: &ServiceStatus) -> String {
    if let Some(blocked) = &status.progress.blocked {
        return blocked.clone();
    }
    match status.progress.canary.as_ref().map(|canary| (canary.state, canary.percent)) {
        Some((CanaryState::Running, percent)) => {
            format!("on trial with {percent}% of the requests")
        }
        Some((CanaryState::Paused, percent)) => format!("trial paused at {percent}%"),
        Some((CanaryState::Passed, _)) => "passed, waits for `swarmctl rollout promote`".to_owned(),
        Some((CanaryState::Aborted, _)) | None => phase(status).to_owned(),
    }
}

fn phase(status: &ServiceStatus) -> &'static str {
    let update = status.progress.update.as_ref().map_or("", |u| u.state.as_str());
    let job = status.progress.is_job;
    match status.state {
        WaitState::Converged if status.progress.is_scheduled => "scheduled",
        WaitState::Converged if has_completed(&status.progress) => "completed",
        WaitState::Converged if status.progress.is_excused => "degraded",
        WaitState::Converged if status.progress.is_short_of_nodes => "degraded",
        WaitState::Converged => "converged",
        WaitState::Verifying => "running, watched for a moment",
        WaitState::Failed => "failed",
        WaitState::Waiting if !status.progress.lagging_nodes.is_empty() => "switching the nodes",
        WaitState::Waiting if update.starts_with("rollback") => "rolling back",
        WaitState::Waiting if status.progress.outdated > 0 => "replacing tasks",
        WaitState::Waiting if status.progress.done == status.progress.wanted => {
            "watching the new tasks"
        }
        WaitState::Waiting if job || status.progress.waiting.is_empty() => "working",
        WaitState::Waiting => "starting",
    }
}

fn cut(text: &str, width: usize) -> String {
    if text.chars().count() <= width {
        return text.to_owned();
    }
    text.chars().take(width.saturating_sub(1)).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use model::Timestamp;
    use model::api::Progress;

    use super::*;

    fn status(text: &str, reason: Option<Reason>) -> ServiceStatus {
        let text = reason.as_ref().map_or(text.to_owned(), |reason| format!("{text}; {reason}"));
        let task = WaitingTask { text, reason, ..WaitingTask::default() };
        let progress = Progress { wanted: 1, waiting: vec![task], ..Progress::default() };
        ServiceStatus { progress, state: WaitState::Waiting }
    }

    fn next_try(text: &str, at: u64) -> ServiceStatus {
        status(text, Some(Reason::BackOff { until: Timestamp(at), failures: 1 }))
    }

    #[test]
    fn repeated_failure_is_reported_once() {
        let printed = next_try("no such image", 5_000);
        assert!(is_known(&printed, &status("preparing", None)));
        assert!(is_known(&printed, &next_try("no such image", 15_000)));
        assert!(!is_known(&printed, &next_try("no such directory", 15_000)));
        assert!(!is_known(&status("preparing", None), &printed));
    }
}
