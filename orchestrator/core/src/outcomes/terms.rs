//! Tells what a deploy has caused from what it has found.

use std::collections::BTreeSet;

use model::automation::AlertLimits;
use model::object::{
    AnswerBaseline, AnswerVerdict, Answers, DeployOutcome, DeployTerms, IncidentEvidence,
    IncidentKind, RolloutKind, RouteAnswers, RouteUsage, Service, StackRevision, Task,
};
use model::routing::{Route, host_matches};
use model::{Millis, Timestamp};

use super::Health;
use crate::State;
use crate::command::{Command, ServiceChange};
use crate::one_shot::is_one_shot;
use crate::released::level3;
use crate::specs::is_same_task_version;

/// Crashes that begin this soon after a deploy are those of its version.
const EARLY: Millis = Millis::from_secs(300);
/// A task that has run for this long has ended a series of crashes.
const RECOVERED_AFTER: Millis = Millis::from_secs(60);
/// Answers are measured only during an update. After this time their cause may be gone.
pub(crate) const ANSWERS_EXPIRE: Millis = Millis::from_secs(3_600);
/// An outage that shows this soon after an update has come with it.
const AT_ONCE: Millis = Millis::from_secs(30);
/// The failure rate of a total outage. Its figures may include the old version's last answers.
const TOTAL_FAILURE: f64 = 0.9;

/// Adds what a deploy finds to the command that records its revision. `after` has its changes.
pub(crate) fn add_terms(state: &State, after: &State, commands: &mut [Command], now: Timestamp) {
    for command in commands {
        let Command::RecordStack { name: stack, request, terms, rollback_to, .. } = command else {
            continue;
        };
        let services = request.services.iter().filter_map(|it| state.service_named(&it.name));
        let degraded = services.filter(|old| {
            after.service(old.id).is_some_and(|new| new.spec == old.spec)
                && is_established(state, old)
                && (Health::of_service(state, old, now) < Health::Converged
                    || state.wanted_tasks(old.id).any(|task| keeps_crashing(task, now)))
        });
        let changed = request.services.iter().map(|it| &it.name).filter(|name| {
            state.service_named(name).map(|it| &it.spec)
                != after.service_named(name).map(|it| &it.spec)
        });
        // A rollback is the way out of an outage, and waits for no answers.
        let is_judged =
            rollback_to.is_none() && state.stack_services(stack).any(|it| it.removed.is_none());
        let routed = after.stack_services(stack).filter(|it| {
            is_judged
                && it.removed.is_none()
                && after.is_routed(&it.spec)
                && crate::specs::replicas(&it.spec) != Some(0)
        });
        let (old_routes, new_routes) = (routes_of(state, stack), routes_of(after, stack));
        let is_unchanged = |new: &Route| {
            old_routes.iter().any(|old| old.rule == new.rule && old.middlewares == new.middlewares)
                && new.targets().filter(|it| it.0 != new.owner).all(|(id, _)| {
                    state.service(id).map(|it| &it.spec) == after.service(id).map(|it| &it.spec)
                })
        };
        let routes = routed.filter_map(|it| {
            let mut route = match state.service_named(&it.spec.name) {
                Some(old) if state.is_routed(&old.spec) => {
                    earlier_route(state, old, now).unwrap_or_default()
                }
                _ => moved_route(state, after, it, now)?,
            };
            route.answers.verdict = AnswerVerdict::Doubtful;
            route.has_new_guards |=
                !new_routes.iter().filter(|new| new.owner == it.id).all(is_unchanged);
            Some((it.spec.name.clone(), route))
        });
        *terms = Some(Box::new(DeployTerms {
            degraded: degraded
                .map(|it| (it.spec.name.clone(), sound_slots(state, it, now)))
                .collect(),
            changed: changed.cloned().collect(),
            routes: routes.collect(),
            ..DeployTerms::default()
        }));
    }
}

/// Whether the route has failed its revision. That stands while a repeated deploy is being judged.
pub(crate) fn has_route_failed(route: &RouteAnswers) -> bool {
    route.answers.are_worse()
        || (route.is_retried && route.answers.verdict == AnswerVerdict::Doubtful)
}

