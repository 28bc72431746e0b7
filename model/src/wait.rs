//! The one rule for whether a change of a service has succeeded.
//!
//! The leader applies it to a deploy's operation. A client applies it where there is none: to single
//! services, with a short `--verify`, and below feature level 4.

use std::time::Duration;

use crate::Timestamp;
use crate::api::{CanaryState, Progress, Verdict};
use crate::object::Goal;

/// One service's progress towards its goal.
#[derive(Clone, Debug, PartialEq)]
pub struct ServiceStatus {
    pub progress: Progress,
    pub state: WaitState,
}

impl ServiceStatus {
    /// Success usually waits for the managers' record, so that a rollback can return to it.
    #[must_use]
    pub fn is_done(&self, awaits_record: bool) -> bool {
        self.state == WaitState::Converged && !(awaits_record && self.progress.is_unrecorded)
    }
}

/// The verdict so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitState {
    Waiting,
    /// Converged, but not yet stable for long enough.
    Verifying,
    Converged,
    /// It will not converge by itself, or converges to another spec.
    Failed,
}

/// The error for [`Tracker::is_overtaken`].
pub const OVERTAKEN: &str = "another update or a rollback has replaced this change";

/// What earlier polls of one service have shown.
#[derive(Clone, Debug, Default)]
pub struct Tracker {
    /// The template that is waited for; by default that of the first poll.
    pub template: Option<u64>,
    pub is_deploy: bool,
    routed_ports: Option<Vec<u16>>,
    good_since: Option<Timestamp>,
    /// A task ran before it listened, so its age overstates how long it has served.
    listened_late: bool,
    /// The log position that the nodes have to reach.
    pub revision: Option<u64>,
    /// Another deploy or a rollback has replaced the spec that is waited for.
    pub is_overtaken: bool,
}

impl Tracker {
    /// For a service of a stack's deploy, which answers only for what it has changed.
    #[must_use]
    pub fn of_deploy() -> Tracker {
        Tracker { is_deploy: true, ..Tracker::default() }
    }

    /// Judges the next poll. `verify` replaces the service's monitor time.
    pub fn see(
        &mut self,
        goal: Goal,
        mut progress: Progress,
        verify: Option<Duration>,
        now: Timestamp,
    ) -> ServiceStatus {
        // Each run of a schedule may have a template of its own.
        if let Some(template) = progress.template.filter(|_| !progress.is_scheduled) {
            let ports = self.routed_ports.get_or_insert_with(|| progress.routed_ports.clone());
            self.is_overtaken = *self.template.get_or_insert(template) != template
                || (!ports.is_empty() && *ports != progress.routed_ports);
        }
        progress.is_scheduled &= goal != Goal::Run;
        progress.is_unrecorded &= goal != Goal::Run;
        self.revision = progress.revision.map(|newest| self.revision.unwrap_or(newest));
        self.listened_late |= progress.update.is_none()
            && progress.waiting.iter().any(|task| task.not_ready && task.state == "running");
        if self.listened_late {
            progress.stable_for_ms = 0;
        }
        if progress.is_short_of_nodes && !self.is_deploy && goal != Goal::Rest {
            let count = format!("{} of {} tasks run", progress.done, progress.wanted);
            progress.warnings.push(format!("degraded while a node is down: {count}"));
            // The rollout has watched its tasks for that long.
            (progress.verdict, progress.stable_for_ms) = (Verdict::Converged, progress.monitor_ms);
        }
        let is_good = progress.verdict == Verdict::Converged;
        self.good_since = is_good.then(|| self.good_since.unwrap_or(now));
        let good_for = self.good_since.map(|it| now.since(it).into());
        let is_update = goal == Goal::Restored && progress.template.is_none();
        // A rollback is followed to its end, and reported with the failure that caused it.
        let goal = if self.is_overtaken || is_update { Goal::Spec } else { goal };
        self.is_overtaken &= !went_back(&progress);
        progress.is_excused &= self.is_deploy;
        let state = match state(goal, &progress, verify, good_for) {
            _ if self.is_overtaken => WaitState::Failed,
            _ if progress.is_excused && goal == Goal::Spec && went_back(&progress) => {
                progress.verdict = Verdict::Converged;
                WaitState::Failed
            }
            _ if progress.is_excused => {
                let count = format!("{} of {} tasks run", progress.done, progress.wanted);
                progress.warnings.push(format!("degraded, but not by this deploy: {count}"));
                WaitState::Converged
            }
            WaitState::Converged if !progress.lagging_nodes.is_empty() => {
                let hosts = progress.lagging_nodes.join(", ");
                progress.warnings.push(format!("the change has not reached {hosts}"));
                progress.verdict = Verdict::Waiting;
                WaitState::Waiting
            }
            state => state,
        };
        ServiceStatus { progress, state }
    }
}

