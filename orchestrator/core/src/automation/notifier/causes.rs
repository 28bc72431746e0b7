//! One cause is one notification. Each notice records its cause and the outages that it reports.
//! It is not sent if an earlier one has the same cause and has reported as much.

use std::collections::BTreeMap;

use model::api::{ClusterHealth, ClusterProblem, ProblemTopic};
use model::object::NoticeStatus::{Failed, Firing};
use model::object::{
    AnswerBaseline, AnswerVerdict, IncidentEvidence, IncidentKind, Notice, NoticeCause, Rollout,
    RolloutKind, RolloutState, Service,
};
use model::{Millis, ServiceId, Timestamp};

use super::notices::{LATE_EFFECT, service_of};
use crate::State;

/// How long after a version was withdrawn its last requests may end and be counted.
const LAST_REQUESTS: Millis = Millis::from_secs(30);
/// No notice waits beyond this time after the first failed request.
const SPREAD_TIME: Millis = Millis::from_secs(60);

/// By key.
type Notices = BTreeMap<String, Notice>;

/// A failure speaks for its whole cause, and a problem only for the services that it names.
/// Failed requests also speak for the failure of their change, which then hides no other problem.
fn tells_of(first: &Notice, new: &Notice) -> bool {
    let names_all = !new.services.is_empty() && first.services.is_superset(&new.services);
    let says_as_much = (first.critical || !new.critical)
        && first.outages.is_superset(&new.outages)
        && (first.status == Failed || names_all);
    let is_verdict = new.status == Failed && !first.requests.is_empty();
    first.cause.is_some() && first.cause == new.cause && (says_as_much || is_verdict)
}

/// Marks the notices of which another tells, and drops the problems of which an open one does.
pub(super) fn leave_to_first(notices: &mut Notices, open: &Notices) {
    let mut sent = Vec::from_iter(open.values().filter(|it| it.told_by.is_none()).cloned());
    for new in notices.values_mut().filter(|it| it.status == Failed && !open.contains_key(&it.key))
    {
        let telling = sent.iter().filter(|it| it.status == Firing && tells_of(it, new));
        // Every channel has got a critical one.
        let first = telling.max_by_key(|it| it.critical);
        new.told_by = first.map(|it| it.key.clone());
        sent.extend(new.told_by.is_none().then(|| new.clone()));
    }
    notices.retain(|key, new| {
        let first = sent.iter().filter(|it| tells_of(it, new)).min_by_key(|it| it.at);
        let Some(first) = first.filter(|_| new.status == Firing) else { return true };
        // A problem ends under the key with which it began.
        let began_as = open.get(key).and_then(|it| it.told_by.as_ref());
        new.told_by = Some(began_as.unwrap_or(&first.key).clone());
        new.escalates = None;
        first.status == Failed
    });
}

/// The open and the new failures, oldest first.
pub(super) fn failures<'a>(open: &'a Notices, recent: &'a [Notice]) -> Vec<&'a Notice> {
    let mut all = Vec::from_iter(open.values().chain(recent).filter(|it| it.status == Failed));
    all.sort_by_key(|it| it.at);
    all
}

/// Whether the failure stays on record for its problems, also after the next update.
pub(super) fn is_needed(failure: &Notice, open: &Notices, now: Timestamp) -> bool {
    has_effect(failure, open, now, |_| true)
        || open.values().any(|it| it.told_by.as_ref() == Some(&failure.key))
}

/// Whether a later deploy may have fixed what the notice tells of, but its answers are still in doubt.
pub(super) fn awaits_verdict(state: &State, notice: &Notice) -> bool {
    let services = || notice.services.iter().filter_map(|id| state.service(*id));
    let mut deploys = services().filter_map(|it| judged_by(state, it));
    let mut updates = services().filter(|it| state.judges_answers(it)).flat_map(|it| &it.rollout);
    notice.critical
        && notice.kind != "node"
        && (deploys.any(|it| start_of(state, &it) > Some(notice.at))
            || updates.any(|it| {
                it.state == model::object::RolloutState::Running && it.started_at > notice.at
            }))
}

/// Whether the failure has such an open problem, or may yet get one.
fn has_effect(
    failure: &Notice,
    open: &Notices,
    now: Timestamp,
    is_such: impl Fn(&Notice) -> bool,
) -> bool {
    let mut left = open.values().filter(|it| it.status == Firing && it.cause == failure.cause);
    failure.cause.is_some() && (now < failure.at + LATE_EFFECT || left.any(is_such))
}

