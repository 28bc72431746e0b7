//! Decides whether specs and revisions have served, which makes them targets of a rollback.
//!
//! The leader's [`Recorder`] stores success, so that a later failure does not erase it. It runs a
//! moment behind, so a write that replaces a spec or a revision carries its own verdict.
//! `terms` says what a revision does not answer for.

mod recorder;
mod terms;
#[cfg(test)]
mod tests;

use model::api::{StackRequest, Verdict};
use model::object::{
    AnswerVerdict, DeployOutcome, OperationPhase, RollbackCause, RolloutKind, RolloutState,
    Service, StackRevision, Trial,
};
use model::spec::ServiceSpec;
use model::{TaskState, Timestamp};

pub use recorder::Recorder;
pub(crate) use terms::{
    ANSWERS_EXPIRE, add_failures, add_terms, has_route_failed, is_excused, is_short_of_nodes,
    lost_pages,
};

use crate::State;
use crate::command::{Command, ServiceChange};
use crate::one_shot::is_one_shot;
use crate::progress::judge;
use crate::released::{level2, level3};
use crate::specs::is_same_version;

/// How a service is doing, worst first. A revision does as its worst service or route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Failing,
    Starting,
    /// Converged after failures, for less than its monitor time: perhaps between two crashes.
    /// Or the answers of a route are in doubt.
    Recovering,
    /// Converged for less than its monitor time.
    Converged,
    Stable,
}

impl Health {
    fn of_service(state: &State, service: &Service, now: Timestamp) -> Health {
        // A deploy neither waits for a scheduled run nor fails with it.
        if service.settings.is_scheduled {
            return Health::Stable;
        }
        let mut judged = judge(state, service, now);
        if judged.verdict == Verdict::Waiting && terms::is_short_of_nodes(state, service) {
            let starts = state.wanted_tasks(service.id).filter_map(|it| it.status.running_since);
            judged.stable_for = now.since(starts.max().unwrap_or(now));
            judged.verdict = Verdict::Converged;
        }
        let has_ended = service.job.is_some() || judged.completed >= judged.wanted;
        let monitor = state.monitor_time(service, &service.spec.effective_update());
        let has_failures = || {
            state.tasks_of(service.id).any(|task| {
                matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
                    && task.template == service.template
                    && task.job_iteration == service.iteration()
            })
        };
        match judged.verdict {
            Verdict::Converged if has_ended || judged.stable_for >= monitor => Health::Stable,
            Verdict::Converged if has_failures() => Health::Recovering,
            Verdict::Converged => Health::Converged,
            Verdict::GaveUp => Health::Failing,
            Verdict::Paused if service.answers().is_some_and(|it| it.are_worse()) => {
                Health::Failing
            }
            Verdict::Paused | Verdict::Waiting if has_failures() => Health::Failing,
            Verdict::Paused | Verdict::Waiting => Health::Starting,
        }
    }

    fn of_member(state: &State, revision: &StackRevision, name: &str, now: Timestamp) -> Health {
        match state.service_named(name) {
            _ if revision.terms.ceded.contains(name) => Health::Stable,
            None => Health::Failing,
            Some(it) if revision.rollback_to.is_some() && is_spared(state, revision, it) => {
                Health::Stable
            }
            Some(it) if terms::excuses(state, revision, it, now) => Health::Stable,
            Some(it) => Health::of_service(state, it, now),
        }
    }

    fn of_revision(state: &State, revision: &StackRevision, now: Timestamp) -> Health {
        let routes = revision.terms.routes.values().map(|it| match it.answers.verdict {
            AnswerVerdict::Worse => Health::Failing,
            AnswerVerdict::Doubtful => Health::Recovering,
            _ => Health::Stable,
        });
        let of = |spec: &ServiceSpec| Health::of_member(state, revision, &spec.name, now);
        revision.request.services.iter().map(of).chain(routes).min().unwrap_or(Health::Stable)
    }

    fn outcome(self) -> DeployOutcome {
        match self {
            Health::Failing => DeployOutcome::Failed,
            Health::Starting | Health::Recovering => DeployOutcome::Pending,
            Health::Converged | Health::Stable => DeployOutcome::Served,
        }
    }
}