/// The bad answers since its stack's last deploy, if they are no errors that an incident
/// would report, and its pages have not come back.
pub(crate) fn lost_pages<'a>(state: &'a State, service: &Service) -> Option<&'a RouteAnswers> {
    let revision = state.stack(service.spec.stack()?)?.newest()?;
    revision.terms.routes.get(&service.spec.name).filter(|it| {
        (it.answers.are_worse() || has_route_failed(it) && !revision.may_have_served())
            && !it.has_recovered
            && it.dead_ends * 2 > it.answers.errors
            && state.is_routed(&service.spec)
            && AlertLimits::of(&service.spec).error_rate.is_some()
    })
}

fn routes_of(state: &State, stack: &str) -> Vec<Route> {
    let live = state.stack_services(stack).filter(|it| it.removed.is_none());
    let table = state.table_of(live.map(|it| (it.id, &*it.spec)));
    table.routes().iter().filter(|it| it.owner != Route::IMPORTED).cloned().collect()
}

/// What a service without a route inherits from the one whose visitors it gets. `None` if its
/// routes are new: they may answer with errors until they are set up.
fn moved_route(
    state: &State,
    after: &State,
    service: &Service,
    now: Timestamp,
) -> Option<RouteAnswers> {
    let stack = service.spec.stack()?;
    let new = routes_of(after, stack);
    let former = routes_of(state, stack).into_iter().find(|old| {
        let (is_gone, hosts) =
            (new.iter().all(|it| it.rule != old.rule), old.rule.hosts().unwrap_or_default());
        new.iter().filter(|it| it.owner == service.id).any(|it| {
            let [path, root] = [it, old].map(|it| it.rule.path().unwrap_or_default());
            let has_host = |host: &&str| hosts.iter().any(|name| host_matches(name, host));
            it.rule == old.rule
                || ((is_gone || path.starts_with(root))
                    && it.rule.hosts().unwrap_or_default().iter().any(has_host))
        })
    })?;
    let mut route = earlier_route(state, state.service(former.owner)?, now).unwrap_or_default();
    if route.answers.baseline != AnswerBaseline::Inherited
        && let Some(incident) = state.incident((former.owner.0, IncidentKind::Errors))
        && incident.affects(&former.summary)
        && let IncidentEvidence::Requests { outcomes, .. } = incident.evidence
    {
        (route.answers.old_requests, route.answers.old_errors) =
            (outcomes.total(), outcomes.failed());
    }
    route.usage = Some(RouteUsage {
        has_visitors: true,
        is_steady: true,
        has_pages: true,
        ..RouteUsage::default()
    });
    Some(route)
}

/// What a route takes over from the last deploy. One that it has not passed must not excuse the next,
/// and neither must the gap of a recent one.
fn earlier_route(state: &State, service: &Service, now: Timestamp) -> Option<RouteAnswers> {
    let stack = service.spec.stack()?;
    // A rollback undoes no migration, so the errors of the deploy that it has left may go on.
    let errors = state.incident((service.id.0, IncidentKind::Errors));
    let mut revisions = state.stack(stack)?.revisions.iter().rev();
    let last =
        revisions.find(|it| it.rollback_to.is_none() || errors.is_none_or(|e| e.since > it.at))?;
    let route = last.terms.routes.get(&service.spec.name).filter(|it| it.usage.is_some())?;
    let end = state.last_deploy(stack, last.number).map_or(last.at, |it| it.since);
    let (is_recent, seen) = (now.since(end) < EARLY, route.answers.clone());
    let has_failed = seen.are_worse()
        || state.stack_services(stack).any(|it| it.answers().is_some_and(Answers::are_worse));
    // A route that stays broken must not fail the stack's deploys for ever.
    let unserved = [last].into_iter().chain(revisions).take_while(|it| !it.may_have_served());
    if unserved.last().is_some_and(|it| now.since(it.at) >= ANSWERS_EXPIRE) {
        return None;
    }
    let mut next = RouteAnswers::default();
    let (old_requests, old_errors, baseline) = match seen.verdict {
        AnswerVerdict::Worse | AnswerVerdict::Doubtful if has_failed || is_recent => {
            (next.usage, next.has_new_guards) = (route.usage, route.has_new_guards);
            (seen.old_requests, seen.old_errors, AnswerBaseline::Inherited)
        }
        AnswerVerdict::Good | AnswerVerdict::Poor
            if is_recent && route.rule.is_none() && seen.endpoint.is_none() =>
        {
            (seen.requests, seen.errors.saturating_sub(route.dead_ends), AnswerBaseline::Since(end))
        }
        _ => return None,
    };
    next.answers = Answers { requests: 0, errors: 0, old_requests, old_errors, baseline, ..seen };
    Some(next)
}

