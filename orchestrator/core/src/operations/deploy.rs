//! The verdict on a deploy, by the rule in [`model::wait`]. The planner does the work.

use model::object::{
    AnswerVerdict, DeployOutcome, DeploySpec, Goal, OperationKind, OperationPhase, Revision,
    StackRevision,
};
use model::reason::Reason;
use model::wait::{OVERTAKEN, Tracker, WaitState, headline, went_back};
use model::wire::volumes::JobError;
use model::{Millis, Timestamp};

use super::{Facts, Pending, Step, await_nodes};
use crate::diagnosis::progress::report;
use crate::{Batch, State, outcomes};

/// So many failures in a row take about ten minutes. Until then an app may be waiting for its database.
const MAX_FAILURES: u32 = 16;

/// The time between two looks, each of which visits all tasks of the stack. It grows with the
/// deploy's `age`, because one may never converge.
pub(super) fn interval(state: &State, deploy: &DeploySpec, age: Millis) -> Millis {
    let services = deploy.services.keys().filter_map(|it| state.service_named(it));
    let tasks: u64 = services.map(|it| u64::from(state.task_counts(it).wanted)).sum();
    Millis((age.0 / 200).clamp(200, 5_000) + tasks / 10)
}

/// Whether the deploy has changed nothing, has nothing to wait for, and no failure to clear.
#[must_use]
pub fn is_settled(state: &State, deploy: &DeploySpec, now: Timestamp) -> bool {
    let is_of_stack =
        |kind: &_| matches!(kind, OperationKind::Deploy(it) if it.stack == deploy.stack);
    let last = state.all_operations().rfind(|it| is_of_stack(&it.spec.kind));
    let pending = state.stack(&deploy.stack).and_then(|it| it.pending());
    last.is_none_or(|it| it.step.phase != OperationPhase::Failed)
        && pending.is_none_or(|it| it.terms.routes.is_empty())
        && deploy.services.iter().all(|(name, (goal, _))| {
            *goal == Goal::Rest
                && state.service_named(name).is_some_and(|it| {
                    it.outcomes.has_served
                        && outcomes::is_stable(state, it, now)
                        && deploy.verify
                            <= Some(state.monitor_time(it, &it.spec.effective_update()))
                })
        })
}