/// Whether all that the revision asks for runs or has completed, though it may still be watched.
pub(crate) fn is_applied(state: &State, revision: &StackRevision, now: Timestamp) -> bool {
    revision.request.services.iter().all(|spec| {
        Health::of_member(state, revision, &spec.name, now) >= Health::Recovering
            || state.service_named(&spec.name).is_some_and(|it| {
                let judged = judge(state, it, now);
                (judged.verdict, judged.outdated) == (Verdict::Waiting, 0)
                    && judged.done >= judged.wanted
                    && Trial::of(it).is_none()
            })
    })
}

/// Whether none of the revision's own changes can still fail.
pub(crate) fn has_stable_changes(state: &State, revision: &StackRevision, now: Timestamp) -> bool {
    let mut names = revision.terms.changed.iter();
    names.all(|it| Health::of_member(state, revision, it, now) == Health::Stable)
}

/// A stack's rollback waits for no migration that it has found, even one that has failed. It does
/// for those that it has created, also in an earlier attempt.
pub(crate) fn is_spared(state: &State, rollback: &StackRevision, service: &Service) -> bool {
    let history = service.spec.stack().and_then(|it| state.stack(it));
    let earlier = history.iter().flat_map(|it| it.revisions.iter().rev());
    let attempts = earlier
        .filter(|it| it.number < rollback.number)
        .take_while(|it| is_unfinished_rollback(it, &rollback.request));
    rollback.terms.ceded.contains(&service.spec.name)
        || is_one_shot(state, service)
            && service.meta.created_at < attempts.last().map_or(rollback.at, |it| it.at)
}

pub(crate) fn is_unfinished_rollback(revision: &StackRevision, to: &StackRequest) -> bool {
    revision.rollback_to.is_some()
        && !revision.may_have_served()
        && revision.request.has_same_specs(to)
}

/// The outcome of the service's current spec so far.
#[must_use]
pub fn of_service(state: &State, service: &Service, now: Timestamp) -> DeployOutcome {
    if service.outcomes.has_served {
        return DeployOutcome::Served;
    }
    Health::of_service(state, service, now).outcome()
}

/// Whether the service has converged, and has stayed so for its monitor time.
pub(crate) fn is_stable(state: &State, service: &Service, now: Timestamp) -> bool {
    Health::of_service(state, service, now) == Health::Stable
}

/// Whether the service's success still waits for the [`Recorder`]. A failure now would erase it, so
/// a client must not report it yet.
pub(crate) fn is_unrecorded(state: &State, service: &Service, now: Timestamp) -> bool {
    awaits_record(state, service) && is_stable(state, service, now)
}

fn awaits_record(state: &State, service: &Service) -> bool {
    !level2::omits_outcomes(state) && !service.outcomes.has_served
}

/// The command that records the success of a revision that its services still follow, once that is due.
pub(crate) fn success_record(
    state: &State,
    stack: &str,
    revision: &StackRevision,
    now: Timestamp,
) -> Option<Command> {
    let (stack, number, outcome) = (stack.to_owned(), revision.number, DeployOutcome::Served);
    let is_stable = Health::of_revision(state, revision, now) == Health::Stable;
    is_stable.then_some(Command::RecordOutcome { stack, number, outcome })
}

/// The outcome of a revision so far; `None` if it was stored without one.
#[must_use]
pub fn of_revision(
    state: &State,
    revision: &StackRevision,
    now: Timestamp,
) -> Option<DeployOutcome> {
    match revision.outcome {
        Some(DeployOutcome::Pending) => Some(Health::of_revision(state, revision, now).outcome()),
        recorded => recorded,
    }
}

/// The same for clients, to whom `served` is never taken back: it is pending until it is recorded.
/// Until then it has failed only if its deploy has.
pub(crate) fn shown(
    state: &State,
    stack: &str,
    revision: &StackRevision,
    now: Timestamp,
) -> Option<DeployOutcome> {
    let deploy = state.last_deploy(stack, revision.number);
    let is_open = revision.outcome == Some(DeployOutcome::Pending);
    match (deploy.map(|it| it.step.phase), of_revision(state, revision, now)) {
        (Some(OperationPhase::Failed), _) if is_open => Some(DeployOutcome::Failed),
        (Some(phase), _) if !phase.is_final() => revision.outcome,
        (_, Some(DeployOutcome::Served)) => revision.outcome,
        (_, other) => other,
    }
}

