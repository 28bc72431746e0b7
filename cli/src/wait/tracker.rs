//! Follows one service from poll to poll, and notices when another change takes its place.

use std::time::{Duration, Instant};

use model::api::{Progress, Verdict};

use super::{Goal, ServiceStatus, WaitState, state, went_back};

/// What earlier polls have shown.
#[derive(Clone, Debug, Default)]
pub(super) struct Tracker {
    /// The template and the routed ports at the first poll.
    first: Option<(u64, Vec<u16>)>,
    good_since: Option<Instant>,
    /// A task ran before it listened, so its age overstates how long it has served.
    listened_late: bool,
    /// The log position that the nodes have to reach.
    pub revision: Option<u64>,
    /// Another deploy or a rollback has replaced the spec that is waited for.
    pub is_overtaken: bool,
}

impl Tracker {
    pub(super) fn see(
        &mut self,
        goal: Goal,
        mut progress: Progress,
        verify: Option<Duration>,
    ) -> ServiceStatus {
        // Each run of a schedule may have a template of its own.
        if let Some(template) = progress.template.filter(|_| !progress.is_scheduled) {
            let (first, ports) =
                self.first.get_or_insert_with(|| (template, progress.routed_ports.clone()));
            self.is_overtaken =
                *first != template || (!ports.is_empty() && *ports != progress.routed_ports);
        }
        progress.is_scheduled &= goal != Goal::Run;
        progress.is_unrecorded &= goal != Goal::Run;
        self.revision = progress.revision;
        self.listened_late |= progress.update.is_none()
            && progress.waiting.iter().any(|task| task.not_ready && task.state == "running");
        if self.listened_late {
            progress.stable_for_ms = 0;
        }
        let is_good = progress.verdict == Verdict::Converged;
        self.good_since = is_good.then(|| self.good_since.unwrap_or_else(Instant::now));
        let is_update = goal == Goal::Restored && progress.template.is_none();
        // A rollback is followed to its end, and reported with the failure that caused it.
        let goal = if self.is_overtaken || is_update { Goal::Spec } else { goal };
        self.is_overtaken &= !went_back(&progress);
        let state = match state(goal, &progress, verify, self.good_since) {
            _ if self.is_overtaken => WaitState::Failed,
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

#[cfg(test)]
mod tests {
    use super::*;

    fn converged(template: u64) -> Progress {
        Progress { verdict: Verdict::Converged, template: Some(template), ..Progress::default() }
    }

    #[test]
    fn another_template_fails_the_wait() {
        for goal in [Goal::Spec, Goal::Rollback, Goal::Rest] {
            let mut tracker = Tracker::default();
            assert_eq!(tracker.see(goal, converged(1), None).state, WaitState::Converged);
            assert_eq!(tracker.see(goal, converged(2), None).state, WaitState::Failed);
        }
    }

    #[test]
    fn lagging_node_is_waited_for() {
        let progress = Progress { lagging_nodes: vec!["w1".to_owned()], ..converged(1) };
        assert_eq!(Tracker::default().see(Goal::Spec, progress, None).state, WaitState::Waiting);
    }
}