pub(super) fn step(
    state: &State,
    deploy: &DeploySpec,
    began: Timestamp,
    facts: &Facts,
    trackers: &mut Vec<Tracker>,
    now: Timestamp,
) -> Step<()> {
    let own = standing(state, deploy);
    let outcome = state.stack(&deploy.stack).and_then(|it| it.revision(deploy.revision)?.outcome);
    let has_served = outcome == Some(DeployOutcome::Served) && !deploy.is_repeated;
    // It had served when it was replaced, perhaps by the record in that very write.
    if (own.is_err() || !deploy.replaced.is_empty()) && has_served {
        return Ok(());
    }
    let own = own.map_err(JobError::permanent)?;
    // They are matched by position, and a service may have been ceded.
    if trackers.len() != deploy.services.len() {
        trackers.clear();
    }
    trackers.resize_with(deploy.services.len(), Tracker::of_deploy);
    let (mut failures, mut waiting) = (Vec::new(), None);
    for ((name, &(goal, template)), tracker) in deploy.services.iter().zip(&mut *trackers) {
        let service = state.service_named(name).filter(|it| it.removed.is_none());
        let service = service.ok_or_else(|| JobError::permanent(format!("{name} was removed")))?;
        if deploy.spares_one_shots && outcomes::is_spared(state, own, service) {
            continue;
        }
        // A restart brings a new template too.
        let is_replaced = deploy.replaced.contains(name);
        tracker.template = is_replaced.then_some(template);
        let status = tracker.see(goal, report(state, service, Vec::new(), now), None, now);
        let progress = &status.progress;
        // What happens after the record is no failure of the deploy.
        if has_served {
            continue;
        }
        // A repeated deploy waits for the next attempt, whose cause of failure may be gone.
        let keeps_failing = status.state == WaitState::Waiting
            && state.wanted_tasks(service.id).any(|it| {
                it.restarts.in_a_row >= MAX_FAILURES
                    && (goal != Goal::Rest || it.meta.created_at > began)
                    && service.is_current(it.template)
                    && !state.serves(it)
            });
        if tracker.is_overtaken {
            failures.push(format!("{name}: {OVERTAKEN}"));
        } else if status.state == WaitState::Failed || keeps_failing {
            let cause = progress.failures.first().map(|it| format!("; {}", it.text));
            failures.push(headline(progress, "") + &cause.unwrap_or_default());
        } else if is_replaced && (status.is_done(true) || !went_back(progress)) {
            failures.push(format!("{name}: {OVERTAKEN}"));
        } else if !status.is_done(true) && waiting.is_none() {
            // Each new reason is an entry of the log, so it has no counts or times.
            let mut reasons = progress.waiting.iter().filter_map(|it| it.reason.as_ref());
            let lasting = reasons.find(|it| !matches!(it, Reason::BackOff { .. }));
            let why = progress.blocked.clone().or(lasting.map(ToString::to_string));
            waiting = Some(format!("{name}: {}", why.as_deref().unwrap_or("not converged yet")));
        }
    }
    if !failures.is_empty() {
        return Err(JobError::permanent(failures.join("\n")).into());
    }
    if waiting.is_some() {
        return Err(Pending::Wait(waiting));
    }
    if !own.may_have_served() {
        if own.terms.has_route(AnswerVerdict::Worse) {
            return Err(JobError::permanent(own.terms.route_failures().join("\n")).into());
        }
        // It is not applied while a canary waits for an operator.
        if own.terms.has_route(AnswerVerdict::Doubtful) && outcomes::is_applied(state, own, now) {
            return Err(Pending::Wait(Some(
                "the answers of its routes are being judged".to_owned(),
            )));
        }
    }
    if let Some(revision) = trackers.iter().filter_map(|it| it.revision).max() {
        let lagging = facts.lagging_nodes(Revision(revision))?;
        // An agent that was stopped on purpose may stay away for long.
        await_nodes(state, |it| lagging.contains(&it.id) && it.status.absence.is_none())?;
    }
    match own.outcome.zip(outcomes::success_record(state, &deploy.stack, own, now)) {
        // The recorder still waits for a node's word.
        Some((DeployOutcome::Pending, _)) => Err(Pending::Wait(None)),
        // A later revision that only adds services has left this one's alone.
        Some((DeployOutcome::Superseded, it)) => {
            Err(Pending::Propose(vec![Batch { commands: vec![it], base: None }]))
        }
        _ => Ok(()),
    }
}

/// The deploy's revision, unless a later one has changed a service that it answers for.
fn standing<'a>(state: &'a State, deploy: &DeploySpec) -> Result<&'a StackRevision, String> {
    let DeploySpec { stack, revision, .. } = deploy;
    let gone = || format!("revision {revision} of stack {stack} was removed");
    let history = state.stack(stack).ok_or_else(gone)?;
    let own = history.revision(*revision).ok_or_else(gone)?;
    for later in history.revisions.iter().filter(|it| it.number > *revision) {
        let mut specs = later.request.services.iter().filter(|it| {
            deploy.is_repeated
                || deploy.replaced.contains(&it.name)
                || own.terms.changed.contains(&it.name)
        });
        if specs.any(|new| own.request.services.iter().any(|it| it.name == new.name && it != new)) {
            let by = later.number;
            let is_undone =
                own.outcome == Some(DeployOutcome::RolledBack) && later.rollback_to.is_none();
            let undone = if is_undone { "was rolled back, and " } else { "" };
            return Err(format!(
                "revision {revision} of stack {stack} {undone}was replaced by revision {by} meanwhile"
            ));
        }
    }
    Ok(own)
}