/// Whether the service is degraded, and the last deploy of its stack does not answer for that.
pub(crate) fn is_excused(state: &State, service: &Service, now: Timestamp) -> bool {
    let newest = service.spec.stack().and_then(|it| state.stack(it)?.newest());
    newest.is_some_and(|it| excuses(state, it, service, now))
        && (is_short_of_nodes(state, service) || !super::is_stable(state, service, now))
}

/// Whether the revision can serve without waiting for the service.
pub(super) fn excuses(
    state: &State,
    revision: &StackRevision,
    service: &Service,
    now: Timestamp,
) -> bool {
    let tasks = || state.wanted_tasks(service.id);
    // A node may also be lost after the deploy has begun.
    let lacks_only_nodes = || {
        tasks().any(|it| is_lost(state, it))
            && tasks().all(|it| is_lost(state, it) || state.serves(it))
            && (service.meta.updated_at < revision.at || tasks().any(|it| state.serves(it)))
    };
    let found = revision.terms.degraded.get(&service.spec.name);
    is_postponed(state, revision, service)
        || is_established(state, service)
            && (found.is_some_and(|it| sound_slots(state, service, now) >= *it)
                || is_short_of_nodes(state, service)
                || lacks_only_nodes())
}

/// Whether the service is down with its node, and gets its version when that returns, as a worker
/// with the app's image does. A deploy that changes it must have another change to show, and one
/// that visitors see if they would see this one. Nothing shows who needs a job that nobody awaits.
fn is_postponed(state: &State, revision: &StackRevision, service: &Service) -> bool {
    let mut changed = revision.terms.changed.iter().filter_map(|it| state.service_named(it));
    let is_public = |it: &Service| state.is_routed(&it.spec) || !it.endpoint.ports.is_empty();
    let is_shown = |it: &Service| {
        !state.is_lost(it) && !is_one_shot(state, it) && (is_public(it) || !is_public(service))
    };
    state.is_lost(service)
        && service.meta.created_at < revision.at
        && (!revision.terms.changed.contains(&service.spec.name)
            || (!is_one_shot(state, service) || state.is_awaited(service))
                && changed.any(|it| is_shown(it)))
}

/// Whether all replicas serve, but for those that only nodes that are down have room for.
pub(crate) fn is_short_of_nodes(state: &State, service: &Service) -> bool {
    let stranded = state.stranded_replicas(service);
    let serving = state
        .wanted_tasks(service.id)
        .filter(|it| state.serves(it) && service.is_current(it.template));
    stranded > 0
        && !service.has_open_rollout()
        && crate::specs::replicas(&service.spec) == Some(serving.count() as u64 + stranded)
}

fn is_lost(state: &State, task: &Task) -> bool {
    task.has_run() && state.is_out_of_reach(task) && !state.is_unreachable_global(task)
}

fn sound_slots(state: &State, service: &Service, now: Timestamp) -> usize {
    let sound = state
        .wanted_tasks(service.id)
        .filter(|it| (state.serves(it) || is_lost(state, it)) && !keeps_crashing(it, now));
    BTreeSet::from_iter(sound.map(|it| it.slot)).len()
}

/// A spec that has never served is not, so a failed deploy fails again when it is repeated.
fn is_established(state: &State, service: &Service) -> bool {
    service.outcomes.has_served && !service.has_open_rollout() && !is_one_shot(state, service)
}

fn keeps_crashing(task: &Task, now: Timestamp) -> bool {
    let has_lasted = task.status.running_since.is_some_and(|it| now.since(it) >= RECOVERED_AFTER);
    task.restarts.in_a_row >= 2 && !has_lasted
}

/// Adds the record of the revisions that have only failed to the commands that replace them, or
/// their failing service. The evidence goes with its tasks.
pub(crate) fn add_failures(state: &State, commands: &mut Vec<Command>, now: Timestamp) {
    let failed = commands.iter().filter_map(|it| failed_until(state, it, now)).flatten();
    let records = BTreeSet::from_iter(failed).into_iter().map(|(stack, number)| {
        Command::RecordOutcome { stack, number, outcome: DeployOutcome::Failed }
    });
    // It must be known when the history is trimmed.
    let next = commands.iter().position(|it| matches!(it, Command::RecordStack { .. }));
    let at = next.unwrap_or(commands.len());
    commands.splice(at..at, records);
}

