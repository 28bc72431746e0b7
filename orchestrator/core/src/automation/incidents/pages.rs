//! Follows the pages of a service after its deploy: whether they are back if that has failed for
//! their loss, and whether they are there if it has ended without showing them.

use std::collections::BTreeMap;

use model::ServiceId;
use model::object::{
    AnswerBaseline, AnswerVerdict, DeployOutcome, RolloutState, RouteAnswers, Service,
};

use crate::automation::traffic::{LOST_PAGES, PAGES, Traffic, lacks_pages};
use crate::outcomes::lost_pages;
use crate::{Command, State};

/// The last answers of each such service, with the revision that they belong to.
#[derive(Debug, Default)]
pub(super) struct Pages(BTreeMap<(ServiceId, u64), Tally>);

#[derive(Debug, Default)]
struct Tally {
    /// A dead end outweighs many pages, which may be the checks of a monitor.
    lead: u64,
    pages: u64,
    dead_ends: u64,
}

impl Pages {
    /// At most one in a round, because its record replaces those of all routes of the stack.
    pub(super) fn observe(&mut self, state: &State, traffic: &Traffic) -> Option<Command> {
        let (mut before, mut command) = (std::mem::take(&mut self.0), None);
        for (id, counted) in &traffic.services {
            let Some(service) = state.service(*id) else { continue };
            let Some((number, route)) = followed(state, service) else { continue };
            let mut tally = before.remove(&(*id, number)).unwrap_or_default();
            if tally.pages >= PAGES {
                (tally.pages, tally.dead_ends) = (0, 0);
            }
            let is_meant = |rule: &String| route.rule.as_ref().is_none_or(|own| own == rule);
            for (_, it) in counted.routes.iter().filter(|it| is_meant(it.0)) {
                tally.lead = (tally.lead + it.pages).saturating_sub(it.dead_ends * PAGES);
                (tally.pages, tally.dead_ends) =
                    (tally.pages + it.pages, tally.dead_ends + it.dead_ends);
            }
            command = command.or_else(|| record(state, service, tally.verdict(route)?));
            self.0.insert((*id, number), tally);
        }
        command
    }
}

impl Tally {
    fn verdict(&self, route: &RouteAnswers) -> Option<RouteAnswers> {
        let (mut next, is_lost) = (route.clone(), route.answers.are_worse());
        if !route.has_recovered && (self.lead >= PAGES || !is_lost && self.pages >= PAGES) {
            next.has_recovered = true;
        } else if (!is_lost || route.has_recovered)
            && self.dead_ends >= LOST_PAGES
            && lacks_pages(self.pages, self.dead_ends)
        {
            next.has_recovered = false;
            next.answers.verdict = AnswerVerdict::Worse;
            (next.answers.requests, next.answers.errors) = (self.dead_ends, self.dead_ends);
            (next.dead_ends, next.answers.endpoint) = (self.dead_ends, None);
        } else {
            return None;
        }
        Some(next)
    }
}

/// The service's newest revision and its answers, while their pages are or were lost, or are unseen.
fn followed<'a>(state: &'a State, service: &Service) -> Option<(u64, &'a RouteAnswers)> {
    let revision = state.stack(service.spec.stack()?)?.newest()?;
    let route = revision.terms.routes.get(&service.spec.name);
    let is_paused = service.rollout.as_ref().is_some_and(|it| it.state == RolloutState::Paused);
    // What has passed for their return may have been the checks of a monitor.
    let regained =
        route.filter(|it| it.answers.are_worse() && it.has_recovered && it.dead_ends > 0);
    let unseen = route.filter(|it| {
        let is_unproven = match it.answers.verdict {
            AnswerVerdict::Unobserved | AnswerVerdict::Poor => revision.may_have_served(),
            // The update has left or brought back a release that had not passed either.
            AnswerVerdict::Doubtful => {
                (is_paused
                    || matches!(
                        revision.outcome,
                        Some(DeployOutcome::Failed | DeployOutcome::RolledBack)
                    ))
                    && !it.is_retried
                    && it.answers.baseline == AnswerBaseline::Inherited
            }
            AnswerVerdict::Good => {
                revision.may_have_served() && 2 * it.answers.old_errors > it.answers.old_requests
            }
            AnswerVerdict::Worse => false,
        };
        is_unproven
            && it.usage.is_some_and(|it| it.has_pages)
            && !it.has_recovered
            && service.spec.effective_update().failure_action != "continue"
    });
    let lost = lost_pages(state, service).filter(|it| it.answers.are_worse());
    Some((revision.number, lost.or(regained).or(unseen)?))
}

fn record(state: &State, service: &Service, route: RouteAnswers) -> Option<Command> {
    let stack = service.spec.stack()?;
    let revision = state.stack(stack)?.newest()?;
    let mut routes = revision.terms.routes.clone();
    routes.insert(service.spec.name.clone(), route);
    Some(Command::RecordRoutes { stack: stack.to_owned(), number: revision.number, routes })
}
