//! Tells whether a lost node, and not a release, explains a service's errors.

use model::object::{AnswerBaseline, Answers, Service};
use model::reason::Reason;
use model::wire::traffic::{OUTAGE_ERRORS, RequestStats};
use model::{Millis, Timestamp};

use super::{SAMPLE, allowed, error_rate};
use crate::dependencies::transitive;
use crate::kinds::ObjectRef;
use crate::state::overlay_networks;
use crate::{State, outcomes};

/// The errors of an earlier loss of a node are in the baseline.
const BASELINE_LAG: Millis = Millis::from_secs(60);

/// What is known of the service's dependencies that are down with their node.
pub(super) struct DependencyLoss {
    /// The old figures hardly show the old version without them.
    pub(super) follows_baseline: bool,
    /// The old tasks are those of a version that has failed.
    is_inherited: bool,
    /// The service names no dependencies, so it may need none of those that are lost.
    is_guess: bool,
}

impl DependencyLoss {
    /// For the change that `began` then.
    pub(super) fn of(
        state: &State,
        service: &Service,
        stored: &Answers,
        began: Timestamp,
        now: Timestamp,
    ) -> DependencyLoss {
        let last = last_loss(state, service, now);
        DependencyLoss {
            follows_baseline: last
                .is_some_and(|at| stored.predates_loss || at + BASELINE_LAG >= began),
            is_inherited: stored.baseline == AnswerBaseline::Inherited,
            is_guess: service.spec.depends_on.is_empty(),
        }
    }

    /// In doubt it explains some errors, but an outage only if the last requests to the old version
    /// have fared no better.
    pub(super) fn explains(&self, new: &RequestStats, last_old: &RequestStats) -> bool {
        let is_shared = !self.is_inherited
            && last_old.errors >= OUTAGE_ERRORS
            && (error_rate(last_old) >= 0.5 || error_rate(new) <= allowed(last_old));
        let was_spared =
            self.is_guess && last_old.requests >= SAMPLE && last_old.errors + last_old.overdue == 0;
        self.follows_baseline && !was_spared && (error_rate(new) < 0.5 || is_shared)
    }
}

/// When the last of its dependencies that are down was lost.
pub(super) fn last_loss(state: &State, service: &Service, now: Timestamp) -> Option<Timestamp> {
    let required = transitive(state, service).into_iter().filter(|it| !it.optional);
    let named = required.filter_map(|it| state.service_named(&it.service)).map(|it| &**it);
    // Files for Swarm name no dependencies.
    let possible = state.siblings(service).filter(|_| service.spec.depends_on.is_empty());
    named.chain(possible).filter_map(|it| lost_at(state, it, now)).max()
}

pub(super) fn is_down(state: &State, service: &Service, now: Timestamp) -> bool {
    state.wanted_tasks(service.id).all(|task| !state.serves(task) || state.is_out_of_reach(task))
        && outcomes::is_excused(state, service, now)
}

/// When the last of its nodes was lost, if it is down with them.
fn lost_at(state: &State, service: &Service, now: Timestamp) -> Option<Timestamp> {
    let lost = state.tasks_of(service.id).filter(|task| state.is_out_of_reach(task));
    let last = lost.filter_map(|task| state.node_of(task)).map(|it| it.status.since).max();
    last.filter(|_| is_down(state, service, now))
}

/// Whether a service of its stack or its networks has a replica without a live node. No file says
/// what one endpoint needs, so it may be that.
pub(super) fn has_lost_neighbour(state: &State, service: &Service) -> bool {
    let networks = service.templates.get(&service.template).map(|it| overlay_networks(it));
    let users =
        networks.into_iter().flatten().flat_map(|it| state.users_of(ObjectRef::Network(it)));
    let all = users.chain(state.siblings(service).map(|it| it.id)).chain([service.id]);
    all.flat_map(|it| state.wanted_tasks(it)).any(|task| {
        let is_lost = task.node.is_some() && state.is_out_of_reach(task);
        (is_lost || matches!(task.waiting, Some(Reason::NoSuitableNode { .. })))
            && !task.status.state.is_terminal()
            && !state.is_unreachable_global(task)
    })
}

#[cfg(test)]
mod tests {
    use super::super::figures;
    use super::*;

    #[test]
    fn guessed_dependency_explains_no_errors_that_the_old_version_was_spared() {
        for (is_guess, old, is_explained) in [
            (true, figures(80, 0), false),
            (true, figures(80, 1), true),
            (true, figures(5, 0), true),
            (false, figures(80, 0), true),
        ] {
            let loss = DependencyLoss { follows_baseline: true, is_inherited: false, is_guess };
            assert_eq!(loss.explains(&figures(60, 20), &old), is_explained);
        }
    }
}