/// The revisions that have only failed until this command, each with its stack.
fn failed_until(state: &State, command: &Command, now: Timestamp) -> Option<Vec<(String, u64)>> {
    let service = match command {
        Command::RecordStack { name, .. } => {
            let last = state.stack(name)?.newest()?;
            let mut changed = last.terms.changed.iter().filter_map(|it| state.service_named(it));
            let has_failed = changed.any(|it| fails_since(state, it, last.at, now));
            return has_failed.then(|| vec![(name.clone(), last.number)]);
        }
        Command::UpdateService { id, change: ServiceChange::Judged { spec, .. }, .. } => {
            state.service(*id).filter(|old| !is_same_task_version(&old.spec, spec))?
        }
        Command::RemoveService { id } => state.service(*id)?,
        _ => return None,
    };
    let (name, history) = (&service.spec.name, state.stack(service.spec.stack()?)?);
    // The revisions after the one that brought the version would bring it back too.
    let since = history.revisions.iter().skip_while(|it| {
        !(it.terms.changed.contains(name) && fails_since(state, service, it.at, now))
    });
    let failed = since
        .filter(|it| matches!(it.outcome, Some(DeployOutcome::Served | DeployOutcome::Pending)))
        .filter(|it| it.request.services.iter().any(|it| it.name == *name));
    Some(failed.map(|it| (history.name.clone(), it.number)).collect())
}

/// Whether the service has only failed since a client's update, or else since its creation.
pub(super) fn has_spec_only_failed(state: &State, service: &Service, now: Timestamp) -> bool {
    let since = match &service.rollout {
        None => service.meta.created_at,
        Some(it) if it.kind == RolloutKind::Update => it.started_at,
        Some(_) => return false,
    };
    // After a controller's step, the spec may be much older than the rollout.
    !level3::judges_by_convergence(state)
        && service.automation.superseded.is_empty()
        && fails_since(state, service, since, now)
}

/// Whether a spec that is recorded as served has done nothing but crash or answer with errors.
fn fails_since(state: &State, service: &Service, since: Timestamp, now: Timestamp) -> bool {
    let has_only_crashed = |task: &Task| {
        keeps_crashing(task, now)
            && u64::from(task.restarts.in_a_row) >= task.restarts.in_window
            && task.restarts.window_began.is_some_and(|it| it.since(since) < EARLY)
    };
    let answers = service.answers().filter(|_| now.since(since) < ANSWERS_EXPIRE);
    let mut tasks = state.wanted_tasks(service.id).peekable();
    is_established(state, service)
        && (answers.is_some_and(|it| it.are_worse() && it.has_only_errors())
            || has_brought_outage(state, service, since)
            || (tasks.peek().is_some()
                && tasks.all(has_only_crashed)
                && !follows_node_loss(state, service, since)))
}

/// Whether its crashes began while a node was in trouble that had been well at `since`.
fn follows_node_loss(state: &State, service: &Service, since: Timestamp) -> bool {
    let crashes = state.incident((service.id.0, IncidentKind::Crashes));
    let mut suspects = crashes.into_iter().flat_map(|it| &it.suspects);
    suspects.any(|it| state.node(*it).is_some_and(|it| it.status.since > since))
}

/// Whether a total outage began with the update at `since`, goes on, and is no node's fault.
/// A version that was seen to answer well has not only failed.
fn has_brought_outage(state: &State, service: &Service, since: Timestamp) -> bool {
    let ended = service.rollout.as_ref().and_then(|it| it.ended_at).unwrap_or(since);
    state.incident((service.id.0, IncidentKind::Errors)).is_some_and(|it| {
        (since..=ended.min(since + EARLY) + AT_ONCE).contains(&it.since)
            && it.suspects.is_empty()
            && it.rule.is_none()
            && service.answers().is_none_or(|it| it.verdict != AnswerVerdict::Good)
            && matches!(it.evidence, IncidentEvidence::Requests { outcomes, .. }
                if outcomes.failure_rate() >= TOTAL_FAILURE)
    })
}