/// The last failure that explains the problem, or else the change that is under way.
pub(super) fn of_problem(
    state: &State,
    failures: &[&Notice],
    open: &Notices,
    problem: &ClusterProblem,
    now: Timestamp,
) -> Option<NoticeCause> {
    let service = state.service(harmed(problem)?)?;
    let (id, is_of_requests) = (service.id, problem.topic == ProblemTopic::Requests);
    let is_current = |failure: &Notice| match state
        .incident((id.0, IncidentKind::Errors))
        .map(|it| &it.evidence)
    {
        Some(IncidentEvidence::Requests { at, .. }) if is_of_requests => {
            let mut failed = failure.services.iter().filter_map(|it| state.service(*it));
            failed.any(|it| {
                withdrawn_at(state, it, failure).is_none_or(|end| *at <= end + LAST_REQUESTS)
            })
        }
        _ => {
            failure.services.contains(&id)
                && service
                    .rollout
                    .as_ref()
                    .is_none_or(|it| !it.undid_itself && it.started_at <= failure.at)
        }
    };
    let is_as_bad =
        |it: &Notice| problem.severity < ClusterHealth::Critical || it.outages.contains(&id);
    let may_have_begun = |it: &Notice| {
        [&it.services, &it.outages, &it.requests].iter().any(|named| named.contains(&id))
            && problem.since.is_none_or(|since| since.0 <= it.at + LATE_EFFECT)
    };
    let explaining = failures
        .iter()
        .rfind(|it| may_have_begun(it) && has_effect(it, open, now, is_as_bad) && is_current(it));
    if let Some(failure) = explaining {
        return failure.cause.clone();
    }
    let updating =
        state.updating().take_while(|_| is_of_requests).filter_map(|it| state.service(it));
    let behind = updating.filter(|it| state.witnesses(it).contains(&id));
    let change = [service].into_iter().chain(behind).find_map(|it| under_way(state, it));
    let change = change.or_else(|| judged_by(state, service).filter(|_| is_of_requests))?;
    // A problem from before the change must not stand in for its failure, unless its start is
    // that of an earlier failure.
    let is_older = problem.since.is_some_and(|it| Some(it.0) < start_of(state, &change))
        && !failures.iter().any(|it| may_have_begun(it));
    (!is_older && failures.iter().all(|it| it.cause.as_ref() != Some(&change))).then_some(change)
}

fn start_of(state: &State, change: &NoticeCause) -> Option<Timestamp> {
    match change {
        NoticeCause::Deploy { stack, revision } => {
            Some(state.stack(stack)?.revision(*revision)?.at)
        }
        NoticeCause::Update { began, .. } => Some(*began),
        NoticeCause::Runs { .. } => None,
    }
}

/// The problem's service, if a failure can leave such a problem.
pub(super) fn harmed(problem: &ClusterProblem) -> Option<ServiceId> {
    let is_harm = matches!(problem.topic, ProblemTopic::Tasks | ProblemTopic::HaltedUpdate);
    service_of(problem).filter(|_| is_harm || problem.since.is_some())
}

/// The problem's service, if it is down behind one whose requests have just begun to fail and are
/// no incident yet. Repeated crashes wait for nothing.
pub(super) fn spreading(
    state: &State,
    problem: &ClusterProblem,
    failing: &BTreeMap<ServiceId, Timestamp>,
    now: Timestamp,
) -> Option<ServiceId> {
    let is_down = match problem.topic {
        ProblemTopic::Tasks => problem.severity == ClusterHealth::Critical,
        // Between its first two crashes, only the pause shows them.
        ProblemTopic::HaltedUpdate => problem.task_id.is_some(),
        _ => false,
    };
    let service =
        state.service(service_of(problem).filter(|_| is_down && problem.cause.is_empty())?)?;
    let fronts = failing
        .iter()
        .filter(|(id, _)| state.service(**id).is_some_and(|it| state.is_behind(service, it)));
    let (mut first, mut is_awaited) = (now, false);
    for (id, since) in fronts {
        let incident = state.incident((id.0, IncidentKind::Errors));
        first = first.min(*since).min(incident.map_or(now, |it| it.since));
        is_awaited |= incident.is_none();
    }
    let keeps_crashing = state.incident((service.id.0, IncidentKind::Crashes)).is_some();
    (is_awaited && !keeps_crashing && now.since(first) < SPREAD_TIME).then_some(service.id)
}