/// Adds the outcome of the spec that `change` replaces, from level 3 on.
pub(crate) fn judged(
    state: &State,
    old: &Service,
    change: ServiceChange,
    rollback: Option<RollbackCause>,
    now: Timestamp,
) -> ServiceChange {
    if level2::omits_outcomes(state) {
        return change;
    }
    let (spec, status) = match (change, old.previous_spec.as_deref()) {
        (ServiceChange::Spec(spec), _) => (spec, old.automation.status.clone().map(Box::new)),
        (ServiceChange::SpecAndStatus { spec, status }, _) => (spec, status),
        (ServiceChange::Rollback, Some(previous)) => {
            (Box::new(previous.clone()), old.automation.previous.clone().map(Box::new))
        }
        (other, _) => return other,
    };
    let replaced = if *old.spec != *spec && terms::has_spec_only_failed(state, old, now) {
        DeployOutcome::Failed
    } else if lacks_only_confirmation(state, old, now) && !is_same_version(&old.spec, &spec) {
        // Scaling is left out: the update goes on, and needs its way back.
        DeployOutcome::Served
    } else {
        of_service(state, old, now)
    };
    ServiceChange::Judged { spec, status, replaced, rollback }
}

/// Whether the update only waits for the nodes to confirm its tasks. Docker's client counts the
/// monitor time by itself, so it has reported success already.
fn lacks_only_confirmation(state: &State, service: &Service, now: Timestamp) -> bool {
    let goes_well = service.rollout.as_ref().is_some_and(|it| {
        (it.kind, it.state, it.failures) == (RolloutKind::Update, RolloutState::Running, 0)
    });
    let is_suspect =
        service.answers().is_some_and(|it| it.are_worse() || it.verdict == AnswerVerdict::Doubtful);
    if !goes_well || is_suspect || Trial::of(service).is_some() {
        return false;
    }
    let judged = judge(state, service, now);
    let monitor = state.monitor_time(service, &service.spec.effective_update());
    let newest = state.wanted_tasks(service.id).filter_map(|it| it.status.running_since).max();
    judged.done >= judged.wanted
        && judged.outdated == 0
        && newest.is_some_and(|it| now.since(it) >= monitor)
}

/// Adds the outcome of the stack's pending revision to the commands that may replace it.
pub(crate) fn add_verdict(state: &State, stack: &str, commands: &mut Vec<Command>, now: Timestamp) {
    let Some(revision) = pending(state, stack).filter(|_| !commands.is_empty()) else { return };
    let health = Health::of_revision(state, revision, now);
    let outcome = health.outcome();
    let next = commands.iter().position(|it| matches!(it, Command::RecordStack { .. }));
    let only_scales = |command: &Command| match command {
        Command::UpdateService { id, change: ServiceChange::Judged { spec, .. }, .. } => {
            state.service(*id).is_some_and(|old| is_same_version(&old.spec, spec))
        }
        _ => false,
    };
    // Only a change that replaces the revision cuts its monitor time short.
    let is_watched = health == Health::Converged && commands.iter().all(only_scales);
    let mut services =
        revision.request.services.iter().filter_map(|it| state.service_named(&it.name));
    let is_early =
        outcome == DeployOutcome::Served && !services.all(|it| is_proven(state, it, now));
    let must_wait = (is_watched || is_early) && !level3::judges_by_convergence(state);
    if outcome == DeployOutcome::Pending || must_wait {
        return;
    }
    // Success must be known when the history is trimmed; a failure counts only once it is replaced.
    let at = next.filter(|_| outcome == DeployOutcome::Served).unwrap_or(commands.len());
    let (stack, number) = (stack.to_owned(), revision.number);
    commands.insert(at, Command::RecordOutcome { stack, number, outcome });
}

/// Whether the state alone shows that a converged service was watched for as long as its deploy asked.
fn is_proven(state: &State, service: &Service, now: Timestamp) -> bool {
    if service.outcomes.has_served || service.settings.is_scheduled || is_one_shot(state, service) {
        return true;
    }
    let judged = judge(state, service, now);
    // A rollout completes only once the nodes have confirmed its tasks.
    let is_rolled_out =
        service.rollout.as_ref().is_some_and(|it| it.state == RolloutState::Completed);
    let monitor =
        is_rolled_out.then(|| state.monitor_time(service, &service.spec.effective_update()));
    judged.completed >= judged.wanted
        || state.verify_time(service).or(monitor).is_some_and(|span| judged.stable_for >= span)
}

fn pending<'a>(state: &'a State, stack: &str) -> Option<&'a StackRevision> {
    state.stack(stack)?.pending()
}