fn state(
    goal: Goal,
    progress: &Progress,
    verify: Option<Duration>,
    good_for: Option<Duration>,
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
            let stable =
                good_for.unwrap_or_default().max(Duration::from_millis(progress.stable_for_ms));
            if stable >= requested { WaitState::Converged } else { WaitState::Verifying }
        }
    }
}

/// Whether the last change is being undone, or has been.
#[must_use]
pub fn went_back(progress: &Progress) -> bool {
    progress.update.as_ref().is_some_and(|update| update.state.starts_with("rollback"))
        || progress.canary.as_ref().is_some_and(|canary| canary.state == CanaryState::Aborted)
}

/// Whether the service ran to successful completion, leaving nothing to watch.
#[must_use]
pub fn has_completed(progress: &Progress) -> bool {
    progress.is_job || (progress.completed > 0 && progress.completed == progress.wanted)
}

/// Why a service has not reached its goal. `after` says how long it was waited for.
#[must_use]
pub fn headline(progress: &Progress, after: &str) -> String {
    let Progress { name, done, wanted, .. } = progress;
    if let Some(blocked) = &progress.blocked {
        return format!("{name}: keeps its old tasks{after}: {blocked}");
    }
    let verb = if progress.is_job { "completed" } else { "run as asked" };
    let count = format!("{done} of {wanted} tasks {verb}");
    let update = progress.update.as_ref();
    let update_message = update.map_or("", |u| u.message.as_str());
    match progress.verdict {
        Verdict::Paused if update.is_some_and(|u| u.state.starts_with("rollback")) => {
            format!("{name}: the rollback is paused, {count}: {update_message}")
        }
        Verdict::Paused if update_message.contains("rollout resume") => {
            format!("{name}: the update is paused, {count}: {update_message}")
        }
        Verdict::Paused => format!(
            "{name}: the update is paused, {count}: {update_message}; once the cause is fixed: \
             `swarmctl rollout resume {name}`"
        ),
        Verdict::GaveUp => format!("{name}: given up, {count}"),
        Verdict::Converged if !went_back(progress) => {
            format!("{name}: {count}, but not for long{after}")
        }
        Verdict::Converged if progress.canary.is_some() => {
            format!("{name}: was rolled back, {count}")
        }
        Verdict::Converged => {
            let why = progress.answers.as_deref().unwrap_or(update_message);
            format!("{name}: was rolled back, {count}: {why}")
        }
        Verdict::Waiting if update.is_some_and(|u| u.state == "rollback_started") => {
            format!(
                "{name}: not converged{after}, and is being rolled back, {count}: {update_message}"
            )
        }
        Verdict::Waiting => format!("{name}: not converged{after}, {count}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::UpdateStatus;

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
    fn only_a_rollback_is_called_one() {
        for (state, is_back) in [("completed", false), ("rollback_completed", true)] {
            let mut progress = progress(Verdict::Converged, state);
            progress.update.as_mut().expect("an update").message = state.to_owned();
            assert_eq!(headline(&progress, "").contains("was rolled back"), is_back);
        }
        let going_back = progress(Verdict::Waiting, "rollback_started");
        assert!(headline(&going_back, "").contains("is being rolled back"));
    }

    #[test]
    fn update_that_lacks_only_nodes_succeeds_unless_it_went_back() {
        for (update, expected) in
            [("completed", WaitState::Converged), ("rollback_completed", WaitState::Failed)]
        {
            let short = Progress { is_short_of_nodes: true, ..progress(Verdict::Waiting, update) };
            let status = Tracker::default().see(Goal::Spec, short, None, Timestamp(0));
            assert_eq!((status.state, status.progress.warnings.len()), (expected, 1));
        }
    }

    #[test]
    fn success_waits_for_its_record() {
        let progress = Progress { is_unrecorded: true, ..Progress::default() };
        let status = ServiceStatus { progress, state: WaitState::Converged };
        assert!(!status.is_done(true) && status.is_done(false));
    }

    fn converged(template: u64) -> Progress {
        Progress { verdict: Verdict::Converged, template: Some(template), ..Progress::default() }
    }

    #[test]
    fn another_template_fails_the_wait() {
        for goal in [Goal::Spec, Goal::Rollback, Goal::Rest] {
            let mut tracker = Tracker::default();
            assert_eq!(
                tracker.see(goal, converged(1), None, Timestamp(0)).state,
                WaitState::Converged
            );
            assert_eq!(
                tracker.see(goal, converged(2), None, Timestamp(0)).state,
                WaitState::Failed
            );
        }
    }

    #[test]
    fn lagging_node_is_waited_for() {
        let progress = Progress { lagging_nodes: vec!["w1".to_owned()], ..converged(1) };
        assert_eq!(
            Tracker::default().see(Goal::Spec, progress, None, Timestamp(0)).state,
            WaitState::Waiting
        );
    }
}