/// Whether it warns of requests that a change has just begun to fail. They may be an outage once
/// more tasks are replaced.
pub(super) fn may_grow(state: &State, notice: &Notice, now: Timestamp) -> bool {
    let incidents =
        notice.requests.iter().filter_map(|id| state.incident((id.0, IncidentKind::Errors)));
    let keeps_crashing =
        notice.services.iter().any(|id| state.incident((id.0, IncidentKind::Crashes)).is_some());
    !notice.critical
        && notice.cause.is_some()
        && !keeps_crashing
        && notice.told_by.is_none()
        && incidents.map(|it| it.since).min().is_some_and(|it| now.since(it) < SPREAD_TIME)
}

/// Lets a notice say so if it will stand for the failure of a running change.
pub(super) fn name_change(notice: &mut Notice, failures: &[&Notice]) {
    let change = match &notice.cause {
        Some(NoticeCause::Deploy { stack, revision }) => {
            format!("The deploy of {stack} (revision {revision})")
        }
        Some(NoticeCause::Update { .. }) => "An update".to_owned(),
        Some(NoticeCause::Runs { .. }) | None => return,
    };
    if (notice.critical || !notice.requests.is_empty())
        && failures.iter().all(|it| it.cause != notice.cause)
    {
        notice.remedy = format!(
            "{change} is still running. If it fails, this message stands for that too. {}",
            notice.remedy
        );
    }
}

/// An update and its automatic rollback are one cause.
pub(super) fn of_rollout(service: &Service, rollout: &Rollout) -> NoticeCause {
    NoticeCause::Update { service: service.id, began: rollout.undoes.unwrap_or(rollout.started_at) }
}

fn under_way(state: &State, service: &Service) -> Option<NoticeCause> {
    let running = service.rollout.as_ref().filter(|it| it.state == RolloutState::Running);
    let began = running.map(|it| it.undoes.unwrap_or(it.started_at));
    let deploy = state.stacks().find_map(|stack| {
        // An update stays with the revision that began it, also if another has followed.
        let own = stack.revisions.iter().map(|it| &**it).find(|it| Some(it.at) == began);
        let found = own.or(stack.pending().filter(|it| it.at <= service.meta.updated_at))?;
        let has_it = found.request.services.iter().any(|it| it.name == service.spec.name);
        has_it.then(|| NoticeCause::Deploy { stack: stack.name.clone(), revision: found.number })
    });
    deploy.or(running.map(|it| of_rollout(service, it)))
}

/// The deploy that waits for the answers of the service's route, even if it has not changed that.
fn judged_by(state: &State, service: &Service) -> Option<NoticeCause> {
    let stack = service.spec.stack()?;
    let revision = state.stack(stack)?.pending()?;
    let route = revision.terms.routes.get(&service.spec.name)?;
    let has_ended =
        state.last_deploy(stack, revision.number).is_some_and(|it| it.step.phase.is_final());
    (route.usage.is_some() && route.answers.verdict == AnswerVerdict::Doubtful && !has_ended)
        .then(|| NoticeCause::Deploy { stack: stack.to_owned(), revision: revision.number })
}

/// When the version that failed ceased to serve; `None` while it does.
fn withdrawn_at(state: &State, service: &Service, failure: &Notice) -> Option<Timestamp> {
    let Some(rollout) = &service.rollout else {
        return Some(service.meta.updated_at).filter(|it| *it > failure.at);
    };
    // The next update may have begun before the failure was announced.
    let began = match &failure.cause {
        None | Some(NoticeCause::Runs { .. }) => Some(failure.at),
        Some(change) => start_of(state, change),
    };
    match (rollout.kind, rollout.answers.as_ref().map(|it| it.baseline)) {
        (RolloutKind::Update, _) if Some(rollout.started_at) <= began => None,
        (RolloutKind::Rollback, _) if Some(rollout.started_at) < began => None,
        (RolloutKind::Rollback, _) | (_, Some(AnswerBaseline::Inherited)) => rollout.ended_at,
        (_, Some(AnswerBaseline::Since(end))) => Some(end),
        _ => Some(rollout.started_at),
    }
}
